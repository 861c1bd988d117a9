//! The drill of the cluster's settings. Three nodes come to level 11 in one of the ways of [`Beginning`], and then go through each
//! [`Step`] in a drawn order. The domain stands for all settings but the root key. Only S3 requests judge, and they run all the time.
//!
//! - A gateway answers only by a value that a command or an edit has given, and never by one older than it has confirmed.
//! - No replaced root key returns, whether by a restart, a file or a restore.
//! - An upgrade settles no value on which the files differ.
//! - No node begins to serve plain HTTP beside a certificate, unless its file says so.

mod gateways;
mod history;
mod node_file;

use super::backup::{confirm, repeated, soon, wipe};
use super::{PATIENCE, Store, on_own_machine};
use crate::{Verdict, demand, done};
use control::level::{LEVEL_10, LEVEL_11};
use control::settings::{SettingKey, SettingValue};
use gateways::{Gateways, Ledger, Port};
use history::History;
use jepsen_like::s3::Credentials;
use node_backup::{Backup, BackupRequest};
use node_file::{NodeFile, NoteRefusal, written_pair};
use node_operator::operator::SettingsChange;
use node_recovery::restore::RestoreRequest;
use protocol::ROOT;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, SimDrive};
use runtime::time::{now, sleep, timeout};
use sim::cluster::{Cluster, Outsider, Site};
use sim::domain_question::domain_name;
use sim::nemesis::transient::{TransientFault, TransientFaults, progress};
use sim::plan::{Knobs, Plan};
use std::sync::Arc;
use std::time::Duration;

const FOUNDERS: usize = 3;
/// The machine that joins, as a gateway.
const JOINER: usize = 3;
const COMMAND_WAIT: Duration = Duration::from_secs(10);
/// Longer than a node takes to start and to store its statement.
const SETTLE: Duration = Duration::from_secs(10);
/// How long the manual lets the level wait for an absent metadata replica, as each founder has. Other nodes count for only an hour.
const REPLICA_WAIT: Duration = Duration::from_mins(70);
/// Only its machines count. Its change says that the last one is no founder.
const SCENARIO: &str = r#"# Claim: all gateways answer by the same settings.
invariants = ["I1"]
runs_on = ["sim"]
cluster = { zones = 4, nodes_per_zone = 1, drives_per_node = 1, scheme = "replicas(3)" }
knobs = { partitions = 2 }
workload = [{ kind = "put-get-delete", clients = 1, keys = 1, object_bytes = "1..32KiB", until = "8s" }]
change = [{ do = ["join zone 4"] }]
expect = { reads = "linearizable", acknowledged = "never lost" }
"#;

/// How the cluster comes to level 11. All but the first are upgrades from a held level 10.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Beginning {
    Founding,
    FilesAgree,
    /// The last founder has another domain and another root key.
    FilesDiffer,
    /// The same, and that node is off until the level has risen without it.
    NodeIsAbsent,
}

/// By seed. The absence is the rarest, since it lasts over an hour.
const BEGINNINGS: [Beginning; 8] = {
    use Beginning::*;
    [Founding, FilesDiffer, FilesAgree, Founding, FilesDiffer, FilesAgree, Founding, NodeIsAbsent]
};

#[derive(Clone, Copy, Debug)]
enum Step {
    Command,
    Rotation,
    EditOfDomain,
    EditOfKey,
    /// A node loses power between storing its edit and noting it, and returns after a later command.
    CrashBeforeNote,
    /// A node misses a command and a rotation, and returns with its old file.
    StaleFile,
    /// An operator writes a replaced pair into a file.
    ReplacedKey,
    /// A rotation while one node reaches no other.
    CutOff,
    /// The new node's file has values that the cluster never had, and no certificate.
    Join,
    /// From the backup that precedes all changes.
    Restore,
    /// One node gets a certificate, and another loses its own.
    Certificates,
}

struct SettingsTrial<'a> {
    store: &'a Store,
    gateways: &'a Gateways,
    random: ChaCha12Rng,
    /// By machine.
    files: Vec<NodeFile>,
    /// The root keys that the cluster has had before its present one.
    replaced_keys: Vec<usize>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("settings-drill", Outsider::StoreDrill, async move {
        let beginning = BEGINNINGS[seed as usize % BEGINNINGS.len()];
        let mut plan = Plan::draw("settings", SCENARIO, seed).expect("the drill writes a sound scenario");
        plan.knobs = Knobs { partitions: 2, ..Knobs::usual(&plan.shape) };
        let cluster = Cluster::start_planned_at(Site::Drill, &plan);

        let mut files = vec![NodeFile { domain: 0, key: 0, has_certificate: random.random(), is_plain: false }; FOUNDERS];
        if matches!(beginning, Beginning::FilesDiffer | Beginning::NodeIsAbsent) {
            files[FOUNDERS - 1] = NodeFile { domain: 1, key: 1, ..files[0] };
        }
        files.push(NodeFile { domain: 2, key: 2, has_certificate: false, is_plain: false });
        let ledger = Ledger {
            domains: History::new(files.iter().map(|file| file.domain)),
            keys: History::new(files.iter().map(|file| file.key)),
            ports: files.iter().map(|file| file.open_port()).collect(),
            domain_count: 3,
            pairs: (0..3).map(|number| (number, written_pair(number))).collect(),
        };
        let gateways = Gateways::new(&cluster, ledger);
        let store = Store { cluster, random };
        let random = store.cluster.next_stream("steps");
        let mut trial = SettingsTrial { store: &store, gateways: &gateways, random, files, replaced_keys: Vec::new() };
        let verdict = trial.go_through(beginning).await;
        store.end(beginning, verdict).await
    })
    .await
}

impl SettingsTrial<'_> {
    async fn go_through(&mut self, beginning: Beginning) -> Verdict {
        use Step::*;
        let (store, gateways) = (self.store, self.gateways);
        for index in 0..self.files.len() {
            self.save_file(index);
            store.cluster.set_hold(index, (beginning != Beginning::Founding && index != JOINER).then_some(LEVEL_10));
        }
        gateways.store_objects().await?;
        let medium = SimDrive::new("backups", 1 << 30);
        let backup = self.back_up(&medium).await?;
        if beginning == Beginning::NodeIsAbsent {
            self.rise_without_a_node().await?;
        }
        gateways.watch(&store.cluster, self.rise(beginning)).await?;

        let mut steps =
            [Command, Rotation, EditOfDomain, EditOfKey, CrashBeforeNote, StaleFile, ReplacedKey, CutOff, Join, Restore, Certificates];
        // The first two give the others an old value that could return.
        steps[2..].shuffle(&mut self.random);
        for (number, step) in steps.into_iter().enumerate() {
            tracing::info!(?step, "the next step");
            let verdict = gateways.watch(&store.cluster, self.take(step, &backup)).await;
            verdict.map_err(|text| format!("in the last of {:?}: {text}", &steps[..=number]))?;
        }
        Ok(())
    }

    async fn back_up(&self, medium: &SimDrive) -> Result<Backup, String> {
        let operator = self.store.cluster.operator();
        // A restore would rightly prefer a newer copy.
        repeated("turning copies off", || operator.set_metadata_copy(false)).await?;
        let folder = node_backup::Store::folder(medium.mount());
        let request = || BackupRequest { hold: Duration::from_hours(24), keep: Some(1) };
        repeated("the backup", || operator.create_backup(&folder, request(), |_| ())).await?;
        done("opening the backup", Backup::open(&folder, None, &Site::Drill.secrets().store.0).await)
    }

    /// It asks no gateway meanwhile, which keeps the wait cheap.
    async fn rise_without_a_node(&mut self) -> Verdict {
        let cluster = &self.store.cluster;
        cluster.cut_power(FOUNDERS - 1, &mut self.random);
        for index in 0..FOUNDERS - 1 {
            cluster.set_hold(index, None);
            self.stop(index);
            cluster.machines[index].restart();
        }
        sleep(REPLICA_WAIT).await;
        let operator = cluster.operator();
        repeated("the rise without a node", || operator.control().require_level_of(LEVEL_11, soon())).await?;
        sleep(SETTLE).await;
        Ok(())
    }

    async fn rise(&mut self, beginning: Beginning) -> Verdict {
        let operator = self.store.cluster.operator();
        let held = match beginning {
            Beginning::Founding => 0..0,
            Beginning::FilesAgree | Beginning::FilesDiffer => 0..FOUNDERS,
            Beginning::NodeIsAbsent => FOUNDERS - 1..FOUNDERS,
        };
        for index in held {
            if beginning != Beginning::NodeIsAbsent {
                let early = operator.change_settings(&[(SettingKey::Domains, None)], SETTLE).await;
                demand(early.is_err(), || format!("a setting was changed while node {} holds level 10", index + 1))?;
            }
            self.stop(index);
            self.store.cluster.set_hold(index, None);
            self.start(index).await?;
        }
        repeated("the rise", || operator.control().require_level_of(LEVEL_11, soon())).await?;
        sleep(SETTLE).await;
        self.converge().await?;

        let differs = self.files[0].key != self.files[FOUNDERS - 1].key;
        let status = operator.overview(now() + SETTLE).await.to_string();
        demand(status.contains("keepstone settings take root-key") == differs, || {
            format!("the status must advise to settle the root key if and only if the files differ, but it is:\n{status}")
        })?;
        if differs {
            let index = self.random.random_range(0..FOUNDERS);
            let node = self.store.cluster.id(index).expect("it is a founder");
            self.gateways.ledger().keys.offer(self.files[index].key);
            let faults = self.faults();
            done("taking a root key", faults.command(|| operator.take_root_key(node, soon())).await)?;
            self.converge().await?;
        }
        Ok(())
    }

    async fn take(&mut self, step: Step, backup: &Backup) -> Verdict {
        let members = self.members();
        let index = *members.choose(&mut self.random).expect("there are founders");
        match step {
            Step::Command => {
                let faults = self.faults();
                self.set_domain(&faults).await?;
            }
            Step::Rotation => {
                let faults = self.faults();
                self.rotate(faults).await?;
            }
            Step::EditOfDomain => {
                self.stop(index);
                self.files[index].domain = self.offer_domain();
                self.start(index).await?;
            }
            Step::EditOfKey => {
                self.stop(index);
                let key = self.offer_key();
                self.gateways.ledger().pairs.insert(key, written_pair(key));
                self.files[index].key = key;
                self.start(index).await?;
            }
            Step::CrashBeforeNote => self.crash_before_note(index % FOUNDERS).await?,
            Step::StaleFile => {
                self.stop(index);
                self.set_domain(&self.no_faults()).await?;
                self.rotate(self.no_faults()).await?;
                self.confirm_values(index);
                self.start(index).await?;
            }
            Step::ReplacedKey => {
                self.rotate(self.no_faults()).await?;
                self.stop(index);
                let others = Vec::from_iter(self.replaced_keys.iter().copied().filter(|key| *key != self.files[index].key));
                self.files[index].key = *others.choose(&mut self.random).expect("two rotations have replaced two keys");
                self.start(index).await?;
            }
            Step::CutOff => self.rotate_without(index).await?,
            Step::Join => self.join().await?,
            Step::Restore => self.restore(backup).await?,
            Step::Certificates => {
                let other = members[(index + 1) % members.len()];
                for one in [index, other] {
                    self.give_certificate(one).await?;
                }
                self.stop(other);
                self.files[other] = NodeFile { has_certificate: false, is_plain: false, ..self.files[other] };
                self.keep_closed(other).await?;
            }
        }
        self.converge().await
    }

    /// `keepstone settings set`.
    async fn set_domain(&self, faults: &TransientFaults) -> Verdict {
        let operator = self.store.cluster.operator();
        let changes = [(SettingKey::Domains, Some(SettingValue::List(vec![domain_name(self.offer_domain())])))];
        let command = || async {
            let change = operator.change_settings(&changes, COMMAND_WAIT).await;
            change.map(|change| self.note_confirmations(&change, |ledger| &mut ledger.domains))
        };
        repeated("setting a domain", || faults.command(&command)).await
    }

    /// `keepstone access-key rotate`.
    async fn rotate(&mut self, faults: TransientFaults) -> Verdict {
        // Of two rotations at once, the operator cannot tell which came last.
        let faults = faults.without(&[TransientFault::Rival]);
        let operator = self.store.cluster.operator();
        let present = self.gateways.ledger().keys.newest(0);
        let access_key = self.gateways.ledger().pairs[&present].access_key.clone();
        let key = self.offer_key();
        let trial = &*self;
        let command = || async {
            let (pair, revision) = done("rotating", operator.rotate_root_key(&access_key, now() + COMMAND_WAIT).await)?;
            let change = operator.confirm_settings(revision).await;
            trial.gateways.ledger().pairs.insert(key, Credentials::new(pair.access_key, pair.secret_key));
            trial.note_confirmations(&change, |ledger| &mut ledger.keys);
            Ok::<(), String>(())
        };
        repeated("a rotation", || faults.command(&command)).await
    }

    /// Call it as soon as the command returns. From then on, each node that it has not named must answer by the change.
    fn note_confirmations(&self, change: &SettingsChange, history: fn(&mut Ledger) -> &mut History) {
        for index in 0..self.files.len() {
            if self.store.cluster.id(index).is_none_or(|node| !change.unconfirmed.contains(&node)) {
                history(&mut self.gateways.ledger()).confirm(index);
            }
        }
    }

    async fn crash_before_note(&mut self, index: usize) -> Verdict {
        let cluster = &self.store.cluster;
        self.stop(index);
        self.files[index].domain = self.offer_domain();
        self.files[index].save(cluster, index, self.pair_in_file(index), Some(Arc::new(NoteRefusal)));
        cluster.intercept_drive(index, 0, Arc::new(NoteRefusal));
        cluster.machines[index].restart();
        self.gateways.await_newest((index + 1) % FOUNDERS).await?;
        cluster.cut_power(index, &mut self.random);
        // If the node took its file for an edit once more, it would undo this command.
        self.set_domain(&self.no_faults()).await?;
        self.confirm_values(index);
        self.start(index).await
    }

    /// The operator and the clients still reach the machine `index`.
    async fn rotate_without(&mut self, index: usize) -> Verdict {
        let mut others = self.store.cluster.machines.clone();
        let lone = others.remove(index);
        for other in &others {
            side::block(&lone, other);
            side::block(other, &lone);
        }
        self.rotate(self.no_faults()).await?;
        sleep(SETTLE).await;
        for other in &others {
            side::unblock(&lone, other);
            side::unblock(other, &lone);
        }
        Ok(())
    }

    async fn join(&mut self) -> Verdict {
        let cluster = &self.store.cluster;
        let operator = cluster.operator();
        let token = repeated("an invitation", || operator.invite(Some(cluster.zone_of(JOINER)), 1, PATIENCE * 30, soon())).await?;
        self.confirm_values(JOINER);
        self.stop(JOINER);
        cluster.hand_invitation(JOINER, token, None);
        if self.files.iter().any(|file| file.has_certificate) {
            self.keep_closed(JOINER).await?;
        } else {
            self.start(JOINER).await?;
        }
        self.gateways
            .await_newest(JOINER)
            .await
            .map_err(|text| format!("{text}; its join has failed with {:?}", cluster.join_failure(JOINER)))
    }

    async fn give_certificate(&mut self, index: usize) -> Verdict {
        if !self.files[index].has_certificate {
            self.stop(index);
            self.files[index].has_certificate = true;
            self.start(index).await?;
            self.gateways.await_newest(index).await?;
        }
        Ok(())
    }

    /// The stopped machine `index` would begin to serve plain HTTP. It starts twice in vain, and then gets one of the two remedies.
    async fn keep_closed(&mut self, index: usize) -> Verdict {
        self.save_file(index);
        self.gateways.ledger().ports[index] = Port::Closed;
        for _ in 0..2 {
            self.store.cluster.machines[index].restart();
            self.faults().during(sleep(SETTLE)).await;
            self.stop(index);
        }
        let is_plain: bool = self.random.random();
        self.files[index] = NodeFile { has_certificate: !is_plain, is_plain, ..self.files[index] };
        self.start(index).await
    }

    async fn restore(&mut self, backup: &Backup) -> Verdict {
        let lost = self.random.random_bool(0.5).then_some(ROOT);
        let operator = self.store.cluster.operator();
        wipe(&self.store.cluster.machines[..FOUNDERS], lost).await?;
        let request = || RestoreRequest { backup: Some(backup), apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore", || operator.restore(request(), progress)).await?;
        self.converge().await?;
        repeated("the confirmation", || confirm(&operator)).await
    }

    /// Waits until all nodes answer by the newest values and have confirmed them. Then no node may answer by any other.
    async fn converge(&self) -> Verdict {
        let members = self.members();
        for index in members.clone() {
            self.gateways.await_newest(index).await?;
        }
        let operator = self.store.cluster.operator();
        let confirmed = || async {
            let tables = done("reading the settings", operator.control().settings(now() + COMMAND_WAIT).await)?;
            let change = operator.confirm_settings(tables.row.revision).await;
            demand(change.unconfirmed.is_empty(), || format!("{:?} do not confirm revision {}", change.unconfirmed, change.revision))
        };
        repeated("the wait for all nodes", confirmed).await?;
        for index in members {
            self.confirm_values(index);
            self.gateways.ask_all(index).await?;
        }
        Ok(())
    }

    fn offer_domain(&self) -> usize {
        let mut ledger = self.gateways.ledger();
        let domain = ledger.domain_count;
        ledger.domain_count += 1;
        ledger.domains.offer(domain);
        domain
    }

    /// The caller enters the pair.
    fn offer_key(&mut self) -> usize {
        let mut ledger = self.gateways.ledger();
        let key = ledger.pairs.len();
        self.replaced_keys.push(ledger.keys.newest(0));
        ledger.keys.offer(key);
        key
    }

    /// Also for a stopped node, which must load the newest values before it opens its port.
    fn confirm_values(&self, index: usize) {
        let mut ledger = self.gateways.ledger();
        ledger.domains.confirm(index);
        ledger.keys.confirm(index);
    }

    fn stop(&self, index: usize) {
        let machine = &self.store.cluster.machines[index];
        if !machine.is_dead() {
            machine.kill();
        }
    }

    /// Starts a stopped machine with its file, under faults, and asks it from its first moment.
    async fn start(&mut self, index: usize) -> Verdict {
        self.save_file(index);
        self.gateways.ledger().ports[index] = self.files[index].open_port();
        self.store.cluster.machines[index].restart();
        // Faults may keep it from answering for longer.
        self.faults().during(timeout(SETTLE, self.gateways.await_newest(index))).await.unwrap_or(Ok(()))
    }

    /// The next lives of the machine `index` find its file.
    fn save_file(&self, index: usize) {
        self.files[index].save(&self.store.cluster, index, self.pair_in_file(index), None);
    }

    fn pair_in_file(&self, index: usize) -> Credentials {
        self.gateways.ledger().pairs[&self.files[index].key].clone()
    }

    fn members(&self) -> Vec<usize> {
        self.store.cluster.members().collect()
    }

    /// Each fault costs up to a minute and a half, so only one step in three has any.
    fn faults(&mut self) -> TransientFaults {
        if self.random.random_ratio(1, 3) { self.store.faults() } else { self.no_faults() }
    }

    fn no_faults(&self) -> TransientFaults {
        self.store.faults().without(&TransientFault::ALL)
    }
}
