//! `keepstone backup take-over`: gives this cluster the accounts, keys, policies and bucket settings in another cluster's backup.
//!
//! A pure plan compares both clusters, and yields the writes that are missing here. So an interrupted takeover is simply planned again.
//! Secrets are decrypted under the other cluster's store secret, and encrypted under this one's, in the operator's process.
//!
//! Always holds:
//! - Nothing that is set here is removed or replaced. What differs is a conflict, and whatever depends on it is left out too.
//! - Permissions are suspended before the first right is written, and `policy confirm` knows until the last that some are missing.
//! - Nothing that deletes or sends data by itself is written unless it was asked for by name.

mod automation;
mod buckets;
mod entities;
mod plan;
mod rights;
mod translation;

use control::client::takeover::{ClusterSettings, ExportedSettings, UnfinishedTakeover};
use control::{Directory, Edit};
use keys::secret_keys::SecretKeys;
use node_backup::{Backup, BackupClient, Error};
use plan::{Planner, Step};
use protocol::ROOT;
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest wait for one step.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of rows after which an edit takes no more.
const EDIT_BYTES: usize = 256 << 10;

/// What an operator asks for. The default plans all rights and settings, and changes nothing.
#[derive(Clone, Default, Debug)]
pub struct TakeoverRequest {
    /// Names of accounts that are the same in both clusters, although their numbers differ.
    pub same_accounts: BTreeSet<String>,
    /// Names of buckets that are the same in both clusters, although no link joins them.
    pub same_buckets: BTreeSet<String>,
    /// If there are any, only these are taken over, and permissions stay as they are.
    pub enable: BTreeSet<Automation>,
    /// Go on in spite of conflicts.
    pub skip_conflicts: bool,
    pub apply: bool,
}

/// Settings that delete or send data by themselves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Automation {
    /// The buckets' lifecycle rules
    Lifecycles,
    /// Remotes, and the buckets' replication rules
    Links,
    /// Webhooks, and the buckets' event notifications
    Notifications,
    /// The schedule of backups, and its remote
    Schedule,
}

/// One line of a plan. It holds no secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct TakeoverItem {
    pub state: ItemState,
    pub what: String,
    /// Of a conflict.
    pub reason: Option<String>,
}

/// What a takeover does about an item.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ItemState {
    /// This cluster has it already.
    Same,
    Add,
    /// It waits until its [`Automation`] is enabled.
    Off,
    /// No item, but something that the operator should know.
    Note,
    /// It is left out, and this cluster keeps what it has.
    Conflict,
}

/// What a takeover tells while it runs.
#[derive(Clone, Copy, Debug)]
pub enum TakeoverProgress<'a> {
    /// Comes first, and once, before anything is changed.
    Planned(&'a [TakeoverItem]),
    /// So many steps of so many are done. The first has 0.
    Done(usize, usize),
}

struct TakeoverRun<'a> {
    client: &'a BackupClient,
    request: &'a TakeoverRequest,
    saved: ClusterSettings,
    saved_keys: &'a SecretKeys,
    notes: Vec<String>,
}

/// See [`Operator::take_over`](node_operator::operator::Operator::take_over).
pub async fn run(
    client: &BackupClient,
    backup: &Backup,
    request: &TakeoverRequest,
    report: &mut (dyn FnMut(TakeoverProgress<'_>) + Send),
) -> Result<(), Error> {
    let (manifest, control) = (backup.manifest(), &client.control);
    let own = control.live_map_now(now() + REPLY_TIMEOUT).await?;
    if (own.head.cluster, own.head.mark) == (manifest.map.head.cluster, manifest.map.head.mark) {
        return Err(Error::Refused(
            "this is the cluster's own backup: `keepstone recover --backup SOURCE` brings back lost metadata".into(),
        ));
    }
    let (region, theirs) = (control.founding(now() + REPLY_TIMEOUT).await?.region, &manifest.bootstrap.region);
    let notes = Vec::from_iter((region != *theirs).then(|| format!("clients must sign for the region {region} here, not for {theirs}")));
    let run = TakeoverRun { client, request, saved: read_settings(backup).await?, saved_keys: backup.keys(), notes };
    let here = control.cluster_settings(REPLY_TIMEOUT).await?;
    let takeover = UnfinishedTakeover::next(&here.directory, format!("backup {} of cluster {}", manifest.id, manifest.cluster));
    if let Some(other) = UnfinishedTakeover::of(&here.directory).filter(|other| other.source != takeover.source) {
        let advice = "repeat that with its --id, or give it up with `keepstone policy confirm --apply --accept-unfinished`";
        return Err(Error::Refused(format!("nothing was changed: the takeover of {} is not complete: {advice}", other.source)));
    }
    let (items, steps) = run.plan(&here, &takeover)?;
    report(TakeoverProgress::Planned(&items));
    if conflicts(&items) > 0 && !request.skip_conflicts {
        let conflicts = node_local::plural::count(conflicts(&items) as u64, "conflict");
        return Err(Error::Refused(format!("nothing was changed: resolve {conflicts}, or add --skip-conflicts to leave those items out")));
    }
    if request.apply {
        let done = run.carry_out(&takeover, &items, steps, report).await;
        done.map_err(|error| Error::Refused(format!("the takeover is not complete; repeat the command: {error}")))?;
    }
    Ok(())
}

async fn read_settings(backup: &Backup) -> Result<ClusterSettings, Error> {
    let (mut reader, mut settings) = (backup.rows(ROOT)?, ExportedSettings::default());
    while let Some(page) = reader.next().await? {
        page.rows.iter().filter(|_| page.table == 0).for_each(|(key, value)| settings.add(key, value));
    }
    Ok(settings.finish(backup.manifest().cluster)?)
}

impl TakeoverRun<'_> {
    fn plan(&self, here: &ClusterSettings, takeover: &UnfinishedTakeover) -> Result<(Vec<TakeoverItem>, Vec<Step>), Error> {
        let mut planner = Planner::new((&self.saved, self.saved_keys), (here, &self.client.keys), takeover, &self.request.same_buckets);
        planner.plan_accounts(&self.request.same_accounts).map_err(Error::Refused)?;
        if self.request.enable.is_empty() {
            planner.plan_rights();
            planner.plan_buckets();
            planner.plan_keys();
            planner.list_automation();
            planner.note_the_rest();
            self.notes.iter().for_each(|note| planner.note(note.clone()));
        } else {
            (planner.items, planner.steps) = Default::default();
            self.request.enable.iter().for_each(|kind| planner.plan_automation(*kind));
        }
        Ok((planner.items, planner.steps))
    }

    async fn carry_out(
        &self,
        takeover: &UnfinishedTakeover,
        items: &[TakeoverItem],
        steps: Vec<Step>,
        report: &mut (dyn FnMut(TakeoverProgress<'_>) + Send),
    ) -> Result<(), Error> {
        let (control, has_rights) = (&self.client.control, self.request.enable.is_empty());
        if !steps.is_empty() {
            // Every node must understand the backup's policies.
            control.require_level_of(self.saved.directory.level(), now() + REPLY_TIMEOUT).await?;
            if has_rights {
                control.begin_takeover(takeover, now() + REPLY_TIMEOUT).await?;
                // Until now, owners could still change their buckets.
                if self.plan(&control.cluster_settings(REPLY_TIMEOUT).await?, takeover)?.0 != items {
                    return Err(Error::Refused("this cluster's settings have changed since the plan".into()));
                }
            }
            self.take_steps(&steps, report).await?;
            let (after, left) = self.plan(&control.cluster_settings(REPLY_TIMEOUT).await?, takeover)?;
            if !left.is_empty() || conflicts(&after) > conflicts(items) {
                return Err(Error::Refused("some settings are not as planned".into()));
            }
        }
        if has_rights {
            control.end_takeover(now() + REPLY_TIMEOUT).await?;
        }
        Ok(())
    }

    async fn take_steps(&self, steps: &[Step], report: &mut (dyn FnMut(TakeoverProgress<'_>) + Send)) -> Result<(), Error> {
        let BackupClient { control, groups, keys, .. } = self.client;
        let (metadata, mut done) = (metadata::Client::new(groups.clone(), control.open_writer(now() + REPLY_TIMEOUT).await?), 0);
        while let Some(step) = steps.get(done) {
            report(TakeoverProgress::Done(done, steps.len()));
            match step {
                Step::Row(_) => {
                    done += self.write_rows(&steps[done..]).await?;
                    continue;
                }
                Step::Key(key) => control.import_key(key, now() + REPLY_TIMEOUT).await?,
                Step::EncryptionKey(name) => {
                    control.create_ring_key(&keys::object_keys::StoreKey::new(keys).draw_master(name), now() + REPLY_TIMEOUT).await?;
                }
                Step::Bucket { name, owner, change } => {
                    let changed = gateway::takeover::BucketChange::clone(change).apply(control, &metadata, name, *owner).await;
                    changed.map_err(|why| Error::Refused(format!("bucket {name}: {why}")))?;
                }
                Step::BucketQuota { name, quota } => {
                    let row = control::directory::tenants::Quota::row_name(control.bucket_now(name, now() + REPLY_TIMEOUT).await?.id);
                    let write = plan::RowWrite::new(row, *quota, None);
                    control.edit(now() + REPLY_TIMEOUT, |directory, edit| write.add_to(directory, edit)).await?;
                }
                Step::Schedule(schedule) => self.client.schedule(schedule.clone()).await?,
            }
            done += 1;
        }
        report(TakeoverProgress::Done(done, steps.len()));
        Ok(())
    }

    /// Writes some of the rows that `steps` begins with, in one edit, and returns how many.
    async fn write_rows(&self, steps: &[Step]) -> Result<usize, Error> {
        let (mut writes, mut bytes) = (Vec::new(), 0);
        while bytes < EDIT_BYTES
            && let Some(Step::Row(write)) = steps.get(writes.len())
        {
            bytes += write.bytes;
            writes.push(write);
        }
        let write = |directory: &Directory, edit: &mut Edit| writes.iter().try_for_each(|write| write.add_to(directory, edit));
        self.client.control.edit(now() + REPLY_TIMEOUT, write).await?;
        Ok(writes.len())
    }
}

fn conflicts(items: &[TakeoverItem]) -> usize {
    items.iter().filter(|item| item.state == ItemState::Conflict).count()
}
