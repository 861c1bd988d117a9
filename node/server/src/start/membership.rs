//! The first phase of a start: mounts the drives, and settles which cluster the node belongs to. No replica runs yet.

use super::Error;
use super::founding::{self, FoundingState};
use super::identity_check::IdentityCheck;
use super::recollection::{self, Recollection, introduce, open_rpc, recollect};
use control::Bootstrap;
use control::level::{BASE_LEVEL, HOLD_VARIABLE, LevelGate};
use node_local::drives::{DriveFolder, HANGS, MountedDrive, RefusedDrive};
use node_local::notes::fence_note::{Fences, LastRestore};
use node_local::notes::level_note;
use node_local::notes::loss_note::LossNotes;
use node_local::notes::map_note::MapNote;
use node_local::settings::{ListenPolicy, Settings};
use node_local::{file_edits, look_alikes};
use protocol::ClusterMap;
use runtime::disk::Disk;
use runtime::disk::timed::HUNG_AFTER;
use runtime::rpc::Rpc;
use runtime::task::Task;
use std::mem::take;
use std::sync::{Arc, Weak};

/// A node that knows its cluster. Later phases take out what they use up.
pub(super) struct Membership {
    pub rpc: Rpc,
    pub listener: Option<Task<()>>,
    listens_early: bool,
    pub identity: Arc<IdentityCheck>,
    pub founded: Bootstrap,
    pub is_new_cluster: bool,
    pub note: Option<MapNote>,
    /// The nodes and drives in service: of the note, or else of the bootstrap record.
    pub map: ClusterMap,
    /// The level that the drives have noted.
    pub level: u32,
    has_base_level: bool,
    pub fences: Fences,
    pub last_restore: LastRestore,
    pub loss_notes: Arc<LossNotes>,
    /// The disk in each configured folder, if that opened.
    pub places: Vec<Option<Weak<dyn Disk>>>,
    pub mounted: Vec<MountedDrive>,
    pub refused: Vec<RefusedDrive>,
    /// The labels of the folders that wait to be added.
    pub pending: Vec<String>,
    /// The parts of the configuration that are ignored.
    pub not_in_force: Vec<String>,
}

impl Membership {
    /// Fails if the node must not run. In a new cluster, this waits until all nodes have taken part in the bootstrap.
    pub(super) async fn establish(settings: &mut Settings, drives: Vec<DriveFolder>) -> Result<Membership, Error> {
        let has_base_level = settings.has_base_level;
        settings.addresses = take(&mut settings.addresses).or_from(&settings.configured.map);
        let places = drives.iter().map(|disk| disk.as_ref().ok().map(Arc::downgrade)).collect();
        let Recollection { mut mounted, mut refused, pending, standing, note, fences, loss_notes } = recollect(settings, drives).await?;
        settings.addresses = take(&mut settings.addresses).or_from(&standing.founding().map);
        let rpc = open_rpc(settings, standing.founding(), note.as_ref())?;
        let level = level_note::read(&mounted).await.max(if note.is_some() { control::level::LEVEL_5 } else { 1 });
        // Before the node listens, so that it never serves a release that the cluster has left behind.
        rpc.refuse_below(u8::try_from(level).expect("a level fits the handshake"));
        let (mut listener, identity) = (None, IdentityCheck::new(&rpc));
        let is_new_cluster = matches!(standing, FoundingState::New(_));
        let listens_early = !matches!(standing, FoundingState::Founded(_));
        if listens_early && refused.iter().any(|drive| drive.reason == HANGS) {
            return Err(Error::Founding("the first start of a cluster needs all its drives".to_owned()));
        }
        if listens_early {
            // The others ask this node as well. Once there are replicas, it listens only when they can be served.
            listener = listen(&rpc, settings.listens).await?;
        }
        let founded = founding::settle(&rpc, standing, &mut mounted, &refused).await.map_err(Error::Founding)?;
        recollection::judge(&founded, note.as_ref(), settings.node, &mut mounted, &mut refused).await;
        refused.retain(|drive| !pending.contains(&drive.label));
        if mounted.is_empty() && note.is_none() {
            return Err(Error::NoDrives(refused));
        }
        // Before any replica runs: a drive may close as soon as the node has found former replicas on it.
        let last_restore = LastRestore::default();
        last_restore.read(mounted.iter().map(|drive| drive.disk.clone()).collect(), HUNG_AFTER).await;
        let not_in_force = warn_of_ignored(settings, &founded, note.as_ref());
        let map = note.as_ref().map_or_else(|| founded.map.clone(), |note| note.map.in_service());
        if let Some(warning) = look_alikes::warning(&map) {
            tracing::warn!("{warning}");
        }
        introduce(&rpc, settings, &founded, note.as_ref());
        identity.begin(!mounted.is_empty());
        Ok(Membership {
            rpc,
            listener,
            listens_early,
            identity,
            founded,
            is_new_cluster,
            note,
            map,
            level,
            has_base_level,
            fences,
            last_restore,
            loss_notes: Arc::new(loss_notes),
            places,
            mounted,
            refused,
            pending,
            not_in_force,
        })
    }

    /// The gate of a node that has this `hold`.
    pub(super) fn level_gate(&self, hold: Option<u32>) -> LevelGate {
        // A start with a hold below the base comes this far only if the store has risen.
        let level = if self.has_base_level { self.level.max(BASE_LEVEL) } else { self.level };
        if hold.is_some_and(|hold| hold < level) {
            tracing::warn!(level, "the cluster is already above {HOLD_VARIABLE}, and cannot go back: remove the variable");
        }
        let gate = LevelGate::new(self.level, hold);
        gate.await_statement();
        if self.has_base_level { gate.with_base() } else { gate }
    }

    /// Opens the RPC port, unless the bootstrap has needed it earlier. Call it once the replicas can be served.
    pub(super) async fn listen_with_replicas(&mut self, listens: ListenPolicy) -> Result<(), Error> {
        if !self.listens_early {
            self.listener = listen(&self.rpc, listens).await?;
        }
        Ok(())
    }
}

/// Logs and returns the parts of the configuration that are invalid, or differ from the cluster.
fn warn_of_ignored(settings: &Settings, founded: &Bootstrap, note: Option<&MapNote>) -> Vec<String> {
    for fault in &settings.faults {
        tracing::warn!(%fault, "ignoring an invalid part of the configuration");
    }
    let differences = file_edits::advice(founded, note.map(|note| &note.map), &settings.configured);
    for difference in &differences {
        tracing::warn!(difference, "ignoring an edit of the cluster file");
    }
    settings.faults.iter().map(ToString::to_string).chain(differences).collect()
}

async fn listen(rpc: &Rpc, listens: ListenPolicy) -> Result<Option<Task<()>>, Error> {
    if listens == ListenPolicy::Never {
        return Ok(None);
    }
    match rpc.listen().await {
        Ok(task) => Ok(Some(rpc.jobs().job("serve-rpc").spawn_vital(task))),
        Err(error) if listens == ListenPolicy::IfPossible => {
            tracing::warn!(%error, "`keepstone status` cannot reach this process until it restarts: no port could be opened");
            Ok(None)
        }
        Err(error) => Err(Error::Listen { address: rpc.listens_at(), reason: error.to_string() }),
    }
}
