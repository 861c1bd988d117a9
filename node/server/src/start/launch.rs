//! The third phase of a start: spawns the node's tasks, up to the gateway.
//!
//! The order of the spawns is part of every simulated run: another order gives each seed another history.

use super::fingerprint::FingerprintCheck;
use super::founding;
use super::joining::Admissions;
use super::leadership::leads_root;
use super::membership::Membership;
use super::rejoining::Rejoiner;
use super::rise;
use super::roll_call;
use super::serving::{Local, WRITER_TRY, serve_s3};
use super::skipping::SkippedDrive;
use super::stores::Stores;
use crate::endpoint::{Readiness, S3Endpoint};
use crate::monitoring::{self, ListenerState};
use crate::splitting::Splitter;
use control::partitions::SplitDesk;
use control::settings::{LiveSettings, SettingsInForce};
use control::{Bootstrap, DeletionDeferral, Heartbeat};
use gateway::audit::{AuditDelivery, AuditSettings, AuditStream};
use keys::secret_keys::SecretKeys;
use metadata::Walks;
use node_backup::{BackupClient, CopyKeeper};
use node_health::overview::ClusterView;
use node_health::{diverged, mirror, state_watch, unwritable};
use node_local::drives::old_copies::{self, MissingVoters};
use node_local::drives::replacement::DriveReplacer;
use node_local::drives::spare_watch::SpareWatch;
use node_local::drives::{DriveTable, MountedDrive, drive_watch, lost_logs};
use node_local::file_edits;
use node_local::map_follower::MapFollower;
use node_local::notes::level_note;
use node_local::notes::mirror_note::MirrorNote;
use node_local::progress_watch::{FoundNotes, ProgressWatch};
use node_local::report::Reporter;
use node_local::settings::Settings;
use node_local::settings_keeper::SettingsKeeper;
use node_local::state_folder::StateFolder;
use node_local::table_follower::TableFollower;
use protocol::{GroupId, NodeId};
use runtime::jobs::Job;
use runtime::sync::watch;
use runtime::task::{self, Task};
use runtime::time;
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

/// The pause before the root group is asked again for its bootstrap record.
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);

/// A node whose tasks are being spawned.
pub(super) struct Launch<'a> {
    settings: &'a Settings,
    stores: &'a Stores,
    /// It also holds the clients, the table of drives and the bootstrap record.
    pub follower: Arc<MapFollower>,
    pub live: LiveSettings,
    splitter: Splitter,
    missing_voters: watch::Sender<MissingVoters>,
    pub audit: Arc<AuditStream>,
    pub tasks: Vec<Task<()>>,
}

impl<'a> Launch<'a> {
    /// Follows the cluster's level, map and partition table, watches the drives, sends heartbeats, and splits partitions.
    pub(super) fn follow_cluster(
        settings: &'a Settings,
        state_folder: Arc<StateFolder>,
        member: &mut Membership,
        stores: &'a Stores,
        desk: SplitDesk,
        mirror: MirrorNote,
        live: LiveSettings,
    ) -> Launch<'a> {
        let Stores { host, storage, without_replicas, noted, .. } = stores;
        let control = control::Client::new(member.rpc.clone(), host.client());
        control.learn_level(member.level);
        if stores.level_gate.has_base() {
            control.insist_on_base();
        }
        let job = |name| member.rpc.jobs().job(name);
        let drive_table = DriveTable::new(take(&mut member.places), &member.mounted, &member.refused, without_replicas);
        let mut tasks = vec![
            job("follow-level").spawn_vital(level_note::keep(control.clone(), drive_table.clone())),
            job("follow-level").spawn_vital(level_note::allow_versions(control.clone(), stores.level_gate.clone())),
        ];
        // The first heartbeat must know the free space.
        stores.spaces.iter().for_each(|(drive, space)| drive_table.note_space(*drive, *space));
        let watching = drive_watch::run(
            job("watch-drives"),
            member.rpc.clone(),
            drive_table.clone(),
            host.clone(),
            storage.clone(),
            member.loss_notes.clone(),
        );
        tasks.push(task::spawn(watching));
        tasks.push(control.publish_key_uses());
        control.publish_arriving_parts();
        let (found, missing) = watch::channel(MissingVoters::new());
        tasks.push(job("start").spawn_vital(old_copies::compare(settings.node, host.clone(), control.clone(), found.clone())));
        tasks.push(control.heartbeat(pulse(settings.node, drive_table.clone(), host.clone(), missing)));
        let table_follower = Arc::new(TableFollower::new(control.clone(), host, drive_table.clone(), noted));
        tasks.push(control.watch());
        let follower = Arc::new(MapFollower {
            founding: member.founded.clone(),
            addresses: settings.addresses.clone(),
            rpc_listen: settings.rpc_listen,
            zone: settings.zone.clone(),
            folder_count: settings.folder_count.clone(),
            device_of: settings.device_of,
            state_folder,
            rpc: member.rpc.clone(),
            control,
            groups: host.client(),
            drive_table,
            host: Arc::downgrade(host),
            storage: Arc::downgrade(storage),
            identities: member.mounted.iter().map(|drive| drive.identity).collect(),
            note: watch::channel(member.note.take().map(Arc::new)).0,
            written: watch::channel(0).0,
            written_fences: Default::default(),
            last_restore: take(&mut member.last_restore),
            table_follower: table_follower.clone(),
            splits: Arc::default(),
            mirror: mirror.into(),
        });
        tasks.push(job("follow-map").spawn_vital(follower.clone().run()));
        let splitter =
            Splitter::new(host.clone(), follower.control.clone(), desk, table_follower, follower.splits.clone(), stores.meters.clone());
        tasks.push(task::spawn(splitter.clone().run(job("split-partitions"))));
        // Only a running node notes a higher level on its drives.
        let has_run_before = member.level > control::level::LEVEL_5;
        let audit = Arc::new(audit_stream(settings, &live, &follower).with_earlier_runs(has_run_before));
        tasks.push(job("write-audit").spawn_vital(follow_audit_settings(audit.clone(), live.clone())));
        Launch { settings, stores, follower, live, splitter, missing_voters: found, audit, tasks }
    }

    /// Stores the node's statement, and follows the settings of the cluster.
    pub(super) fn keep_settings(&mut self, keeper: SettingsKeeper) {
        self.tasks.push(self.job("follow-map").spawn_vital(keeper.run(self.follower.clone(), self.stores.level_gate.clone())));
    }

    /// Writes the audit stream. The task is not among the others, because it must outlive them at a stop.
    pub(super) fn write_audit(&self) -> Task<()> {
        let audit = self.audit.clone();
        self.job("write-audit").spawn_vital(async move { audit.run().await })
    }

    /// Posts the audit stream to its webhooks.
    pub(super) fn deliver_audit(&mut self, keys: &SecretKeys) {
        let delivery = AuditDelivery { stream: self.audit.clone(), control: self.control(), keys: keys.clone(), node: self.settings.node };
        let job = self.job("deliver-audit");
        self.tasks.push(task::spawn(job.clone().keep(move || delivery.clone().run(job.clone()))));
    }

    /// Compares the notes `reached` with the groups, and keeps them current.
    pub(super) fn watch_progress(&mut self, found: FoundNotes) -> Arc<ProgressWatch> {
        let progress_watch = ProgressWatch::new(self.follower.clone(), found);
        self.tasks.push(self.job("note-progress").spawn_vital(progress_watch.clone().run()));
        progress_watch
    }

    /// Applies lifecycle rules and counts usage in the partitions that the node leads. Returns what the rules expire.
    pub(super) fn walk_partitions(&mut self, is_new_cluster: bool) -> repair::Expiries {
        let (every, day_ms) = (self.settings.lifecycle_every, self.settings.gateway.day_ms);
        let drive_table = self.follower.drive_table.clone();
        let disks = move || drive_table.disks_for_notes();
        let audit = self.audit.clone();
        let missed = move |since_ms| audit.note_missed_expiries(since_ms);
        let (walker, expiries) = repair::walk_for_expiry(self.control(), self.walks(), every, day_ms, self.led(), disks, missed);
        self.tasks.push(walker);
        self.tasks.push(task::spawn(repair::seed_usage(self.control(), self.walks(), self.led())));
        if is_new_cluster {
            self.tasks.push(self.job("start").spawn_vital(self.control().seed_upload_expiry()));
        }
        expiries
    }

    /// Audits, collects and repairs slots, and takes part in restores. Returns the repairer of this node's slots, and the client of all.
    pub(super) fn keep_slots(&mut self, member: &Membership, ready: &Readiness) -> (Arc<repair::SlotRepairer>, storage::Client) {
        let (settings, Stores { host, storage, without_replicas, .. }) = (self.settings, self.stores);
        let (shards, walks, served) = (storage::Client::new(member.rpc.clone()), self.walks(), ready.clone());
        let reading = move || served.borrow().iter().flatten().map(|served: &S3Endpoint| served.reads.report()).next().unwrap_or_default();
        let (node, partitions) = (settings.node, &member.founded.partitions);
        let repairer =
            repair::SlotRepairer::new(node, self.control(), shards.clone(), storage.clone(), walks.clone(), partitions.clone(), reading);
        member.loss_notes.follow(repairer.losses());
        let auditor = repair::Auditor {
            node,
            control: self.control(),
            storage: shards.clone(),
            walks: walks.clone(),
            partitions: partitions.clone(),
            round: settings.scrub_within,
            after: settings.audit_after,
        };
        let access = roll_call::node_access(member.rpc.clone(), self.control(), self.follower.drive_table.clone());
        self.tasks.push(auditor.clone().delete_cut_uploads(repairer.losses().clone(), access));
        self.tasks.push(auditor.run(repairer.losses().clone()));
        self.tasks.push(repairer.inventory().adopt_volumes(leads_root(host)));
        self.tasks.push(repairer.inventory().remove_volumes(repairer.losses().clone(), leads_root(host)));
        self.tasks.push(repairer.inventory().write_off_volumes(repairer.losses().clone(), leads_root(host)));
        let renewing = lost_logs::renew(
            host.clone(),
            self.follower.drive_table.clone(),
            self.follower.table_follower.clone(),
            repairer.inventory(),
            &member.mounted,
            without_replicas,
        );
        self.tasks.push(self.job("renew-logs").spawn_vital(renewing));
        self.tasks.push(self.job("restore").spawn_vital(node_recovery::agent::serve(host, &self.follower)));
        self.tasks.push(task::spawn(diverged::watch(self.job("watch-diverged-replicas"), self.follower.clone())));
        self.tasks.push(task::spawn(repairer.inventory().name_buckets(self.led())));
        let drive_table = self.follower.drive_table.clone();
        self.tasks.push(repairer.take_first_look(roll_call::check_access(member.rpc.clone(), self.control(), drive_table, self.led())));
        self.tasks.push(repairer.prove_records(settings.scrub_within, self.led()));
        let served = ready.clone();
        let failed_reads = move || served.borrow().iter().flatten().flat_map(|served: &S3Endpoint| served.reads.take_failed()).collect();
        self.tasks.push(repairer.check_failed_reads(failed_reads));
        let check = repairer.record_check().clone();
        let collector = repair::Collector { control: self.control(), storage: shards.clone(), walks, live: self.live.clone(), check };
        self.tasks.push(collector.run(self.led(), BTreeSet::new));
        self.tasks.push(repairer.run(settings.scrub_within, self.live.clone()));
        self.tasks
            .push(self.job("check-identity").spawn_vital(member.identity.clone().run(self.follower.clone(), Arc::downgrade(&repairer))));
        self.tasks.push(repairer.follow_map(consensus::inspect::stored_replicas));
        (repairer, shards)
    }

    /// Scrubs the drives, answers requests for the node's report, and opens the monitoring port.
    pub(super) async fn report(
        &mut self,
        member: &mut Membership,
        repairer: &Arc<repair::SlotRepairer>,
        ready: &Readiness,
    ) -> (Arc<Reporter>, ClusterView, watch::Receiver<ListenerState>) {
        let (settings, Stores { host, storage, .. }) = (self.settings, self.stores);
        let rounds = Arc::<storage::Rounds>::default();
        self.tasks.push(storage::scrub(storage.clone(), settings.scrub_within, rounds.clone()));
        let reporter = Reporter::new(self.follower.drive_table.clone(), host, storage, repairer, rounds, take(&mut member.not_in_force));
        reporter.note_control(self.control());
        reporter.note_audit(self.audit.clone());
        reporter.note_statement(self.live.clone(), settings.stated.lines());
        reporter.note_state_folder(Arc::downgrade(&self.follower.state_folder));
        reporter.note_address_overrides(self.follower.addresses.overrides.clone());
        self.tasks.push(reporter.run(&member.rpc));
        let faults = settings.faults.iter().map(ToString::to_string).collect();
        let edits = report_edits(self.follower.clone(), reporter.clone(), settings.configured.clone(), faults);
        self.tasks.push(self.job("follow-map").spawn_vital(edits));
        let view = self.view(member);
        let source = monitoring::Source::new(reporter.clone(), view.clone(), ready.clone(), self.follower.splits.clone(), host, storage);
        let (metrics, telling) = monitoring::start(settings.metrics, source).await;
        self.tasks.push(self.job("serve-metrics").spawn_vital(telling));
        (reporter, view, metrics)
    }

    /// Watches over the two drives of a mirror.
    pub(super) fn watch_mirror(&mut self, auto_failover: bool) -> mirror::FailoverAlarm {
        let (due, _) = watch::channel(None);
        let orders = mirror::MirrorOrders { auto_failover, live: self.live.clone(), due, newer_drive: watch::channel(None).0 };
        let alarm = mirror::FailoverAlarm::of(&orders);
        self.tasks.push(task::spawn(mirror::watch(self.job(mirror::JOB), self.follower.clone(), orders)));
        alarm
    }

    /// Watches the state folder, and opens it again after it was closed.
    pub(super) fn watch_state_folder(&mut self) {
        let follower = self.follower.clone();
        self.tasks.push(task::spawn(self.job("watch-state-folder").keep(move || state_watch::watch(follower.clone()))));
    }

    /// Takes in each of the `skipped` drives when it answers, and each that waits for space when it has some.
    pub(super) fn rejoin_drives(&mut self, skipped: Vec<SkippedDrive>, repairer: &Arc<repair::SlotRepairer>) {
        let rejoiner = Rejoiner {
            follower: self.follower.clone(),
            host: self.stores.host.clone(),
            storage: self.stores.storage.clone(),
            repairer: repairer.clone(),
            missing_voters: self.missing_voters.clone(),
        };
        for drive in skipped {
            self.follower.drive_table.note_skipped(drive.place);
            self.tasks.push(self.job("start").spawn_vital(rejoiner.clone().run(drive)));
        }
        self.tasks.push(self.job("start").spawn_vital(rejoiner.clone().reopen_returned_drives()));
        self.tasks.push(self.job("start").spawn_vital(rejoiner.reopen_full_drives()));
    }

    /// Closes the drives that take no writes, unless reads need them.
    pub(super) fn close_unwritable_drives(&mut self, view: &ClusterView) {
        let watch = unwritable::watch(self.job("close-unwritable-drives"), self.follower.drive_table.clone(), view.clone());
        self.tasks.push(task::spawn(watch));
    }

    /// Carries out the requests in drive folders.
    pub(super) fn replace_drives(&mut self, view: &ClusterView, repairer: &Arc<repair::SlotRepairer>) {
        let view = view.clone();
        let replacer = DriveReplacer {
            node: self.settings.node,
            founding: self.follower.founding.clone(),
            open: self.settings.open_folder.clone(),
            drive_table: self.follower.drive_table.clone(),
            control: self.control(),
            storage: self.stores.storage.clone(),
            host: self.stores.host.clone(),
            rpc: self.follower.rpc.clone(),
            follower: self.follower.clone(),
            spares: SpareWatch::new(move |deadline| Box::pin(view.clone().spare_warning(deadline))),
            repairer: repairer.clone(),
        };
        self.tasks.push(self.job("replace-drives").spawn_vital(replacer.run()));
    }

    /// Holds the master keys that the Transit engine unwraps. Nothing of the start waits for that.
    pub(super) fn renew_keys(&mut self, reporter: &Reporter, keys: &SecretKeys) {
        reporter.note_transit_keys(keys.transit_keys().clone());
        self.tasks.push(node_local::transit::start(&self.follower.rpc, self.control(), keys.transit_keys().clone()));
    }

    /// Verifies replication links and takes scheduled backups, while the node leads the root group.
    pub(super) fn guard_copies(&mut self, view: ClusterView, keys: &SecretKeys) {
        let host = &self.stores.host;
        let backups = BackupClient { rpc: view.rpc.clone(), control: self.control(), groups: host.client(), keys: keys.clone() };
        let (keys, leads) = (keys.clone(), leads_root(host));
        let is_leader = leads.clone();
        self.tasks.push(task::spawn(self.job("verify-replicas").keep(move || view.link_verifier(&keys).verify_daily(is_leader.clone()))));
        self.tasks.push(task::spawn(self.job("back-up").keep(move || backups.clone().run(leads.clone()))));
    }

    /// Keeps the metadata copies on the node's drives, and has all of them renewed while the node leads the root group.
    pub(super) fn copy_metadata(
        &mut self,
        reporter: &Reporter,
        keys: &SecretKeys,
        progress_watch: &Arc<ProgressWatch>,
        deferral: DeletionDeferral,
        check: Arc<repair::RecordCheck>,
        is_new_cluster: bool,
    ) {
        let (follower, host) = (&self.follower, &self.stores.host);
        let client = BackupClient { rpc: follower.rpc.clone(), control: self.control(), groups: host.client(), keys: keys.clone() };
        let keeper = CopyKeeper::start(client, follower.founding.map.cluster, follower.drive_table.clone(), host.log_meter(), deferral);
        let asked = Arc::downgrade(&keeper);
        let progress_watch = Arc::downgrade(progress_watch);
        reporter.note_copies(Box::new(move |facts| {
            asked.upgrade().iter().for_each(|keeper| keeper.add_facts(facts));
            progress_watch.upgrade().iter().for_each(|progress_watch| progress_watch.add_facts(facts));
        }));
        let watcher = keeper.clone();
        let counter = keeper.clone();
        let (leader, leads) = (keeper.clone(), leads_root(host));
        self.tasks.push(task::spawn(self.job("copy-metadata").keep(move || keeper.clone().run())));
        let live = self.live.clone();
        let lead_rounds = move || lead_copy_rounds(leader.clone(), leads.clone(), live.clone(), is_new_cluster);
        self.tasks.push(task::spawn(self.job("copy-metadata").keep(lead_rounds)));
        self.tasks.push(task::spawn(self.job("copy-metadata").keep(move || watcher.clone().watch_copies())));
        self.tasks.push(task::spawn(self.job("copy-metadata").keep(move || counter.clone().count_held_bytes(check.clone()))));
    }

    /// Compares the bootstrap record on `mounted` with the root group's, once that answers.
    pub(super) fn confirm_founding(&mut self, mounted: Vec<MountedDrive>) {
        self.tasks.push(self.job("start").spawn_vital(confirm(self.control(), self.follower.founding.clone(), mounted)));
    }

    /// Admits new nodes. Serves S3 once the store is at the base level, the map has this node and its drives, and the store secret
    /// is the cluster's.
    pub(super) fn serve(
        &mut self,
        member: &Membership,
        reporter: &Arc<Reporter>,
        (shards, keys, expiries): (storage::Client, SecretKeys, repair::Expiries),
        ready: watch::Sender<Option<Result<S3Endpoint, String>>>,
        spools: watch::Sender<std::sync::Weak<gateway::Spool>>,
    ) -> Arc<Admissions> {
        let (settings, Stores { host, storage, .. }) = (self.settings, self.stores);
        let local = Local {
            pace: storage.pace().clone(),
            drive_table: self.follower.drive_table.clone(),
            state: self.follower.state_folder.clone(),
            led: Box::new(self.led()),
            leads_root: Box::new(leads_root(host)),
            expiries,
            identity: member.identity.clone(),
            reporter: reporter.clone(),
            view: self.view(member),
            spools,
        };
        let joined = member.founded.map.node(settings.node).is_none().then(|| (self.follower.clone(), member.pending.clone()));
        let held = keys::object_keys::StoreKey::new(&keys).fingerprint();
        let admissions = Admissions::start(self.follower.clone(), settings, self.live.clone(), held);
        let check =
            FingerprintCheck { control: self.control(), reporter: reporter.clone(), held, is_shared: settings.secrets.is_undivided() };
        let gateway = gateway::Settings { audit: Some(self.audit.clone()), live: self.live.clone(), ..settings.gateway.clone() };
        let serving = serve_s3(gateway, self.control(), host.client(), shards, keys, local, ready);
        let live = self.live.clone();
        let serving = async move {
            live.until_loaded().await;
            serving.await;
        };
        let rising = self.stores.level_gate.has_base().then(|| self.control());
        self.tasks.push(self.job("serve-s3").spawn_vital(async move {
            if let Some(control) = rising {
                rise::until_risen(&control).await;
            }
            if let Some((follower, pending)) = joined {
                follower.until_listed().await;
                follower.until_added(&pending).await;
            }
            check.before(serving).await;
        }));
        admissions
    }

    fn job(&self, name: &'static str) -> Job {
        self.follower.rpc.jobs().job(name)
    }

    fn control(&self) -> control::Client {
        self.follower.control.clone()
    }

    fn view(&self, member: &Membership) -> ClusterView {
        ClusterView {
            map: member.map.clone(),
            partitions: member.founded.partitions.clone(),
            rpc: member.rpc.clone(),
            control: self.control(),
            groups: self.stores.host.client(),
        }
    }

    fn walks(&self) -> Walks {
        Walks::new(self.stores.host.client())
    }

    /// The partitions that the node leads.
    fn led(&self) -> impl Fn() -> Vec<GroupId> + Clone + Send + Sync + use<> {
        self.splitter.led()
    }
}

/// A stream on the node's drives, and on its state folder if no drive has room.
fn audit_stream(settings: &Settings, live: &LiveSettings, follower: &MapFollower) -> AuditStream {
    // Weak: a reader must not keep the folders of a stopped node locked.
    let drive_table = Arc::downgrade(&follower.drive_table);
    let state_folder = Arc::downgrade(&follower.state_folder);
    let behaviour = live.behaviour();
    AuditStream::new(AuditSettings { mode: behaviour.audit, days: behaviour.audit_days, ..settings.audit }, move || {
        let mut disks = drive_table.upgrade().map(|table| table.disks()).unwrap_or_default();
        disks.extend(state_folder.upgrade().and_then(|folder| folder.disk()));
        disks
    })
}

/// Leads the rounds of metadata copies, and begins anew whenever the copies are to hold garbage or to stop holding it.
async fn lead_copy_rounds(keeper: Arc<CopyKeeper>, leads_root: impl Fn() -> bool + Clone, live: LiveSettings, is_new_cluster: bool) {
    loop {
        let holds = holds_garbage(&live.in_force());
        runtime::select! {
            () = live.until(move |settings| holds_garbage(settings) != holds) => {}
            () = keeper.clone().lead_rounds(leads_root.clone(), holds, is_new_cluster) => {}
        }
    }
}

/// An operator who has shortened the grace period wants the space back sooner than any copy would allow.
fn holds_garbage(settings: &SettingsInForce) -> bool {
    !settings.is_loaded || settings.behaviour.collect_after >= node_local::settings::COLLECT_AFTER
}

/// Gives the audit stream each change of its settings.
async fn follow_audit_settings(audit: Arc<AuditStream>, live: LiveSettings) {
    let mut changes = live.subscribe();
    loop {
        let behaviour = live.behaviour();
        audit.change(behaviour.audit, behaviour.audit_days);
        changes.changed().await.expect("the sender is held here");
    }
}

/// Keeps the report's list of ignored settings current: a command may bring the map into line with the file.
async fn report_edits(follower: Arc<MapFollower>, reporter: Arc<Reporter>, configured: Bootstrap, faults: Vec<String>) {
    let mut notes = follower.note.subscribe();
    loop {
        let edits = file_edits::advice(&follower.founding, notes.borrow_and_update().as_ref().map(|note| &note.map), &configured);
        reporter.note_not_in_force([faults.clone(), edits].concat());
        notes.changed().await.expect("the follower is held here");
    }
}

/// Compares this node's bootstrap record with the root group's, and corrects it.
async fn confirm(control: control::Client, founded: Bootstrap, mut drives: Vec<MountedDrive>) {
    let stored = loop {
        match control.founding(time::now() + WRITER_TRY).await {
            Ok(stored) => break stored,
            Err(_) => time::sleep(VERIFY_INTERVAL).await,
        }
    };
    let differences = stored.differences(&founded);
    if !differences.is_empty() {
        founding::correct(&mut drives, &stored).await;
        let differences = differences.join("; ");
        tracing::error!(differences, "corrected a wrong bootstrap record on the drives: restart this node");
    }
}

/// What heartbeats say of this node's drives and replicas.
fn pulse(
    node: NodeId,
    drive_table: Arc<DriveTable>,
    host: Arc<consensus::Host>,
    missing: watch::Receiver<MissingVoters>,
) -> impl Fn() -> Heartbeat + Send + Sync + 'static {
    let incarnation = runtime::entropy::u64();
    move || {
        let drives = drive_table.last_health(&host.failed_drives());
        let mut to_be_replaced = host.to_be_replaced(control::TO_BE_REPLACED_MAX);
        to_be_replaced.extend(missing.borrow().iter().take(control::TO_BE_REPLACED_MAX - to_be_replaced.len()));
        let refounded = host.recovered_groups(control::REFOUNDED_MAX);
        Heartbeat { node, incarnation, drives, clock_ms: time::wall_ms(), to_be_replaced, refounded }
    }
}
