//! `keepstone metadata-group restore`: reads its flags, and says what comes next.

use crate::cli::Failure;
use crate::cli::commands::recovery::backup::SourceFlags;
use crate::cli::flags::preview::{PreviewFlags, apply_help};
use crate::cli::flags::store_flags::StoreFlags;
use node_local::plural::count;
use node_recovery::restore::{AbsentPolicy, RestoreRequest};
use protocol::{GroupId, ROOT};

const NO_COPY: &str = "nothing was changed: no drive that answers has a readable metadata copy. Start all nodes, or use --backup SOURCE";

#[derive(clap::Args)]
#[command(mut_args = apply_help("Carry out the restore. Without this flag, only print the plan and what would be lost"))]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// The folder with the backups, or the URL of their bucket
    #[arg(long, value_name = "SOURCE")]
    backup: Option<String>,
    /// Use the newest metadata copy on the data drives as the backup
    #[arg(long, conflicts_with_all = ["backup", "id"])]
    copy: bool,
    #[command(flatten)]
    source: SourceFlags,
    /// Let groups without a surviving replica begin empty. With --backup, name the groups whose files are damaged
    #[arg(long, value_name = "GROUP", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    empty: Option<Vec<u64>>,
    /// Continue without the drives that do not answer, because they are permanently lost. `most`: even if half of the nodes or more are gone
    #[arg(long, value_name = "HOW_MANY", num_args = 0..=1, require_equals = true, default_missing_value = "some", value_parser = ["some", "most"])]
    allow_absent: Option<String>,
    #[command(flatten)]
    mode: PreviewFlags,
}

pub(super) async fn run(Flags { store, backup, copy, source, empty, allow_absent, mode }: Flags) -> Result<(), Failure> {
    let apply = mode.apply;
    let operator =
        store.connect().map_err(|error| format!("{error}\nA restore needs running nodes. They start without their metadata."))?;
    let empty = match empty.as_deref() {
        Some([]) if backup.is_some() || copy => {
            return Err("with --backup or --copy, --empty must name the groups that do without it, as in --empty=3".into());
        }
        Some([]) => operator.founded().partitions.without_children().iter().copied().chain([ROOT]).collect(),
        named => named.unwrap_or_default().iter().copied().map(GroupId).collect(),
    };
    let backup = match backup {
        Some(backup) => Some(source.open(&backup, &store.contacts_to_watch()?.1.secrets.store.0).await?),
        None if copy => Some(operator.metadata_copy(|line| outln!("{line}")).await.ok_or(NO_COPY)?),
        None if source.has_id() => return Err("--id chooses a backup: add --backup SOURCE".into()),
        None => None,
    };
    let absent = allow_absent.map_or(AbsentPolicy::Refuse, |many| if many == "most" { AbsentPolicy::Any } else { AbsentPolicy::Minority });
    let mut has_plan = false;
    let report = |line: &str| {
        has_plan = true;
        outln!("{line}");
    };
    let groups = operator.restore(RestoreRequest { backup: backup.as_ref(), empty, absent, apply }, report).await?;
    if groups.is_empty() && (apply || !has_plan) {
        outln!("all groups answer, so there is nothing to restore. `keepstone status` says whether a confirmation is due");
    } else if apply {
        outln!(
            "restored {}. Each runs on one drive until it has got its voters: see `keepstone status`",
            count(groups.len() as u64, "group")
        );
        outln!(
            "nothing is deleted yet. Next: `keepstone policy confirm`, `keepstone lost-objects list`, `keepstone lost-objects salvage DIR`, `keepstone metadata-group confirm`"
        );
    } else {
        outln!("nothing was changed; add --apply to restore");
    }
    Ok(())
}
