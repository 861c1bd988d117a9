//! The one rule for what may be deleted. Pure: [`Client::trust`](crate::Client::trust) fetches what it reads.
//!
//! A job deletes because metadata says so: a blob is queued, or has no reference. If that metadata has lost writes, the job destroys what
//! is left of them. Several things show such a loss, and no job looks at any of them itself. It names its [`Purpose`] and the [`Basis`] of
//! its decision, and gets a [`Trust`] or a reason to wait. Each function that deletes demands a [token](Trust::token) of it.
//!
//! Always holds: while evidence of a loss is unconfirmed, nothing is deleted that was written before it and may belong to its group.

use crate::rows::recoveries::RecoveryNumbers;
use crate::{Directory, DivergedReplica, Doubt, Error, MissedRestoreRow};
use protocol::{DeletionToken, DriveId, GroupId, ROOT, WriterId};

/// What a job is about to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// Delete the queued garbage of this partition. The trust may [cover](Trust::covers) only later writers.
    Garbage(GroupId),
    /// Carry out lifecycle rules, end uploads and change tiers in this partition.
    Expiry(GroupId),
    /// Delete what no partition references: orphan blobs, stray slots and empty volumes.
    Unreferenced,
    /// Delete a stray slot whose blobs, referenced or not, are all in every slot of the layout.
    SpareSlot,
    /// Take a blob without a reference for garbage, in a step that deletes nothing yet.
    References,
    /// Delete the blobs of writes that this writer has seen fail.
    FailedWrites(WriterId),
    /// Move blobs that can wait. Their old copies would not be freed after a loss, and the drives would fill.
    Reencoding,
    /// Take a backup or a metadata copy, or end an older one.
    Backups,
    /// Send this partition's versions and deletions to a remote, which may have newer ones.
    Replication(GroupId),
    /// Delete the replicas' state files beside the damaged Raft log of this drive.
    StateFiles(DriveId),
    /// Delete a version of a bucket with Object Lock, in the lineage of this founding partition.
    LockedVersion(GroupId),
    /// Delete MinIO's files of versions that the store has just served. After a loss they may be the only copy of others.
    MinioFiles,
}

/// What only the job's own client knows of the answers on which it has decided. Take it after those answers.
#[derive(Clone, Default, Debug)]
pub struct Basis {
    /// Of the groups that answered, and of the root group.
    pub recoveries: RecoveryNumbers,
    /// A partition has answered with an older revision than before.
    pub has_gone_back: bool,
    /// The node's audit has found more orphans than failed uploads explain.
    pub has_many_orphans: bool,
    /// For [`Purpose::Garbage`]: the last writer that had blobs in the partition at its recovery, if known.
    pub last_writer: Option<WriterId>,
}

/// Why a job must wait.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Distrust {
    /// It ends without a confirmation, and is no failure of the job.
    #[error("deletions wait while a node compares its drives with the metadata, or writes are paused")]
    Deferred,
    #[error("a metadata group was recovered or restored: first confirm that with `keepstone recover --finish`")]
    Recovered,
    #[error("a metadata replica has diverged, or a copy is ahead: see `keepstone recover`, and confirm the loss first")]
    Diverged,
    #[error("a node has missed a restore, and may have taken writes since: see `keepstone recover`, and confirm the loss first")]
    MissedRestore,
    #[error("{0}: see `keepstone recover`, and confirm the loss first")]
    Doubted(Doubt),
    #[error("a partition has answered from an earlier state, and may have lost references: see `keepstone recover`")]
    WentBack,
    #[error("too many blobs are unreferenced: see `keepstone recover`, and confirm the loss first")]
    ManyOrphans,
    /// The root group could not be asked.
    #[error(transparent)]
    Unknown(#[from] Error),
}

/// The permission for one step of a job. Do not keep it: it knows nothing of later evidence.
#[derive(Debug)]
pub struct Trust {
    last_protected: Option<WriterId>,
}

impl Trust {
    /// Whether the blobs of `writer` may go. Only the trust for [`Purpose::Garbage`] excludes any.
    pub fn covers(&self, writer: WriterId) -> bool {
        Some(writer) > self.last_protected
    }

    /// What one call of a function that deletes demands.
    #[expect(clippy::disallowed_methods, reason = "this is the one source of tokens")]
    pub fn token(&self) -> DeletionToken {
        DeletionToken::unchecked()
    }
}

impl Basis {
    /// Answers under these recovery numbers, of which nothing else is known.
    pub fn new(recoveries: RecoveryNumbers) -> Basis {
        Basis { recoveries, ..Basis::default() }
    }
}

impl Purpose {
    /// Whether it waits for a [deferral](crate::Client::defer_deletions) or a pause. That can take minutes after a restart, so backups,
    /// replication and clients wait only for [the notes](crate::Client::set_uncompared_groups).
    pub(crate) fn is_deferrable(self) -> bool {
        matches!(self, Purpose::Garbage(_) | Purpose::Expiry(_) | Purpose::Unreferenced | Purpose::SpareSlot | Purpose::MinioFiles)
    }

    /// The one partition that it relies on. `None` if it relies on all.
    pub(crate) fn partition(self) -> Option<GroupId> {
        match self {
            Purpose::Garbage(partition) | Purpose::Expiry(partition) | Purpose::Replication(partition) => Some(partition),
            Purpose::LockedVersion(lineage) => Some(lineage),
            _ => None,
        }
    }
}

/// `basis` has only the unconfirmed recoveries. The losses of `relatives` count as those of the purpose's partition.
pub(crate) fn judge(purpose: Purpose, basis: &Basis, directory: &Directory, relatives: &[GroupId]) -> Result<Trust, Distrust> {
    use Purpose::*;
    let is_own = |group: GroupId| group != ROOT && purpose.partition().is_none_or(|own| own == group || relatives.contains(&group));
    let frees_space = purpose.is_deferrable() || purpose == References;
    let doubts = Doubt::unconfirmed(directory);
    let diverged = DivergedReplica::unconfirmed(directory);
    // It may then have forgotten splits, and writers with higher ids than it gives out now.
    let is_root_behind = doubts.iter().any(|doubt| doubt.group == ROOT) || diverged.iter().any(|row| row.group == ROOT);
    let mut last_protected = None;
    // Writers that began after a loss have no part in it. Their garbage still goes, or a doubt would fill the store.
    let mut protect = |last_writer: Option<WriterId>, why: Distrust| match (purpose, last_writer) {
        (Garbage(_), Some(_)) => {
            last_protected = last_protected.max(last_writer);
            Ok(())
        }
        (FailedWrites(own), Some(last)) if own > last => Ok(()),
        _ => Err(why),
    };
    if basis.has_gone_back {
        return Err(Distrust::WentBack);
    }
    if basis.has_many_orphans {
        return Err(Distrust::ManyOrphans);
    }
    for row in diverged {
        let applies = match purpose {
            Garbage(_) | FailedWrites(_) => is_own(row.group),
            Replication(_) => is_own(row.group) || row.group == ROOT,
            StateFiles(drive) => row.place.drive == drive,
            // A replica may differ by damage alone, which must refuse no client.
            LockedVersion(_) => false,
            Expiry(_) | Unreferenced | SpareSlot | References | Reencoding | Backups | MinioFiles => true,
        };
        if applies {
            // The row names no writer. The doubt that its node has raised about the same group does.
            let same = doubts.iter().filter(|doubt| doubt.group == row.group && doubt.observer() == Some(row.place.node));
            protect(same.map(|doubt| doubt.last_writer).max().filter(|_| !is_root_behind), Distrust::Diverged)?;
        }
    }
    for doubt in doubts {
        let applies = match doubt.observer() {
            Some(_) if matches!(purpose, LockedVersion(_)) => is_own(doubt.group) || (is_root_behind && doubt.group != ROOT),
            // Only the root group's log advances by itself. If it went back, any partition may have done so without an observer.
            Some(_) => is_own(doubt.group) || doubt.group == ROOT,
            None => is_own(doubt.group) && frees_space && purpose != SpareSlot,
        };
        if applies {
            protect((!is_root_behind).then_some(doubt.last_writer), Distrust::Doubted(doubt))?;
        }
    }
    let is_missed = |row: &MissedRestoreRow| !row.is_confirmed && row.fences.keys().any(|group| *group == ROOT || is_own(*group));
    if frees_space && directory.all::<MissedRestoreRow>().iter().any(|(_, row)| is_missed(row)) {
        return Err(Distrust::MissedRestore);
    }
    // A recovered root group may have lost rules and layouts, but neither a reference nor a lock.
    if basis.recoveries.keys().any(|group| *group != ROOT || !matches!(purpose, Garbage(_) | FailedWrites(_))) {
        protect(basis.last_writer, Distrust::Recovered)?;
    }
    Ok(Trust { last_protected })
}

#[cfg(test)]
mod tests {
    use super::Purpose::*;
    use super::*;
    use crate::directory::{ClusterStanding, EncodedRow, LoadedRow, Row, StoredRow, key};
    use protocol::NodeId;

    const OWN: GroupId = GroupId(3);
    const PARENT: GroupId = GroupId(1);
    const OTHER: GroupId = GroupId(2);

    fn with<R: Row>(row: R) -> Directory {
        let row = LoadedRow::new(StoredRow { revision: 1, value: EncodedRow::of(&row) });
        Directory::new([0; 16], ClusterStanding::default(), [(key::<R>("row"), row)].into())
    }

    fn raised(mut doubt: Doubt) -> Directory {
        doubt.last_writer = WriterId(7);
        with(doubt)
    }

    /// The initials of the purposes that must wait. `g`: only the garbage of writers up to 7.
    fn stopped(basis: &Basis, directory: &Directory) -> String {
        let purposes = [
            ('G', Garbage(OWN)),
            ('E', Expiry(OWN)),
            ('U', Unreferenced),
            ('F', FailedWrites(WriterId(7))),
            ('B', Backups),
            ('R', Replication(OWN)),
            ('S', StateFiles(DriveId(1))),
            ('L', LockedVersion(OWN)),
        ];
        let initial = |(initial, purpose)| match judge(purpose, basis, directory, &[PARENT]) {
            Ok(trust) if trust.covers(WriterId(7)) => None,
            Ok(trust) if trust.covers(WriterId(8)) => Some('g'),
            _ => Some(initial),
        };
        purposes.into_iter().filter_map(initial).collect()
    }

    #[test]
    fn each_cause_stops_what_it_endangers_and_nothing_else() {
        let went_back = |group| raised(Doubt::went_back(group, NodeId(1), 0, 9));
        let diverged = |group| with(DivergedReplica::of_copy(group, NodeId(1), DriveId(2)));
        let missed = |is_confirmed| with(MissedRestoreRow { fences: [(OWN, 5)].into(), is_confirmed });
        for (directory, expected) in [
            (went_back(OWN), "gEUFBRSL"),
            (went_back(PARENT), "gEUFBRSL"),
            (went_back(OTHER), "UFBS"),
            (went_back(ROOT), "GEUFBRS"),
            (raised(Doubt::missing_shards(OWN)), "gEU"),
            (raised(Doubt::missing_shards(OTHER)), "U"),
            (diverged(OWN), "GEUFBR"),
            (diverged(OTHER), "EUFB"),
            (missed(false), "GEU"),
            (missed(true), ""),
        ] {
            assert_eq!(stopped(&Basis::default(), &directory), expected);
            assert_eq!(judge(MinioFiles, &Basis::default(), &directory, &[]).is_ok(), expected.is_empty());
        }
        for (directory, may_go) in [(raised(Doubt::missing_shards(OWN)), true), (went_back(OWN), false)] {
            assert_eq!(judge(SpareSlot, &Basis::default(), &directory, &[]).is_ok(), may_go);
        }
        for (group, last_writer, expected) in [(OWN, None, "GEUFBRSL"), (OWN, Some(WriterId(7)), "gEUFBRSL"), (ROOT, None, "EUBRSL")] {
            assert_eq!(stopped(&Basis { last_writer, ..Basis::new([(group, 5)].into()) }, &missed(true)), expected);
        }
    }
}
