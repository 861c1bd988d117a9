//! `keepstone policy confirm`: prints the permissions of a recovered root group, or puts them in force.

use crate::cli::commands::permissions::{account, oidc, role, sign_on, token, user};
use crate::cli::flags::preview::{PreviewFlags, apply_help};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::Args;
use control::Directory;
use control::directory::backups::BackupCatalog;
use control::directory::iam::{AccountPolicy, KeyExpiry, UserGroup};
use control::directory::key_terms::KeyTerms;
use gateway::gate::signing::format_iso;
use node_local::units::lasting;
use node_operator::operator::{BucketPermissions, Operator};
use runtime::time::now;
use serde_json::Value;
use std::time::Duration;

#[derive(Args)]
#[command(mut_args = apply_help("Re-enable the permissions. Without this flag, only print them"))]
pub(crate) struct Confirmation {
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    mode: PreviewFlags,
    /// First replace this bucket's policy by one that denies everything, until a root key of its account sets another. May be repeated
    #[arg(long, value_name = "BUCKET", requires = "apply", conflicts_with = "preview")]
    close: Vec<String>,
    /// Confirm although `backup take-over` was interrupted, and some of its rights and restrictions are missing
    #[arg(long, requires = "apply", conflicts_with = "preview")]
    accept_unfinished: bool,
}

impl Confirmation {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let operator = self.store.connect()?;
        let Some(unconfirmed) = operator.unconfirmed_permissions(now() + ANSWER_WAIT).await? else {
            outln!("the permissions are in force: there is nothing to confirm");
            return self.close.is_empty().ok_or_else(|| "no bucket was closed".into());
        };
        let unfinished = operator.unfinished_takeover(now() + ANSWER_WAIT).await?.filter(|_| !self.accept_unfinished).map(|source| {
            format!("the takeover of {source} is not complete: repeat `keepstone backup take-over`, or add --accept-unfinished")
        });
        let forgotten_move = operator.forgotten_move_warning().await;
        if !self.mode.apply {
            account::print_all(&unconfirmed.accounts);
            user::print_all(&user::without_keys(&operator).await?);
            role::print_all(&unconfirmed.roles);
            print_of_tenants(&*operator.control().directory_now(now() + ANSWER_WAIT).await?);
            oidc::print_all(&unconfirmed.providers);
            token::print_all(&operator.tokens(now() + ANSWER_WAIT).await?);
            crate::cli::commands::permissions::operator::print_all(&operator.logins(now() + ANSWER_WAIT).await?);
            sign_on::print_all(&operator.sign_ons(now() + ANSWER_WAIT).await?);
            for bucket in operator.buckets(ANSWER_WAIT).await? {
                print_bucket(&bucket.name, operator.bucket_permissions(&bucket.name, now() + ANSWER_WAIT).await?);
            }
            print_destinations(&operator).await?;
            unfinished.iter().chain(&forgotten_move).for_each(|warning| outln!("WARNING: {warning}"));
            outln!("nothing was changed; repeat the changes that were lost, and add --apply");
            return Ok(());
        }
        if let Some(unfinished) = unfinished {
            return Err(format!("nothing was confirmed: {unfinished}").into());
        }
        for name in &self.close {
            operator
                .close_bucket(name, now() + ANSWER_WAIT)
                .await
                .map_err(|error| format!("{name}: {error}; the permissions are not confirmed"))?;
            outln!("bucket {name} is closed");
        }
        operator.confirm_permissions(now() + ANSWER_WAIT).await?;
        outln!("the permissions are in force again");
        forgotten_move.iter().for_each(|warning| errln!("WARNING: {warning}"));
        Ok(())
    }
}

/// What stands behind the entries `group:NAME` and `account:NAME`, when keys expire, and what limits service accounts.
fn print_of_tenants(directory: &Directory) {
    for (row, group) in directory.all::<UserGroup>() {
        outln!("group {row} with {}", if group.policies.is_empty() { "no policy".to_owned() } else { group.policies.join(", ") });
    }
    for (row, policy) in directory.all::<AccountPolicy>() {
        outln!("policy {row} at version {}", policy.default);
    }
    for (access_key, expiry) in directory.all::<KeyExpiry>() {
        expiry.at_ms.iter().for_each(|at_ms| outln!("access key {access_key} works until {}", format_iso(*at_ms)));
    }
    for (access_key, terms) in directory.all::<KeyTerms>() {
        match &terms.policy {
            // A client wrote it, and a terminal shows it.
            Some(policy) => outln!("service account {access_key} is limited to {}", policy.original.replace(char::is_control, "?")),
            None => outln!("service account {access_key} has all the rights of its parent in S3"),
        }
    }
}

/// Where the cluster sends data. A destination that was removed may have come back.
async fn print_destinations(operator: &Operator) -> Result<(), Failure> {
    for remote in operator.remotes(now() + ANSWER_WAIT).await? {
        let owner = if remote.owner == "backup" { "for backups".to_owned() } else { format!("of account {}", remote.owner) };
        outln!("remote {} {owner}: {}", remote.name, remote.url);
    }
    operator.targets(now() + ANSWER_WAIT).await?.iter().for_each(|target| outln!("webhook {}: {}", target.arn, target.host));
    // Unlike the list of backups, the catalog needs no partition.
    if let Some(schedule) = BackupCatalog::of(&*operator.control().directory_now(now() + ANSWER_WAIT).await?).schedule {
        let (every, remote) = (lasting(Duration::from_millis(schedule.every_ms)), schedule.remote.trim_start_matches("backup/"));
        outln!("backups are scheduled every {every} to {remote}, and all but {} are deleted there", schedule.keep);
    }
    Ok(())
}

fn print_bucket(name: &str, BucketPermissions { owner, is_public, grants_to_others, settings }: BucketPermissions) {
    let marks = [
        (is_public, ", PUBLIC"),
        (grants_to_others, ", grants to others"),
        (settings.block.is_some(), ", public access block"),
        (settings.encryption.is_some(), ", default encryption"),
        (settings.lock.is_some(), ", object lock"),
    ];
    let marks: String = marks.iter().filter_map(|(is_set, mark)| is_set.then_some(*mark)).collect();
    outln!("bucket {name} of {owner}: {}{marks}", settings.ownership_in_force().name());
    if let Some(replication) = &settings.replication {
        replication.remotes.iter().for_each(|remote| outln!("  replicates to {remote}"));
        replication.senders.iter().for_each(|sender| outln!("  accepts replicas from {}", sender.access_key.escape_debug()));
    }
    if let Some(text) = &settings.policy {
        // A client wrote it, and a terminal shows it.
        let policy = serde_json::from_str::<Value>(text).unwrap_or_else(|_| Value::from(text.to_string()));
        outln!("  {}", policy.to_string().replace(char::is_control, "?"));
    }
}
