//! `keepstone bucket`. A node makes each change as an S3 request of the account's root, so S3's rules apply.

mod lifecycle;

use crate::cli::commands::getting_started::bucket_restore;
use crate::cli::commands::permissions::quota;
use crate::cli::flags::list::{ListFlags, Listed, optional};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::{Args, Subcommand};
use gateway::gate::signing::format_iso;
use lifecycle::ShownRule;
use node_health::usage::UsageScope;
use node_local::plural::count;
use node_local::units::size;
use node_operator::operator::BucketSummary;
use runtime::time::now;
use serde::Serialize;

#[derive(Subcommand)]
pub(crate) enum BucketCommand {
    /// Create a private bucket
    Create {
        #[command(flatten)]
        bucket: BucketFlags,
        /// The account, by name or number. Default: the first account
        #[arg(long, value_name = "ACCOUNT")]
        account: Option<String>,
        /// Keep the old versions of objects that are overwritten or deleted
        #[arg(long)]
        versioning: bool,
        /// Enable Object Lock, and with it versioning. Neither can be turned off again
        #[arg(long)]
        object_lock: bool,
    },
    /// List the buckets with their owners, sizes and public access
    List {
        /// Only the buckets of this account, by name or number
        #[arg(long, value_name = "ACCOUNT")]
        account: Option<String>,
        #[command(flatten)]
        flags: ListFlags,
    },
    /// Show a bucket's owner, usage, main settings and lifecycle rules
    Show {
        #[command(flatten)]
        bucket: BucketFlags,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Enable or suspend versioning. Other settings are changed through S3 or the console
    Set {
        #[command(flatten)]
        bucket: BucketFlags,
        /// Whether new writes keep old versions. Existing versions stay either way
        #[arg(long, value_name = "STATE", value_parser = ["enabled", "suspended"])]
        versioning: String,
    },
    Restore(bucket_restore::RestoreFlags),
    /// Remove a bucket that holds no objects, old versions or delete markers. Its unfinished uploads are discarded
    Remove(BucketFlags),
}

#[derive(Args)]
pub(crate) struct BucketFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The bucket's name
    name: String,
}

#[derive(Serialize)]
struct ShownBucket<'a> {
    #[serde(flatten)]
    bucket: &'a BucketSummary,
    lifecycle_rules: Vec<ShownRule>,
}

pub(crate) async fn run(command: BucketCommand) -> Result<(), Failure> {
    match command {
        BucketCommand::Create { bucket: BucketFlags { store, name }, account, versioning, object_lock } => {
            let (operator, account) = store.connect_to_account(account.as_deref()).await?;
            operator.create_bucket(account, &name, object_lock, ANSWER_WAIT).await?;
            outln!("bucket {name} is created");
            if versioning && !object_lock {
                let advice = format!("Run `keepstone bucket set {name} --versioning enabled`");
                let set = operator.set_bucket_versioning(&name, true, ANSWER_WAIT).await;
                set.map_err(|error| format!("its versioning may still be off. {advice}. The cause: {error}"))?;
            }
        }
        BucketCommand::List { account, flags } => {
            let (operator, id) = flags.store.connect_to_account(account.as_deref()).await?;
            let buckets = operator.bucket_summaries(&account.map_or(UsageScope::All, |_| UsageScope::Account(id)), ANSWER_WAIT).await?;
            flags.print(&buckets);
            check_counted(&buckets)?;
        }
        BucketCommand::Show { bucket: BucketFlags { store, name }, json } => {
            let operator = store.connect()?;
            let buckets = operator.bucket_summaries(&UsageScope::Bucket(name), ANSWER_WAIT).await?;
            let bucket = buckets.first().ok_or("the bucket has just been removed")?;
            let rules = operator.control().bucket_lifecycle(&bucket.name, now() + ANSWER_WAIT).await?;
            let shown = ShownBucket { bucket, lifecycle_rules: ShownRule::all(&rules.set, rules.setting.as_ref()) };
            outln!("{}", if json { serde_json::to_string(&shown)? } else { describe(&shown) });
            check_counted(&buckets)?;
        }
        BucketCommand::Set { bucket: BucketFlags { store, name }, versioning } => {
            store.connect()?.set_bucket_versioning(&name, versioning == "enabled", ANSWER_WAIT).await?;
            outln!("versioning of bucket {name} is {versioning}");
        }
        BucketCommand::Restore(flags) => bucket_restore::run(flags).await?,
        BucketCommand::Remove(BucketFlags { store, name }) => {
            store.connect()?.remove_bucket(&name, ANSWER_WAIT).await?;
            outln!("bucket {name} is removed");
        }
    }
    Ok(())
}

impl Listed for BucketSummary {
    const KEY: &'static str = "buckets";
    const HEADER: &'static [&'static str] = &["BUCKET", "ACCOUNT", "SIZE", "OBJECTS", "VERSIONING", "ACCESS", "CREATED"];
    const NONE: &'static str = "There are no buckets. `keepstone bucket create NAME` creates one.";

    fn cells(&self) -> Vec<String> {
        let figures = self.usage.as_ref().map(|usage| (size(usage.bytes), usage.objects.to_string()));
        let (bytes, objects) = figures.unwrap_or_else(|| ("unknown".to_owned(), "unknown".to_owned()));
        let (account, created) = (optional(self.account_name.as_ref()), format_iso(self.created_ms));
        vec![self.name.clone(), account, bytes, objects, self.versioning.to_owned(), access(self).to_owned(), created]
    }
}

fn access(bucket: &BucketSummary) -> &'static str {
    match (bucket.public_write, bucket.public) {
        (true, _) => "PUBLIC, WRITABLE",
        (false, true) => "public",
        (false, false) => "private",
    }
}

fn describe(shown: &ShownBucket<'_>) -> String {
    let bucket = shown.bucket;
    let rules = Vec::from_iter(shown.lifecycle_rules.iter().map(ToString::to_string));
    let usage = bucket.usage.as_ref().map_or("unknown".to_owned(), |usage| {
        let (objects, old) = (count(usage.objects, "object"), count(usage.noncurrent_objects, "old version"));
        let (markers, uploads) = (count(usage.delete_markers, "delete marker"), count(usage.uploads, "unfinished upload"));
        format!("{} in {objects}, including {old}; {markers}, {uploads}", size(usage.bytes))
    });
    let on_or_off = |is_on: bool| if is_on { "on" } else { "off" }.to_owned();
    let lines = [
        ("bucket", bucket.name.clone()),
        ("account", format!("{} ({})", optional(bucket.account_name.as_ref()), bucket.account)),
        ("created", format_iso(bucket.created_ms)),
        ("usage", usage),
        ("quota", quota::describe(bucket.quota)),
        ("access", access(bucket).to_owned()),
        ("versioning", bucket.versioning.to_owned()),
        ("object lock", on_or_off(bucket.object_lock)),
        ("default encryption", on_or_off(bucket.default_encryption)),
        ("lifecycle rules", if rules.is_empty() { "none".to_owned() } else { rules.join(&format!("\n{:20}", "")) }),
    ];
    lines.map(|(name, value)| format!("{name:20}{value}")).join("\n")
}

fn check_counted(buckets: &[BucketSummary]) -> Result<(), &'static str> {
    let is_counted = buckets.iter().all(|bucket| bucket.usage.is_some());
    is_counted.ok_or("some figures are unknown, because a metadata group does not answer: see `keepstone status`")
}
