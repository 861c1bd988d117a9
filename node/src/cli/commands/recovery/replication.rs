//! `keepstone replication`: accept replicas, and watch, pause, verify and resync the links of buckets.

use crate::cli::endpoint::served;
use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, output};
use clap::{Args, Subcommand};
use keys::admin_token::AdminScope;
use node_local::plural::count;
use node_local::units::{lasting, size};
use node_operator::operator::{FailedVersion, Operator};
use node_replication::{Gap, GapKind, LinkSummary, ReplicationLink, VerifyOptions, VerifyTotals};
use runtime::time::{Instant, now, since, sleep};
use serde::Serialize;
use std::time::Duration;

const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// How long `status` searches for unsent versions, in all.
const SEARCH_WAIT: Duration = Duration::from_secs(10);
const COMPARING_EVERY: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub(crate) enum ReplicationCommand {
    /// Let another Keepstone write replicas into a bucket of this cluster. Its access key can then set version ids and dates there
    Accept(SenderFlags),
    /// Stop accepting replicas from an access key. Those that it wrote stay
    Revoke(SenderFlags),
    /// Show how far each remote lags behind, and which access keys may write replicas. Exits with 0 only if nothing needs attention
    Status {
        #[command(flatten)]
        store: StoreFlags,
        /// Only this bucket
        bucket: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the versions that could not be sent, and why
    Failed(LinkFlags),
    /// Stop sending. New writes are queued until `resume`
    Pause(LinkFlags),
    /// Send again, and retry the failed versions now
    Resume(LinkFlags),
    /// Compare versions, tags and locks with the remotes. Exits with 0 only if all that the rules select is the same there
    Verify(CompareFlags),
    /// Compare as `verify` does, and send what differs. If the remote is not a Keepstone, this overwrites what clients wrote there
    Resync(CompareFlags),
    /// Wait until all that was written before now is replicated. Exits with 0 only if nothing of it is queued, failed or unsent
    Wait {
        #[command(flatten)]
        links: LinkFlags,
        /// Give up after this time, such as 10m
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        timeout: Option<Duration>,
        /// Succeed even if the remote lacks versions that were written while no rule applied
        #[arg(long, value_name = "KIND", value_parser = ["unsent"])]
        accept: Option<String>,
    },
}

#[derive(Args)]
pub(crate) struct SenderFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// A bucket of this cluster, with versioning enabled
    bucket: String,
    /// The access key that the other cluster signs with, or its name
    #[arg(long = "access-key", value_name = "KEY")]
    identity: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(crate) struct LinkFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// A bucket with replication rules
    bucket: String,
    /// Only this remote
    #[arg(long, value_name = "NAME")]
    remote: Option<String>,
    /// Print each line as a JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(crate) struct CompareFlags {
    #[command(flatten)]
    links: LinkFlags,
    /// Also read every version on both sides
    #[arg(long)]
    bytes: bool,
    /// Include the versions that came by replication, as needed to fill a lost or restored source
    #[arg(long)]
    replicas: bool,
    /// Ignore these kinds of differences, and do not send them. The daily verification accepts them too, until the bucket's settings change
    #[arg(long, value_name = "KIND", value_enum, value_delimiter = ',')]
    accept: Vec<GapKind>,
}

#[derive(Serialize)]
struct ReplicationAnswer<'a> {
    links: &'a [LinkSummary],
    accepted: Vec<SenderRow<'a>>,
    troubles: &'a [String],
}

#[derive(Serialize)]
struct SenderRow<'a> {
    bucket: &'a str,
    access_key: &'a str,
    /// Only after a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted: Option<bool>,
}

#[derive(Serialize)]
struct LinkLine<'a, T> {
    #[serde(flatten)]
    fields: T,
    bucket: &'a str,
    remote: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum LinkOutcome {
    Paused(bool),
    Completed(bool),
}

pub(crate) async fn run(command: ReplicationCommand) -> Result<(), Failure> {
    match command {
        ReplicationCommand::Accept(flags) => flags.set_accepted(true).await,
        ReplicationCommand::Revoke(flags) => flags.set_accepted(false).await,
        ReplicationCommand::Status { store, bucket, json } => status(&store.connect()?, bucket.as_deref(), json).await,
        ReplicationCommand::Failed(flags) => flags.for_each(async |operator, link| flags.list_failed(operator, link).await).await,
        ReplicationCommand::Pause(flags) => flags.for_each(async |operator, link| flags.set_paused(operator, link, true).await).await,
        ReplicationCommand::Resume(flags) => flags.for_each(async |operator, link| flags.set_paused(operator, link, false).await).await,
        ReplicationCommand::Verify(flags) => flags.links.for_each(async |operator, link| flags.compare(operator, link, false).await).await,
        ReplicationCommand::Resync(flags) => flags.links.for_each(async |operator, link| flags.compare(operator, link, true).await).await,
        ReplicationCommand::Wait { links, timeout, accept } => {
            let deadline = timeout.map(|timeout| now() + timeout);
            links.for_each(async |operator, link| links.wait(operator, link, deadline, accept.is_some()).await).await
        }
    }
}

async fn status(operator: &Operator, bucket: Option<&str>, json: bool) -> Result<(), Failure> {
    let mut accepted = operator.accepted_keys(now() + ANSWER_WAIT).await?;
    accepted.retain(|(name, _)| bucket.is_none_or(|bucket| bucket == name));
    let (links, mut troubles) = fetch_summaries(operator, bucket).await?;
    troubles.extend(links.iter().flat_map(LinkSummary::troubles));
    // That is the choice of the bucket's owner, so `keepstone status` only mentions it.
    for LinkSummary { bucket, remote, .. } in links.iter().filter(|link| link.disabled && !link.is_stranded()) {
        troubles.push(format!("replication of {bucket} to {remote} queues no write: enable a rule, or delete its rules"));
    }
    if json {
        let accepted = accepted.iter().map(|(bucket, key)| SenderRow { bucket, access_key: key, accepted: None }).collect();
        outln!("{}", output::json(&ReplicationAnswer { links: &links, accepted, troubles: &troubles }));
    } else {
        links.iter().for_each(|link| outln!("{}", describe(link)));
        if links.is_empty() {
            outln!("{} has no replication rules", bucket.unwrap_or("this cluster"));
        }
        accepted.iter().for_each(|(bucket, key)| outln!("{bucket} accepts replicas from {key}"));
        troubles.iter().for_each(|trouble| outln!("- {trouble}"));
    }
    troubles.is_empty().ok_or_else(|| "replication needs attention".into())
}

/// Also returns a line for each link whose unsent versions could not be counted.
async fn fetch_summaries(operator: &Operator, bucket: Option<&str>) -> Result<(Vec<LinkSummary>, Vec<String>), Failure> {
    let links = operator.replication_links(bucket, now() + ANSWER_WAIT).await?;
    let summaries = operator.link_summaries(&links, now() + ANSWER_WAIT).await?;
    if !summaries.iter().any(|summary| summary.backfilling) {
        return Ok((summaries, Vec::new()));
    }
    let (deadline, mut troubles) = (now() + SEARCH_WAIT, Vec::new());
    for (link, _) in links.iter().zip(&summaries).filter(|(_, summary)| summary.backfilling) {
        // A search records its result.
        let searched = match served::current().map(|served| served.setting.scope) {
            Some(AdminScope::View) => Err("a token of the scope view cannot search for them".to_owned()),
            _ => operator.search_link(link, deadline).await.map_err(|error| error.to_string()),
        };
        if let Err(error) = searched {
            let advice = format!("run `keepstone replication wait {}`", link.bucket.name);
            troubles.push(format!("replication of {link} may have unsent versions: {advice} ({error})"));
        }
    }
    Ok((operator.link_summaries(&links, now() + ANSWER_WAIT).await?, troubles))
}

fn describe(link: &LinkSummary) -> String {
    let paused = if link.paused { "paused, " } else { "" };
    let sent = format!("{} ({}) sent", count(link.sent_versions, "version"), size(link.sent_bytes));
    let verified =
        link.differing_keys.and(link.unverified_s).map(|age_s| format!("; verified {} ago", lasting(Duration::from_secs(age_s))));
    let problem = link.problem.as_ref().filter(|_| !link.is_stranded()).map(|problem| format!("; retrying: {problem}")).unwrap_or_default();
    format!("{} to {}: {paused}{}; {sent}{}{problem}", link.bucket, link.remote, link.progress(), verified.unwrap_or_default())
}

impl SenderFlags {
    async fn set_accepted(&self, is_accepted: bool) -> Result<(), Failure> {
        let (operator, bucket, given) = (self.store.connect()?, &self.bucket, &self.identity);
        let identities = operator.control().identities(now() + ANSWER_WAIT).await?;
        let named: Vec<_> = identities.iter().filter(|identity| !given.is_empty() && identity.name == *given).collect();
        let key = match named[..] {
            _ if identities.iter().any(|identity| identity.access_key == *given) || self.store.is_root_key(&operator, given).await? => {
                given
            }
            [only] => &only.access_key,
            [] if !is_accepted => given,
            [] => return Err("there is no such access key, and none of this name: see `keepstone access-key list`".into()),
            _ => return Err("several access keys have this name: give the access key from `keepstone access-key list`".into()),
        };
        if is_accepted {
            operator.accept_replicas(bucket, key, now() + ANSWER_WAIT).await?;
        } else if !operator.revoke_replicas(bucket, key, now() + ANSWER_WAIT).await? {
            return Err(format!("{bucket} did not accept this key: see `keepstone replication status {bucket}`").into());
        }
        match self.json {
            true => outln!("{}", output::json(&SenderRow { bucket, access_key: key, accepted: Some(is_accepted) })),
            false => outln!("{bucket} {} replicas from {key}", if is_accepted { "accepts" } else { "no longer accepts" }),
        }
        Ok(())
    }
}

impl LinkFlags {
    /// One link that fails does not keep `work` from the others.
    async fn for_each(&self, work: impl AsyncFn(&Operator, &ReplicationLink) -> Result<(), Failure>) -> Result<(), Failure> {
        let (operator, mut failures) = (self.store.connect()?, Vec::new());
        let mut links = operator.replication_links(Some(&self.bucket), now() + ANSWER_WAIT).await?;
        links.retain(|link| self.remote.as_deref().is_none_or(|name| name == link.remote_name()));
        if links.is_empty() {
            let remote = self.remote.as_ref().map(|name| format!(" for the remote {name:?}")).unwrap_or_default();
            return Err(format!("{} has no replication rule{remote}: set one with PutBucketReplication", self.bucket).into());
        }
        for link in &links {
            failures.extend(work(&operator, link).await.err().map(|failure| failure.to_string()));
        }
        failures.is_empty().ok_or_else(|| failures.join("\n").into())
    }

    fn print(&self, link: &ReplicationLink, fields: impl Serialize, text: &str) {
        let line = LinkLine { fields, bucket: &link.bucket.name, remote: link.remote_name() };
        outln!("{}", if self.json { output::json(&line) } else { format!("{link}: {text}") });
    }

    async fn list_failed(&self, operator: &Operator, link: &ReplicationLink) -> Result<(), Failure> {
        let print = |it: FailedVersion| self.print(link, &it, &format!("{:?} version {}: {}", it.key, it.version_id, it.reason));
        Ok(operator.failed_versions(link, print).await?)
    }

    async fn set_paused(&self, operator: &Operator, link: &ReplicationLink, is_paused: bool) -> Result<(), Failure> {
        operator.set_link_paused(link, is_paused, now() + ANSWER_WAIT).await?;
        self.print(link, LinkOutcome::Paused(is_paused), if is_paused { "paused" } else { "resumed" });
        Ok(())
    }

    async fn wait(
        &self,
        operator: &Operator,
        link: &ReplicationLink,
        deadline: Option<Instant>,
        accepts_unsent: bool,
    ) -> Result<(), Failure> {
        let mut shown = now();
        let show = |summary: &LinkSummary| {
            if since(shown) >= PROGRESS_EVERY {
                shown = now();
                errln!("{}", describe(summary));
            }
        };
        match accepts_unsent {
            true => operator.wait_for_queue(link, deadline, show).await?,
            false => operator.wait_for_link(link, deadline, show).await?,
        }
        self.print(link, LinkOutcome::Completed(true), "all that was queued is replicated");
        Ok(())
    }
}

impl CompareFlags {
    async fn compare(&self, operator: &Operator, link: &ReplicationLink, resync: bool) -> Result<(), Failure> {
        let print = |gap: Gap| {
            let (age, accepted) = (if gap.current { "current" } else { "older" }, if gap.accepted { " (passes)" } else { "" });
            let reason = gap.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
            self.links.print(
                link,
                &gap,
                &format!("{} {:?}, {age} version {}{reason}{accepted}", gap.kind, gap.key, gap.version_id.escape_debug()),
            );
        };
        let (options, begun) = (VerifyOptions { bytes: self.bytes, replicas: self.replicas, resync }, now());
        let show_progress = async {
            loop {
                sleep(COMPARING_EVERY).await;
                errln!("{link}: still comparing after {}", lasting(since(begun)));
            }
        };
        let verdict = runtime::select! {
            verdict = operator.compare_link(link, options, &self.accept, print) => verdict?,
            never = show_progress => never,
        };
        let VerifyTotals { same, different, pending, excluded, queued, keys_only_at_remote, .. } = verdict.totals;
        let mut text = format!("{} the same, {different} different, {pending} pending, {excluded} not to be sent", count(same, "version"));
        text += &format!("; {} only at the remote", count(keys_only_at_remote, "key"));
        text.extend((verdict.deliberate > 0).then(|| format!("; {} differing on purpose", verdict.deliberate)));
        text.extend((verdict.accepted > 0).then(|| format!("; {} accepted", count(verdict.accepted, "gap"))));
        text.extend(resync.then(|| format!("; {queued} queued")));
        self.links.print(link, &verdict, &text);
        if verdict.older_missing > 0 {
            let versions = count(verdict.older_missing, "older version");
            errln!("note: {link}: the remote has deleted or lost {versions}. It orders versions by arrival, so no resync sends them.");
        }
        let excluded = excluded - verdict.older_missing;
        if excluded > 0 {
            let replicas = if self.replicas { "" } else { " To include those that came by replication, add --replicas." };
            errln!("note: {link}: the remote may lack {}, which the rules do not send.{replicas}", count(excluded, "version"));
        }
        if verdict.open.is_empty() {
            return Ok(());
        }
        let gaps = count(verdict.open.values().sum(), "gap");
        let mut text = format!("{link}: {gaps} {}. `--accept KIND` lets a kind pass", if resync { "cannot be queued" } else { "found" });
        text.extend(verdict.open.iter().map(|(kind, gaps)| format!("\n  {gaps} {kind}: {}", kind.remedy(&link.bucket.name))));
        Err(text.into())
    }
}
