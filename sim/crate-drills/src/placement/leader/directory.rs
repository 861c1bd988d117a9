//! Drawn commands of an operator for accounts, keys, users, policies and roles, against a model of `docs/operating/accounts.md`. After each one, a
//! gateway that only watches must see what the model has.

use super::stage::{Stage, done, soon, wait};
use crate::{Verdict, demand, same};
use access::{AccountId, CanonicalId, Principal};
use control::commands::{Command, Reply};
use control::directory::accounts::{KeyOwner, StoredPolicy, User};
use control::directory::roles::{KeyMark, Role, SessionMark};
use control::{Account, BucketAccess, Client, Error, Holder, Identity};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};

const COMMANDS: usize = 250;
const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}]}"#;
const KEYS: [&str; 4] = ["KEY0000000000001", "KEY0000000000002", "KEY0000000000003", "KEY00000000000000000000000000004"];
const UNSOUND_KEYS: [&str; 3] = ["KEY000000000005", "KEY000000000000000000000000000006", "KEY-000000000007"];

#[derive(Clone, Default)]
struct DirectoryModel {
    accounts: BTreeMap<AccountId, Account>,
    identities: BTreeMap<String, Identity>,
    owners: BTreeMap<String, KeyOwner>,
    /// Users and roles by the names of their rows.
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Role>,
    policies: BTreeMap<String, StoredPolicy>,
    marks: BTreeMap<String, KeyMark>,
    /// The owner of the only bucket.
    bucket: Option<AccountId>,
}

/// The arguments of a command, most of them sound.
#[derive(Debug)]
struct Arguments {
    kind: u32,
    account: AccountId,
    name: String,
    email: Option<String>,
    key: String,
    label: String,
    salt: [u8; 16],
    policy: String,
    policies: Vec<String>,
    duration_s: u32,
    flags: [bool; 2],
}

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    let (mut model, gateway) = (DirectoryModel::default(), stage.watcher.clone());
    // An identity from before level 2 is a root of the first account.
    model.accounts.insert(AccountId::FIRST, Account::first());
    let created = stage.propose(Command::CreateIdentity { access_key: KEYS[0].to_owned(), name: "old".to_owned(), salt: [0; 16] }).await?;
    let Reply::Identity(old) = created else { return Err(format!("a new identity gets {created:?}")) };
    model.identities.insert(KEYS[0].to_owned(), old);
    model.owners.insert(KEYS[0].to_owned(), KeyOwner::FIRST_ROOT);
    model.is_seen_by(&gateway).await.map_err(|text| format!("at level 1, {text}"))?;
    let early = stage.control.create_account("early", None, soon()).await;
    demand(matches!(early, Err(Error::Unavailable(_))), || {
        format!("while silent nodes keep the level down, a new account gets {early:?}")
    })?;
    an_early_edit_follows_the_rules_of_the_base(stage).await?;
    for _ in 0..COMMANDS {
        let (arguments, mut next) = (model.draw(&mut stage.random), model.clone());
        let (what, is_allowed, outcome) = next.command(&stage.control, &arguments).await?;
        let of = |text| format!("{what} with {arguments:?}: {text}");
        let is_refused = matches!(outcome, Err(Error::Refused(_) | Error::Malformed(_) | Error::NoSuchIdentity));
        demand(if is_allowed { outcome.is_ok() } else { is_refused }, || of(format!("allowed: {is_allowed}, and it gets {outcome:?}")))?;
        if is_allowed {
            model = next;
            model.is_seen_by(&gateway).await.map_err(of)?;
        }
    }
    Ok(())
}

/// An edit that waits for the rise is made again afterwards. Otherwise it would store what only the old level's rules produce.
async fn an_early_edit_follows_the_rules_of_the_base(stage: &Stage) -> Verdict {
    stage.propose(Command::EnterEighthLevel).await?;
    let control = stage.new_client(protocol::NodeId(1));
    control.insist_on_base();
    let editing = control.edit(soon(), |directory, edit| {
        edit.put("early", &StoredPolicy { text: "{}".to_owned() });
        Ok(directory.level())
    });
    let rising = async {
        wait(0.5).await;
        stage.enter_base().await
    };
    let (level, risen) = futures::join!(editing, rising);
    risen?;
    same("the level at which an early edit is made", done(level)?, control::level::BASE_LEVEL)?;
    done(control.remove_policy("early", soon()).await)
}

fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && !name.contains(' ')
}

fn sorted(names: &[String]) -> Vec<String> {
    BTreeSet::from_iter(names.iter().cloned()).into_iter().collect()
}

impl DirectoryModel {
    fn draw(&self, random: &mut ChaCha12Rng) -> Arguments {
        let mut pick = |usual: &[&str], rare: &[&str]| {
            let among = if random.random_ratio(1, 6) { rare } else { usual };
            among[random.random_range(0..among.len())].to_owned()
        };
        let (longest, too_long, address) = ("n".repeat(64), "n".repeat(65), format!("@{}", "e".repeat(254)));
        let name = pick(&["ann", "bob"], &["keepstone", "123", "a b", "", &longest, &too_long]);
        let email = pick(&["", "", "a@x", "A@X"], &["no-at", "a b@x", &address[..254], &address]);
        let (key, label) = (pick(&KEYS, &UNSOUND_KEYS), pick(&["label"], &["", "a\nb", &longest, &too_long]));
        let [policy, one, other] = [(); 3].map(|()| pick(&["p", "q", "full"], &["read-only", "a b"]));
        let many = (0..21).map(|number| format!("bucket:bucket-{number}"));
        let policies = match random.random_range(0..10) {
            0 => many.take(random.random_range(20..=21)).collect(),
            1 => Vec::new(),
            2..4 => vec![one, other],
            _ => vec![one],
        };
        let nth = random.random_range(0..self.accounts.len());
        let account = self.accounts.keys().nth(nth).copied().filter(|_| random.random_ratio(11, 12)).unwrap_or(AccountId(77));
        let (email, duration_s) =
            (Some(email).filter(|email| !email.is_empty()), [899, 900, 900, 43_200, 43_201][random.random_range(0..5)]);
        let (kind, salt, flags) = (random.random_range(0..25), random.random(), random.random());
        Arguments { kind, account, name, email, key, label, salt, policy, policies, duration_s, flags }
    }

    /// Makes one command, and follows it as if it were allowed. Returns its name, whether it is allowed, and its outcome.
    async fn command(&mut self, control: &Client, arguments: &Arguments) -> Result<(&'static str, bool, Result<(), Error>), String> {
        let Arguments { kind, account, name, email, key, label, salt, policy, policies, duration_s, flags } = arguments;
        let (id, row, exists) = (*account, User::row_name(*account, name), self.accounts.contains_key(account));
        let named = |id| Account { id, name: name.clone(), email: email.clone(), ..Account::first() };
        Ok(match kind {
            0 => {
                let outcome = control.create_account(name, email.as_deref(), soon()).await;
                let id = outcome.as_ref().map_or(AccountId(0), |account| account.id);
                ("account create", !self.accounts.contains_key(&id) && self.put_account(named(id)), outcome.map(drop))
            }
            1 => {
                let outcome = control.change_account(id, |account| *account = named(AccountId(5)), soon()).await;
                ("account set", exists && self.put_account(named(id)), outcome.map(drop))
            }
            2 | 3 => {
                let has_rows = self.owners.values().any(|owner| owner.account == id)
                    || self.roles.keys().any(|role| role.starts_with(&id.to_string()));
                let is_allowed = self.accounts.remove(&id).is_some() && id != AccountId::FIRST && !has_rows && self.bucket != Some(id);
                self.users.retain(|row, _| !row.starts_with(&id.to_string()));
                ("account remove", is_allowed, control.remove_account(id, soon()).await)
            }
            4 => match self.bucket.take() {
                Some(_) => {
                    let attempt = done(control.begin_delete_bucket("owned", soon()).await)?.attempt;
                    ("deleting a bucket", true, control.finish_delete_bucket("owned", attempt, true, soon()).await)
                }
                None => {
                    let begun = control.begin_bucket("owned", id, 1, BucketAccess::default(), soon()).await;
                    if let Ok(begun) = &begun {
                        done(control.finish_create_bucket("owned", begun.attempt, soon()).await)?;
                    }
                    self.bucket = Some(id);
                    ("creating a bucket", exists, begun.map(drop))
                }
            },
            5..9 => {
                let (user, policies) = ((flags[0] || flags[1]).then(|| name.clone()), flags[0].then(|| policies.clone()));
                let holder = user.clone().map_or(Holder::Root(id), |name| Holder::User { account: id, name, policies: policies.clone() });
                let outcome = control.issue_key(key, label, *salt, &holder, soon()).await;
                if outcome.is_ok() {
                    same("a repeated key", &control.issue_key(key, label, *salt, &holder, soon()).await, &outcome)?;
                }
                let created_ms = outcome.as_ref().map_or(0, |identity| identity.created_ms);
                let identity =
                    Identity { access_key: key.clone(), name: label.clone(), generation: 1, salt: *salt, enabled: true, created_ms };
                let is_sound = KEYS.contains(&key.as_str()) && label.len() <= 64 && !label.contains('\n');
                let is_new = self.identities.insert(key.clone(), identity).is_none();
                (
                    "identity create",
                    exists && is_sound && is_new && self.give(key, KeyOwner { account: id, user }, policies),
                    outcome.map(drop),
                )
            }
            9 | 10 => {
                let user = flags[0].then(|| name.clone());
                let outcome = control.restrict_key(key, user.as_deref(), policies, soon()).await;
                let is_allowed = self.take_away(key).is_some_and(|former| {
                    let user = user.or(former.user).or(Some(key.clone()));
                    self.give(key, KeyOwner { account: former.account, user }, Some(policies.clone()))
                });
                ("identity restrict", is_allowed, outcome)
            }
            11 | 12 => {
                self.identities.remove(key);
                self.marks.remove(key);
                ("identity remove", self.take_away(key).is_some(), control.remove_identity(key, soon()).await)
            }
            13 if flags[0] => {
                let known = self.identities.get_mut(key).map(|known| (known.generation, known.salt) = (known.generation + 1, *salt));
                // A repeated command changes nothing.
                _ = control.rotate_identity(key, *salt, soon()).await;
                ("identity rotate", known.is_some(), control.rotate_identity(key, *salt, soon()).await.map(drop))
            }
            13 => {
                let known = self.identities.get_mut(key).map(|known| known.enabled = flags[1]);
                ("identity enable or disable", known.is_some(), control.set_identity_enabled(key, flags[1], soon()).await.map(drop))
            }
            14 => {
                let is_own = flags[0] && !KEYS.contains(&key.as_str());
                let outcome = control.end_key_sessions(key, is_own, soon()).await;
                let mark = done(control.directory_now(soon()).await)?.key_mark(key);
                let former = self.marks.insert(key.clone(), KeyMark(mark)).map(|former| former.0).unwrap_or_default();
                demand(outcome.is_err() || mark != former, || format!("the sessions of {key} do not end"))?;
                ("identity end-sessions", is_own || self.owners.contains_key(key), outcome)
            }
            15 | 16 => {
                // Users are few, so this takes one that exists.
                let known = self.owners.get(key).and_then(|owner| Some((owner.account, owner.user.clone()?)));
                let (id, name) = known.unwrap_or((id, name.clone()));
                let (row, outcome) = (User::row_name(id, &name), control.set_attached(id, &name, policy, flags[0], soon()).await);
                let is_allowed = self.users.remove(&row).is_some_and(|user| {
                    let mut names = BTreeSet::from_iter(user.policies);
                    let had = if flags[0] { names.insert(policy.clone()) } else { names.remove(policy) };
                    (flags[0] || had) && self.put_user(row, &Vec::from_iter(names))
                });
                ("policy attach or detach", is_allowed, outcome)
            }
            17 | 18 => {
                let statement = format!(r#"{{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::drill/{}"}}"#, salt[0]);
                let is_sound = flags[0] || flags[1];
                let text = if is_sound { format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#) } else { TRUST.to_owned() };
                let outcome = control.put_policy(policy, &text, soon()).await;
                self.policies.insert(policy.clone(), StoredPolicy { text });
                ("policy put", is_sound && ["p", "q"].contains(&policy.as_str()), outcome)
            }
            19 => {
                let keyless: Vec<String> = self.users.keys().filter(|row| !self.has_key(row)).cloned().collect();
                for row in keyless {
                    self.users.entry(row).and_modify(|user| user.policies.retain(|own| own != policy));
                }
                let mut lists = self.users.values().map(|user| &user.policies).chain(self.roles.values().map(|role| &role.policies));
                let is_used = lists.any(|names| names.contains(policy));
                ("policy remove", self.policies.remove(policy).is_some() && !is_used, control.remove_policy(policy, soon()).await)
            }
            20 | 21 => {
                let trust = if flags[0] || flags[1] { TRUST } else { "{}" }.to_owned();
                let role = Role { trust, policies: policies.clone(), duration_s_max: *duration_s, mark: SessionMark::default() };
                let outcome = control.put_role(id, name, &role, soon()).await;
                let is_sound = is_name(name) && role.trust == TRUST && (900..=43_200).contains(duration_s) && self.are_attachable(policies);
                // A role that exists keeps its sessions. A new one revives none.
                let drawn = done(control.directory_now(soon()).await)?.get::<Role>(&row).map(|role| role.mark);
                demand(drawn != Some(role.mark), || "a role gets no mark of its own".to_owned())?;
                let mark = self.roles.get(&row).map(|role| role.mark).or(drawn).unwrap_or_default();
                self.roles.insert(row, Role { policies: sorted(policies), mark, ..role });
                ("role put", exists && is_sound, outcome)
            }
            22 => ("user remove", self.users.remove(&row).is_some() && !self.has_key(&row), control.remove_user(id, name, soon()).await),
            23 => ("role remove", self.roles.remove(&row).is_some(), control.remove_role(id, name, soon()).await),
            _ => {
                let outcome = control.end_role_sessions(id, name, soon()).await;
                let directory = done(control.directory_now(soon()).await)?;
                if let Some((role, now)) = self.roles.get_mut(&row).zip(directory.get::<Role>(&row)) {
                    let former = std::mem::replace(&mut role.mark, now.mark);
                    demand(directory.role_caller(id, name, former, "old").is_none(), || format!("the sessions of {row} do not end"))?;
                }
                ("role end-sessions", self.roles.contains_key(&row), outcome)
            }
        })
    }

    fn put_account(&mut self, account: Account) -> bool {
        let email = |account: &Account| account.email.as_ref().map(|email| email.to_lowercase());
        let clashes = |other: &Account| other.name == account.name || (account.email.is_some() && email(other) == email(&account));
        let is_unique = !self.accounts.values().any(|other| other.id != account.id && clashes(other));
        let is_email = account.email.iter().all(|email| email.contains('@') && !email.contains(' ') && email.len() <= 254);
        let is_allowed = is_unique && is_email && is_name(&account.name) && account.name.parse::<u64>().is_err();
        self.accounts.insert(account.id, account);
        is_allowed
    }

    /// A user with a key keeps its policies. A new one gets `full` by default.
    fn give(&mut self, key: &str, owner: KeyOwner, policies: Option<Vec<String>>) -> bool {
        let had_key = owner.user_row().is_some_and(|row| self.has_key(&row));
        self.owners.insert(key.to_owned(), owner.clone());
        let Some((name, row)) = owner.user.as_ref().zip(owner.user_row()) else { return true };
        match self.users.get(&row).cloned() {
            Some(user) if !had_key => self.put_user(row, &policies.unwrap_or(user.policies)),
            Some(user) => policies.is_none_or(|policies| sorted(&policies) == user.policies),
            None => is_name(name) && self.put_user(row, &policies.unwrap_or(vec!["full".to_owned()])),
        }
    }

    /// A user goes with its last key if it is named after that key.
    fn take_away(&mut self, key: &str) -> Option<KeyOwner> {
        let former = self.owners.remove(key)?;
        let goes = former.user.as_deref() == Some(key);
        if let Some(row) = former.user_row().filter(|row| goes && !self.has_key(row)) {
            self.users.remove(&row);
        }
        Some(former)
    }

    fn has_key(&self, row: &str) -> bool {
        self.owners.values().any(|owner| owner.user_row().as_deref() == Some(row))
    }

    fn put_user(&mut self, row: String, policies: &[String]) -> bool {
        self.users.insert(row, User { policies: sorted(policies) });
        self.are_attachable(policies)
    }

    fn are_attachable(&self, names: &[String]) -> bool {
        sorted(names).len() <= 20 && names.iter().all(|name| self.policies.contains_key(name) || access::ready_made(name).is_some())
    }

    /// A change reaches a watching gateway within a few round trips.
    async fn is_seen_by(&self, gateway: &Client) -> Verdict {
        fn table<R: control::Row + Clone>(directory: &control::Directory) -> BTreeMap<String, R> {
            directory.all::<R>().into_iter().map(|(name, row)| (name, R::clone(&row))).collect()
        }
        wait(0.2).await;
        let seen = done(gateway.directory(soon()).await)?;
        same("the accounts", seen.accounts().iter().map(|account| &**account).collect(), Vec::from_iter(self.accounts.values()))?;
        same("the owners and users", (&table(&seen), &table(&seen)), (&self.owners, &self.users))?;
        same("the roles, policies and marks", (&table(&seen), &table(&seen), &table(&seen)), (&self.roles, &self.policies, &self.marks))?;
        for (id, account) in &self.accounts {
            let by_id = [seen.account_named(&id.to_string()), seen.account_by_canonical_id(&CanonicalId::of(seen.cluster(), *id))];
            let mut found = by_id.into_iter().chain([seen.account_named(&account.name)]);
            demand(found.all(|found| found.as_deref() == Some(account)), || format!("{account:?} is not found by each of its names"))?;
        }
        for key in KEYS {
            same("an identity", done(gateway.identity(key, soon()).await)?.as_ref(), self.identities.get(key))?;
            let expected = self.owners.get(key).map(|owner| match owner.user.clone().zip(owner.user_row()) {
                Some((name, row)) => (Principal::User { account: owner.account, name }, self.users[&row].policies.len()),
                None => (Principal::Root { account: owner.account }, 0),
            });
            same("a caller", seen.caller(key).map(|caller| (caller.principal.clone(), caller.policies.len())), expected)?;
        }
        Ok(())
    }
}
