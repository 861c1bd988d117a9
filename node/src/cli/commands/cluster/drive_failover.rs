//! `keepstone drive failover`: reads its flags, and says what comes next.

use crate::cli::Failure;
use crate::cli::flags::store_flags::StoreFlags;

/// Continue on one drive after the other of two has failed. It refuses rather than lose metadata
///
/// A store whose metadata is on exactly two drives stops when either fails. On one machine, reads resume by themselves.
/// This command does not wait, and also allows deletions and small writes. Run it while the node runs; it is safe to repeat. It refuses an
/// outdated drive. The other drive gets a new copy when it returns, or after `keepstone drive replace`
#[derive(clap::Args)]
pub(crate) struct Failover {
    #[command(flatten)]
    store: StoreFlags,
    /// Fail over even if it is unknown whether the store has continued on the other drive, such as when that drive's node does not answer.
    /// If the store has continued there, or ever does, the writes on one side are LOST
    #[arg(long)]
    unchecked: bool,
}

impl Failover {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let operator =
            self.store.connect().map_err(|error| format!("{error}\nA failover needs a running node. It starts without a quorum."))?;
        outln!("checking which drive holds all metadata");
        let mut has_acted = false;
        let report = |line: &str| {
            has_acted = true;
            outln!("{line}");
        };
        operator.fail_over(self.unchecked, report).await?;
        if !has_acted {
            outln!("all metadata groups answer, so there is nothing to do. If writes fail, `keepstone status` says why");
            return Ok(());
        }
        outln!("the store serves again");
        outln!("the metadata is now on ONE drive. Until a second drive works, objects above 8 KiB need `single_copy_writes`");
        outln!("bring the other drive back and restart its node, or swap its disk and run `keepstone drive replace FOLDER`");
        Ok(())
    }
}
