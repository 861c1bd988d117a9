//! Keeps the holds in partitions and the catalog in line with each other.
//!
//! Always holds: a hold is released only after the catalog has ended it, or when both cluster time and this node's clock have reached its
//! end. While a loss is unconfirmed, only an operator ends one.

use super::{BackupClient, BackupId, Error, REPLY_TIMEOUT};
use control::directory::backups::{BackupCatalog, BackupState};
use control::trust::{Basis, Distrust, Purpose, Trust};
use metadata::hold::{HoldChange, Holds};
use metadata::{ActiveChild, Partitions, Visit, Walks};
use node_local::table_follower::position;
use protocol::GroupId;
use runtime::time::{Instant, now, since, sleep, wall_ms};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A running backup without a heartbeat for this long is given up.
const SILENCE_MAX: Duration = Duration::from_mins(5);
/// Passes of a release over all partitions. Only a split during one pass calls for another.
const PASSES_MAX: u32 = 8;
const PAUSE: Duration = Duration::from_millis(200);

/// The state of each running backup, and since when this leader has seen it unchanged.
pub(crate) type Heartbeats = BTreeMap<u64, (BackupState, Instant)>;

impl BackupClient {
    /// Ends the holds of `chosen`, or all holds, and returns those that there were. [`Error::Refused`] for an unknown id.
    pub async fn release(&self, chosen: Option<&[BackupId]>) -> Result<BTreeSet<BackupId>, Error> {
        let is_chosen = |number: &u64| chosen.is_none_or(|chosen| chosen.contains(&BackupId(*number)));
        let mut answers = self.fetch_holds().await?;
        let held: BTreeSet<u64> = answers.values().flatten().flat_map(Holds::keys).copied().filter(is_chosen).collect();
        let ending = self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| {
            if let Some(id) = chosen.into_iter().flatten().find(|id| !held.contains(&id.0) && !catalog.entries.contains_key(&id.0)) {
                return Ok(Some(*id));
            }
            catalog.entries.iter_mut().filter(|(number, _)| is_chosen(number)).for_each(|(_, entry)| entry.release());
            Ok(None)
        });
        if let Some(id) = ending.await? {
            return Err(Error::Refused(format!("nothing was released, as there is no backup {id}: see `keepstone backup list`")));
        }
        runtime::probe::waypoint("backup-retired").await;
        for _ in 0..PASSES_MAX {
            let mut is_done = true;
            for (partition, holds) in answers {
                for backup in holds?.into_keys() {
                    if held.contains(&backup) {
                        self.change_hold(partition, HoldChange::Release { backup }).await?;
                        is_done = false;
                    }
                }
            }
            if is_done {
                return Ok(held.into_iter().map(BackupId).collect());
            }
            // A child that was born meanwhile has inherited the holds.
            answers = self.fetch_holds().await?;
        }
        Err(Error::Refused("new partitions still have the hold: repeat the command".into()))
    }

    /// One pass of the root leader. Returns whether any hold may be left.
    pub(crate) async fn reconcile(&self, heard: &mut Heartbeats) -> Result<bool, Error> {
        // Before the holds, so that a backup that is past running here has placed all of its own.
        let before = BackupCatalog::of(&*self.control.directory_now(now() + REPLY_TIMEOUT).await?);
        let (answers, now_ms) =
            (self.fetch_holds().await?, self.control.stored_clock_status(now() + REPLY_TIMEOUT).await?.reached_ms.min(wall_ms()));
        // Ending a hold frees the blobs of its backup.
        self.trust(answers.keys().copied().collect()).await?;
        heard.retain(|number, (state, _)| before.entries.get(number).is_some_and(|entry| entry.state == *state));
        let mut ended = BTreeMap::new();
        for (number, entry) in &before.entries {
            let is_over = match entry.is_running() {
                true => since(heard.entry(*number).or_insert((entry.state.clone(), now())).1) >= SILENCE_MAX,
                // A partition that was restored from an older backup has given up the blobs of this one.
                false => answers.values().flatten().any(|holds| !holds.contains_key(number)),
            };
            ended.extend(entry.held_until_ms.filter(|until_ms| is_over || *until_ms <= now_ms).map(|_| (*number, entry)));
        }
        let ending = self.control.edit_backups(now() + REPLY_TIMEOUT, |catalog, _| {
            for (_, entry) in catalog.entries.iter_mut().filter(|(number, entry)| ended.get(*number) == Some(&&**entry)) {
                if entry.is_running() { entry.fail("its process stopped, or outlasted its hold") } else { entry.release() }
            }
            Ok(catalog.clone())
        });
        let catalog = ending.await?;
        for (partition, holds) in &answers {
            let Ok(holds) = holds else { continue };
            for (&backup, hold) in holds {
                if hold.until_ms <= now_ms || !catalog.wants_hold(backup) {
                    self.change_hold(*partition, HoldChange::Release { backup }).await?;
                }
            }
        }
        Ok(!heard.is_empty() || !answers.values().all(|holds| holds.as_ref().is_ok_and(Holds::is_empty)))
    }

    /// The holds of all partitions, and the permission to end older backups. Fails if one is silent, or a loss is unconfirmed.
    pub(crate) async fn fetch_confirmed_holds(&self) -> Result<(Vec<Holds>, Trust), Error> {
        let answers = self.fetch_holds().await?;
        let asked = answers.keys().copied().collect();
        let holds = answers.into_values().collect::<Result<_, _>>()?;
        Ok((holds, self.trust(asked).await?))
    }

    /// Call it after the answers that it is to vouch for, with the partitions that were `asked`: only they reveal a recovery.
    async fn trust(&self, asked: Vec<GroupId>) -> Result<Trust, Error> {
        let basis = Basis::new(Walks::new(self.groups.clone()).recoveries(&asked));
        // After a loss the last backup may have the lost writes, and a new one would take its place.
        self.control.trust(Purpose::Backups, basis, now() + REPLY_TIMEOUT).await.map_err(|why| match why {
            Distrust::Unknown(error) => error.into(),
            why => Error::Refused(why.to_string()),
        })
    }

    /// With the table, so that a partition which has forgotten a split cannot speak for its child.
    pub(crate) async fn fetch_partitions(&self) -> Result<Partitions, Error> {
        let partitions = Partitions::new(&Walks::new(self.groups.clone()), &self.control.founding(now() + REPLY_TIMEOUT).await?.partitions);
        let mut children = Vec::new();
        for row in self.control.partition_table(now() + REPLY_TIMEOUT).await?.active() {
            children.push(ActiveChild::new(row.lineage, row.child, position(&row.low)));
        }
        Ok(partitions.with_table(children))
    }

    pub(crate) async fn fetch_holds(&self) -> Result<BTreeMap<GroupId, Result<Holds, Error>>, Error> {
        let partitions = self.fetch_partitions().await?;
        let answers = partitions.cover(|visit: Visit| async move { visit.walks.holds(visit.partition, now() + REPLY_TIMEOUT).await }).await;
        Ok(answers.into_iter().map(|it| (it.partition, it.result.map_err(|error| Error::of_group(it.partition, error)))).collect())
    }

    pub(crate) async fn change_hold(&self, partition: GroupId, change: HoldChange) -> Result<(), Error> {
        let (walks, deadline) = (Walks::new(self.groups.clone()), now() + REPLY_TIMEOUT);
        loop {
            match walks.change_hold(partition, change, deadline).await {
                Err(metadata::Error::Unknown(_) | metadata::Error::Busy) if now() + PAUSE < deadline => sleep(PAUSE).await,
                outcome => return outcome.map_err(|error| Error::of_group(partition, error)),
            }
        }
    }
}
