//! `keepstone webhook`: the webhooks that buckets may send their events to, and those that get the audit stream.

use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, files};
use clap::{Args, Subcommand};
use keys::event_target::Webhook;
use node_operator::answers::WebhookRow;
use node_operator::operator::{ListedAuditTarget, TargetQueue};
use runtime::time::now;
use serde::Serialize;
use std::path::PathBuf;

const FILE_BYTES_MAX: usize = 32 << 10;

#[derive(Subcommand)]
pub(crate) enum WebhookCommand {
    /// Add a webhook, and print the ARN by which buckets name it
    Add {
        #[command(flatten)]
        target: WebhookFlags,
        /// An http or https URL that every node can reach. `USER:PASSWORD@` in it is sent as Basic authentication
        url: String,
        /// Send this file's content as a bearer token. Two words, such as `Splunk 1234`, are the whole Authorization header
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
        /// Trust these PEM certificates in place of the system's
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// Replace the webhook of this name. Waiting events go to the new URL
        #[arg(long)]
        replace: bool,
        /// With --audit: post up to this many records at once, one on each line. Default: 1
        #[arg(long, value_name = "NUMBER", requires = "audit")]
        batch_size: Option<u16>,
    },
    /// List the ARN and host of each webhook, the events that wait for it, and whether its queue drops new ones
    List {
        #[command(flatten)]
        flags: ListFlags,
        /// List the webhooks of the audit stream instead
        #[arg(long)]
        audit: bool,
    },
    /// Remove a webhook, and discard the events that wait for it
    Remove {
        #[command(flatten)]
        target: WebhookFlags,
    },
}

#[derive(Args)]
pub(crate) struct WebhookFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// Up to 64 letters, digits and characters of +=,.@_-
    name: String,
    /// The account whose buckets may use it, by name or number [default: the first]
    #[arg(long)]
    account: Option<String>,
    /// A webhook to which every node posts its audit records. It has no ARN, and no bucket can name it
    #[arg(long, conflicts_with = "account")]
    audit: bool,
}

#[derive(Serialize)]
struct WebhookWithQueue {
    #[serde(flatten)]
    row: WebhookRow,
    /// `None`: a partition did not answer.
    queue: Option<TargetQueue>,
}

pub(crate) async fn run(command: WebhookCommand) -> Result<(), Failure> {
    match command {
        WebhookCommand::Add { target, url, token_file, ca_file, replace, batch_size } => {
            let read = |file: Option<PathBuf>| file.map(|file| files::read_lines(&file, FILE_BYTES_MAX)).transpose();
            let token = read(token_file)?.map(|token| token.trim().to_owned());
            let webhook = Webhook { url, token, trusted: read(ca_file)? };
            if target.audit {
                let operator = target.store.connect()?;
                operator.add_audit_target(&target.name, &webhook, batch_size.unwrap_or(1), replace, now() + ANSWER_WAIT).await?;
                outln!("the nodes post their audit records to the webhook {}", target.name);
                return Ok(());
            }
            let (operator, account) = target.store.connect_to_account(target.account.as_deref()).await?;
            let arn = operator.add_target(account, &target.name, &webhook, replace, now() + ANSWER_WAIT).await?;
            outln!("{arn}");
        }
        WebhookCommand::List { flags, audit: false } => list(&flags).await?,
        WebhookCommand::List { flags, audit: true } => {
            let operator = flags.store.connect()?;
            let targets = operator.audit_targets(now() + ANSWER_WAIT).await?;
            flags.print(&targets);
        }
        WebhookCommand::Remove { target: WebhookFlags { store, name, audit: true, .. } } => {
            let operator = store.connect()?;
            operator.remove_audit_target(&name, now() + ANSWER_WAIT).await?;
            outln!("audit webhook {name} is removed");
        }
        WebhookCommand::Remove { target: WebhookFlags { store, name, account, audit: false } } => {
            let (operator, account) = store.connect_to_account(account.as_deref()).await?;
            operator.remove_target(account, &name, now() + ANSWER_WAIT).await?;
            outln!("webhook {name} is removed");
        }
    }
    Ok(())
}

async fn list(flags: &ListFlags) -> Result<(), Failure> {
    let operator = flags.store.connect()?;
    let targets = operator.targets(now() + ANSWER_WAIT).await?;
    let has_audit_targets = !operator.audit_targets(now() + ANSWER_WAIT).await?.is_empty();
    let queues = if targets.is_empty() { Ok(Default::default()) } else { operator.target_queues(now() + ANSWER_WAIT).await };
    let rows = targets.into_iter().map(|target| {
        let queue = queues.as_ref().ok().map(|queues| queues.get(&target.arn).copied().unwrap_or_default());
        WebhookWithQueue { row: WebhookRow::from(target), queue }
    });
    flags.print(&Vec::from_iter(rows));
    if has_audit_targets {
        errln!("The audit stream has webhooks too: see `keepstone webhook list --audit`.");
    }
    // The list of webhooks is complete, so scripts that read it go on.
    if let Err(error) = &queues {
        errln!("The queues are unknown: {error}. See `keepstone status`.");
    }
    Ok(())
}

impl Listed for WebhookWithQueue {
    const KEY: &'static str = "webhooks";
    const HEADER: &'static [&'static str] = &["ARN", "HOST", "WAITING", "QUEUE"];
    const NONE: &'static str = "There are no webhooks.";

    fn cells(&self) -> Vec<String> {
        let waiting = self.queue.map_or_else(|| "unknown".to_owned(), |queue| queue.waiting.to_string());
        let state = self.queue.map_or("unknown", |queue| if queue.full { "FULL: drops new events" } else { "has room" });
        vec![self.row.arn.clone(), self.row.host.clone(), waiting, state.to_owned()]
    }
}

impl Listed for ListedAuditTarget {
    const KEY: &'static str = "audit_webhooks";
    const HEADER: &'static [&'static str] = &["NAME", "HOST", "BATCH SIZE"];
    const NONE: &'static str = "The audit stream has no webhooks.";

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.host.clone(), self.batch_size.to_string()]
    }
}
