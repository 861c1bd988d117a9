//! Changes the rows of the root group, and reads the truth after each step that a lookup can show.

use super::lookup::{BUCKETS, CALL, KEYS, Lookup, Truth, VOLUMES};
use crate::Verdict;
use crate::cluster::Store;
use access::AccountId;
use consensus::Client as Groups;
use control::directory::roles::{Role, SessionMark};
use control::{AccessPart, Client, Error};
use protocol::Versioning;
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::rpc::Rpc;
use runtime::time::{self, Instant};
use std::time::Duration;

const POLICY: &str = "changing";
const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}]}"#;
/// More than a record holds.
const OBJECT_BYTES: usize = 20_000;

pub(super) struct Changer<'a> {
    store: &'a mut Store,
    line: (Rpc, Groups),
    control: Client,
    truth: Truth,
    /// Makes each value a new one.
    count: u32,
}

impl<'a> Changer<'a> {
    pub(super) async fn new(store: &'a mut Store) -> Result<Changer<'a>, String> {
        let line = store.cluster.root_clients()();
        let control = Client::new(line.0.clone(), line.1.clone());
        let mut changer = Changer { store, line, control, truth: Truth::empty(), count: 0 };
        changer.put_policy().await.map_err(|error| error.to_string())?;
        changer.read().await.map_err(|error| error.to_string())?;
        Ok(changer)
    }

    pub(super) fn truth(&self) -> &Truth {
        &self.truth
    }

    pub(super) fn draw_pause(&mut self) -> Duration {
        Duration::from_secs(1).mul_f64(self.store.random.random::<f64>().powi(2))
    }

    /// Makes one drawn change. At times it is to the row of `waiting`.
    pub(super) async fn change(&mut self, waiting: Option<Lookup>) -> Verdict {
        let random = &mut self.store.random;
        // The first changes often. The last keeps a missed change for long.
        let nth = (random.random::<f64>().powi(3) * KEYS.len() as f64) as usize;
        self.count += 1;
        let changed = match (waiting.filter(|_| random.random()), random.random_range(0..12)) {
            (Some(Lookup::Identity(key) | Lookup::Caller(key)), _) => self.change_key(key).await,
            (Some(Lookup::View(name) | Lookup::Bucket(name)), _) => self.change_bucket(name).await,
            (_, 0..4) => self.change_key(KEYS[nth]).await,
            (_, 4..8) => self.change_bucket(BUCKETS[nth]).await,
            (_, 8) => self.put_policy().await,
            (_, 9) => self.change_owners().await,
            (_, 10) => self.seal().await,
            _ => self.store.put("object", OBJECT_BYTES).await.map(|_| Ok(()))?,
        };
        changed.map_err(|error| format!("a change fails: {error}"))?;
        self.read().await.map_err(|error| format!("the root group cannot be read: {error}"))
    }

    async fn read(&mut self) -> Result<(), Error> {
        self.truth.read(&Client::new(self.line.0.clone(), self.line.1.clone())).await
    }

    async fn change_key(&mut self, key: &str) -> Result<(), Error> {
        let (control, random) = (&self.control, &mut self.store.random);
        let Some(identity) = control.identities(soon()).await?.into_iter().find(|identity| identity.access_key == key) else {
            return control.create_identity(key, "drill", random.random(), soon()).await.map(drop);
        };
        match random.random_range(0..6) {
            0 | 1 => control.rotate_identity(key, random.random(), soon()).await.map(drop),
            2 => control.set_identity_enabled(key, !identity.enabled, soon()).await.map(drop),
            3 => control.restrict_key(key, None, &[POLICY.to_owned()][..random.random_range(0..=1)], soon()).await,
            4 => control.end_key_sessions(key, false, soon()).await,
            _ => control.remove_identity(key, soon()).await,
        }
    }

    /// No partition hears of these buckets.
    async fn change_bucket(&mut self, name: &str) -> Result<(), Error> {
        let control = self.control.clone();
        let bucket = match control.bucket_now(name, soon()).await {
            Err(Error::NoSuchBucket) => {
                let begun = control.begin_create_bucket(name, "drill", self.count.into(), soon()).await?;
                return control.finish_create_bucket(name, begun.attempt, soon()).await;
            }
            found => found?,
        };
        match self.store.random.random_range(0..4) {
            0 => {
                let begun = control.begin_delete_bucket(name, soon()).await?;
                self.read().await?;
                control.finish_delete_bucket(name, begun.attempt, self.store.random.random(), soon()).await
            }
            1 => {
                let versioning = if self.store.random.random() { Versioning::Enabled } else { Versioning::Suspended };
                let begun = control.begin_set_versioning(name, Some(versioning), soon()).await?;
                self.read().await?;
                control.finish_set_versioning(name, begun.attempt, soon()).await
            }
            _ => {
                let cors = AccessPart::Cors(Some(self.count.to_be_bytes().to_vec()));
                control.set_bucket_access(name, bucket.id, cors, soon()).await.map(drop)
            }
        }
    }

    async fn put_policy(&self) -> Result<(), Error> {
        let statement = format!(r#"{{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::drill/{}"}}"#, self.count);
        self.control.put_policy(POLICY, &format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#), soon()).await
    }

    async fn change_owners(&mut self) -> Result<(), Error> {
        if self.store.random.random() {
            let email = format!("{}@store.test", self.count);
            return self.control.change_account(AccountId::FIRST, |account| account.email = Some(email.clone()), soon()).await.map(drop);
        }
        let role = Role { trust: TRUST.to_owned(), policies: Vec::new(), duration_s_max: 900 + self.count, mark: SessionMark::default() };
        self.control.put_role(AccountId::FIRST, "drill", &role, soon()).await
    }

    async fn seal(&mut self) -> Result<(), Error> {
        match self.control.refresh_volume(*VOLUMES.choose(&mut self.store.random).expect("there are some"), soon()).await {
            Err(Error::NoSuchVolume) => Ok(()),
            volume => {
                let volume = volume?;
                self.control.seal_volume(volume.id, volume.epoch, soon()).await.map(drop)
            }
        }
    }
}

fn soon() -> Instant {
    time::now() + CALL
}
