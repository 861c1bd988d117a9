//! The note `mirror` in the state folder: what a node must know of its two drives while one is absent.
//!
//! After an automatic failover, writes are *paused*. The absent drive then has a *claim*: it lacks no write of a client, so the store may
//! still go on from it. If it does, the failover to the first drive is *overruled*.
//!
//! Always holds: the replicas take a write of a client on one drive only once the note durably shows no claim. The
//! drive that went on has the mark `paused`, so that this also holds after a start without the state folder.

use super::fence_note::Fences;
use super::map_note::MapNote;
use crate::drives::{MountedDrive, times};
use consensus::{CommandScreen, Members, Progress, ReplicaPlace, ReplicaStatus};
use control::root::pause::{self, WRITES_PAUSED};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::{GroupId, ROOT, ReplicaId};
use runtime::disk::{self, Disk};
use runtime::note::{self, Note, Reading};
use runtime::time::timeout;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// With the cluster's founding mark.
pub(super) const MIRROR: Note<(u128, MirrorRecord)> = Note::framed("mirror", note::first);
const PAUSED: Note<()> = Note::mark("paused");
/// The longest wait for the state folder.
const WAIT: Duration = Duration::from_secs(10);

/// The order of the fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MirrorRecord {
    /// A recent recovery number and commit index of each group. A drive whose log ends before that is an old copy. Only releases
    /// below level 10 wrote it, and it counts until there is a note [`reached`](super::reached_note).
    pub progress: Progress,
    /// The replicas that failovers have left behind, each with the last index that their group is sure to have of them.
    pub former: BTreeMap<(GroupId, ReplicaId), u64>,
    /// Fences for a drive that has an only voter, and so would serve alone.
    pub overruled: Fences,
    pub pause: Option<WritePause>,
}

/// The order of the fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WritePause {
    /// For each group, the lowest recovery number whose complete replicas have all writes of clients.
    pub claims: Fences,
    /// The claim to the root group holds only for this version of the map.
    pub map_version: u64,
    /// The only voter of each group's last failover.
    pub started: BTreeMap<GroupId, ReplicaPlace>,
}

impl MirrorRecord {
    /// The claims that hold at this version of the map.
    pub fn claims(&self, map_version: u64) -> Fences {
        let Some(pause) = &self.pause else { return Fences::new() };
        let mut claims = pause.claims.clone();
        claims.retain(|group, _| *group != ROOT || pause.map_version == map_version);
        claims
    }

    /// Enters a failover to `members`, if writes are paused. `claim` is the recovery number of its source, if that may get a claim.
    pub fn begin_failover(&mut self, members: &Members, claim: Option<u64>) {
        let (Some(pause), group, voter) = (&mut self.pause, members.group, members.voters[0]) else { return };
        let Some(earlier) = pause.started.insert(group, voter) else { return pause.claims.extend(claim.map(|number| (group, number))) };
        self.former.insert((group, earlier.replica), u64::MAX);
        if earlier.drive != voter.drive {
            self.overruled.insert(group, members.recovery_number());
        }
    }

    /// A copy has the entries of the voters `former` up to `end`. During a pause the store may yet return to an earlier copy.
    pub fn leave_behind(&mut self, group: GroupId, former: &[ReplicaId], end: u64) {
        let has_switched = self.has_switched(group);
        for replica in former {
            let known = self.former.entry((group, *replica)).or_insert(end);
            *known = if has_switched { end.min(*known) } else { end };
        }
    }

    /// Whether a replica that was left behind has committed more than its group went on with. The group then came from an old copy.
    pub fn is_outrun_by(&self, replica: &ReplicaStatus) -> bool {
        self.former.get(&(replica.group, replica.replica)).is_some_and(|end| replica.applied.max(replica.committed) > *end)
    }

    /// The paused group runs under this recovery `number` with all entries of `source`, which [had outrun it](Self::is_outrun_by).
    /// The other drive is an old copy, and loses its claim.
    pub fn prefer(&mut self, group: GroupId, number: u64, source: ReplicaId, end: u64) {
        let Some(pause) = &mut self.pause else { return };
        pause.claims.insert(group, number);
        self.former.insert((group, source), end);
    }

    /// Whether the group has gone on from both drives during this pause.
    pub fn has_switched(&self, group: GroupId) -> bool {
        let claim = self.pause.as_ref().and_then(|pause| pause.claims.get(&group));
        claim.is_some() && self.overruled.get(&group) > claim
    }
}

/// The note of a running node.
#[derive(Default)]
pub struct MirrorNote {
    record: MirrorRecord,
    /// It could not be read, and has not been written since.
    pub is_damaged: bool,
    /// The state folder has [failed with a drive](super::failover_notes::is_state_away). Whoever takes the lock brings this up to date.
    pub is_state_away: bool,
    /// The stored note may show a pause, so it must not fall behind.
    may_hold_pause: bool,
    /// A drive may have the mark.
    is_marked: bool,
    state: Option<Arc<dyn Disk>>,
    screen: Arc<CommandScreen>,
    /// A write that timed out. It must end before the next begins.
    writing: Option<BoxFuture<'static, disk::Result<()>>>,
}

impl MirrorNote {
    /// A mark means a pause, which has no claims unless the note shows it too.
    pub async fn read(state: Option<Arc<dyn Disk>>, map: Option<&MapNote>, drives: &[MountedDrive]) -> MirrorNote {
        let mut note = MirrorNote { state: state.clone(), ..MirrorNote::default() };
        let Some((mark, voters)) = map.and_then(|map| Some((map.map.head.mark?, map.map.head.voters))) else { return note };
        for drive in if voters == 2 { drives } else { &[] } {
            note.is_marked |= PAUSED.read(&drive.disk).await.intact().is_some();
        }
        if let Some(state) = state {
            match timeout(WAIT, MIRROR.read(&state)).await {
                Ok(Reading::Present((noted, record))) if noted == mark => note.record = record,
                Ok(Reading::Damaged(_)) | Err(_) => note.is_damaged = voters == 2,
                _ => {}
            }
        }
        if note.is_marked {
            note.record.pause.get_or_insert_default();
        }
        note.may_hold_pause = note.is_damaged || note.record.pause.is_some();
        note
    }

    /// Adds fences that a damaged note may have had.
    pub fn overrule(&mut self, fences: Fences) {
        consensus::restore::merge_fences(&mut self.record.overruled, fences);
    }

    /// Marks the drive that a group is to go on from, if writes are paused.
    pub async fn mark(&mut self, drive: &Arc<dyn Disk>) -> disk::Result<()> {
        self.is_marked |= self.record.pause.is_some();
        if self.record.pause.is_some() { PAUSED.keep(drive, ()).await } else { Ok(()) }
    }

    /// Call it after a pause. A mark that stays does no harm: at worst it pauses writes again.
    pub async fn unmark(&mut self, mut drives: Vec<Arc<dyn Disk>>) {
        drives.retain(|drive| !times(drive).is_hung());
        for drive in if std::mem::take(&mut self.is_marked) { drives } else { Vec::new() } {
            let own = drive.clone();
            let _ = timeout(WAIT, disk::run(&drive, move || PAUSED.remove_blocking(&own))).await;
        }
    }

    pub fn record(&self) -> &MirrorRecord {
        &self.record
    }

    /// From now on the replicas of `host` refuse writes whenever the note says so. Call it before anybody can reach them.
    pub fn enforce(&mut self, host: &consensus::Host) {
        self.screen = host.client().annex();
        self.set_screen();
    }

    /// Changes the note, durably unless the state folder is away and has no claim, and then acts on it. The error is for the operator.
    pub async fn change(&mut self, map: &MapNote, change: impl FnOnce(&mut MirrorRecord)) -> Result<(), String> {
        let mut record = self.record.clone();
        change(&mut record);
        if record == self.record {
            return Ok(());
        }
        if self.may_hold_pause || !self.is_state_away {
            self.may_hold_pause |= record.pause.is_some();
            self.write(map, record.clone()).await?;
            self.may_hold_pause = record.pause.is_some();
        }
        (self.record, self.is_damaged) = (record, false);
        self.set_screen();
        Ok(())
    }

    /// Ends the pause, and with it all claims. Returns whether there was one.
    pub async fn resume(&mut self, map: &MapNote) -> Result<bool, String> {
        let was_paused = self.record.pause.is_some();
        // A pause that began while the folder was away is not stored there. It may end before that folder is opened again.
        self.is_state_away |= self.state.as_ref().is_some_and(|state| state.closed().is_some());
        self.change(map, |record| record.pause = None).await?;
        if was_paused {
            tracing::warn!("the store takes writes again");
        }
        Ok(was_paused)
    }

    /// Stores the note in `state`, which takes the place of a state folder that is closed. The error is for the operator.
    pub(super) async fn move_to(&mut self, state: Arc<dyn Disk>, map: &MapNote) -> Result<(), String> {
        self.state = Some(state);
        // A write that still runs keeps its folder locked, so it runs on another one.
        self.writing = None;
        self.may_hold_pause |= self.record.pause.is_some();
        self.write(map, self.record.clone()).await?;
        self.may_hold_pause = self.record.pause.is_some();
        self.is_damaged = false;
        Ok(())
    }

    async fn write(&mut self, map: &MapNote, record: MirrorRecord) -> Result<(), String> {
        const HANGS: &str = "its state folder hangs";
        let (state, mark) = self.state.clone().zip(map.map.head.mark).ok_or("it has no state folder")?;
        if let Some(earlier) = &mut self.writing {
            let _ = timeout(WAIT, earlier).await.map_err(|_| HANGS)?;
        }
        let writing = self.writing.insert(async move { MIRROR.keep(&state, (mark, record)).await }.boxed());
        let written = timeout(WAIT, writing).await.map_err(|_| HANGS)?;
        self.writing = None;
        written.map_err(|error| format!("it cannot write to its state folder: {error}"))
    }

    fn set_screen(&self) {
        self.screen.set(if self.record.pause.is_some() { Some(objection) } else { None });
    }
}

fn objection(group: GroupId, command: &[u8]) -> Option<&'static str> {
    let passes = if group == ROOT { pause::passes_pause(command) } else { metadata::passes_pause(command) };
    (!passes).then_some(WRITES_PAUSED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::GroupSpec;
    use protocol::{DriveId, NodeId};

    const PLACE: ReplicaPlace = ReplicaPlace { replica: ReplicaId(7), node: NodeId(8), drive: DriveId(9) };

    #[test]
    fn only_a_failover_to_the_other_drive_overrules_and_the_first_claim_stays() {
        let founded = Members::founding(&GroupSpec { group: ROOT, voters: vec![PLACE] });
        let mut record = MirrorRecord { pause: Some(WritePause::default()), ..MirrorRecord::default() };
        for (drive, number, overruled) in [(1, 10, None), (1, 20, None), (2, 30, Some(30)), (1, 40, Some(40))] {
            record.begin_failover(&founded.recovered(PLACE.node, DriveId(drive), number, number).unwrap(), Some(number - 10));
            assert_eq!((record.overruled.get(&ROOT).copied(), record.has_switched(ROOT)), (overruled, overruled.is_some()));
        }
        assert_eq!((record.claims(0), record.claims(1), record.former.len()), ([(ROOT, 0)].into(), Fences::new(), 3));
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        let group = GroupId(3);
        let record = MirrorRecord {
            progress: [(group, consensus::ReachedEntry::new(4, 300))].into(),
            former: [((group, ReplicaId(2)), 5)].into(),
            overruled: [(group, 6)].into(),
            pause: Some(WritePause { claims: [(group, 4)].into(), map_version: 2, started: [(group, PLACE)].into() }),
        };
        assert_eq!(protocol::wire::encode(&(9u128, record)), [1, 9, 1, 3, 4, 0xac, 2, 1, 3, 2, 5, 1, 3, 6, 1, 1, 3, 4, 2, 1, 3, 7, 8, 9]);
    }
}
