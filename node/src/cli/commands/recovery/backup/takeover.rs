//! `keepstone backup take-over`: reads its flags, prints the plan, and says what comes next.

use super::SourceFlags;
use crate::cli::flags::list::{ListFlags, json_list};
use crate::cli::flags::preview::{PreviewFlags, apply_help};
use crate::cli::{ANSWER_WAIT, Failure, files};
use node_recovery::takeover::{Automation, ItemState, TakeoverItem, TakeoverProgress, TakeoverRequest};
use runtime::time::{now, since};
use std::path::PathBuf;
use std::time::Duration;

const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Copy the accounts, keys, policies and bucket settings from another cluster's backup. Changes nothing without --apply
///
/// It brings no objects, and removes or replaces nothing. Afterwards only the root key works, until
/// `keepstone policy confirm --apply`. It is safe to repeat
#[derive(clap::Args)]
#[command(mut_args = apply_help("Make the changes. Without this flag, only print them"))]
pub(crate) struct TakeoverFlags {
    /// The folder with the other cluster's backups, or https://HOST/BUCKET
    source: String,
    /// The other cluster's store secret, from `keepstone encryption-key export` there
    #[arg(long, value_name = "FILE")]
    store_secret_file: PathBuf,
    #[command(flatten)]
    chosen: SourceFlags,
    /// Merge the accounts of this name in both clusters: the backup's keys get access to the account's buckets here. May be repeated
    #[arg(long, value_name = "NAME")]
    same_account: Vec<String>,
    /// Apply the backup's settings to the bucket of this name, although it is no replica of the backup's bucket. May be repeated
    #[arg(long, value_name = "NAME")]
    same_bucket: Vec<String>,
    /// Only switch on these parts. They otherwise stay off, because they delete or send data
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    enable: Vec<Automation>,
    /// Continue despite conflicts: keep what this cluster has, and leave out the items that are listed
    #[arg(long)]
    skip_conflicts: bool,
    #[command(flatten)]
    mode: PreviewFlags,
    #[command(flatten)]
    flags: ListFlags,
}

impl TakeoverFlags {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (operator, is_json) = (self.flags.store.connect()?, self.flags.json);
        let backup = self.chosen.open(&self.source, &files::read_store_secret(&self.store_secret_file)?.0).await?;
        errln!("reading backup {} of cluster {}", backup.manifest().id, backup.manifest().cluster);
        let mut request = TakeoverRequest::default();
        (request.same_accounts, request.enable) = (self.same_account.into_iter().collect(), self.enable.into_iter().collect());
        request.same_buckets = self.same_bucket.into_iter().collect();
        (request.skip_conflicts, request.apply) = (self.skip_conflicts, self.mode.apply);
        let (mut items, mut told) = (Vec::new(), now());
        let report = |progress: TakeoverProgress<'_>| match progress {
            TakeoverProgress::Planned(planned) => {
                items = planned.to_vec();
                print_plan(planned, is_json);
            }
            TakeoverProgress::Done(done, all) if since(told) >= PROGRESS_EVERY => {
                told = now();
                errln!("{done} of {all} changes are made");
            }
            _ => {}
        };
        operator.take_over(&backup, &request, report).await?;
        let has = |state| items.iter().any(|item| item.state == state);
        if !request.apply {
            let suspends = has(ItemState::Add) && request.enable.is_empty();
            let effect = if suspends { ". Then all clients get 503 until you confirm with `keepstone recover --finish`" } else { "" };
            errln!("Nothing was changed; add --apply{effect}.");
            return Ok(());
        }
        errln!("The takeover is complete{}.", if has(ItemState::Conflict) { ", without the conflicting items" } else { "" });
        if operator.unconfirmed_permissions(now() + ANSWER_WAIT).await?.is_some() {
            errln!("Clients get 503 for now. Repeat what was revoked since the backup, and run `keepstone recover --finish`.");
        }
        if has(ItemState::Off) {
            errln!(
                "To switch on what is off, run this command with `--enable lifecycles,links,notifications,schedule`, or with some of them."
            );
        }
        if request.enable.contains(&Automation::Schedule) {
            errln!("This cluster's backups need its own store secret: keep `keepstone encryption-key export` on another machine.");
        }
        Ok(())
    }
}

fn print_plan(items: &[TakeoverItem], is_json: bool) {
    if is_json {
        return outln!("{}", json_list("items", items));
    }
    for (state, word) in [(ItemState::Add, "add"), (ItemState::Off, "off"), (ItemState::Note, "note"), (ItemState::Conflict, "CONFLICT")] {
        for item in items.iter().filter(|item| item.state == state) {
            let reason = item.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
            // Clients chose some of these names, and a terminal shows them.
            outln!("{}", format!("{word:9}{}{reason}", item.what).replace(char::is_control, "?"));
        }
    }
    let [add, same, off, conflict] = [ItemState::Add, ItemState::Same, ItemState::Off, ItemState::Conflict]
        .map(|state| items.iter().filter(|item| item.state == state).count());
    outln!("{add} to add, {same} here already, {off} off, {conflict} in conflict");
}
