//! The client's copy of the [directory](crate::directory): loading it, and editing through it.
//!
//! The watch says only that the directory changed. The client then fetches the index, and the rows that it does not have.

use super::caches::DIRECTORY;
use super::{Client, pause};
use crate::Error;
use crate::commands::{Command, Query, Reply, unexpected};
use crate::directory::accounts::KeyOwner;
use crate::directory::{ClusterStanding, Directory, Edit, EncodedRow, LoadedRow, StoredRow, Writes, key};
use crate::level::LEVEL_2;
use crate::root::pause::passes_pause;
use access::Caller;
use protocol::wire;
use runtime::time::{Instant, now, timeout_at};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most rows that one query asks for. The longest keys then take about 1 MiB.
const ASKED_MAX: usize = 2000;

type LoadedRows = BTreeMap<String, Arc<LoadedRow>>;

/// Locked during a load, so that concurrent callers share one.
#[derive(Default)]
pub(super) struct Loading {
    /// The last complete load, and when it began.
    last: Option<(Instant, Arc<Directory>)>,
    /// The rows fetched so far. A load that runs out of time leaves them to the next.
    rows: LoadedRows,
}

impl Client {
    /// The directory, possibly cached. With a live watch it lags by the network delay, and without one by 5 s. If the root is unreachable
    /// the copy serves until it is [`IDENTITY_AGE_MAX`](crate::IDENTITY_AGE_MAX) old; then this fails.
    #[runtime::boxed]
    pub async fn directory(&self, deadline: Instant) -> Result<Arc<Directory>, Error> {
        let usable = || self.caches().directory().filter(|known| !known.is_expired);
        let limit = match usable() {
            Some(known) if !known.is_due => return Ok(known.value),
            Some(_) => self.caches().refresh_deadline(deadline),
            None => deadline,
        };
        let error = match self.directory_now(limit).await {
            // The age is checked again: the process may have been paused.
            Ok(_) => Error::Unavailable("the root group's answer came too late".into()),
            Err(error @ (Error::Unavailable(_) | Error::Unknown(_) | Error::Busy)) => {
                self.caches().directory.excuse(DIRECTORY, now());
                error
            }
            Err(error) => return Err(error),
        };
        usable().map(|known| known.value).ok_or(error)
    }

    /// The directory as the root has it now, linearizable.
    #[runtime::boxed]
    pub async fn directory_now(&self, deadline: Instant) -> Result<Arc<Directory>, Error> {
        let came = now();
        let mut loading = timeout_at(deadline, self.inner.loading.lock()).await.map_err(|_| Error::Busy)?;
        if let Some((_, directory)) = loading.last.as_ref().filter(|(asked, _)| *asked > came) {
            return Ok(directory.clone());
        }
        loop {
            let asked = now();
            // Boxed, to keep the future of every request small.
            if let Some((revision, directory)) = Box::pin(self.load(&mut loading, deadline)).await? {
                self.caches().directory.keep(DIRECTORY, directory.clone(), 0, revision, asked);
                loading.last = Some((asked, directory.clone()));
                let is_news = self.inner.directories.borrow().as_ref().is_none_or(|known| known.standing != directory.standing);
                if is_news {
                    self.inner.directories.send_replace(Some(directory.clone()));
                }
                return Ok(directory);
            }
            pause(deadline, Error::Busy).await?;
        }
    }

    /// The directory if it was ever loaded, however long ago. Never asks the root. Not for granting rights.
    pub fn last_directory(&self) -> Option<Arc<Directory>> {
        self.caches().directory().map(|known| known.value)
    }

    /// Who signs with the key of a stored identity, as fresh as [`directory`](Self::directory); `None` if it is nobody's. Fails while the
    /// directory is not [trusted](Directory::trusted). A key that the copy lacks costs a query, so verify the signature first.
    #[runtime::boxed]
    pub async fn caller(&self, access_key: &str, deadline: Instant) -> Result<Option<Arc<Caller>>, Error> {
        let find = |directory: Arc<Directory>| directory.trusted().map(|()| directory.caller(access_key));
        if let Some(caller) = find(self.directory(deadline).await?)? {
            return Ok(Some(caller));
        }
        find(self.directory_now(deadline).await?)
    }

    /// Change the directory. `change` reads it and notes its writes, which take effect only if nothing changed in between. Otherwise it is
    /// called again.
    pub async fn edit<T>(&self, deadline: Instant, change: impl FnMut(&Directory, &mut Edit) -> Result<T, Error>) -> Result<T, Error> {
        self.edit_by(Command::Edit, deadline, change).await.map(|(value, _)| value)
    }

    /// [`edit`](Self::edit) with the writes carried by `command`.
    pub(super) async fn edit_by<T>(
        &self,
        command: impl Fn(Writes) -> Command,
        deadline: Instant,
        mut change: impl FnMut(&Directory, &mut Edit) -> Result<T, Error>,
    ) -> Result<(T, Reply), Error> {
        // Recoveries edit some tables before the rise, and a store of level 1 has no directory.
        self.require_level_of(LEVEL_2, deadline).await?;
        loop {
            let (directory, mut edit) = (self.directory_now(deadline).await?, Edit::default());
            let value = change(&directory, &mut edit)?;
            let writes = edit.finish(&directory)?;
            if writes.rows.is_empty() {
                return Ok((value, Reply::Done));
            }
            let command = command(writes);
            // `change` has followed the rules of the directory's level. If only the proposal waited for the rise, they would outlast it.
            if directory.level() < self.base_level() && !passes_pause(&wire::encode(&command)) {
                self.require_level_of(self.base_level(), deadline).await?;
                pause(deadline, Error::Unavailable("the cluster level is being raised: try again shortly".into())).await?;
                continue;
            }
            match self.command(command, deadline).await {
                Ok((revision, reply)) => {
                    self.caches().directory.all_changed(revision);
                    return Ok((value, reply));
                }
                Err(Error::StaleAttempt) => pause(deadline, Error::Busy).await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// The directory and the revision at which it was read; `None` if it changed during the load.
    async fn load(&self, loading: &mut Loading, deadline: Instant) -> Result<Option<(u64, Arc<Directory>)>, Error> {
        let last = loading.last.as_ref().map(|(_, directory)| directory.clone());
        let cluster = match &last {
            Some(last) => *last.cluster(),
            None => self.founding(deadline).await?.map.cluster.0.to_be_bytes(),
        };
        let known = last.as_ref().map(|last| last.standing.edited);
        let (revision, standing, index) = match self.query(Query::DirectoryIndex { known }, deadline).await? {
            (revision, Reply::DirectoryIndex(standing, index)) if standing.level >= 2 => (revision, self.learn(standing), index),
            (_, Reply::DirectoryIndex(..)) => return self.load_at_first_level(cluster, deadline).await,
            (_, other) => return Err(unexpected(&other)),
        };
        let rows = match (index, last) {
            (None, Some(last)) if last.standing == standing => return Ok(Some((revision, last))),
            (None, last) => last.map(|last| last.rows.clone()),
            (Some(index), _) => self.fetch_rows(&mut loading.rows, index, deadline).await?.then(|| loading.rows.clone()),
        };
        Ok(rows.map(|rows| (revision, Arc::new(Directory::new(cluster, standing, rows)))))
    }

    /// Make `rows` those of `index`. False if one of them has changed again.
    async fn fetch_rows(&self, rows: &mut LoadedRows, index: Vec<(String, u64)>, deadline: Instant) -> Result<bool, Error> {
        let index: BTreeMap<String, u64> = index.into_iter().collect();
        rows.retain(|key, row| index.get(key) == Some(&row.stored.revision));
        while rows.len() < index.len() {
            let keys: Vec<String> = index.keys().filter(|key| !rows.contains_key(*key)).take(ASKED_MAX).cloned().collect();
            let page = match self.query(Query::DirectoryRows { keys: keys.clone() }, deadline).await? {
                (_, Reply::DirectoryRows(page)) if !page.is_empty() => page,
                (_, other) => return Err(unexpected(&other)),
            };
            for (key, row) in keys.into_iter().zip(page) {
                let Some(row) = row.filter(|row| index.get(&key) == Some(&row.revision)) else { return Ok(false) };
                rows.insert(key, LoadedRow::new(row));
            }
        }
        Ok(true)
    }

    /// Below level 2 every identity is a root of the first account. The level is read *after* the identities, so that no key of a user
    /// can be among them.
    async fn load_at_first_level(&self, cluster: [u8; 16], deadline: Instant) -> Result<Option<(u64, Arc<Directory>)>, Error> {
        let (revision, identities) = self.list_identities(deadline).await?;
        let standing: ClusterStanding = self.standing(deadline).await?;
        let root = LoadedRow::new(StoredRow { revision: 0, value: EncodedRow::of(&KeyOwner::FIRST_ROOT) });
        let rows = identities.iter().map(|identity| (key::<KeyOwner>(&identity.access_key), root.clone())).collect();
        Ok((standing.level < 2).then(|| (revision, Arc::new(Directory::new(cluster, standing, rows)))))
    }
}
