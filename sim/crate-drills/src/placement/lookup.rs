//! What the drills `caches` and `leader` look up, and what was true of it when.

use control::directory::accounts::{Account, KeyOwner, StoredPolicy, User};
use control::directory::roles::{KeyMark, Role};
use control::{Client, Error};
use protocol::VolumeId;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

pub const KEYS: [&str; 4] = ["KSDRILL000000001", "KSDRILL000000002", "KSDRILL000000003", "KSDRILL000000004"];
pub const BUCKETS: [&str; 4] = ["first", "second", "third", "fourth"];
pub const VOLUMES: [VolumeId; 2] = [VolumeId(1), VolumeId(2)];
/// The longest wait for one call.
pub const CALL: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lookup {
    Directory,
    Identity(&'static str),
    Caller(&'static str),
    View(&'static str),
    Bucket(&'static str),
    Volume(VolumeId),
}

impl Lookup {
    pub fn all() -> Vec<Lookup> {
        let keys = KEYS.into_iter().flat_map(|key| [Lookup::Identity(key), Lookup::Caller(key)]);
        let buckets = BUCKETS.into_iter().flat_map(|name| [Lookup::View(name), Lookup::Bucket(name)]);
        keys.chain(buckets).chain(VOLUMES.map(Lookup::Volume)).chain([Lookup::Directory]).collect()
    }

    /// Whether one cache answers both.
    pub fn shares_cache(self, other: Lookup) -> bool {
        let cache = |lookup| match lookup {
            Lookup::Directory | Lookup::Caller(_) => 0,
            Lookup::Identity(_) => 1,
            Lookup::View(_) | Lookup::Bucket(_) => 2,
            Lookup::Volume(_) => 3,
        };
        cache(self) == cache(other)
    }

    /// Nothing fences these, so they must expire.
    pub fn grants_rights(self) -> bool {
        !matches!(self, Lookup::Bucket(_) | Lookup::Volume(_))
    }

    /// The answer of `client`, as text. A view that says that it is outdated counts as an error.
    pub async fn ask(self, control: &Client) -> Result<String, Error> {
        let deadline = time::now() + CALL;
        let answer = match self {
            Lookup::Directory => control.directory(deadline).await.map(|all| {
                let (owners, rights) = ((all.all::<Account>(), all.all::<User>(), all.all::<KeyOwner>()), all.all::<StoredPolicy>());
                format!("{:?}", (owners, rights, all.all::<Role>(), all.all::<KeyMark>()))
            }),
            Lookup::Identity(key) => control.identity(key, deadline).await.map(|identity| format!("{identity:?}")),
            Lookup::Caller(key) => control.caller(key, deadline).await.map(|caller| format!("{caller:?}")),
            Lookup::View(name) => control.bucket_view(name, deadline).await.and_then(|view| match view.outdated {
                true => Err(Error::Unavailable("the view is outdated".to_owned())),
                false => Ok(format!("{:?}", (view.bucket, view.access))),
            }),
            Lookup::Bucket(name) => control.bucket(name, deadline).await.map(|bucket| format!("{bucket:?}")),
            Lookup::Volume(volume) => control.volume(volume, deadline).await.map(|volume| format!("{volume:?}")),
        };
        if matches!(answer, Err(Error::NoSuchBucket | Error::NoSuchVolume)) { Ok("absent".to_owned()) } else { answer }
    }
}

/// The values that each lookup has had, in order.
pub struct Truth {
    values: BTreeMap<Lookup, Vec<Value>>,
    /// When the last reading began.
    read: Instant,
}

/// A value, with the widest bounds for the time in which it held.
struct Value {
    text: String,
    since: Instant,
    until: Option<Instant>,
}

impl Truth {
    pub fn empty() -> Truth {
        Truth { values: BTreeMap::new(), read: time::now() }
    }

    /// Reads everything through a client with empty caches.
    pub async fn read(&mut self, control: &Client) -> Result<(), Error> {
        let since = std::mem::replace(&mut self.read, time::now());
        for lookup in Lookup::all() {
            let (text, values) = (lookup.ask(control).await?, self.values.entry(lookup).or_default());
            if values.last().is_none_or(|last| last.text != text) {
                values.last_mut().into_iter().for_each(|last| last.until = Some(time::now()));
                values.push(Value { text, since, until: None });
            }
        }
        Ok(())
    }

    /// How long `text` had been out of date at least, when a lookup gave it `during` that time. `None` if it had never been true.
    pub fn lag(&self, lookup: Lookup, text: &str, during: &Range<Instant>) -> Option<Duration> {
        let value = self.values.get(&lookup)?.iter().rfind(|value| value.text == text && value.since <= during.end)?;
        Some(value.until.map_or(Duration::ZERO, |until| during.start.saturating_duration_since(until)))
    }
}
