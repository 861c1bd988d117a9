//! What the simulator judges of a run: what the clients saw, and what lies on the simulated drives where no client can
//! look. [`Judge`] is told of each acknowledgement while the run goes on,
//! and judges all when it is over.

mod acknowledged;
mod away;
mod buckets;
mod caches;
mod claims;
mod clients;
mod details;
mod domains;
mod doubts;
mod drives;
mod ending;
mod errors;
mod expiry;
mod facts;
mod fences;
mod followers;
mod growth;
mod held;
mod keyless;
mod late;
mod layout;
mod ledger;
mod life;
mod liveness;
mod living;
mod log_files;
mod logs;
mod losses;
mod moved;
mod mover;
mod orphans;
mod outages;
mod promise;
mod queues;
mod ranges;
mod redundancy;
mod refoundings;
mod refusals;
mod removals;
mod replicas;
mod replication;
mod replies;
mod reshaping;
mod restarts;
mod rollback;
mod root_log;
mod rows;
mod rules;
mod safety;
mod served;
mod shadow;
pub mod slots;
mod slowness;
mod splits;
mod spoiled;
mod stamps;
mod strays;
mod surface;
mod tidiness;
mod time;
mod unreadable;
mod unwalked;
mod upkeep;
mod usage;
mod versions;
mod volumes;
mod works;

pub use details::space;
pub use domains::FailureDomains;
pub use errors::ErrorWatch;
pub use facts::{Facts, words};
pub use held::HeldBlobs;
pub use life::Life;
pub use living::LivingSizes;
pub use promise::OwedRequests;
pub use rollback::Rollback;
pub use root_log::{PROPOSER, ProposalName};
pub use safety::StatusAudit;
pub use served::served_records_are_whole;
pub use shadow::AcceptedCommand;
pub use sim_base::panics::{take_panics, watch_panics};
pub use slowness::{LoadOutcome, judge_latency};

use crate::cluster::Cluster;
use crate::plan::{DriveAddress, Plan};
use crate::violation::Violation;
use claims::Claims;
use consensus::ReplicaStatus;
use consensus::group_recovery::RecoveryDecision;
use drives::{Drives, Harm};
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::history::{History, Operation};
use jepsen_like::s3::Client;
use jepsen_like::scenario::{Acknowledged, Protection, Redundancy, Scenario};
use jepsen_like::workload::BucketContents;
use ledger::Ledger;
use logs::Logs;
use protocol::{BlobId, BucketId, DriveId, GroupId, Home, ROOT, ReplicaId};
use runtime::side::{self, Machine};
use runtime::time::Instant;
use sim_base::hazards::take_hazards;
use slots::Slots;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use volumes::Volumes;

/// Simulated time after the last fault in which the cluster must serve, where the scenario does not say.
const SERVICE_WITHIN: Duration = Duration::from_secs(60);

/// Simulated time in which the space of what was deleted must return, unless the queues still shrink.
const SPACE_WITHIN: Duration = Duration::from_secs(180);

/// Simulated time in which the space of what no record names must return, unless orphans still go.
const ORPHANS_WITHIN: Duration = Duration::from_secs(120);

/// Judges one run.
pub struct Judge {
    scenario: Scenario,
    cluster: Arc<Cluster>,
    /// As they are by the root group's log.
    drives: Mutex<Arc<Drives>>,
    /// For each group that has lost all replicas: ids below this are theirs.
    wiped: Mutex<BTreeMap<GroupId, ReplicaId>>,
    /// A machine of another cluster.
    ignored: OnceLock<Machine>,
    errors: Arc<ErrorWatch>,
    state: Mutex<State>,
}

/// What was seen of the raw drives so far.
struct State {
    logs: Logs,
    slots: Slots,
    spoiled: spoiled::SpoiledShards,
    /// The map, in a scenario that changes it.
    map: Option<control::LiveMap>,
    found: Vec<Violation>,
    /// Of what was acknowledged, by the drive that should have held it.
    missing: Vec<acknowledged::MissingItem>,
    claims: Claims,
    volumes: Volumes,
    growth: growth::Growth,
    unreadable: unreadable::Unreadable,
    time: time::ClusterTime,
    damage: drives::CountedDamage,
    /// Drives enough for all voters are as they were.
    voters_full: bool,
    /// Files that were shown wrongly at some time.
    struck: BTreeSet<(DriveId, String)>,
    /// Drives that were out of reach or showed wrong bytes at some time.
    touched: BTreeSet<DriveId>,
    /// Drives on which nothing rotted but states of replicas.
    rotten_states: BTreeSet<DriveId>,
    /// Replicas whose programs were too old for their groups.
    too_old: BTreeSet<ReplicaId>,
    /// A restore has taken writes back.
    rollback: Option<Rollback>,
    /// From the beginning of the restored backup to the loss, and cluster time at that loss in milliseconds.
    undone: Option<(std::ops::Range<Instant>, u64)>,
    /// The nodes run with the short delays of upkeep.
    is_hastened: bool,
    /// How many shards of each blob were made to rot beyond the budget.
    aimed_at: BTreeMap<BlobId, usize>,
    /// When an old or an empty disk last took an entry from its only majority, in the time of the clients' history.
    forgot_us: Option<u64>,
    /// A doubt was raised that a fault explains.
    has_doubts: bool,
    /// The nodes that got an old copy of a drive.
    with_old_copies: BTreeSet<protocol::NodeId>,
    /// When more drives than there is parity were made to fail their next read, in the same time.
    failed_reads_us: Vec<u64>,
}

impl State {
    /// Whether an operator has changed drives, zones or the class.
    fn is_reshaped(&self) -> bool {
        self.map.as_ref().is_some_and(|map| map.head.reshaped > 0)
    }
}

impl Judge {
    /// Begin to watch `cluster`.
    pub fn new(scenario: &Scenario, cluster: Arc<Cluster>) -> Judge {
        let (drives, mut logs) = (Drives::of(&cluster), Logs::new(node_local::raft_groups::groups(&cluster.bootstrap)));
        if scenario.chores.restore.is_some() {
            logs.keep_entries();
        }
        for group in
            cluster.bootstrap.partitions.without_children().iter().chain([&ROOT]).filter(|_| scenario.chores.failover_every.is_some())
        {
            logs.expect_restart(*group, refoundings::Restart::Failover, &drives);
        }
        let state = Mutex::new(State {
            logs,
            slots: Slots::default(),
            spoiled: spoiled::SpoiledShards::default(),
            map: None,
            found: Vec::new(),
            missing: Vec::new(),
            claims: Claims::default(),
            volumes: Volumes::default(),
            growth: growth::Growth::default(),
            unreadable: unreadable::Unreadable::default(),
            time: time::ClusterTime::default(),
            damage: drives::CountedDamage::default(),
            voters_full: false,
            struck: BTreeSet::new(),
            touched: BTreeSet::new(),
            rotten_states: BTreeSet::new(),
            too_old: BTreeSet::new(),
            rollback: None,
            undone: None,
            is_hastened: false,
            aimed_at: BTreeMap::new(),
            forgot_us: None,
            has_doubts: false,
            with_old_copies: BTreeSet::new(),
            failed_reads_us: Vec::new(),
        });
        let drives = Mutex::new(Arc::new(drives));
        let errors = Arc::new(ErrorWatch::new(cluster.clone()));
        Judge { scenario: scenario.clone(), cluster, drives, wiped: Mutex::default(), ignored: OnceLock::new(), errors, state }
    }

    /// The judge of the nodes' logs.
    pub fn errors(&self) -> &Arc<ErrorWatch> {
        &self.errors
    }

    /// Do not listen to the code on `machine`. It is known by its clock, which must differ from the others.
    pub fn ignore(&self, machine: &Machine) {
        self.ignored.get_or_init(|| machine.clone());
    }

    /// A client has the reply to `operation` at this moment.
    pub fn acknowledged(&self, operation: &Operation) {
        if !acknowledged::is_promise(operation) {
            return;
        }
        let mut state = self.advanced();
        // Its answer was on the way while the logs were wiped.
        if state.rollback.as_ref().is_some_and(|rollback| operation.begun_us <= rollback.lost_us) {
            return;
        }
        if state.forgot_us.is_some_and(|forgot_us| operation.begun_us <= forgot_us) {
            return;
        }
        let State { logs, slots, spoiled, missing, .. } = &mut *state;
        missing.extend(acknowledged::judge(operation, &self.drives(), logs, slots, spoiled));
    }

    /// The node on `machine` is about to start, and to recover its slots.
    pub fn before_start(&self, machine: usize) {
        let drives = self.drives();
        let mut state = self.state.lock().expect("nothing panics under this lock");
        for (id, place) in drives.iter().filter(|(_, place)| place.machine == machine) {
            state.spoiled.note(id, drives.durable(id).as_ref(), &place.drive.fault_marks());
        }
    }

    /// Take in what the drives hold by now: logs are cut, so that looking only at acknowledgements could miss entries.
    pub fn watch(&self) {
        let mut state = self.advanced();
        let harm = Harm::now(&self.drives(), &self.cluster);
        state.damage.note(&self.cluster);
        let State { growth, logs, found, .. } = &mut *state;
        found.extend(growth.watch(&self.scenario, &self.cluster, &self.drives(), logs));
        if let Some(most) = self.scenario.expect.unreadable_max.filter(|_| state.unreadable.is_due()) {
            let State { logs, slots, unreadable, found, .. } = &mut *state;
            found.extend(unreadable.judge(&Ledger::take(&self.drives(), &harm, logs, slots), most));
        }
        state.struck.extend(harm.marked().cloned());
        state.touched.extend(harm.marked().map(|(drive, _)| *drive));
        state.touched.extend(harm.outs().filter(|drive| harm.out(*drive) == Some(drives::OutageCause::Drive)));
    }

    /// A volume was sealed, as its answer says at this moment: a fence is durable before it is answered.
    pub fn fenced(&self, sealed: &repair::SealedVolume) {
        let found = fences::judge_headers(sealed, &self.drives());
        self.state.lock().expect("nothing panics under this lock").missing.extend(found);
    }

    /// Buckets by incarnation, with their partitions, as the root group's log knows them.
    pub fn buckets(&self) -> BTreeMap<BucketId, Vec<GroupId>> {
        let state = self.advanced();
        let buckets = node_server::inspect::buckets(state.logs.root().rows());
        buckets.into_iter().map(|bucket| (bucket.id, bucket.partitions.without_children().to_vec())).collect()
    }

    /// Groups that cannot go on without the drives that are `away`, if nothing that was acknowledged would be lost with them in this moment.
    pub fn endangered(&self, away: &BTreeSet<DriveId>) -> Option<Vec<GroupId>> {
        self.advanced().logs.endangered(away)
    }

    /// An operator is about to recover a group, as `plan` says.
    pub fn expects(&self, plan: &RecoveryDecision) {
        let drives = self.drives();
        let Some(place) = drives.get(plan.from.drive) else { return };
        // What was decided at an earlier attempt is taken in.
        self.advanced().logs.expect(plan, place.drive.inspect().as_ref());
    }

    /// Whether an operator has recovered the root group.
    pub fn has_recovered_the_root(&self) -> bool {
        self.advanced().logs.founded_anew().contains_key(&ROOT)
    }

    /// Commands that a group accepted lately, the oldest first. None while it is lost: a gateway repeats no acknowledged command, and a
    /// late message names a former replica.
    pub fn accepted(&self, group: GroupId) -> Vec<AcceptedCommand> {
        let logs = &self.advanced().logs;
        logs.shadows().get(&group).filter(|_| !logs.is_lost(group)).into_iter().flat_map(|shadow| shadow.accepted().cloned()).collect()
    }

    /// Blobs that lie in slots and that no record has named, with the homes that their shards say.
    pub fn orphans(&self) -> Vec<(Home, BlobId)> {
        let state = self.advanced();
        let mut found = BTreeMap::new();
        let drives = self.drives();
        for (id, _) in drives.iter() {
            let shards = slots::shards(drives.durable(id).as_ref());
            found.extend(shards.into_iter().filter(|(blob, _)| !state.logs.has_home(*blob)));
        }
        found.into_iter().map(|(blob, home)| (home, blob)).collect()
    }

    /// Faults may cost acknowledged versions, if the ledger says so.
    fn beyond_budget(&self) -> bool {
        self.scenario.expect.acknowledged == Some(Acknowledged::LostAsTheLedgerSays)
    }

    /// The drives that were founded or added in these places, without their replacements.
    pub fn drives_at(&self, places: &BTreeSet<DriveAddress>) -> BTreeSet<DriveId> {
        let new = node_server::inspect::new_drives(self.advanced().logs.root().rows());
        self.all_drives_at(places).into_iter().filter(|id| new.iter().all(|(_, new)| new != id)).collect()
    }

    /// The drives that ever stood in these places, with their replacements.
    pub fn all_drives_at(&self, places: &BTreeSet<DriveAddress>) -> BTreeSet<DriveId> {
        let drives = self.drives();
        places.iter().flat_map(|place| drives.at(*place)).collect()
    }

    /// What the nemesis did that nothing shows any more: it struck `damaged`, states of replicas rotted on `rotten_states`, and other drives
    /// stand in the places of `exchanged`. What was acknowledged in the moment of an exchange is not there any more although it was durable.
    pub fn explain(&self, damaged: &BTreeSet<DriveId>, rotten_states: &BTreeSet<DriveId>, exchanged: &BTreeSet<DriveId>) {
        let mut state = self.state.lock().expect("nothing panics under this lock");
        state.touched.extend(damaged.union(rotten_states));
        // `damaged` lists no replacement that was not misread. One that a swap took from its place is refused like any other drive.
        let drives = self.drives();
        state.touched.extend(exchanged.iter().filter(|drive| !drives.is_in_place(**drive)));
        state.rotten_states =
            rotten_states.iter().filter(|drive| !damaged.contains(drive) && !exchanged.contains(drive)).copied().collect();
        let excused: BTreeSet<DriveId> = state.touched.union(exchanged).copied().collect();
        let unkept = state.claims.end(&excused);
        state.found.extend(unkept);
        let unexplained = state.damage.unexplained(&excused, &drives);
        state.found.extend(unexplained);
        let lost = node_server::inspect::lost_drives(state.logs.root().rows());
        state.voters_full = redundancy::has_room_for_voters(&self.scenario, &damaged.iter().copied().chain(lost).collect());
        let missing = std::mem::take(&mut state.missing);
        let blamed = missing.into_iter().filter(|missing| missing.drive.is_none_or(|drive| !exchanged.contains(&drive)));
        state.found.extend(blamed.map(|missing| missing.what));
    }

    /// Lets a run that fails fast end with what was found so far. A missing shard counts only once no exchange of drives can excuse it.
    pub(crate) fn offer_found(&self, may_be_exchanged: bool) {
        let state = self.state.lock().expect("nothing panics under this lock");
        crate::fail_fast::offer(&state.found);
        for missing in state.missing.iter().filter(|missing| !may_be_exchanged || missing.drive.is_none()) {
            crate::fail_fast::offer(std::slice::from_ref(&missing.what));
        }
    }

    /// All faults are healed, the last one at `healed`: whether every gateway serves again in time.
    pub async fn serves_again(&self, clients: &[Client], healed: Instant) {
        if self.beyond_budget() && !self.scenario.chores.attended {
            return;
        }
        let within = self.scenario.expect.service_within.unwrap_or(SERVICE_WITHIN);
        let mut found = liveness::judge(&self.cluster, clients, healed + within).await;
        if self.scenario.nemeses.iter().any(|nemesis| time::is_of_clocks(nemesis.fault)) {
            found.extend(self.time_goes_on().await);
        }
        self.state.lock().expect("nothing panics under this lock").found.extend(found);
    }

    /// All faults are healed, the last one at `healed`: whether all that was lost is rebuilt in time, as the scenario says it or as `plan` lets expect.
    pub async fn is_whole_again(&self, healed: Instant, plan: &Plan) {
        let unscrubbed = self.new_drives_are_scrubbed().await;
        self.state.lock().expect("nothing panics under this lock").found.extend(unscrubbed);
        let Some(within) = redundancy::expected(&self.scenario, plan) else { return };
        let is_claimed = matches!(self.scenario.expect.redundancy, Redundancy::Within(_));
        let deadline = if is_claimed { ProgressDeadline::fixed(healed + within) } else { ProgressDeadline::new(healed + within) };
        let mut found = redundancy::judge(|| self.ledger(), deadline).await;
        found.extend(self.movers_finish(healed).await);
        self.state.lock().expect("nothing panics under this lock").found.extend(found);
        let Some(within) = self.scenario.expect.strays_within else { return };
        let strays = || strays::find(&self.drives(), &Harm::now(&self.drives(), &self.cluster), &self.advanced().logs);
        let found = strays::judge(strays, healed + within).await;
        self.state.lock().expect("nothing panics under this lock").found.extend(found);
    }

    /// All faults are healed, the last one at `healed`: whether nodes name what is lost in time, where the scenario says so.
    pub async fn losses_are_told(&self, healed: Instant) {
        let Some(within) = self.scenario.expect.lost_told_within else { return };
        let lost = || {
            let mut state = self.advanced();
            let State { logs, slots, .. } = &mut *state;
            let ledger = Ledger::take(&self.drives(), &Harm::now(&self.drives(), &self.cluster), logs, slots);
            losses::names(&ledger, &node_server::inspect::buckets(logs.root().rows()))
        };
        let found = losses::judge(&self.cluster, lost, healed + within).await;
        self.state.lock().expect("nothing panics under this lock").found.extend(found);
    }

    /// All faults are healed, and clients are done: whether the space of what they deleted returns, where `plan` lets expect it. Asked from `machine`.
    pub async fn space_returns(&self, machine: &Machine, plan: &Plan) {
        if self.has_upkeep(plan) {
            let found = self.upkeep(machine, plan).await;
            return self.state.lock().expect("nothing panics under this lock").found.extend(found);
        }
        // The collector waits an hour for the reads of a silent node.
        let has_silent_node = self.cluster.members().any(|index| self.cluster.has_ended_without_drives(index));
        if queues::is_expected(&self.scenario, plan) && !has_silent_node {
            let mut found = queues::judge_after_delay(self, machine, plan, SPACE_WITHIN).await;
            if found.is_empty() {
                let left = self.without_record();
                found = orphans::risen(&left, &self.advanced().logs);
            }
            self.state.lock().expect("nothing panics under this lock").found.extend(found);
        }
        if self.scenario.expect.no_orphans {
            let open = || node_server::inspect::open_volumes(self.advanced().logs.root().rows()).iter().map(|volume| volume.id).collect();
            let found = orphans::judge(&self.cluster, open, || self.without_record(), runtime::time::now() + ORPHANS_WITHIN).await;
            self.state.lock().expect("nothing panics under this lock").found.extend(found);
        }
    }

    /// Living shards of blobs that no record names.
    fn without_record(&self) -> Vec<orphans::Orphan> {
        orphans::find(&self.drives(), &self.advanced().logs)
    }

    /// Judges cluster time by the clocks of the root voters. If those were replaced meanwhile, the clocks of the new ones decide.
    async fn time_goes_on(&self) -> Option<Violation> {
        let voters = self.advanced().logs.members(ROOT).voters.clone();
        let found = self.time_follows_voters().await?;
        let are_same = self.advanced().logs.members(ROOT).voters == voters;
        if are_same { Some(found) } else { self.time_follows_voters().await }
    }

    /// Cluster time comes as far as most clocks show by now, or one step; where most do not agree it stands.
    async fn time_follows_voters(&self) -> Option<Violation> {
        let (shown, from, agree) = {
            let state = self.advanced();
            let root = state.logs.members(ROOT);
            (time::most_show(&self.cluster, root), state.time.seen_ms(), time::most_agree(&self.cluster, root))
        };
        match agree {
            Some(true) => {}
            Some(false) => return self.time_stands().await,
            None => return None,
        }
        let aim = if from == 0 { shown } else { shown.min(from + control::root::time::STEP_MS_MAX) };
        let deadline = runtime::time::now() + time::GOES_ON_WITHIN;
        while self.advanced().time.seen_ms() < aim {
            if runtime::time::now() >= deadline {
                let text = format!("cluster time was {from} ms, and is not at {aim} ms {} s later", time::GOES_ON_WITHIN.as_secs());
                return Some(Violation::new("cluster-time-goes-on", text));
            }
            runtime::time::sleep(Duration::from_millis(500)).await;
        }
        None
    }

    async fn time_stands(&self) -> Option<Violation> {
        runtime::time::sleep(time::LAST_MARK_WITHIN).await;
        let from = self.advanced().time.seen_ms();
        runtime::time::sleep(time::STANDS_FOR).await;
        let to = self.advanced().time.seen_ms();
        let text = || format!("cluster time went on from {from} to {to} ms, and the clocks of no majority of the root voters agree");
        (to != from).then(|| Violation::new("cluster-time-held", text()))
    }

    /// The run is over, all is healed, and each bucket was read back: everything that is wrong.
    #[runtime::boxed]
    pub async fn end(
        &self,
        history: &History,
        read_back: &BTreeMap<String, BucketContents>,
        sealed: &[repair::SealedVolume],
    ) -> Vec<Violation> {
        let over_ns = side::elapsed_ns();
        self.watch();
        let (touched, rotten_states, voters_full) = {
            let state = self.state.lock().expect("nothing panics under this lock");
            (state.touched.clone(), state.rotten_states.clone(), state.voters_full)
        };
        let placed = || {
            let state = self.advanced();
            let logs = &state.logs;
            let groups = logs.groups().map(|group| (group, logs.members(group).clone())).collect();
            let lost: BTreeSet<DriveId> = node_server::inspect::lost_drives(logs.root().rows()).into_iter().collect();
            let heal = rotten_states.difference(&lost).copied().collect();
            replicas::GroupPlacement {
                founded: logs.first_voters(),
                groups,
                lost,
                heal,
                anew: splits::recovered_groups(logs),
                full: self.scenario.expect.voters_full || voters_full,
                voters: state.map.as_ref().map(|map| usize::from(map.head.voters)),
                is_reshaped: state.is_reshaped(),
            }
        };
        let mut found = replicas::compare(&self.cluster, &self.drives(), &touched, placed).await;
        found.extend(replicas::compare_rows(&self.cluster, &touched).await);
        found.extend(log_files::judge(&self.cluster, &self.drives(), &touched).await);
        found.extend(self.caches_are_current().await);
        if !self.beyond_budget() {
            found.extend(buckets::judge(|| node_server::inspect::unfinished_buckets(self.advanced().logs.root().rows())).await);
            found.extend(buckets::lifecycles_differ(&self.advanced().logs));
        }
        if self.scenario.expect.memory_bounded {
            found.extend(crate::counters::judge().await);
        }
        found.extend(self.state.lock().expect("nothing panics under this lock").growth.judge());
        if let Some(most) = self.scenario.expect.slots_max {
            found.extend(volumes::too_many(&self.drives(), most));
        }
        if !self.beyond_budget() {
            // The slots first: their volumes are ahead of them.
            let epochs = volumes::epochs(&self.drives());
            let state = self.advanced();
            // After a recovery, the root group may have lost commands that raised epochs.
            if !state.logs.founded_anew().contains_key(&ROOT) {
                found.extend(volumes::ahead(&epochs, state.logs.root().rows(), &self.drives()));
            }
            if self.scenario.expect.none_sealed {
                found.extend(state.volumes.sealed(state.logs.root().rows()));
            }
            found.extend(rows::judge(&state.logs));
        }
        let (ledger, on_drives) = self.judge_drives();
        found.extend(self.judge_history(history, read_back, &ledger));
        found.extend(on_drives);
        found.extend(fences::judge(sealed, &ledger, &touched));
        let repeated = |(kind, id): (&str, Vec<u64>)| {
            let id: Vec<String> = id.iter().map(u64::to_string).collect();
            Violation::new("id-never-twice", format!("the {kind} {} was given out twice", id.join("/")))
        };
        found.extend(side::repeated().into_iter().map(repeated));
        found.extend(take_hazards());
        found.extend(take_panics());
        found.into_iter().map(|violation| violation.of_run(over_ns)).collect()
    }

    /// How the versions that keys have at the end stand, by name.
    pub fn standing(&self) -> Vec<(&'static str, usize)> {
        let ledger = self.ledger();
        vec![("versions at the end", ledger.0.len()), ("at risk", ledger.at_risk().count()), ("lost", ledger.lost().count())]
    }

    fn ledger(&self) -> Ledger {
        let mut state = self.advanced();
        let State { logs, slots, .. } = &mut *state;
        Ledger::take(&self.drives(), &Harm::now(&self.drives(), &self.cluster), logs, slots)
    }

    /// Takes in the drives that the root group has added, replaced or removed since it had applied `applied`.
    fn follow_drives(&self, logs: &Logs, applied: u64, map: &mut Option<control::LiveMap>) {
        if let Some(more) = self.drives().with(&node_server::inspect::new_drives(logs.root().rows())) {
            *self.drives.lock().expect("nothing panics under this lock") = Arc::new(more);
        }
        if (self.cluster.has_changes || matches!(self.scenario.knobs.protection, Some(Protection::Classes | Protection::Tiers)))
            && logs.root().applied() != applied
            && let Some(newer) = node_server::inspect::live_map(logs.root().rows())
        {
            let followed = self.drives().following(map.insert(newer), &self.cluster);
            *self.drives.lock().expect("nothing panics under this lock") = Arc::new(followed);
        }
    }

    fn advanced(&self) -> std::sync::MutexGuard<'_, State> {
        let status = self.status();
        let mut committed: BTreeMap<GroupId, u64> = BTreeMap::new();
        for replica in &status {
            let known = committed.entry(replica.group).or_default();
            *known = (*known).max(replica.committed);
        }
        let mut guard = self.state.lock().expect("nothing panics under this lock");
        let State { logs, slots, spoiled, claims, volumes, time, found, missing, too_old, map, .. } = &mut *guard;
        // A replica on a new drive can hold entries by the time that the root group's log tells of that drive. So its log is read in the
        // same look, before the replica's claims are compared with it.
        loop {
            let (applied, known) = (logs.root().applied(), self.drives());
            found.extend(logs.advance(&known, &committed, time.follow_clocks(&self.cluster)));
            if logs.take_root_restored() {
                *time = time::ClusterTime::default();
            }
            self.follow_drives(logs, applied, map);
            if self.drives().iter().all(|(id, _)| known.get(id).is_some()) {
                break;
            }
        }
        claims.note(side::elapsed_ns(), &status);
        claims.judge(&status, logs);
        let (lacking, moved) = volumes.judge(logs, &self.drives());
        missing.extend(lacking);
        missing.extend(acknowledged::judge_copies(&self.drives(), logs, slots, spoiled));
        found.extend(moved);
        let arrived = volumes.take_arrived();
        if !arrived.is_empty() && !self.beyond_budget() {
            let (drives, harm) = (self.drives(), Harm::now(&self.drives(), &self.cluster));
            found.extend(arrived.into_iter().filter_map(|(volume, slot)| moved::lacking(volume, slot, &drives, &harm, logs, slots)));
        }
        // No fault takes a program back, so no group may be further than its replicas can follow. A later learner waits for its upgrade.
        let stopped = status.iter().filter(|status| status.program_too_old && !logs.is_learner_since_raise(status.group, status.replica));
        for old in stopped.filter(|status| too_old.insert(status.replica)) {
            let reason = old.trouble.as_deref().unwrap_or("it does not say why");
            let text = format!("replica {} of group {} cannot follow: {reason}", old.replica, old.group);
            found.push(Violation::new("version-known-to-all", text));
        }
        let readings = logs.take_readings();
        let bound_ms = time.bound_ms();
        let most = || time::most_showed(&self.cluster, logs).min(bound_ms);
        found.extend(time.judge(node_server::inspect::cluster_time_ms(logs.root().rows()), most));
        if !readings.is_empty() {
            found.extend(time::judge_readings(&readings, most(), !self.scenario.chores.stopped_for().is_zero()));
        }
        guard
    }

    fn drives(&self) -> Arc<Drives> {
        self.drives.lock().expect("nothing panics under this lock").clone()
    }

    /// All replicas of the nodes that run.
    fn status(&self) -> Vec<ReplicaStatus> {
        let running = (0..self.cluster.machines.len()).filter(|index| !self.cluster.machines[*index].is_dead());
        running
            .filter_map(|index| self.cluster.node(index))
            .flat_map(|node| node.host().status())
            .filter(|status| !self.is_wiped(status))
            .collect()
    }

    /// Cluster time by the root group's log, in milliseconds; after wrong first clocks, as far as a corrected one has reached it.
    /// A restore does not set it back.
    pub fn cluster_time_ms(&self) -> u64 {
        let state = self.advanced();
        state.time.reached_ms().max(state.undone.as_ref().map_or(0, |(_, lost_ms)| *lost_ms))
    }

    /// The clocks were wrong so far, and are right now.
    pub fn forget_first_clocks(&self) {
        self.advanced().time.forget_first_clocks();
    }

    /// Code tells of a step, at this very moment.
    pub fn told(&self, kind: &str, numbers: &[u64]) {
        let is_ignored = self.ignored.get().is_some_and(|machine| machine.wall_ms().0 == runtime::time::wall_ms());
        // These only excuse, so they are heard even if a clock of this cluster shows the same by chance.
        if is_ignored && !matches!(kind, "repair-wants-a-vacuum" | "repair-leaves-garbage-out") {
            return;
        }
        let now = side::elapsed_ns();
        if let ("consensus-read-answered", [group, applied, waited]) = (kind, numbers) {
            let status = self.status();
            let mut state = self.state.lock().expect("nothing panics under this lock");
            // Measured by a clock that may be a little slow.
            let came = now.saturating_sub(waited + waited / 1000);
            let found = state.claims.answered(GroupId(*group), *applied, came);
            state.claims.note(now, &status);
            state.found.extend(found);
        }
        if let ("repair-tells-a-loss", [writer, counter]) = (kind, numbers) {
            let blob = BlobId { writer: protocol::WriterId(*writer), counter: *counter };
            let mut state = self.advanced();
            let State { logs, slots, found, .. } = &mut *state;
            found.extend(losses::readable(blob, &self.drives(), &Harm::now(&self.drives(), &self.cluster), logs, slots));
        }
        if let ("repair-wants-a-vacuum", [_, volume]) = (kind, numbers) {
            let mut state = self.state.lock().expect("nothing panics under this lock");
            let State { volumes, logs, .. } = &mut *state;
            volumes.note_waste(protocol::VolumeId(*volume), logs.root().rows());
        }
        if let ("consensus-replica-diverged", [group, replica]) = (kind, numbers)
            && !self.beyond_budget()
        {
            let text = format!("replica {replica} of group {group} was set aside as diverged, and no fault has forked its group");
            self.state.lock().expect("nothing panics under this lock").found.push(Violation::new("set-aside-for-a-reason", text));
        }
        if let ("metadata-copy-found-ahead", [drive]) = (kind, numbers)
            && !self.beyond_budget()
        {
            let text = format!("the metadata copy on drive {drive} counts as ahead, and no fault has set a group back");
            self.state.lock().expect("nothing panics under this lock").found.push(Violation::new("set-aside-for-a-reason", text));
        }
        if let ("doubt-raised", [group, observer]) = (kind, numbers) {
            self.judge_doubt(*group, *observer);
        }
        if let ("failover-root-numbers-skipped", [number]) = (kind, numbers) {
            self.state.lock().expect("nothing panics under this lock").logs.changes_of_sides.insert(*number);
        }
        if let ("repair-leaves-garbage-out", [volume, generation, slot]) = (kind, numbers) {
            self.errors.expect_lacking_slot(protocol::layout::SlotAddress {
                volume: protocol::VolumeId(*volume),
                generation: protocol::Generation((*generation).try_into().expect("it was a generation")),
                slot: protocol::SlotIndex((*slot).try_into().expect("it was a slot index")),
            });
        }
        if let ("repair-fills-a-drive", [drive]) = (kind, numbers) {
            let found = drives::filled_up(DriveId(*drive), &self.drives());
            self.state.lock().expect("nothing panics under this lock").found.extend(found);
        }
        if let ("repair-removes-a-stray", [volume, place @ ..]) = (kind, numbers) {
            let stray = match place {
                [slot, drive] if self.beyond_budget() => usize::try_from(*slot).ok().map(|slot| (slot, DriveId(*drive))),
                _ => None,
            };
            let mut state = self.advanced();
            let State { logs, slots, found, .. } = &mut *state;
            found.extend(strays::needed(
                protocol::VolumeId(*volume),
                stray,
                &self.drives(),
                &Harm::now(&self.drives(), &self.cluster),
                logs,
                slots,
            ));
        }
    }

    /// What lies on the raw drives.
    fn judge_drives(&self) -> (Ledger, Vec<Violation>) {
        let mut state = self.advanced();
        let State { logs, slots, found, struck, .. } = &mut *state;
        let harm = Harm::now(&self.drives(), &self.cluster);
        let ledger = Ledger::take(&self.drives(), &harm, logs, slots);
        if !self.beyond_budget() {
            let text = |line: &ledger::Line| format!("I1: {} is lost on the raw drives: {}", line.key, line.loss());
            found.extend(ledger.lost().map(|line| Violation::new("lost-on-drives", text(line))));
        }
        for (line, reason) in ledger.0.iter().filter_map(|line| Some((line, line.wrong.as_ref()?))) {
            let text = format!("I1: {} does not come out of the raw drives: {reason}", line.key);
            found.push(Violation::new("decodes-from-drives", text));
        }
        found.extend(surface::judge(&self.drives(), struck));
        (ledger, std::mem::take(found))
    }
}
