//! The page of `/metrics`. `docs/reference/metrics.md` lists all that is on it; a test compares the two.

use super::{Source, buckets};
use crate::endpoint::HeldBytes;
use control::directory::tenants::Quota;
use gateway::{BucketTraffic, TrafficByBucket};
use node_health::overview::Labels;
use node_health::usage::{AccountUsage, BucketUsage, Usage, UsageReport};
use node_local::report::{DriveReport, NodeReport};
use node_local::split_figures::SplitCounts;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use protocol::GroupId;
use runtime::jobs::JobStatus;
use runtime::time::since;
use std::collections::BTreeMap;

/// The lines of one metric, in their order.
#[derive(Debug)]
struct Lines {
    is_counter: bool,
    values: Vec<(Labels, f64)>,
}

impl EncodeMetric for Lines {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), std::fmt::Error> {
        for (labels, value) in &self.values {
            let mut line = encoder.encode_family(labels)?;
            match self.is_counter {
                true => line.encode_counter::<NoLabelSet, f64, u64>(value, None)?,
                false => line.encode_gauge(value)?,
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        if self.is_counter { MetricType::Counter } else { MetricType::Gauge }
    }

    fn is_empty(&self) -> bool {
        self.values.is_empty()
    }
}

/// A page that is being written.
struct Page(Registry);

impl Page {
    fn gauges(&mut self, name: &str, help: &str, values: Vec<(Labels, f64)>) {
        self.0.register(name, help, Lines { is_counter: false, values });
    }

    fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.gauges(name, help, vec![(Vec::new(), value)]);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.0.register(name, help, Lines { is_counter: true, values: vec![(Vec::new(), value as f64)] });
    }
}

/// A figure that is unknown has no line.
fn accounts(page: &mut Page, accounts: &[AccountUsage]) {
    let mut gauges = |name: &str, help: &str, figure: fn(&AccountUsage) -> Option<f64>| {
        let lines = accounts.iter().filter_map(|it| Some((vec![("account", it.account.clone())], figure(it)?)));
        page.gauges(name, help, lines.collect());
    };
    gauges("account_bytes", "Of all versions and unfinished parts", |it| Some(it.usage.as_ref()?.bytes as f64));
    gauges("account_objects", "All versions, without delete markers", |it| Some(it.usage.as_ref()?.objects as f64));
    gauges("account_buckets", "Buckets that the account owns", |it| Some(it.buckets as f64));
    gauges("account_quota_used_ratio", "Of the account's fullest quota; 0 without one", |it| {
        Some(it.usage.as_ref()?.quota_used_ratio(it.buckets, it.quota))
    });
}

fn bucket_usage(page: &mut Page, all: &[BucketUsage], traffic: &TrafficByBucket) {
    let is_named = |name: &str| traffic.named.contains_key(name);
    let add = |sum: f64, next: f64| sum + next;
    let held = |of: fn(&Usage) -> u64| buckets::lines(all.iter(), is_named, |it| Some(of(it.usage.as_ref()?) as f64), add);
    page.gauges("bucket_bytes", "Of all versions and unfinished parts", held(|usage| usage.bytes));
    page.gauges("bucket_objects", "All versions, without delete markers", held(|usage| usage.objects));
    let allowed = |of: fn(Quota) -> Option<u64>| {
        buckets::lines(all.iter().filter(|it| of(it.quota).is_some()), is_named, |it| Some(of(it.quota)? as f64), add)
    };
    page.gauges("bucket_quota_bytes", "The bucket's quota of bytes", allowed(|quota| quota.bytes));
    page.gauges("bucket_quota_objects", "The bucket's quota of objects", allowed(|quota| quota.objects));
    // The rest shows its fullest bucket, so that an alert covers the small ones too.
    let limited = all.iter().filter(|it| it.quota != Quota::default());
    let ratios = buckets::lines(limited, is_named, |it| Some(it.usage.as_ref()?.quota_used_ratio(0, it.quota)), f64::max);
    page.gauges("bucket_quota_used_ratio", "Of the bucket's fullest quota", ratios);
}

fn bucket_traffic(page: &mut Page, traffic: &TrafficByBucket) {
    let each = |class: Option<&str>, figure: fn(&BucketTraffic) -> u64| {
        let all = traffic.named.iter().map(|(name, counts)| (name.as_str(), counts)).chain([(buckets::REST, &traffic.rest)]);
        Vec::from_iter(all.map(|(name, counts)| {
            let mut labels = vec![("bucket", name.to_owned())];
            labels.extend(class.map(|class| ("class", class.to_owned())));
            (labels, figure(counts) as f64)
        }))
    };
    let mut counters = |name: &str, help: &str, values| page.0.register(name, help, Lines { is_counter: true, values });
    counters("bucket_requests", "Requests that have ended, by bucket", each(None, |it| it.requests));
    let errors = [each(Some("4xx"), |it| it.client_errors), each(Some("5xx"), |it| it.server_errors)];
    counters("bucket_errors", "Those that were answered with an error", errors.concat());
    counters("bucket_received_bytes", "Of the bodies of requests", each(None, |it| it.received_bytes));
    counters("bucket_sent_bytes", "Of the bodies of answers", each(None, |it| it.sent_bytes));
}

impl Source {
    pub(super) fn page(&self, usage: Option<&UsageReport>) -> String {
        let mut page = Page(Registry::with_prefix("keepstone"));
        let report = self.reporter.report();
        self.process(&mut page, &report);
        drives(&mut page, &report.drives);
        page.counter("rebuilt_bytes", "Shards that were rebuilt on drives of this node", report.rebuilt_bytes);
        page.counter("given_back_bytes", "Of deleted objects, on drives of this node", report.given_back_bytes);
        page.counter("scrubbed_bytes", "Verified on drives of this node", report.scrubbed_bytes);
        page.counter("scrub_damaged_shards", "Damaged shards that scrubs met", report.found_damaged);
        page.gauge("damaged_slots", "Slots that are to be made anew, some of each drive at most", report.damaged_slots.len() as f64);
        let certificate = self.ready.borrow().iter().flatten().find_map(|served| Some(served.tls.as_ref()?.certificate()));
        let end_s = certificate.map_or(0, |certificate| certificate.valid_ms().end / 1000);
        page.gauge("certificate_expiry_timestamp_seconds", "When the served TLS certificate ends; 0 if none is served", end_s as f64);
        self.groups(&mut page);
        splits(&mut page, self.splits.read());
        jobs(&mut page, &self.view.rpc.jobs().statuses());
        if let Some(usage) = usage {
            accounts(&mut page, &usage.accounts);
        }
        if let Some(traffic) = self.bucket_figures().map(|figures| figures.read()) {
            bucket_traffic(&mut page, &traffic);
            if let Some(usage) = usage {
                bucket_usage(&mut page, &usage.buckets, &traffic);
            }
        }
        if let Some(served) = self.ready.borrow().iter().flatten().next() {
            served.figures.register(&mut page.0);
        }
        if self.leads()
            && let Some((at, seen)) = &*self.seen()
        {
            seen.gauges().into_iter().for_each(|(name, help, values)| page.gauges(name, help, values));
            page.gauge("cluster_figures_age_seconds", "Since the node began to look at the cluster for these", since(*at).as_secs_f64());
        }
        let mut text = String::new();
        prometheus_text::encode(&mut text, &page.0).expect("a string takes all");
        text
    }

    fn process(&self, page: &mut Page, report: &NodeReport) {
        let cluster = self.view.map.cluster.to_string();
        let info = vec![("cluster", cluster), ("node", self.view.rpc.node().to_string()), ("version", report.version.clone())];
        page.gauges("node_info", "Always 1", vec![(info, 1.0)]);
        page.gauge("running_seconds", "Since the node started", report.running_s as f64);
        if let Some(bytes) = runtime::process::resident_bytes() {
            page.gauge("memory_bytes", "Resident memory of the process", bytes as f64);
        }
        page.counter("syncs", "Syncs of files and folders", runtime::disk::syncs());
        let dropped = self.reporter.audit().map_or(0, gateway::audit::AuditStream::dropped);
        page.counter("audit_records_dropped", "Audit records that found the queue full, or no drive", dropped);
        let failed = self.reporter.audit().map_or(0, gateway::audit::AuditStream::failed_posts);
        page.counter("audit_posts_failed", "Posts to audit webhooks that failed, and are tried again", failed);
        if let (Some(host), Some(storage)) = (self.host.upgrade(), self.storage.upgrade()) {
            let HeldBytes { bodies, requests, shards, inboxes } = HeldBytes::now(&self.ready, &self.view.rpc, &host, &storage);
            let rooms = [("bodies", bodies), ("requests", requests), ("shards", shards), ("inboxes", inboxes)];
            let held = rooms.into_iter().map(|(room, bytes)| (vec![("room", room.to_owned())], bytes as f64)).collect();
            page.gauges("held_bytes", "Memory that is held for those who ask something, of rooms that are bounded", held);
        }
    }

    fn groups(&self, page: &mut Page) {
        let Some(host) = self.host.upgrade() else { return };
        // A node may have several replicas of a group, on different drives.
        let mut groups: BTreeMap<GroupId, (bool, bool, u64, u64)> = BTreeMap::new();
        // Which replicas a drive without its log had is not known here, so it counts as one.
        let mut troubled: u32 = self.reporter.report().drives.iter().map(|drive| u32::from(drive.without_replicas)).sum();
        for replica in host.status() {
            let (leads, has_leader, term, behind) = groups.entry(replica.group).or_default();
            *leads |= replica.leader == Some(replica.replica);
            *has_leader |= replica.leader.is_some();
            *term = replica.term.max(*term);
            *behind = replica.committed.saturating_sub(replica.applied).max(*behind);
            troubled += u32::from(replica.trouble.is_some());
        }
        let mut each = |name: &str, help: &str, value: fn(&(bool, bool, u64, u64)) -> f64| {
            page.gauges(name, help, groups.iter().map(|(group, of)| (vec![("group", group.to_string())], value(of))).collect());
        };
        each("raft_leads", "1 if a replica of this node leads the group; 0 is the root group", |of| f64::from(of.0));
        each("raft_has_leader", "1 if the replicas of this node know who leads", |of| f64::from(of.1));
        each("raft_term", "Rises with each election", |of| of.2 as f64);
        each("raft_behind_entries", "Entries that are agreed on and not applied here yet", |of| of.3 as f64);
        page.gauge("raft_replicas_in_trouble", "Replicas of this node that do not run, or not well", f64::from(troubled));
    }
}

fn splits(page: &mut Page, counts: SplitCounts) {
    let outcomes = [("handed_over", counts.handed_over), ("abandoned", counts.abandoned)];
    let values = outcomes.map(|(outcome, number)| (vec![("outcome", outcome.to_owned())], number as f64)).into();
    page.0.register("splits", "Splits of partitions that this node has led", Lines { is_counter: true, values });
    let values = vec![(Vec::new(), counts.pause_total.as_secs_f64())];
    page.0.register("split_pause_seconds", "For how long they paused writes", Lines { is_counter: true, values });
    page.gauge("split_pause_max_seconds", "The longest of those pauses", counts.pause_max.as_secs_f64());
}

fn jobs(page: &mut Page, jobs: &[JobStatus]) {
    // Prometheus keeps the label `job` for itself.
    let each = |value: fn(&JobStatus) -> Option<f64>| {
        jobs.iter().filter_map(|job| Some((vec![("name", job.name.clone())], value(job)?))).collect()
    };
    page.0.register("job_panics", "Panics of a background job", Lines { is_counter: true, values: each(|job| Some(job.panics as f64)) });
    page.gauges("job_failing", "1 if all its rounds have failed for 10 minutes", each(|job| Some(f64::from(job.failing_s.is_some()))));
    page.gauges("job_success_age_seconds", "Since a round succeeded, or found nothing to do", each(|job| Some(job.success_age_s? as f64)));
}

fn drives(page: &mut Page, drives: &[DriveReport]) {
    let labels = |drive: &DriveReport| vec![("drive", drive.drive.to_string()), ("folder", drive.label.clone())];
    let values = drives.iter().filter_map(|drive| Some((labels(drive), drive.errors? as f64))).collect();
    page.0.register("drive_errors", "Calls that failed with an I/O error", Lines { is_counter: true, values });
    let mut each = |name: &str, help: &str, value: fn(&DriveReport) -> Option<f64>| {
        page.gauges(name, help, drives.iter().filter_map(|drive| Some((labels(drive), value(drive)?))).collect());
    };
    each("drive_open", "1 if the drive is in use", |drive| Some(f64::from(drive.closed.is_none())));
    each("drive_without_replicas", "1 if its Raft log is lost or damaged", |drive| Some(f64::from(drive.without_replicas)));
    each("drive_size_bytes", "Of the file system of the drive", |drive| Some(drive.total_bytes as f64));
    each("drive_free_bytes", "Of the file system of the drive", |drive| Some(drive.free_bytes as f64));
    each("drive_shards", "Shards that were not deleted", |drive| Some(drive.shards as f64));
    each("drive_shard_bytes", "Their bytes", |drive| Some(drive.shard_bytes as f64));
    each("drive_slots", "Parts of volumes on the drive", |drive| Some(drive.slots as f64));
    each("drive_slots_unread", "Slots that were not read yet since the start", |drive| Some(drive.unread as f64));
    each("drive_damage", "Damaged ranges and files", |drive| Some(drive.damage as f64));
    each("drive_metadata_bytes", "Raft log and state files, with inline objects", |drive| Some(drive.metadata_bytes? as f64));
    each("drive_read_seconds", "The moving average of reads", |drive| Some(drive.read_us? as f64 / 1e6));
    each("drive_sync_seconds", "The moving average of syncs", |drive| Some(drive.sync_us? as f64 / 1e6));
    each("drive_stalled_seconds", "For how long a call has waited while no sync ended", |drive| Some(drive.stalled_s as f64));
    each("drive_scrub_end_timestamp_seconds", "When its last scrub ended; 0: never", |drive| {
        Some(drive.scrub.as_ref()?.ended_ms.unwrap_or(0) as f64 / 1e3)
    });
    each("drive_scrubbed_ratio", "Slots that were verified in this round of the scrub, from 0 to 1", |drive| drive.scrubbed);
}
