//! Tenants manage their accounts through the IAM API, at any gateway, while faults strike. A model judges each answer, and the rights in
//! IAM and S3 that follow.
//!
//! Always holds: one request is under way at a time, and none is sent after the first violation, which puts the model in doubt.

mod draw;
mod knowledge;
mod model;
mod wire;

use crate::protection::Findings;
use crate::s3::{Client, Credentials, Element, Request};
use crate::violation::Violation;
use crate::workload::Draws;
use knowledge::{Knowledge, STALE_MAX};
use model::{Account, Call, Entity, KeyNumber, Outcome, USER};
use runtime::time::{self, Instant};
use std::time::Duration;
use wire::Answer;

/// The user of [`Tenant::full`].
pub const FULL_USER: &str = "full-user";

const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(150);
/// After the last fault, every request gets its right answer within this.
const OBEY_WITHIN: Duration = Duration::from_secs(60);
/// Changes that each account draws before the faults, and again after them.
const CALM_CHANGES: usize = 30;
/// An account with so many changes of unknown outcome makes no more.
const UNANSWERED_MAX: usize = 6;
/// AWS's limit for a user, which no drawn call tests.
const KEYS_MAX: usize = 2;
/// Of the keys that were issued, the newest so many are asked for in the end.
const KEYS_ASKED: usize = 24;
/// The actions of S3 that are asked for. None changes anything.
const ASKS: [&str; 3] = ["s3:ListBucket", "s3:DeleteObject", "s3:GetBucketLocation"];

/// A new account, as its operator hands it over.
#[derive(Clone)]
pub struct Tenant {
    /// Its number of 12 digits.
    pub account: String,
    pub root: Credentials,
    /// Its only user, [`FULL_USER`], which has the policy `full`.
    pub full: Credentials,
}

struct Tenancy {
    tenant: Tenant,
    knowledge: Knowledge,
    /// What the next changes remove.
    doomed: Option<Entity>,
}

struct IssuedKey {
    tenant: usize,
    user: Entity,
    credentials: Credentials,
}

/// The workload.
pub struct Tenants {
    clients: Vec<Client>,
    tenancies: Vec<Tenancy>,
    keys: Vec<IssuedKey>,
    draws: Draws,
    /// Where the next request goes.
    gateway: usize,
    began: Instant,
    findings: Findings,
}

impl Tenants {
    /// Give each of two or more `tenants` a bucket and its first users, before any fault. `clients` has one for each gateway.
    pub async fn begin(clients: &[Client], tenants: Vec<Tenant>, seed: u64) -> Tenants {
        assert!(tenants.len() >= 2, "each tenant needs a stranger");
        let mut all = Tenants {
            clients: clients.iter().map(|client| client.with_timeout(TIMEOUT)).collect(),
            tenancies: tenants.into_iter().map(|tenant| Tenancy { tenant, knowledge: Knowledge::new(), doomed: None }).collect(),
            keys: Vec::new(),
            draws: Draws::new(seed, "tenants"),
            gateway: 0,
            began: time::now(),
            findings: Findings::default(),
        };
        let deadline = time::now() + OBEY_WITHIN;
        for tenant in 0..all.tenancies.len() {
            let (root, request) = (all.tenancies[tenant].tenant.root.clone(), Request::bucket("PUT", &bucket(tenant)));
            loop {
                match all.send(&root, &request).await {
                    Answer::Done(_) => break,
                    Answer::Refused(code) if code == "BucketAlreadyOwnedByYou" => break,
                    other if !all.waits(deadline, &format!("CreateBucket is answered {other:?}")).await => break,
                    _ => {}
                }
            }
        }
        all.change_calmly().await;
        all
    }

    /// Work until `until`. Changes pause now and then, so that former rights must end.
    pub async fn work(&mut self, until: Instant) {
        let mut changes_until = time::now() + Duration::from_secs(self.draws.between(10, 30));
        while time::now() < until && self.is_sound() {
            if time::now() > changes_until + STALE_MAX + Duration::from_secs(8) {
                changes_until = time::now() + Duration::from_secs(self.draws.between(5, 20));
            }
            let (tenant, is_changing) = (self.draws.one_of(self.tenancies.len()), time::now() < changes_until);
            self.gateway = self.draws.one_of(self.clients.len());
            self.step(tenant, is_changing).await;
            time::sleep(PAUSE).await;
        }
    }

    /// All faults are healed: after more changes, every listing and the rights of every key must come to be those of the model.
    pub async fn end(mut self) -> Findings {
        self.list_all().await;
        self.change_calmly().await;
        self.list_all().await;
        let deadline = time::now() + OBEY_WITHIN;
        for key in (0..self.keys.len()).rev().take(KEYS_ASKED) {
            for action in ASKS {
                self.gateway = self.draws.one_of(self.clients.len());
                loop {
                    let (tenant, user) = (self.keys[key].tenant, self.keys[key].user);
                    let (resource, granted) = self.ask_s3(key, tenant, action).await;
                    let present: Vec<&Account> = self.tenancies[tenant].knowledge.present().collect();
                    let is_right = granted.is_some_and(|granted| may_be(&present, key, user, action, &resource, granted));
                    let text = format!("{action} by key {key} of {user:?} is granted: {granted:?}, in {:?}", present[0]);
                    if is_right || !self.waits(deadline, &text).await {
                        break;
                    }
                }
            }
        }
        self.findings
    }

    async fn step(&mut self, tenant: usize, is_changing: bool) {
        let own: Vec<KeyNumber> = (0..self.keys.len()).rev().filter(|key| self.keys[*key].tenant == tenant).take(8).collect();
        let key = (!own.is_empty()).then(|| draw::one(&mut self.draws, &own));
        let listing = draw::one(&mut self.draws, &draw::listings());
        match (self.draws.one_of(10), key) {
            (0, _) => self.trespass(tenant).await,
            (1..5, _) if is_changing => {
                // Changes at a gateway that is known to be silent would soon use up what may stay unanswered.
                if self.draws.once_in(8) || self.call(tenant, None, listing).await {
                    let by = key.filter(|_| self.draws.once_in(3));
                    self.change(tenant, by).await;
                }
            }
            (1..8, Some(key)) => self.probe(key).await,
            (choice, _) => {
                self.call(tenant, key.filter(|_| choice != 9), listing).await;
            }
        }
    }

    async fn change_calmly(&mut self) {
        for turn in 0..CALM_CHANGES * self.tenancies.len() {
            self.gateway = self.draws.one_of(self.clients.len());
            self.change(turn % self.tenancies.len(), None).await;
        }
    }

    async fn list_all(&mut self) {
        let deadline = time::now() + OBEY_WITHIN;
        for tenant in 0..self.tenancies.len() {
            for listing in draw::listings() {
                self.gateway = self.draws.one_of(self.clients.len());
                while !self.call(tenant, None, listing).await && self.waits(deadline, &format!("{listing:?} is not answered")).await {}
            }
        }
    }

    /// Draw a change, and have the root make it, or the key `by`.
    async fn change(&mut self, tenant: usize, by: Option<KeyNumber>) {
        let Tenancy { knowledge, doomed, .. } = &mut self.tenancies[tenant];
        let account = knowledge.present().next().expect("one state at least is possible");
        if doomed.is_none() && self.draws.once_in(16) {
            *doomed = Some(draw::entity(&mut self.draws));
        }
        let call = match *doomed {
            Some(entity) => draw::removal(account, entity),
            None => draw::change(&mut self.draws, account, self.keys.len()),
        };
        if matches!(call, Call::Delete(_)) {
            *doomed = None;
        }
        let is_full =
            |user: Entity| knowledge.present().filter_map(|one| one.0.get(&user)).any(|own| own.keys.len() + own.unseen_keys >= KEYS_MAX);
        if knowledge.unanswered_count() < UNANSWERED_MAX && !matches!(call, Call::CreateKey(user, _) if is_full(user)) {
            self.call(tenant, by, call).await;
        }
    }

    /// Make `call` as the root or with the key `by`, and judge the answer. Returns whether it was served.
    async fn call(&mut self, tenant: usize, by: Option<KeyNumber>, mut call: Call) -> bool {
        let signer = by.map_or(&self.tenancies[tenant].tenant.root, |key| &self.keys[key].credentials).clone();
        let began = time::now();
        let outcome: Option<Outcome> = match self.send(&signer, &wire::request(&self.parameters(tenant, call))).await {
            Answer::Done(root) => Some(self.read(tenant, &mut call, &root).ok_or_else(|| format!("a malformed answer: {root:?}"))),
            Answer::Refused(code) => Some(Err(code)),
            Answer::Forbidden => None,
            Answer::Unknown if !call.is_listing() => {
                self.tenancies[tenant].knowledge.unanswered(call);
                self.count("IAM changes of unknown outcome");
                return false;
            }
            Answer::Unknown | Answer::Unheard => return false,
        };
        if let Some(key) = by {
            let resource = call.subject().map(Entity::resource).unwrap_or_default();
            self.judge_verdict(key, &format!("iam:{}", call.action()), &resource, outcome.is_some(), began);
        } else if outcome.is_none() && began > self.began + STALE_MAX {
            self.find("tenant-rights", format!("the root of tenant {tenant} is forbidden {call:?}"));
        }
        let Some(outcome) = outcome else { return false };
        self.count(if outcome.is_ok() { "IAM calls done" } else { "IAM calls refused" });
        if let Err(expected) = self.tenancies[tenant].knowledge.answered(call, &outcome, time::now()) {
            self.find("iam-answer", format!("{call:?} of tenant {tenant} is answered {outcome:?}, not one of {expected:?}"));
        }
        true
    }

    /// The lines of an answer. A new key is noted, and `call` gets its number.
    fn read(&mut self, tenant: usize, call: &mut Call, root: &Element) -> Option<Vec<String>> {
        if let Call::CreateKey(user, _) = *call {
            let made = wire::result(*call, root, "AccessKey")?;
            let credentials = Credentials::new(made.text_of("AccessKeyId"), made.text_of("SecretAccessKey"));
            *call = Call::CreateKey(user, Some(self.keys.len()));
            self.keys.push(IssuedKey { tenant, user, credentials });
        }
        let number = |id: &str| self.keys.iter().position(|key| key.credentials.access_key == id);
        let lines = wire::lines(*call, root, |id, is_active| model::key_line(number(id), is_active))?;
        Some(lines.into_iter().filter(|line| *call != Call::List(USER) || line != FULL_USER).collect())
    }

    /// A request of S3 with `key`, mostly to the bucket of its own account.
    async fn probe(&mut self, key: KeyNumber) {
        let (own, action, began) = (self.keys[key].tenant, draw::one(&mut self.draws, &ASKS), time::now());
        let owner = if self.draws.once_in(6) { self.stranger_of(own) } else { own };
        match self.ask_s3(key, owner, action).await {
            (resource, Some(granted)) if owner == own => self.judge_verdict(key, action, &resource, granted, began),
            (resource, Some(true)) => self.find("tenant-confined", format!("key {key} of tenant {own} is granted {action} on {resource}")),
            _ => {}
        }
    }

    /// The resource, and whether `action` is granted if a verdict comes.
    async fn ask_s3(&self, key: KeyNumber, owner: usize, action: &str) -> (String, Option<bool>) {
        let bucket = bucket(owner);
        let (request, rest) = match action {
            "s3:ListBucket" => (Request::bucket("GET", &bucket), ""),
            "s3:DeleteObject" => (Request::object("DELETE", &bucket, "absent"), "/absent"),
            _ => (Request::bucket("GET", &bucket).query("location", ""), ""),
        };
        let granted = match self.send(&self.keys[key].credentials, &request).await {
            Answer::Done(_) => Some(true),
            Answer::Forbidden => Some(false),
            Answer::Refused(_) | Answer::Unheard | Answer::Unknown => None,
        };
        (format!("arn:aws:s3:::{bucket}{rest}"), granted)
    }

    /// A call that must never be served. The listings show it if it has an effect all the same.
    async fn trespass(&mut self, tenant: usize) {
        let Tenant { root, full, .. } = self.tenancies[tenant].tenant.clone();
        let (user, policy) = (draw::one(&mut self.draws, &draw::USERS), draw::one(&mut self.draws, &draw::POLICIES));
        let stranger = self.stranger_of(tenant);
        let pairs = |pairs: &[(&str, &str)]| -> wire::Parameters { pairs.iter().map(|(a, b)| (a.to_string(), b.to_string())).collect() };
        let of_stranger = self.tenancies[stranger].tenant.full.access_key.clone();
        let (signer, given) = match self.draws.one_of(7) {
            0 => (&root, self.parameters(stranger, Call::Link(user, policy))),
            1 => (&root, self.parameters(stranger, Call::Delete(policy))),
            2 => (&root, pairs(&[("Action", "DeleteAccessKey"), ("UserName", FULL_USER), ("AccessKeyId", &of_stranger)])),
            3 => (&root, pairs(&[("Action", "DeleteAccessKey"), ("AccessKeyId", &root.access_key)])),
            4 => (&root, pairs(&[("Action", "CreateAccessKey")])),
            _ => {
                let call = draw::change(&mut self.draws, &Account::default(), self.keys.len());
                (&full, self.parameters(tenant, call))
            }
        };
        let is_served = match self.send(signer, &wire::request(&given)).await {
            Answer::Done(_) => true,
            // A caller without the right does not learn what exists.
            Answer::Refused(_) => signer.access_key == full.access_key,
            Answer::Forbidden => false,
            Answer::Unheard | Answer::Unknown => return,
        };
        self.count("IAM calls beyond the caller's reach");
        if is_served {
            self.find("tenant-confined", format!("{} of tenant {tenant} is served {given:?}", signer.access_key));
        }
    }

    fn judge_verdict(&mut self, key: KeyNumber, action: &str, resource: &str, granted: bool, began: Instant) {
        self.count(if granted { "requests of tenants' users granted" } else { "requests of tenants' users forbidden" });
        let (tenant, user) = (self.keys[key].tenant, self.keys[key].user);
        let lately = self.tenancies[tenant].knowledge.lately(began);
        if !may_be(&lately, key, user, action, resource, granted) {
            let text = format!("{action} on {resource} by key {key} of {user:?} is granted: {granted}, in {:?}", lately.last());
            self.find("tenant-rights", text);
        }
    }

    fn parameters(&self, tenant: usize, call: Call) -> wire::Parameters {
        wire::parameters(call, &self.tenancies[tenant].tenant.account, |key| self.keys[key].credentials.access_key.clone())
    }

    fn stranger_of(&self, tenant: usize) -> usize {
        (tenant + 1) % self.tenancies.len()
    }

    async fn send(&self, signer: &Credentials, request: &Request) -> Answer {
        if !self.is_sound() {
            return Answer::Unheard;
        }
        wire::send(&self.clients[self.gateway].with_credentials(signer.clone()), request).await
    }

    /// Pause before another try, and return whether one is due. After `deadline`, `wrong` is a violation.
    async fn waits(&mut self, deadline: Instant, wrong: &str) -> bool {
        if time::now() >= deadline {
            self.find("tenant-obeyed", format!("without faults, {wrong}"));
        }
        if self.is_sound() {
            time::sleep(PAUSE).await;
        }
        self.is_sound()
    }

    fn is_sound(&self) -> bool {
        self.findings.violations.is_empty()
    }

    fn find(&mut self, check: &str, text: String) {
        if self.is_sound() {
            self.findings.violations.push(Violation::new(check, format!("at the gateway of node {}: {text}", self.gateway + 1)));
        }
    }

    fn count(&mut self, what: &str) {
        *self.findings.tally.entry(what.to_owned()).or_default() += 1;
    }
}

/// Whether `states` explain a verdict. A gateway may know the key from one of them, and the user's rights from another.
fn may_be(states: &[&Account], key: KeyNumber, user: Entity, action: &str, resource: &str, granted: bool) -> bool {
    let by_key = states.iter().any(|account| account.is_active(key) == granted);
    let by_rights = states.iter().any(|account| account.allows(user, action, resource) == granted);
    if granted { by_key && by_rights } else { by_key || by_rights }
}

fn bucket(tenant: usize) -> String {
    format!("tenant-{tenant}")
}
