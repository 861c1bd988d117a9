//! `keepstone policy confirm`: prints the permissions of a recovered root group, or puts them in force.

use crate::cli::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, account, oidc, role, soon, token, user};
use clap::Args;
use node::operator::BucketPermissions;
use serde_json::{Value, json};

#[derive(Args)]
pub struct Confirmation {
    #[command(flatten)]
    store: StoreFlags,
    /// Put the permissions in force. Without this flag, only print them
    #[arg(long)]
    apply: bool,
    /// First replace this bucket's policy by one that denies everything, until a root of its account sets another. May be repeated
    #[arg(long, value_name = "BUCKET", requires = "apply")]
    close: Vec<String>,
}

impl Confirmation {
    pub async fn run(self) -> Result<(), Failure> {
        let operator = self.store.connect()?;
        let Some(unconfirmed) = operator.unconfirmed_permissions(soon()).await? else {
            println!("the permissions are in force: there is nothing to confirm");
            return if self.close.is_empty() { Ok(()) } else { Err("no bucket was closed".into()) };
        };
        if !self.apply {
            account::print_all(&unconfirmed.accounts);
            user::print_all(&user::without_keys(&operator).await?);
            role::print_all(&unconfirmed.roles);
            oidc::print_all(&unconfirmed.providers);
            token::print_all(&operator.tokens(soon()).await?);
            for bucket in operator.buckets(ANSWER_WAIT).await? {
                print_bucket(&bucket.name, operator.bucket_permissions(&bucket.name, soon()).await?);
            }
            println!("nothing was changed; repeat the changes that were lost, and add --apply");
            return Ok(());
        }
        for name in &self.close {
            operator.close_bucket(name, soon()).await.map_err(|error| format!("{name}: {error}; the permissions are not confirmed"))?;
            println!("bucket {name} is closed");
        }
        operator.confirm_permissions(soon()).await?;
        println!("the permissions are in force again");
        Ok(())
    }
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
    println!("bucket {name} of {owner}: {}{marks}", settings.ownership_in_force().name());
    if let Some(replication) = &settings.replication {
        replication.remotes.iter().for_each(|remote| println!("  replicates to {remote}"));
        replication.senders.iter().for_each(|sender| println!("  accepts replicas from {}", sender.access_key.escape_debug()));
    }
    if let Some(text) = &settings.policy {
        // A client wrote it, and a terminal shows it.
        let policy = serde_json::from_str::<Value>(text).unwrap_or_else(|_| json!(text));
        println!("  {}", policy.to_string().replace(char::is_control, "?"));
    }
}
