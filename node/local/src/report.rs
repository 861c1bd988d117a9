//! A node's report on itself (RPC service 5), for `keepstone status` and for its own metrics.
//!
//! It is sent as JSON, so that releases with different fields understand each other. It is built from memory and waits for nothing.

mod asking;
mod refusals;

pub use asking::NoReport;
pub use asking::{NodeSurvey, ask, start_loss_search, start_scrubs, survey};

use crate::drives::{DriveTable, times};
use crate::facts::{DriveBacking, NodeFacts};
use crate::state_folder::StateFolder;
use bytes::Bytes;
use control::policy::stand_in::StandIns;
use control::settings::{Behaviour, LiveSettings, SettingKey, SettingValue};
use gateway::audit::AuditStream;
use gateway::{Figures, RequestOutcomes, SlashRule};
use keys::transit::TransitKeys;
use protocol::{DriveId, GroupId, NodeId, ReplicaId, SlotIndex, VolumeId, WriterId};
use runtime::disk::limit::LimitCause;
use runtime::jobs::{JobPace, JobStatus};
use runtime::rpc::{Method, Reply, Request, Rpc};
use runtime::task::{Task, spawn};
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

/// Number of this service among those of a node.
const SERVICE: u8 = 5;
/// Asks a node for its [`NodeReport`].
const REPORT: Method = Method(0x0501);
/// Starts a full scrub of the drive whose number the request holds in JSON, or of all for `null`. The answer is a [`NodeReport`].
const SCRUB: Method = Method(0x0502);
/// Starts a search of all partitions for lost objects. The answer is a [`NodeReport`].
const SEEK_LOSSES: Method = Method(0x0503);
/// A drive that has stalled for this many seconds makes PUTs fail.
const STALLED_S: u64 = runtime::rpc::flow::STALL_MAX.as_secs();
/// The longest reason given for a stopped replica.
const REASON_CHARS_MAX: usize = 200;
/// Most unopenable slots, and most damaged ones, that are listed for one drive.
const UNOPENABLE_MAX: usize = 64;
const DAMAGED_MAX: usize = 64;
/// Most master keys that are listed as failing.
const FAILING_KEYS_MAX: usize = 32;
/// How often the rebuilt bytes are sampled, and over how many samples the rate is computed.
const NOTE_EVERY: Duration = Duration::from_secs(10);
const NOTES: usize = 7;

/// The commit of the binary, which sets it. As a constant here, each commit would rebuild this crate and all above it.
pub static COMMIT: OnceLock<&str> = OnceLock::new();

/// The state of a node. Fields are never removed and never change meaning. Fields that an older release lacks are 0 or empty.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The version of the binary.
    pub version: String,
    pub running_s: u64,
    /// What its clock shows, in milliseconds since 1970.
    pub clock_ms: u64,
    pub drives: Vec<DriveReport>,
    /// Damaged slots, up to a limit for each drive.
    pub damaged_slots: Vec<(DriveId, VolumeId, SlotIndex)>,
    /// Metadata replicas that are out of service although their drives are open.
    pub stopped_replicas: Vec<StoppedReplica>,
    /// The last log index that each metadata replica has applied.
    pub applied: Vec<(GroupId, ReplicaId, u64)>,
    /// Shard bytes rebuilt here since startup, and the recent rate.
    pub rebuilt_bytes: u64,
    pub rebuilt_bytes_per_s: u64,
    /// Bytes of deleted objects reclaimed since startup.
    pub given_back_bytes: u64,
    pub scrubbed_bytes: u64,
    /// Damaged shards that scrubs met since the start.
    pub found_damaged: u64,
    /// Configuration values that are ignored, because they are invalid or differ from the bootstrap record.
    pub not_in_force: Vec<String>,
    /// Objects that cannot be read, in the partitions where it found some.
    pub lost: Vec<LostObjects>,
    /// It searches for lost objects, as after a rebuild with gaps or a restart, so more may be lost than it names.
    pub seeks_lost: bool,
    /// Orphan blobs that its audit has found, if they are too many to delete unasked.
    pub held_orphans: u64,
    /// If its store secret is not the store's: what follows from that, and what to do.
    pub wrong_store_secret: Option<String>,
    /// The schemes that it allows during an outage.
    pub stand_ins: Option<StandIns>,
    pub jobs: Vec<JobStatus>,
    /// Of its open drives.
    pub comparisons: Vec<DriveComparison>,
    /// See [`COMMIT`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Nodes send these as a nested object. A new field belongs here if a reader must tell its absence from an empty value.
    pub facts: NodeFacts,
}

/// A drive's [`repair::ComparisonProgress`].
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DriveComparison {
    pub drive: u64,
    pub slots_left: u64,
    pub is_doubted: bool,
    pub lacking_slots: u64,
    pub obstacle: Option<String>,
}

/// Objects of one partition that cannot be read.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct LostObjects {
    pub partition: u64,
    /// As far as is known.
    pub objects: u64,
    /// Some of them.
    pub some: Vec<LostObject>,
}

/// An object that cannot be read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct LostObject {
    pub bucket: String,
    pub key: String,
    /// Drives that were declared lost, and may have what is missing.
    pub drives: Vec<u64>,
}

/// A metadata replica that does not run, or whose state is not that of the others.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StoppedReplica {
    pub group: u64,
    pub replica: u64,
    pub reason: String,
}

impl StoppedReplica {
    pub fn id(&self) -> (GroupId, ReplicaId) {
        (GroupId(self.group), ReplicaId(self.replica))
    }
}

/// The state of one drive.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DriveReport {
    pub drive: u64,
    pub label: String,
    /// Why the drive is closed, if it is. [`HANGS`](crate::drives::HANGS) while it hangs.
    pub closed: Option<String>,
    /// Its shards are served, and it has no metadata.
    pub without_replicas: bool,
    pub free_bytes: u64,
    pub total_bytes: u64,
    pub slots: u64,
    /// Of them, slots that were not read yet since the start.
    pub unread: u64,
    /// Of those, slots that cannot be opened, up to a limit, and the reason of the first.
    pub unopenable: Vec<(VolumeId, SlotIndex)>,
    pub unopenable_because: Option<String>,
    pub shards: u64,
    /// Without headers.
    pub shard_bytes: u64,
    /// The same for each scheme, by its name.
    pub shard_bytes_by_scheme: BTreeMap<String, u64>,
    /// Ranges and files that are damaged.
    pub damage: u64,
    /// The share of its slots that were verified in this round of the scrub, from 0 to 1.
    pub scrubbed: Option<f64>,
    /// Its full scrub.
    pub scrub: Option<storage::ScrubStatus>,
    /// Drives of a node with the same number share a file system.
    pub device: Option<u64>,
    /// The size of its Raft log and state files, which hold the inline objects too.
    pub metadata_bytes: Option<u64>,
    /// The moving averages of reads and syncs, in microseconds.
    pub read_us: Option<u64>,
    pub sync_us: Option<u64>,
    /// I/O errors since the node started.
    pub errors: Option<u64>,
    /// For how many seconds a call has waited while no sync ended.
    pub stalled_s: u64,
    /// Why the last test write to the idle drive failed.
    pub write_error: Option<String>,
}

impl DriveReport {
    /// Whether it is open, but takes no writes at present.
    pub fn is_failing(&self) -> bool {
        self.closed.is_none() && (self.stalled_s >= STALLED_S || self.write_error.is_some())
    }

    /// Whether more of its slots may be damaged than are listed.
    pub fn may_hide_damage(&self) -> bool {
        self.damage > 0 || self.scrub.as_ref().is_some_and(|scrub| scrub.after_damage)
    }
}

/// The outcome of asking a node for its report.
#[derive(Clone, PartialEq, Debug)]
pub enum ReportAnswer {
    /// The report, and how many milliseconds the node's clock is ahead of ours.
    Said(Box<NodeReport>, i64),
    /// Why there is no report. The node may also be starting, or have sent one that cannot be read.
    Silent(String),
}

impl ReportAnswer {
    /// The report, if the node has sent one.
    pub fn report(&self) -> Option<&NodeReport> {
        match self {
            ReportAnswer::Said(report, _) => Some(&**report),
            ReportAnswer::Silent(_) => None,
        }
    }
}

/// Sets the facts about metadata copies.
type CopySource = Box<dyn Fn(&mut NodeFacts) + Send + Sync>;

/// Makes the reports of a node that runs.
pub struct Reporter {
    drive_table: Arc<DriveTable>,
    // Weak: a connection must not keep the node alive.
    host: Weak<consensus::Host>,
    storage: Weak<storage::Server>,
    repairer: Weak<repair::SlotRepairer>,
    rounds: Arc<storage::Rounds>,
    not_in_force: Mutex<Vec<String>>,
    /// Why the credentials file, as it is now, was not taken.
    refused_credentials: Mutex<Option<String>>,
    /// The settings in force, and the lines of the node's own configuration.
    statement: OnceLock<(LiveSettings, BTreeMap<SettingKey, SettingValue>)>,
    unapplied: Mutex<Vec<String>>,
    minio: Mutex<crate::facts::MinioReport>,
    /// `None` until the secret was compared.
    store_secret: Mutex<Option<Result<(), String>>>,
    writer: OnceLock<WriterId>,
    state_folder: OnceLock<Weak<StateFolder>>,
    outcomes: OnceLock<Arc<RequestOutcomes>>,
    figures: OnceLock<Figures>,
    audit: OnceLock<Arc<AuditStream>>,
    slash_rule: OnceLock<Arc<SlashRule>>,
    address_overrides: OnceLock<Vec<(NodeId, String)>>,
    control: OnceLock<control::Client>,
    copies: OnceLock<CopySource>,
    transit_keys: OnceLock<TransitKeys>,
    refusals: Mutex<refusals::RefusalStreak>,
    since: Instant,
    /// How much was rebuilt by when.
    rebuilt: Mutex<VecDeque<(Instant, u64)>>,
}

impl Reporter {
    pub fn new(
        drive_table: Arc<DriveTable>,
        host: &Arc<consensus::Host>,
        storage: &Arc<storage::Server>,
        repairer: &Arc<repair::SlotRepairer>,
        rounds: Arc<storage::Rounds>,
        not_in_force: Vec<String>,
    ) -> Arc<Reporter> {
        let (host, storage, repairer) = (Arc::downgrade(host), Arc::downgrade(storage), Arc::downgrade(repairer));
        Arc::new(Reporter {
            drive_table,
            host,
            storage,
            repairer,
            rounds,
            not_in_force: Mutex::new(not_in_force),
            refused_credentials: Mutex::default(),
            statement: OnceLock::new(),
            unapplied: Mutex::default(),
            minio: Mutex::default(),
            store_secret: Mutex::default(),
            writer: OnceLock::new(),
            state_folder: OnceLock::new(),
            outcomes: OnceLock::new(),
            figures: OnceLock::new(),
            audit: OnceLock::new(),
            slash_rule: OnceLock::new(),
            address_overrides: OnceLock::new(),
            control: OnceLock::new(),
            copies: OnceLock::new(),
            transit_keys: OnceLock::new(),
            refusals: Mutex::default(),
            since: time::now(),
            rebuilt: Mutex::default(),
        })
    }

    /// Sets the settings that the report names as not in force.
    pub fn note_not_in_force(&self, ignored: Vec<String>) {
        *self.not_in_force.lock().expect("nothing panics under this lock") = ignored;
    }

    /// Sets why the credentials file is not in force. Without that, an operator could believe that an edit has ended a leaked key.
    pub fn note_refused_credentials(&self, why: Option<String>) {
        *self.refused_credentials.lock().expect("nothing panics under this lock") = why;
    }

    /// Sets the source of the facts about the cluster's settings, once. The report names the `lines` that are not in force.
    pub fn note_statement(&self, live: LiveSettings, lines: BTreeMap<SettingKey, SettingValue>) {
        self.statement.get_or_init(|| (live, lines));
    }

    fn not_in_force(&self) -> Vec<String> {
        let mut ignored = self.not_in_force.lock().expect("nothing panics under this lock").clone();
        ignored.extend(self.refused_credentials.lock().expect("nothing panics under this lock").clone());
        if let Some((live, lines)) = self.statement.get() {
            let in_force = live.in_force();
            for key in in_force.row.overrides(lines) {
                let (own, used) = (key.print(&lines[&key]), key.print(&in_force.behaviour.get(key)));
                ignored.push(format!("`{key}` is {own:?} there, but {used:?} in the cluster. Change it with `keepstone settings set`"));
            }
        }
        ignored
    }

    /// Serves reports and samples the rebuild rate until the task is dropped.
    pub fn run(self: &Arc<Reporter>, rpc: &Rpc) -> Task<()> {
        let (asked, jobs) = (Arc::downgrade(self), rpc.jobs().clone());
        rpc.register(
            SERVICE,
            Arc::new(move |request| {
                // A node that is stopping sends a report without a version.
                let own = asked.upgrade().map(|reporter| reporter.answer(&request)).unwrap_or_default();
                let report = NodeReport { jobs: jobs.statuses(), commit: COMMIT.get().map(|commit| (*commit).to_owned()), ..own };
                let meta = Bytes::from(serde_json::to_vec(&report).expect("text and numbers"));
                Box::pin(std::future::ready(Reply { meta, body: Vec::new() }))
            }),
        );
        let reporter = self.clone();
        spawn(rpc.jobs().job("measure-rebuilds").repeat(JobPace::every(NOTE_EVERY).at_once(), async move |(): &mut ()| {
            reporter.note_speed();
            Ok(())
        }))
    }

    fn answer(&self, request: &Request) -> NodeReport {
        if request.method == SCRUB
            && let (Some(storage), Ok(only)) = (self.storage.upgrade(), serde_json::from_slice::<Option<DriveId>>(&request.meta))
        {
            let chosen = storage.open_drives().into_iter().filter(|(id, _)| only.is_none_or(|only| only == *id));
            for (id, _) in chosen {
                storage.full_scrubs().request(id);
                self.repairer.upgrade().iter().for_each(|repairer| repairer.compare_again(id));
            }
        }
        if request.method == SEEK_LOSSES {
            self.repairer.upgrade().iter().for_each(|repairer| repairer.losses().seek_now());
        }
        // In this order, the report shows all that a finished comparison has found.
        let comparisons = self.repairer.upgrade().map(|repairer| comparisons(&repairer)).unwrap_or_default();
        let facts = self.facts();
        NodeReport { comparisons, facts, ..self.report() }
    }

    fn facts(&self) -> NodeFacts {
        let directory = self.control.get().and_then(control::Client::last_directory);
        let backings = self.drive_table.open().into_iter().filter_map(|(drive, disk)| Some((drive.0, DriveBacking::of(&*disk)?)));
        let least_syncs =
            self.drive_table.open().into_iter().filter_map(|(drive, disk)| Some((drive.0, disk.timer()?.least_sync().as_micros() as u64)));
        let limits = self.drive_table.open().into_iter().filter_map(|(drive, disk)| Some((drive.0, disk.limit()?.cause()?)));
        let generations = directory.as_ref().map(|directory| directory.transit_generations()).unwrap_or_default();
        let transit_failures = self.transit_keys.get().map(|keys| keys.failures(&generations)).unwrap_or_default();
        let untried_keys = self.transit_keys.get().cloned().unwrap_or_default().untried(&generations);
        let waste = self.waste();
        let free_pages = self.host.upgrade().map(|host| host.free_page_bytes()).unwrap_or_default();
        let has_refused_writes = self.refusals.lock().expect("nothing panics under this lock").is_lasting(time::now());
        let mut facts = NodeFacts {
            untried_transit_keys: Some(untried_keys.into_iter().take(FAILING_KEYS_MAX).collect()),
            transit_failures: Some(transit_failures.into_iter().take(FAILING_KEYS_MAX).collect()),
            metadata_copies: Some(BTreeMap::new()),
            had_copy: Some(false),
            is_listing_copies: Some(true),
            copy_failures: Some(Vec::new()),
            uncleared_copies: Some(Vec::new()),
            are_notes_compared: Some(false),
            awaits_mirror_sighting: Some(false),
            groups_gone_back: Some(Vec::new()),
            waiting_groups: Some(Vec::new()),
            known_level: Some(control::level::LEVEL),
            address_overrides: Some(self.address_overrides.get().cloned().unwrap_or_default()),
            filled_bytes_per_s: Some(self.repairer.upgrade().map_or(0, |repairer| repairer.filled_bytes_per_s())),
            kept_orphan_bytes: Some(self.repairer.upgrade().map_or(0, |repairer| repairer.losses().kept_orphan_bytes())),
            is_checking_records: Some(self.repairer.upgrade().is_some_and(|repairer| repairer.record_check().is_slow())),
            has_refused_writes: Some(has_refused_writes),
            unknown_slot_bytes: Some(self.repairer.upgrade().map_or(0, |repairer| repairer.unknown_slot_bytes())),
            returning_orphan_bytes: Some(self.repairer.upgrade().map_or(0, |repairer| repairer.losses().returning_orphan_bytes())),
            is_counting_orphans: Some(self.repairer.upgrade().is_some_and(|repairer| repairer.losses().is_counting_orphans())),
            writers: Some(self.writer.get().copied().into_iter().collect()),
            fills: Some(self.repairer.upgrade().map(|repairer| repairer.fills()).unwrap_or_default()),
            allows_single_copy: Some(self.behaviour().is_some_and(|behaviour| behaviour.stand_in_rules().allows_single_copy())),
            vacuum_due_bytes: Some(waste.due_bytes),
            scattered_bytes: Some(waste.scattered_bytes),
            pinned_waste_bytes: Some(waste.pinned_bytes),
            snapshotted_drives: Some(waste.snapshotted_drives),
            returning_page_bytes: Some(free_pages.iter().map(|(drive, bytes)| (drive.0, bytes.returning)).collect()),
            kept_page_bytes: Some(free_pages.iter().map(|(drive, bytes)| (drive.0, bytes.kept)).collect()),
            oldest_read_s: Some(self.repairer.upgrade().map_or(0, |repairer| repairer.oldest_read().as_secs())),
            names_read_keys: Some(true),
            drops_leading_slash: Some(self.behaviour().is_some_and(|behaviour| behaviour.drop_leading_slash)),
            failing_requests: Some(self.outcomes.get().map(|outcomes| outcomes.failing()).unwrap_or_default()),
            dropped_events: Some(self.figures.get().map(Figures::dropped_events).unwrap_or_default()),
            dropped_log_lines: Some(self.figures.get().map(Figures::dropped_log_lines).unwrap_or_default()),
            slash_scan: Some(self.slash_rule.get().map(|rule| rule.scan()).unwrap_or_default()),
            audit_gap_ms: Some(self.audit().and_then(AuditStream::last_gap_ms).unwrap_or(0)),
            failing_audit_webhooks: Some(self.audit().map(AuditStream::failing_webhooks).unwrap_or_default()),
            are_writes_paused: Some(self.control.get().is_some_and(control::Client::are_writes_paused)),
            settings_revision: Some(self.statement.get().map_or(0, |(live, _)| live.confirmed())),
            plain_refusal: Some(self.statement.get().and_then(|(live, _)| live.in_force().plain_refusal.clone())),
            unapplied: Some(self.unapplied.lock().expect("nothing panics under this lock").clone()),
            minio: Some(self.minio.lock().expect("nothing panics under this lock").clone()),
            hidden_limits: Some(limits.map(|(drive, cause)| (drive, cause == LimitCause::Inodes)).collect()),
            least_sync_us: Some(least_syncs.collect()),
            read_wait_percents: Some(self.host.upgrade().iter().flat_map(|host| host.read_wait_percents()).collect()),
            backings: Some(backings.collect()),
            lagging_voters: Some(self.host.upgrade().map(|host| host.lagging_voters()).unwrap_or_default()),
            diverged_replicas: Some(self.host.upgrade().map(|host| host.diverged_replicas()).unwrap_or_default()),
            undecodable_tables: Some(directory.iter().flat_map(|directory| directory.undecodable_tables()).collect()),
            state_folder: Some(self.state_folder.get().and_then(Weak::upgrade).map(|folder| folder.report()).unwrap_or_default()),
            file_copies: Some(self.drive_table.file_copies()),
            missing_secret_copies: Some(self.drive_table.missing_secret_copies()),
            is_secret_compared: Some(self.store_secret.lock().expect("nothing panics under this lock").is_some()),
        };
        self.copies.get().iter().for_each(|source| source(&mut facts));
        facts
    }

    fn waste(&self) -> repair::Waste {
        let drives = self.drive_table.last_health(&BTreeSet::new());
        let room_bytes = |id: DriveId| {
            let health = drives.iter().find(|health| health.drive == id);
            health.map_or(0, |health| protocol::limits::room_for_rewriting(health.free_bytes, health.total_bytes))
        };
        self.repairer.upgrade().map(|repairer| repairer.waste(room_bytes)).unwrap_or_default()
    }

    /// Sets [`NodeFacts::minio`].
    pub fn note_minio(&self, report: crate::facts::MinioReport) {
        *self.minio.lock().expect("nothing panics under this lock") = report;
    }

    /// Sets [`NodeFacts::unapplied`].
    pub fn note_unapplied(&self, lines: Vec<String>) {
        *self.unapplied.lock().expect("nothing panics under this lock") = lines;
    }

    /// Sets [`NodeReport::wrong_store_secret`].
    pub fn note_wrong_store_secret(&self, complaint: Option<String>) {
        *self.store_secret.lock().expect("nothing panics under this lock") = Some(complaint.map_or(Ok(()), Err));
    }

    /// Sets the source of [`NodeFacts::state_folder`], once.
    pub fn note_state_folder(&self, folder: Weak<StateFolder>) {
        self.state_folder.get_or_init(|| folder);
    }

    /// A write is waiting for space. See [`NodeFacts::has_refused_writes`].
    pub fn note_refused_write(&self) {
        self.refusals.lock().expect("nothing panics under this lock").note(time::now());
    }

    /// Sets [`NodeFacts::writers`], once.
    pub fn note_writer(&self, writer: WriterId) {
        self.writer.get_or_init(|| writer);
    }

    /// Sets the source of [`NodeFacts::failing_requests`], once.
    pub fn note_outcomes(&self, outcomes: Arc<RequestOutcomes>) {
        self.outcomes.get_or_init(|| outcomes);
    }

    /// Sets the source of [`NodeFacts::dropped_events`] and [`NodeFacts::dropped_log_lines`], once.
    pub fn note_figures(&self, figures: Figures) {
        self.figures.get_or_init(|| figures);
    }

    /// Sets the source of [`NodeFacts::audit_gap_ms`], once.
    pub fn note_audit(&self, audit: Arc<AuditStream>) {
        self.audit.get_or_init(|| audit);
    }

    /// The node's audit stream, once it is noted.
    pub fn audit(&self) -> Option<&AuditStream> {
        self.audit.get().map(Arc::as_ref)
    }

    /// Sets the source of [`NodeFacts::slash_scan`], once.
    pub fn note_slash_rule(&self, rule: Arc<SlashRule>) {
        self.slash_rule.get_or_init(|| rule);
    }

    /// Sets [`NodeFacts::address_overrides`], once.
    pub fn note_address_overrides(&self, overrides: BTreeMap<NodeId, String>) {
        self.address_overrides.get_or_init(|| Vec::from_iter(overrides));
    }

    fn behaviour(&self) -> Option<Arc<Behaviour>> {
        self.statement.get().map(|(live, _)| live.behaviour())
    }

    /// Sets the client through which the node reads the root group's rows, once.
    pub fn note_control(&self, control: control::Client) {
        self.control.get_or_init(|| control);
    }

    /// Sets what knows the node's metadata copies and its notes `reached`, once.
    pub fn note_copies(&self, source: CopySource) {
        self.copies.get_or_init(|| source);
    }

    /// Sets the source of [`NodeFacts::transit_failures`], once.
    pub fn note_transit_keys(&self, keys: TransitKeys) {
        self.transit_keys.get_or_init(|| keys);
    }

    /// The node's current report, for its own metrics. Jobs, comparisons, commit and facts are added only when another process asks.
    pub fn report(&self) -> NodeReport {
        let (rebuilt_bytes, rebuilt_bytes_per_s) = self.rebuilt();
        let repairer = self.repairer.upgrade();
        let drive::metrics::Figures { given_back_bytes, scrubbed_bytes, found_damaged } = drive::metrics::figures();
        NodeReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            running_s: time::since(self.since).as_secs(),
            clock_ms: time::wall_ms(),
            drives: self.drives(),
            damaged_slots: self.storage.upgrade().map(|storage| damaged(&storage)).unwrap_or_default(),
            stopped_replicas: self.host.upgrade().map(|host| stopped(&host, &self.drive_table.drives())).unwrap_or_default(),
            applied: self.host.upgrade().iter().flat_map(|host| host.status()).map(|one| (one.group, one.replica, one.applied)).collect(),
            rebuilt_bytes,
            rebuilt_bytes_per_s,
            given_back_bytes,
            scrubbed_bytes,
            found_damaged,
            wrong_store_secret: self.store_secret.lock().expect("nothing panics under this lock").clone().and_then(Result::err),
            stand_ins: self.behaviour().map(|behaviour| behaviour.stand_ins),
            not_in_force: self.not_in_force(),
            lost: repairer.as_ref().map(|repairer| lost(repairer.losses().told())).unwrap_or_default(),
            held_orphans: repairer.as_ref().map_or(0, |repairer| repairer.losses().held_orphans()),
            seeks_lost: repairer.is_some_and(|repairer| repairer.losses().is_seeking()),
            ..NodeReport::default()
        }
    }

    fn drives(&self) -> Vec<DriveReport> {
        let (Some(host), Some(storage)) = (self.host.upgrade(), self.storage.upgrade()) else { return Vec::new() };
        let open: BTreeMap<DriveId, Arc<drive::Drive>> = storage.open_drives().into_iter().collect();
        let labels: BTreeMap<DriveId, String> = storage.status().into_iter().map(|status| (status.drive, status.label)).collect();
        let (disks, facts) = (self.drive_table.open_disks(), self.drive_table.facts());
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let report = |health: control::DriveHealth| {
            let control::DriveHealth { drive, closed, without_replicas, free_bytes, total_bytes } = health;
            let here = open.get(&drive);
            let drive::DriveUsage { slots, unread, shards, bytes, damage } = here.map(|here| here.usage()).unwrap_or_default();
            let scrubbed = here.and_then(|here| self.rounds.share(drive, here));
            let (disk, facts) = (disks.get(&drive), facts.get(&drive).cloned().unwrap_or_default());
            let (label, times) = (labels.get(&drive).cloned().unwrap_or(facts.label), disk.map(times));
            let unopenable = here.map(|here| here.unopenable_slots(UNOPENABLE_MAX)).unwrap_or_default();
            let by_scheme = here.into_iter().flat_map(|here| here.bytes_by_scheme());
            DriveReport {
                drive: drive.0,
                label,
                closed,
                without_replicas,
                free_bytes,
                total_bytes,
                slots,
                unread,
                unopenable: unopenable.iter().map(|(at, _)| (at.volume, at.slot)).collect(),
                unopenable_because: unopenable.into_iter().next().map(|(_, why)| why),
                shards,
                shard_bytes: bytes,
                shard_bytes_by_scheme: by_scheme.map(|(scheme, bytes)| (scheme.to_string(), bytes)).collect(),
                damage,
                scrubbed,
                scrub: here.map(|_| storage.full_scrubs().status(drive)),
                device: disk.and_then(|disk| disk.device()),
                metadata_bytes: disk.and(facts.metadata_bytes),
                read_us: times.and_then(|times| times.read).map(micros),
                sync_us: times.and_then(|times| times.sync).map(micros),
                errors: times.map(|times| times.errors),
                stalled_s: times.map_or(0, |times| times.stalled_s()),
                write_error: facts.write_error,
            }
        };
        // A replaced drive's folder now holds a sound disk, which must not be swapped.
        let is_replaced = |drive: DriveId| !disks.contains_key(&drive) && facts.values().any(|facts| facts.replaces.contains(&drive));
        self.drive_table.last_health(&host.failed_drives()).into_iter().filter(|health| !is_replaced(health.drive)).map(report).collect()
    }

    fn note_speed(&self) {
        let Some(repairer) = self.repairer.upgrade() else { return };
        let mut rebuilt = self.rebuilt.lock().expect("nothing panics under this lock");
        rebuilt.push_back((time::now(), repairer.filled_bytes()));
        if rebuilt.len() > NOTES {
            rebuilt.pop_front();
        }
    }

    /// Bytes rebuilt since startup, and the recent rate in bytes a second.
    fn rebuilt(&self) -> (u64, u64) {
        let bytes = self.repairer.upgrade().map_or(0, |repairer| repairer.filled_bytes());
        let rebuilt = self.rebuilt.lock().expect("nothing panics under this lock");
        let Some((since, before)) = rebuilt.front() else { return (bytes, 0) };
        let seconds = time::since(*since).as_secs_f64().max(1.0);
        (bytes, (bytes.saturating_sub(*before) as f64 / seconds) as u64)
    }
}

fn comparisons(repairer: &repair::SlotRepairer) -> Vec<DriveComparison> {
    let sent = |(drive, progress): (DriveId, repair::ComparisonProgress)| {
        let repair::ComparisonProgress { slots_left, is_doubted, lacking_slots, obstacle } = progress;
        DriveComparison { drive: drive.0, slots_left, is_doubted, lacking_slots, obstacle }
    };
    repairer.comparisons().into_iter().map(sent).collect()
}

pub fn lost(losses: Vec<repair::PartitionLosses>) -> Vec<LostObjects> {
    let object =
        |repair::LostObject { bucket, key, drives }| LostObject { bucket, key, drives: drives.iter().map(|drive| drive.0).collect() };
    let of = |repair::PartitionLosses { partition, objects, some }| LostObjects {
        partition: partition.0,
        objects,
        some: some.into_iter().map(object).collect(),
    };
    losses.into_iter().map(of).collect()
}

fn damaged(storage: &storage::Server) -> Vec<(DriveId, VolumeId, SlotIndex)> {
    let of_drive = |(id, drive): (DriveId, Arc<drive::Drive>)| {
        storage.full_scrubs().damaged(id, &drive).into_iter().take(DAMAGED_MAX).map(move |at| (id, at.volume, at.slot))
    };
    storage.open_drives().into_iter().flat_map(of_drive).collect()
}

fn stopped(host: &consensus::Host, open: &BTreeSet<DriveId>) -> Vec<StoppedReplica> {
    let stopped = host.status().into_iter().filter(|replica| open.contains(&replica.drive)).filter_map(|replica| {
        let reason = replica.trouble?.chars().take(REASON_CHARS_MAX).collect();
        Some(StoppedReplica { group: replica.group.0, replica: replica.replica.0, reason })
    });
    stopped.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_of_other_programs_are_understood() {
        let newer = r#"{"version":"9.0.0","weather":"fine","drives":[{"drive":7,"colour":"red","free_bytes":5}]}"#;
        let report: NodeReport = serde_json::from_str(newer).unwrap();
        assert_eq!((report.version.as_str(), report.drives[0].free_bytes, report.running_s), ("9.0.0", 5, 0));
        let slots = vec![(DriveId(1), VolumeId(2), SlotIndex(3))];
        let report = NodeReport { damaged_slots: slots, ..report };
        let text = serde_json::to_string(&report).unwrap();
        assert!(text.contains(r#""damaged_slots":[[1,2,3]]"#), "{text}");
        assert_eq!(serde_json::from_str::<NodeReport>(&text).unwrap(), report);
    }

    #[test]
    fn a_report_has_the_keys_that_0_5_0_sends_and_reads() {
        let start = concat!(
            r#"{"version":"0.5.0","running_s":0,"clock_ms":0,"drives":[],"damaged_slots":[],"stopped_replicas":[],"applied":[],"#,
            r#""rebuilt_bytes":0,"rebuilt_bytes_per_s":0,"given_back_bytes":0,"scrubbed_bytes":0,"found_damaged":0,"not_in_force":[],"#,
            r#""lost":[],"seeks_lost":false,"held_orphans":0,"wrong_store_secret":null,"stand_ins":null,"jobs":[],"#,
            r#""comparisons":[{"drive":7,"slots_left":0,"is_doubted":false,"lacking_slots":0,"obstacle":null}],"commit":"abc","#,
            r#""facts":{"is_secret_compared":true,"missing_secret_copies":{"7":null}"#,
        );
        let facts = NodeFacts { is_secret_compared: Some(true), missing_secret_copies: Some([(7, None)].into()), ..NodeFacts::default() };
        let comparisons = vec![DriveComparison { drive: 7, ..DriveComparison::default() }];
        let report = NodeReport { version: "0.5.0".into(), comparisons, commit: Some("abc".into()), facts, ..NodeReport::default() };
        let sent = serde_json::to_string(&report).unwrap();
        assert!(sent.starts_with(start), "{sent}");
        assert_eq!(serde_json::from_str::<NodeReport>(&[start, "}}"].concat()).unwrap(), report);
    }
}
