//! The flags of `up` that say what a node does when one drive is left. A node's file has them as keys at its top.

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Debug, Clone, Default)]
pub(crate) struct MirrorFlags {
    /// Whether reads resume by themselves after one of exactly two drives has failed: within seconds, or a minute if it hangs. Default: true
    #[arg(long, value_name = "BOOLEAN")]
    auto_failover: Option<bool>,
    /// Take writes while only one drive is left. They are LOST if that drive fails before a second one has a copy
    #[arg(long)]
    single_copy_writes: bool,
}

impl MirrorFlags {
    /// What the owner of a new mirror should know before a drive fails. `setting` is how to choose writes on one drive.
    pub(crate) fn founding_advice(setting: &str) -> String {
        format!(
            "if one of the two drives fails, writes get 503 until it is replaced. With {setting} they go on, but are LOST if the other \
             drive fails too"
        )
    }

    pub(crate) fn takes_single_copies(&self) -> bool {
        self.single_copy_writes
    }

    pub(crate) fn fails_over_by_itself(&self) -> bool {
        self.auto_failover.unwrap_or(true)
    }
}
