//! The drill of MinIO's admin API. Users, policies and service accounts are changed on drawn nodes, beside IAM's calls and the operator's
//! commands. Answers are lost, nodes lose power, and each change is repeated until it is answered. Even seeds restore the root group from
//! an older backup. Odd seeds end with a takeover by another cluster, and with a user that races for its last service accounts.
//!
//! - After each change, S3 serves each pair of keys exactly what the [model] allows, and nothing to a pair that has ended.
//! - During a change, no pair gets what it has neither before nor after. No pair gets anything until a restore is confirmed.
//! - A user changes and sees only its own service accounts, and makes at most 100.
//! - The admin API, IAM, STS and the console refuse service accounts, the root's too.

mod calls;
mod model;

use super::backup::{confirm, repeated, soon, wipe};
use super::{BUCKET, PATIENCE, Store, on_own_machine, served};
use crate::{Verdict, demand, done, same};
use calls::{KEY, add_account, admin, call, iam, is_allowed, list_accounts, root};
use control::settings::{SettingKey, SettingValue};
use futures::future::{Either, join_all, select};
use jepsen_like::s3::{Client, Credentials};
use model::{ACCOUNTS, ALL, AccountUpdate, Change, LIST, Model, POLICIES, READ, Rights, Sender, USERS, WRITE};
use node_backup::{Backup, BackupRequest};
use node_recovery::restore::RestoreRequest;
use node_recovery::takeover::TakeoverRequest;
use protocol::{ROOT, Scheme};
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive, probe, shrink_limits};
use runtime::time::{sleep, timeout};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::{FaultWatch, progress};
use sim::plan::{Knobs, Shape};
use sim::rights::asker::{self, DENIED, Signer};
use sim::rights::tenant;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

const SHAPE: Shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: 3 } };
const EACH_RIGHT: [Rights; 3] = [READ, WRITE, LIST];
const ROUNDS: usize = 3;
const CHANGES_IN_A_ROUND: usize = 10;
/// After each change, so many of the pairs that ended last are tried. After each round, all are.
const ENDED_PAIRS: usize = 3;
/// Without faults, every gateway obeys a change within 5 s.
const OBEYED: Duration = Duration::from_millis(5500);
/// A node goes on with a call whose answer is lost. That must end before the next change begins, or it could undo that one.
const ABANDONED_CALL_TIME: Duration = Duration::from_secs(35);
const WATCH_PAUSE: Duration = Duration::from_millis(700);
/// As the manual states it.
const OWN_ACCOUNTS_MAX: usize = 100;

struct AdminTrial {
    store: Store,
    /// One for each gateway.
    clients: Vec<Client>,
    model: Model,
    /// The pairs that were replaced or removed, oldest first. A restore may bring one back.
    ended: Vec<Credentials>,
    secret_count: usize,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("minio-admin-drill", Outsider::StoreDrill, async move {
        // The tries of a change share a `Cell`, so the future is not `Send`.
        let running = madsim::task::spawn_local(async move {
            // Under small limits the store would refuse what the manual promises.
            shrink_limits(BTreeSet::new());
            let cluster = start(Site::Drill, seed);
            cluster.enable_admin_service();
            let clients = clients_of(&cluster);
            let store = Store { cluster, random };
            let mut trial = AdminTrial { store, clients, model: Model::default(), ended: Vec::new(), secret_count: 0 };
            let verdict = Box::pin(trial.go_through(seed)).await;
            trial.store.end(&trial.model, verdict).await
        });
        running.await.expect("nothing aborts it")
    })
    .await
}

impl AdminTrial {
    async fn go_through(&mut self, seed: u64) -> Verdict {
        let restores = seed.is_multiple_of(2);
        self.set_up().await?;
        self.tell_the_story().await?;
        let mut saved: Option<(node_backup::Store, Model)> = None;
        for round in 0..ROUNDS {
            for _ in 0..CHANGES_IN_A_ROUND {
                let secret = self.new_secret();
                let (sender, change) = self.model.draw(secret, &mut self.store.random);
                self.change(sender, change).await?;
            }
            self.review().await?;
            if let Some((backups, model)) = saved.take() {
                Box::pin(self.restore(&backups, model)).await?;
            } else if restores && round == 0 {
                saved = Some((self.back_up().await?, self.model.clone()));
            }
        }
        if !restores {
            self.furnish_ann().await?;
            Box::pin(self.hand_over(seed)).await?;
            self.reach_the_limit().await?;
        }
        Ok(())
    }

    async fn set_up(&mut self) -> Verdict {
        store_object(&self.clients[0]).await?;
        self.store.await_level().await?;
        let operator = self.store.cluster.operator();
        // A metadata copy that is newer than the backup would rightly raise an alarm after the restore.
        done("turning copies off", operator.set_metadata_copy(false).await)?;
        let like_minio = [(SettingKey::LikeMinio, Some(SettingValue::Flag(true)))];
        repeated("turning the admin API on", || operator.change_settings(&like_minio, PATIENCE)).await?;
        for name in POLICIES {
            self.change(Sender::Root, Change::PutPolicy { name, rights: LIST }).await?;
        }
        repeated("creating the group", || calls::create_group(&self.clients[0])).await
    }

    /// The sequences that draws would reach too seldom.
    async fn tell_the_story(&mut self) -> Verdict {
        let [ann, bob] = USERS;
        let [narrow, of_root, ..] = ACCOUNTS;
        let secret = self.new_secret();
        self.change(Sender::Root, Change::PutUser { name: bob, secret, enabled: true }).await?;
        let secret = self.new_secret();
        self.change(Sender::Root, Change::AddAccount { key: of_root, parent: None, secret, policy: None }).await?;
        self.furnish_ann().await?;
        self.change(self.model.sender(bob), Change::RemoveAccount { key: narrow }).await?;
        let update = AccountUpdate::Secret(self.new_secret());
        self.change(Sender::Root, Change::UpdateAccount { key: narrow, update }).await?;
        self.review().await?;
        self.change(Sender::Native, Change::RemoveUser { name: ann }).await?;
        let secret = self.new_secret();
        self.change(Sender::Root, Change::PutUser { name: ann, secret, enabled: true }).await?;
        self.furnish_ann().await?;
        self.change(Sender::Root, Change::Attach { name: ann, policy: POLICIES[0], attached: false }).await?;
        self.change(Sender::Root, Change::Attach { name: ann, policy: POLICIES[0], attached: true }).await
    }

    /// Whatever came before, the first user then has all rights, and has made itself a service account that only reads.
    async fn furnish_ann(&mut self) -> Verdict {
        let name = USERS[0];
        let key = ACCOUNTS[0];
        let secret = self.new_secret();
        self.change(Sender::Root, Change::PutUser { name, secret, enabled: true }).await?;
        self.change(Sender::Root, Change::PutPolicy { name: POLICIES[0], rights: ALL }).await?;
        self.change(Sender::Root, Change::Attach { name, policy: POLICIES[0], attached: true }).await?;
        self.change(Sender::Root, Change::RemoveAccount { key }).await?;
        let secret = self.new_secret();
        self.change(self.model.sender(name), Change::AddAccount { key, parent: Some(name), secret, policy: Some(READ) }).await
    }

    /// Makes one change, and judges its answer and the rights during and after it.
    async fn change(&mut self, sender: Sender, change: Change) -> Verdict {
        let what = format!("{change:?} by {sender:?}");
        tracing::info!(what = what.as_str(), "a change begins");
        let expected = self.model.after(&sender, &change);
        let next = expected.clone().unwrap_or_else(|| self.model.clone());
        let present = next.pairs();
        self.ended.extend(self.model.pairs().into_iter().filter(|pair| !present.contains(pair)));
        let pairs = [&present[..], &self.ended[self.ended.len().saturating_sub(ENDED_PAIRS)..]].concat();

        let mut forbidden = Vec::new();
        for pair in &pairs {
            let excused = self.model.rights(pair) | next.rights(pair);
            forbidden.extend(EACH_RIGHT.into_iter().filter(|right| excused & right == 0).map(|right| (pair.clone(), right)));
        }
        forbidden.shuffle(&mut self.store.random);
        let sending = Box::pin(send_until_answered(&mut self.store, &self.clients, &sender, &change));
        let (is_accepted, is_disturbed) = match select(sending, Box::pin(await_breach(&self.clients, &forbidden))).await {
            Either::Left((outcome, _)) => outcome.map_err(|text| format!("{what}: {text}"))?,
            Either::Right((breach, _)) => return Err(format!("during {what}, {breach}")),
        };
        demand(expected.is_some() || !is_accepted, || format!("{what} is accepted"))?;
        // A repeat may be refused because the first try has taken effect. The rights then tell whether it has.
        demand(is_accepted || is_disturbed || next == self.model, || format!("{what} is refused"))?;
        note_probes(&self.model, &next, &sender, is_accepted);
        self.model = next;
        judge(&self.clients, &self.model, &pairs, &mut self.store.random).await.map_err(|text| format!("after {what}, {text}"))
    }

    /// Judges all pairs that there ever were, and what the present ones get outside S3.
    async fn review(&mut self) -> Verdict {
        let pairs = self.all_pairs();
        judge(&self.clients, &self.model, &pairs, &mut self.store.random).await?;
        let gateway = self.store.random.random_range(0..self.clients.len());
        for pair in self.model.pairs() {
            if let Some(own) = self.model.own_accounts(&pair) {
                self.review_user(gateway, &pair, own).await?;
            }
        }
        // One that does not work would be refused for that reason.
        for pair in self.model.account_pairs().iter().filter(|pair| self.model.rights(pair) != 0) {
            self.review_account(gateway, pair).await?;
        }
        Ok(())
    }

    async fn review_user(&self, gateway: usize, pair: &Credentials, own: BTreeSet<String>) -> Verdict {
        let client = &self.clients[gateway];
        let name = &pair.access_key;
        for account in self.model.account_pairs() {
            let request = admin("GET", "info-service-account").query("accessKey", account.access_key.as_str());
            let answer = repeated("showing a service account", || call(client, pair, &request)).await?;
            same(&format!("whether {name} is shown {}", account.access_key), answer.is_ok(), own.contains(&account.access_key))?;
        }
        for other in USERS.into_iter().chain([Site::Drill.keys().0]).filter(|other| *other != name.as_str()) {
            let request = admin("GET", "list-service-accounts").query("user", other);
            let answer = repeated("another's listing", || call(client, pair, &request)).await?;
            same(&format!("the refusal when {name} lists for {other}"), answer.err(), Some(403))?;
        }
        same(&format!("the listing of {name}"), repeated("a listing", || list_accounts(client, pair)).await?, own)?;
        same(&format!("the login of {name}"), self.log_in(gateway, pair).await?, Ok(true))
    }

    async fn review_account(&self, gateway: usize, pair: &Credentials) -> Verdict {
        let client = &self.clients[gateway];
        let key = &pair.access_key;
        for request in
            [admin("GET", "list-users"), admin("GET", "list-service-accounts"), add_account(pair, "", "child", "its-secret", None)]
        {
            let answer = repeated("an admin call", || call(client, pair, &request)).await?;
            same(&format!("the refusal of {} for {key}", request.path), answer.err(), Some(403))?;
        }
        for request in [iam("ListUsers"), iam("CreateAccessKey"), tenant::call("GetSessionToken"), tenant::call("AssumeRole")] {
            let answer = asker::send(client, &Signer::Key(pair.clone()), &request).await;
            demand(answer.is(DENIED), || format!("{:?} of {key} is answered {} {}", request.query, answer.status, answer.body))?;
        }
        probe("minio-admin-service-account-refused-outside-s3");
        same(&format!("the login of {key}"), self.log_in(gateway, pair).await?, Err("AccessDenied".to_owned()))
    }

    /// Whether the console of a node lets `pair` in, or the code of its refusal. The simulator has no admin port, so this calls the node.
    async fn log_in(&self, gateway: usize, pair: &Credentials) -> Result<Result<bool, String>, String> {
        let console = self.store.cluster.node(gateway).and_then(|node| node.console()).ok_or("a node has no gateway")?;
        let pair = pair.clone();
        let logging_in = async move {
            let proof = console.log_in(&pair.access_key, &pair.secret_key).await;
            proof.map(|proof| proof.is_some()).map_err(|error| error.code().as_str().to_owned())
        };
        Ok(self.store.cluster.machines[gateway].spawn(logging_in).await)
    }

    async fn back_up(&self) -> Result<node_backup::Store, String> {
        let backups = node_backup::Store::folder(SimDrive::new("backups", 1 << 30).mount());
        let operator = self.store.cluster.operator();
        let request = || BackupRequest { hold: Duration::from_hours(24), keep: None };
        repeated("a backup", || operator.create_backup(&backups, request(), |_| ())).await?;
        Ok(backups)
    }

    /// The root group is lost, and returns as `saved`.
    async fn restore(&mut self, backups: &node_backup::Store, saved: Model) -> Verdict {
        let backup = open(backups).await?;
        self.ended.extend(self.model.pairs());
        self.model = saved;
        wipe(&self.store.cluster.machines, Some(ROOT)).await?;
        let operator = self.store.cluster.operator();
        let request = || RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore", || operator.restore(request(), progress)).await?;
        sleep(OBEYED).await;
        // The backup may have rights that were withdrawn since.
        for (pair, client) in self.model.pairs().iter().zip(self.clients.iter().cycle()) {
            for right in EACH_RIGHT {
                let is_served = is_allowed(client, pair, right).await == Ok(true);
                demand(!is_served, || format!("{} is served before the restore is confirmed", pair.access_key))?;
            }
        }
        self.store.insist("the confirmation", || confirm(&operator)).await?;
        sleep(ABANDONED_CALL_TIME).await;
        probe("minio-admin-restored");
        self.review().await.map_err(|text| format!("after the restore, {text}"))
    }

    /// A cluster with another store secret takes over, and must give each pair the same rights.
    async fn hand_over(&mut self, seed: u64) -> Verdict {
        let backups = self.back_up().await?;
        let backup = open(&backups).await?;
        let heir = start(Site::Peer, seed);
        let clients = clients_of(&heir);
        let operator = heir.operator();
        let pairs = self.all_pairs();
        let verdict: Verdict = async {
            repeated("the heir's level", || operator.control().require_level_of(control::level::LEVEL, soon())).await?;
            let request = TakeoverRequest { skip_conflicts: true, apply: true, ..TakeoverRequest::default() };
            repeated("the takeover", || operator.take_over(&backup, &request, |_| ())).await?;
            repeated("the confirmation", || operator.control().confirm_permissions(soon())).await?;
            store_object(&clients[0]).await?;
            sleep(OBEYED).await;
            probe("minio-admin-taken-over");
            judge(&clients, &self.model, &pairs, &mut self.store.random).await
        }
        .await;
        heir.machines.iter().for_each(Machine::kill);
        verdict.map_err(|text| format!("in the cluster that takes over, {text}"))
    }

    /// The first user adds service accounts on all nodes at once, until it has asked for more than it may have.
    async fn reach_the_limit(&self) -> Verdict {
        let Sender::Key(ann) = self.model.sender(USERS[0]) else { return Err("the first user is gone".to_owned()) };
        let add = |client: &Client, pair: &Credentials, key: String| {
            let request = add_account(pair, USERS[0], &key, "one-of-many-secrets", None);
            let client = client.clone();
            let pair = pair.clone();
            async move { repeated("an addition", || call(&client, &pair, &request)).await }
        };
        let client = &self.clients[0];
        let count = async || repeated("a listing", || list_accounts(client, &ann)).await.map(|keys| keys.len());
        for number in count().await?..OWN_ACCOUNTS_MAX - 1 {
            done("an addition below the limit", add(client, &ann, format!("many-{number}")).await?)?;
        }
        let racing = self.clients.iter().enumerate().map(|(gateway, client)| add(client, &ann, format!("last-{gateway}")));
        join_all(racing).await.into_iter().try_for_each(|answer| answer.map(drop))?;
        same("the service accounts after the race for the last one", count().await?, OWN_ACCOUNTS_MAX)?;
        probe("minio-admin-limit-reached");
        done("an addition by the root, which has no limit", add(client, &root(), "by-the-root".to_owned()).await?)?;
        let remove = admin("DELETE", "delete-service-account").query("accessKey", "by-the-root");
        done("a removal beyond the limit", repeated("a removal", || call(client, &ann, &remove)).await?)?;
        same("the service accounts in the end", count().await?, OWN_ACCOUNTS_MAX)
    }

    fn all_pairs(&self) -> Vec<Credentials> {
        [self.model.pairs(), self.ended.clone()].concat()
    }

    fn new_secret(&mut self) -> String {
        self.secret_count += 1;
        format!("secret-number-{}", self.secret_count)
    }
}

/// Returns whether the change was accepted, and whether a try may have gone unanswered. All gateways obey it by then.
async fn send_until_answered(store: &mut Store, clients: &[Client], sender: &Sender, change: &Change) -> Result<(bool, bool), String> {
    let gateway = store.random.random_range(0..clients.len());
    let operator = store.cluster.operator();
    let is_in_doubt = Cell::new(false);
    let send = || async { calls::send(&clients[gateway], &operator, sender, change).await.inspect_err(|_| is_in_doubt.set(true)) };
    let watch = FaultWatch::begin();
    let trouble = store.random.random_range(0..8);
    if trouble == 0 {
        // A call has few steps at its client, so transient faults seldom strike between the node's own commands.
        let patience = Duration::from_micros(1 << store.random.random_range(10..17_u32));
        if timeout(patience, send()).await.is_err() {
            probe("minio-admin-call-cut-short");
        }
        is_in_doubt.set(true);
        if store.random.random() {
            store.cluster.machines[gateway].cut_power(&mut store.random);
            store.cluster.machines[gateway].restart();
        }
    }
    let mut is_accepted = if trouble == 1 { store.insist("the change", send).await? } else { repeated("the change", send).await? };
    let is_disturbed = is_in_doubt.get() || watch.has_met_faults();
    if is_disturbed {
        sleep(ABANDONED_CALL_TIME).await;
        is_accepted |= repeated("the repeat", send).await?;
        probe("minio-admin-change-repeated");
    }
    sleep(OBEYED).await;
    Ok((is_accepted, is_disturbed))
}

/// Asks for what is `forbidden`, on all gateways in turn. Returns only if one of them serves it.
async fn await_breach(clients: &[Client], forbidden: &[(Credentials, Rights)]) -> String {
    for ((pair, right), client) in forbidden.iter().cycle().zip(clients.iter().cycle()) {
        if is_allowed(client, pair, *right).await == Ok(true) {
            return format!("{} with {} gets the right {right}", pair.access_key, pair.secret_key);
        }
        sleep(WATCH_PAUSE).await;
    }
    std::future::pending().await
}

/// Demands that drawn gateways give each of `pairs` exactly the rights of the model.
async fn judge(clients: &[Client], model: &Model, pairs: &[Credentials], random: &mut ChaCha12Rng) -> Verdict {
    for pair in pairs {
        let client = &clients[random.random_range(0..clients.len())];
        let mut rights = 0;
        for right in EACH_RIGHT {
            if repeated("a request", || is_allowed(client, pair, right)).await? {
                rights |= right;
            }
        }
        let what = format!("the rights (read 1, write 2, list 4) of {} with {}", pair.access_key, pair.secret_key);
        same(&what, rights, model.rights(pair))?;
    }
    Ok(())
}

/// Counts the changes that the judgment is about, since a run also passes without any.
fn note_probes(before: &Model, after: &Model, sender: &Sender, is_accepted: bool) {
    let present = after.pairs();
    let accounts = before.account_pairs();
    for pair in before.pairs().iter().filter(|pair| before.rights(pair) & !after.rights(pair) != 0) {
        let has_successor = present.iter().any(|other| other.access_key == pair.access_key);
        probe(match (present.contains(pair), accounts.contains(pair)) {
            (true, true) => "minio-admin-service-account-loses-a-right",
            (true, false) => "minio-admin-user-loses-a-right",
            (false, _) if has_successor => "minio-admin-working-secret-replaced",
            (false, _) => "minio-admin-working-key-removed",
        });
    }
    if matches!(sender, Sender::Key(_)) {
        probe(if is_accepted { "minio-admin-own-call-accepted" } else { "minio-admin-own-call-refused" });
    }
}

fn start(site: Site, seed: u64) -> Cluster {
    Cluster::start_at(site, seed, &SHAPE, &Knobs { partitions: 1, ..Knobs::usual(&SHAPE) })
}

fn clients_of(cluster: &Cluster) -> Vec<Client> {
    (0..cluster.machines.len()).map(|index| cluster.client(index)).collect()
}

async fn store_object(client: &Client) -> Verdict {
    create_buckets(client.clone(), vec![BUCKET.to_owned()], soon()).await?;
    served("the object", || client.put(BUCKET, KEY, "content".to_owned())).await.map(drop)
}

async fn open(backups: &node_backup::Store) -> Result<Backup, String> {
    done("opening the backup", Backup::open(backups, None, &Site::Drill.secrets().store.0).await)
}
