//! What a starting node finds out about its cluster before it listens: from its drives, its state folder and its peers.
//!
//! Always holds: drives from a second bootstrap never run in, or beside, a cluster that this node knows to have grown.

use super::Error;
use crate::start::founding::{self, FoundingState};
use consensus::inspect::{read_checkpoint, stored_replicas};
use control::{Bootstrap, LiveMap, MapDrive, Membership};
use node_local::discovery::{self, Contacts};
use node_local::drives::{self, DriveFolder, MountedDrive, Mounts, RefusedDrive, addition};
use node_local::look_alikes;
use node_local::notes::failover_notes::{FAILOVERS, Failover, read_recoveries_in};
use node_local::notes::fence_note::{self, Fences};
use node_local::notes::founding_note;
use node_local::notes::loss_note::LossNotes;
use node_local::notes::map_note::{MAP, MapNote};
use node_local::notes::mirror_note::{MirrorNote, MirrorRecord};
use node_local::notes::reached_note::ReachedNote;
use node_local::settings::Settings;
use protocol::{ClusterId, DriveId, GroupId, NodeId};
use runtime::rpc::{self, Rpc};
use runtime::time;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for the peers' notes.
const PEERS_WAIT: Duration = Duration::from_secs(1);
/// The same for peers that may have to store fences first.
const FENCING_WAIT: Duration = Duration::from_secs(3);
/// The longest wait for the state folder.
const STATE_WAIT: Duration = Duration::from_secs(20);
/// Between two attempts to replace damaged fences.
const DOUBT_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Recollection {
    pub mounted: Vec<MountedDrive>,
    /// Without the folders that wait to be added.
    pub refused: Vec<RefusedDrive>,
    /// The labels of those. The map may have their drives already.
    pub pending: Vec<String>,
    pub standing: FoundingState,
    pub note: Option<MapNote>,
    pub fences: Fences,
    pub loss_notes: LossNotes,
}

/// Mounts `drives`. Fails if the node must not run.
pub(super) async fn recollect(settings: &Settings, drives: Vec<DriveFolder>) -> Result<Recollection, Error> {
    let (node, given, cluster) = (settings.node, drives.len(), settings.configured.map.cluster);
    let mut contacts = Contacts { addresses: settings.addresses.clone(), ..Contacts::of(&settings.configured, settings.secrets.clone()) };
    if let Some(state) = &settings.state {
        // The drives have the note too.
        let read = time::timeout(STATE_WAIT, MAP.read(state)).await;
        contacts.note = read.ok().and_then(|read| read.intact()).filter(|note| note.map.head.cluster == cluster);
    }
    super::renewal::renew(settings, &mut contacts, &drives).await;
    let mut pending = Vec::new();
    for disk in drives.iter().flatten() {
        pending.extend(addition::requested(disk).await.map(|_| disk.label().to_owned()));
    }
    let Mounts { mounted, mut refused, loss_notes } = mount(cluster, node, drives).await.map_err(Error::DuplicateDrive)?;
    refused.retain(|drive| !pending.contains(&drive.label));
    let standing = if mounted.is_empty() { None } else { Some(standing(settings, &mounted, given).await?) };
    let is_new = matches!(standing, Some(FoundingState::New(_) | FoundingState::Noting(_)));
    let identities: Vec<_> = mounted.iter().map(|drive| drive.identity).collect();
    let mut notes = Vec::from_iter(contacts.note.take());
    for drive in &mounted {
        notes.extend(MAP.read(&drive.disk).await.intact());
    }
    for foreign in notes.extract_if(.., |note| is_new || note.disowns(&identities)) {
        foreign.permit_founding().map_err(Error::Founding)?;
    }
    let mut note = MapNote::newest(notes);
    // The node may have been moved or removed while it was stopped.
    let may_have_moved = !is_new && (settings.state.is_some() || note.as_ref().is_some_and(MapNote::has_grown));
    contacts.note.clone_from(&note);
    let mut fences = if is_new { Fences::new() } else { read_fences(settings, &contacts, &mounted).await? };
    if let Some(note) = note.as_ref().filter(|_| !may_have_moved || !fences.is_empty()) {
        // Nodes that missed a restore may be acknowledging writes right now, and this node may be one of them.
        let (rpc, wait) = (contacts.connect(), if fences.is_empty() { PEERS_WAIT } else { FENCING_WAIT });
        let others: Vec<NodeId> = rpc.known_peers().into_iter().filter(|other| *other != node).collect();
        let heard = discovery::exchange_fences(&rpc, &others, note, &fences, time::now() + wait).await;
        consensus::restore::merge_fences(&mut fences, heard);
    }
    if may_have_moved {
        let rpc = contacts.connect();
        let (newer, heard) = discovery::fetch_with_fences(&rpc, &rpc.known_peers(), note.as_ref(), time::now() + PEERS_WAIT).await;
        consensus::restore::merge_fences(&mut fences, heard);
        let is_ours =
            |newer: &MapNote| standing.as_ref().is_none_or(|own| own.founding().is_same_as(&newer.founding)) && !newer.disowns(&identities);
        let is_complete = |newer: &MapNote| note.as_ref().is_none_or(|own| own.readmission(node, &newer.map).is_none());
        note = newer.filter(is_ours).filter(is_complete).or(note);
    }
    if note.as_ref().is_some_and(|note| note.is_removed(node)) {
        return Err(Error::Founding(founding::removed(node)));
    }
    let needs_no_drive = |map: &LiveMap| map.nodes.contains_key(&node) && (!pending.is_empty() || map.drives_of(node).next().is_none());
    let standing = match (standing, &note) {
        (Some(standing), _) => standing,
        (None, Some(note)) if needs_no_drive(&note.map) => FoundingState::Founded(note.founding.clone()),
        (None, _) if refused.is_empty() => {
            let advice =
                "Check `drives` and `state` in its file, and that other nodes run. If its data is gone, delete its files and join again";
            return Err(Error::Founding(format!("node {node} has no drive here, and no map that lists it without drives. {advice}")));
        }
        (None, _) => {
            let mapped = Vec::from_iter(note.iter().flat_map(|note| note.map.drives_of(node)).map(|drive| (drive.id, &*drive.label)));
            let is_founder = settings.configured.map.node(node).is_some();
            return Err(Error::NoDrives(refused.into_iter().map(|folder| with_true_id(folder, &mapped, is_founder)).collect()));
        }
    };
    Ok(Recollection { mounted, refused, pending, standing, note, fences, loss_notes })
}

/// A folder without a superblock was refused under the id that a founder's drive has at its position. A drive that joined or replaced
/// another has a different one. `mapped` are the node's drives in the map, with their folders.
fn with_true_id(folder: RefusedDrive, mapped: &[(DriveId, &str)], is_founder: bool) -> RefusedDrive {
    match mapped.iter().find(|(_, label)| *label == folder.label) {
        Some((drive, _)) => renamed(folder, *drive),
        None if is_founder => folder,
        None => RefusedDrive { reason: folder.reason.replace(&format!("drive {} ", folder.drive), "a drive "), ..folder },
    }
}

fn renamed(folder: RefusedDrive, drive: DriveId) -> RefusedDrive {
    let reason = folder.reason.replace(&format!("drive {} ", folder.drive), &format!("drive {drive} "));
    RefusedDrive { drive, label: folder.label, reason }
}

/// The fences on the drives. A damaged note shows that there was a restore, so former replicas might run without it. If the node has no
/// intact copy, it waits for that of a peer, and fails if it has no peer.
async fn read_fences(settings: &Settings, contacts: &Contacts, mounted: &[MountedDrive]) -> Result<Fences, Error> {
    let node = settings.node;
    loop {
        let copies = fence_note::read_copies(mounted).await;
        // Only then is the state folder kept current. The other drive of a mirror may have missed the last failover.
        let mark = contacts.note.as_ref().filter(|note| note.map.head.voters <= 2).and_then(|note| note.map.head.mark);
        let seen = match settings.state.as_ref().zip(mark).filter(|_| copies.doubted_restore().is_some()) {
            Some((state, mark)) => read_recoveries_in(state, mark).await,
            None => None,
        };
        let why = match copies.merge(seen.map(|seen| seen.numbers).filter(|numbers| copies.are_covered_by(numbers))) {
            Ok(fences) => return Ok(fences),
            Err(why) => why,
        };
        let doubt = format!(
            "{why}. Without it, metadata from before a restore or failover might be served. Copy it from a drive that took part in the \
             last one. If none has it, take out the drives and nodes that missed that, and delete the file"
        );
        let rpc = contacts.connect();
        let others: Vec<NodeId> = rpc.known_peers().into_iter().filter(|other| *other != node).collect();
        if others.is_empty() {
            return Err(Error::Founding(doubt));
        }
        // The note `map` may be damaged too. Fences count only under its founding mark.
        let known = match contacts.note.clone() {
            None => discovery::fetch_newer(&rpc, &others, None, time::now() + PEERS_WAIT).await,
            own => own,
        };
        let (_, heard) = discovery::fetch_with_fences(&rpc, &others, known.as_ref(), time::now() + PEERS_WAIT).await;
        if copies.are_covered_by(&heard) {
            return copies.merge(Some(heard)).map_err(Error::Founding);
        }
        tracing::error!("waiting for the fences of another node: {doubt}");
        time::sleep(DOUBT_PAUSE).await;
    }
}

/// The note `mirror`, and the fences that the state folder knows. A damaged note counts as having overruled all but the last failover.
/// `known` are the fences of the drives and peers.
pub(super) async fn read_mirror(
    settings: &Settings,
    map: Option<&MapNote>,
    mounted: &[MountedDrive],
    known: &Fences,
    reached: &ReachedNote,
) -> (MirrorNote, Fences) {
    let mut mirror = MirrorNote::read(settings.state.clone(), map, mounted).await;
    // A drive that missed a failover or restore lacks its fence, and may hold an only voter, which would serve. The fence of an
    // interrupted failover counts too, even if both drives are back: otherwise the other drive would later pass for left behind.
    let mut fences = match settings.state.as_ref().zip(map.and_then(|note| note.map.head.mark)) {
        Some((state, mark)) => read_recoveries_in(state, mark).await.unwrap_or_default().numbers,
        None => Fences::new(),
    };
    if mirror.is_damaged {
        mirror.overrule(fences.clone());
    } else if mirror.record().pause.is_none() {
        for (group, number) in fences.clone() {
            // The note `reached` explains a number even if its drive is absent. The group then waits for that drive, which is not stored.
            if known.get(&group) < Some(&number)
                && (reached.is_unfenced(group, number) || needs_no_fence(mirror.record(), mounted, group, number).await)
            {
                fences.remove(&group);
            }
        }
    }
    consensus::restore::merge_fences(&mut fences, mirror.record().overruled.clone());
    (mirror, fences)
}

/// Whether a drive explains why the state folder has this recovery `number`, although no drive has it as a fence.
async fn needs_no_fence(record: &MirrorRecord, mounted: &[MountedDrive], group: GroupId, number: u64) -> bool {
    for drive in mounted {
        let failovers = FAILOVERS.read(&drive.disk).await.intact().unwrap_or_default();
        let is_explained = match failovers.get(&group).filter(|failover| failover.number == number) {
            Some(failover) => was_abandoned(record, group, failover),
            // Only an offline recovery starts a replica without a fence. A fence would report it as a missed restore.
            None => has_recovered_replica(drive, group, number).await,
        };
        if is_explained {
            return true;
        }
    }
    false
}

/// Whether the former voters went on after `failover` was interrupted ahead of its fence, as release 0.3.0 let them.
fn was_abandoned(record: &MirrorRecord, group: GroupId, failover: &Failover) -> bool {
    record.progress.get(&group).is_some_and(|reached| {
        // A failover notes these ends before its number. They are forgotten once the mirror is whole again.
        let mut ends = failover.former.iter().filter_map(|replica| record.former.get(&(group, *replica)));
        reached.recovery_number < failover.number && ends.all(|end| reached.index > *end)
    })
}

/// Whether `drive` has a readable replica of `group` with at least this recovery `number`. No replica may run yet.
async fn has_recovered_replica(drive: &MountedDrive, group: GroupId, number: u64) -> bool {
    let disk = drive.disk.clone();
    let id = drive.identity.drive;
    let search = move || {
        let replicas = stored_replicas(disk.as_ref()).unwrap_or_default().into_iter().filter(|(other, _)| *other == group);
        let mut checkpoints = replicas.filter_map(|(_, replica)| read_checkpoint(disk.as_ref(), id, group, replica).ok().flatten());
        checkpoints.any(|checkpoint| checkpoint.members.recovery_number() >= number)
    };
    runtime::disk::run(&drive.disk, search).await
}

/// Drops the drives that were emptied and removed, and reports each drive of `node` that no folder holds.
pub(super) async fn judge(
    founded: &Bootstrap,
    note: Option<&MapNote>,
    node: NodeId,
    mounted: &mut Vec<MountedDrive>,
    refused: &mut Vec<RefusedDrive>,
) {
    let is_emptied = |drive: &MapDrive| drive.node == node && drive.state == Membership::Removed && !drive.lost;
    let founded_with = founded.map.node(node).map(|node| node.drives.len());
    let replaced = drives::read_replaced(mounted).await;
    // The bootstrap record knows the folder of an absent replacement only under the id of the drive that was retired.
    let is_absent_replacement = |drive: &MapDrive| {
        drive.id.is_replacement() && !replaced.contains(&drive.id) && mounted.iter().all(|mounted| mounted.identity.drive != drive.id)
    };
    let has_changed = |map: &&LiveMap| {
        founded_with != Some(map.drives_of(node).count())
            || map.drives.values().any(is_emptied)
            || map.drives_of(node).any(is_absent_replacement)
    };
    let Some(map) = note.map(|note| &note.map).filter(has_changed) else {
        return drives::judge_founding_drives(founded, node, &replaced, mounted, refused);
    };
    // A drive that the note lacks may be newer than the note.
    let stays = |id: DriveId| map.drives.get(&id).map_or(id.is_replacement(), |drive| !is_emptied(drive));
    mounted.retain(|drive| stays(drive.identity.drive));
    let mut folders = std::mem::take(refused);
    for drive in map.drives_of(node).filter(|drive| mounted.iter().all(|mounted| mounted.identity.drive != drive.id)) {
        let folder = folders.extract_if(.., |folder| folder.drive == drive.id || folder.label == drive.label).next();
        let unlisted = || RefusedDrive { drive: drive.id, label: drive.label.clone(), reason: drives::WITHOUT_FOLDER.to_owned() };
        refused.push(folder.map_or_else(unlisted, |folder| renamed(folder, drive.id)));
    }
    for RefusedDrive { label, .. } in folders {
        tracing::warn!("{label} holds no drive of this node, and is not used; `keepstone drive add {label}` would add it");
    }
}

/// The node's endpoint, with the peers of `note`, or else of the bootstrap record.
pub(super) fn open_rpc(settings: &Settings, founding: &Bootstrap, note: Option<&MapNote>) -> Result<Rpc, Error> {
    let (node, cluster, secret) = (settings.node, founding.map.cluster, settings.secrets.cluster.clone());
    let address = settings.addresses.address(node, note);
    let listen = settings.rpc_listen.or_else(|| discovery::default_listen(address.as_ref()?)).ok_or(Error::NotListed(node))?;
    let rpc = Rpc::new(rpc::Settings { node, cluster, secret, listen, peers: BTreeMap::new() });
    // The shards that other gateways send need room in proportion to the drives, as bodies do.
    rpc.raise_bulk_limit(settings.gateway.bytes_max / 2);
    settings.secrets.apply(&rpc);
    introduce(&rpc, settings, founding, note);
    Ok(rpc)
}

pub(super) fn introduce(rpc: &Rpc, settings: &Settings, founding: &Bootstrap, note: Option<&MapNote>) {
    let mut addresses = settings.addresses.clone().or_from(&founding.map);
    if founding.map.node(rpc.node()).is_some() {
        // An edited cluster file makes no peers.
        addresses.hints.retain(|node, _| founding.map.node(*node).is_some());
    }
    addresses.apply(rpc, note);
}

/// Mounts `drives`, and finishes interrupted additions.
pub(super) async fn mount(cluster: ClusterId, node: NodeId, drives: Vec<DriveFolder>) -> Result<Mounts, drives::DuplicateDrive> {
    let mounts = drives::mount_each(cluster, node, drives).await?;
    for drive in mounts.mounted.iter().filter(|drive| drive.identity.drive.is_replacement() && !drive.has_had_replicas) {
        let disk = drive.disk.clone();
        if let Err(error) = runtime::disk::run(&drive.disk, move || addition::finish(&disk)).await {
            drive.disk.close(&error.to_string());
        }
    }
    Ok(mounts)
}

/// The node's bootstrap state, from what its drives hold.
async fn standing(settings: &Settings, mounted: &[MountedDrive], given: usize) -> Result<FoundingState, Error> {
    let has_run = mounted.iter().any(|drive| drive.has_had_replicas || drive.identity.drive.is_replacement());
    if let Some(noted) = mounted.iter().find_map(|drive| drive.founding.clone()) {
        return Ok(if has_run { FoundingState::Founded(noted) } else { FoundingState::Noting(noted) });
    }
    if has_run {
        for drive in mounted {
            let (disk, id) = (drive.disk.clone(), drive.identity.drive);
            if let Some(stored) = runtime::disk::run(&drive.disk, move || founding_note::stored(&disk, id)).await {
                return Ok(FoundingState::Founded(stored));
            }
        }
        return Ok(FoundingState::Unsure(settings.configured.clone()));
    }
    let configured = &settings.configured;
    let listed = configured.map.node(settings.node).ok_or(Error::NotListed(settings.node))?.drives.len();
    if listed != given {
        return Err(Error::Drives { node: settings.node, listed, given });
    }
    if let Some(fault) = settings.faults.first() {
        return Err(Error::Founding(fault.to_string()));
    }
    look_alikes::check(&configured.map).and_then(|()| configured.check()).map_err(Error::Founding)?;
    Ok(FoundingState::New(configured.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{ROOT, ReplicaId};

    #[test]
    fn a_failover_was_abandoned_only_if_its_former_voters_went_on() {
        let failover = Failover { number: 300, source_number: 0, former_fence: 0, former: vec![ReplicaId(7)], is_checked: true };
        let is_abandoned = |progress: Option<(u64, u64)>, end: Option<u64>| {
            let mut record = MirrorRecord::default();
            record.progress.extend(progress.map(|(number, index)| (ROOT, consensus::ReachedEntry::new(number, index))));
            record.former.extend(end.map(|end| ((ROOT, ReplicaId(7)), end)));
            was_abandoned(&record, ROOT, &failover)
        };
        assert!(is_abandoned(Some((0, 51)), Some(50)), "they have committed more");
        assert!(is_abandoned(Some((0, 50)), None), "the mirror was whole again");
        assert!(!is_abandoned(Some((0, 50)), Some(50)), "it was only interrupted");
        assert!(!is_abandoned(Some((300, 51)), None), "its copy has run");
        assert!(!is_abandoned(None, None), "nothing is known");
    }

    #[test]
    fn an_empty_folder_is_named_by_the_id_in_the_map_and_never_by_a_wrong_guess() {
        let folder = RefusedDrive { drive: DriveId(196_608), label: "/d".into(), reason: "empty: drive 196608 of cluster 5".into() };
        let said = |label, is_founder| with_true_id(folder.clone(), &[(DriveId(229_376), label)], is_founder).reason;
        assert_eq!(said("/d", false), "empty: drive 229376 of cluster 5");
        assert_eq!(said("/other", false), "empty: a drive of cluster 5");
        assert_eq!(said("/other", true), folder.reason);
    }
}
