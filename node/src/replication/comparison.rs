//! Decides, without I/O, whether a remote has a version as it should.
//!
//! Always holds: a version that only the remote has is no difference, because removals are not replicated. It matters only where it hides
//! the version that is current here.

use gateway::remotes::RemoteKind;
use metadata::replication::VersionState;
use protocol::{RankedId, VersionId};
use remote::Entry;
use serde::Serialize;

/// A younger version at the remote may still be on its way here.
const SETTLED_MS: u64 = 3_600_000;

/// A version of this cluster that the remote does not have, or does not serve.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Difference {
    pub key: String,
    /// As S3 clients of this cluster know it.
    pub version_id: String,
    /// It is its key's current version here.
    pub current: bool,
    pub kind: DifferenceKind,
    /// Why it is [`DifferenceKind::Unreadable`].
    pub reason: Option<String>,
}

/// How a version differs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DifferenceKind {
    /// It was sent, and the remote no longer has it.
    Missing,
    /// It came by replication, and the remote lacks it.
    MissingReplica,
    /// It could not be sent.
    Failed,
    /// The remote has it with another size or ETag, or other bytes.
    Differs,
    /// It is current here, and the remote serves something else.
    NotCurrent,
    /// Its bytes could not be read on one side.
    Unreadable,
}

/// A version or delete marker of this cluster.
#[derive(Clone, Debug)]
pub(super) struct LocalVersion {
    pub key: String,
    pub id: VersionId,
    /// Its id at another Keepstone.
    pub ranked: RankedId,
    pub is_current: bool,
    pub is_replica: bool,
    /// Size in bytes, and ETag. `None` for a marker.
    pub object: Option<(u64, String)>,
    pub modified_ms: u64,
    pub state: VersionState,
}

/// What the listings say of one version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Comparison {
    /// The remote need not have it.
    Excluded,
    Pending,
    /// With the id by which to read the remote's copy, if that has one.
    Same(Option<String>),
    Different(DifferenceKind),
}

impl DifferenceKind {
    /// Whether sending the version again can end the difference. A Keepstone never changes the bytes or the place of a version.
    pub(super) fn is_mended_by_sending(self, remote: RemoteKind) -> bool {
        match self {
            DifferenceKind::Missing | DifferenceKind::MissingReplica | DifferenceKind::Failed => true,
            DifferenceKind::Differs | DifferenceKind::NotCurrent => remote != RemoteKind::Keepstone,
            DifferenceKind::Unreadable => false,
        }
    }
}

impl LocalVersion {
    /// The id that the remote lists it under, as far as is known.
    pub fn remote_id(&self, kind: RemoteKind) -> Option<String> {
        match &self.state {
            _ if kind == RemoteKind::Keepstone => Some(self.ranked.to_string()),
            VersionState::Completed { remote_version } => remote_version.clone(),
            _ => None,
        }
    }

    /// `theirs` are the remote's entries of this key: at least the current one, the null version and that of [`Self::remote_id`].
    pub fn compare(&self, theirs: &[Entry], kind: RemoteKind, with_replicas: bool) -> Comparison {
        let is_keepstone = kind == RemoteKind::Keepstone;
        let if_absent = match self.state {
            VersionState::Excluded => return Comparison::Excluded,
            VersionState::Pending => return Comparison::Pending,
            VersionState::Failed => return Comparison::Different(DifferenceKind::Failed),
            // A plain remote orders versions by their arrival, so an older one can never be sent again.
            _ if !is_keepstone && !self.is_current => Comparison::Excluded,
            VersionState::Replica if with_replicas => Comparison::Different(DifferenceKind::MissingReplica),
            VersionState::Replica => Comparison::Excluded,
            VersionState::Completed { .. } | VersionState::Dropped => Comparison::Different(DifferenceKind::Missing),
        };
        let served = theirs.iter().find(|entry| entry.is_latest && !entry.is_marker);
        let Some(copy) = self.find_copy(theirs, kind) else {
            // A marker that hides nothing may have expired there. A Keepstone needs it in case older versions are sent again.
            let is_needless = self.object.is_none() && self.is_current && served.is_none() && !is_keepstone;
            return if is_needless { Comparison::Same(None) } else { if_absent };
        };
        let (is_equal, is_served) = match &self.object {
            None => (copy.is_marker, served.is_none()),
            Some((bytes, etag)) => (
                !copy.is_marker && copy.size == *bytes && (!is_keepstone || copy.etag == *etag),
                // A repeated request adds a duplicate to a plain remote.
                copy.is_latest || (!is_keepstone && served.is_some_and(|served| (&served.etag, served.size) == (&copy.etag, copy.size))),
            ),
        };
        match (is_equal, is_served || !self.is_current) {
            (false, _) => Comparison::Different(DifferenceKind::Differs),
            (true, false) => Comparison::Different(DifferenceKind::NotCurrent),
            (true, true) => Comparison::Same(copy.version_id.clone()),
        }
    }

    /// Whether `keepstone status` should report the key: a GET at the remote gives something else, and nothing will change that.
    pub fn is_alarming(&self, comparison: &Comparison, theirs: &[Entry], now_ms: u64) -> bool {
        let latest = theirs.iter().find(|entry| entry.is_latest);
        match comparison {
            _ if !self.is_current || (self.object.is_none() && latest.is_none_or(|entry| entry.is_marker)) => false,
            Comparison::Different(DifferenceKind::Missing | DifferenceKind::Differs) => true,
            // An archived copy is unreadable on purpose.
            Comparison::Different(DifferenceKind::Unreadable) => {
                !matches!(latest.and_then(|entry| entry.storage_class.as_deref()), Some("GLACIER" | "DEEP_ARCHIVE"))
            }
            Comparison::Different(DifferenceKind::NotCurrent) => latest.is_none_or(|entry| now_ms.abs_diff(entry.modified_ms) > SETTLED_MS),
            _ => false,
        }
    }

    fn find_copy<'a>(&self, theirs: &'a [Entry], kind: RemoteKind) -> Option<&'a Entry> {
        // MinIO keeps no versions of a key that ends in a slash.
        if kind == RemoteKind::Unversioned || (kind == RemoteKind::Plain && self.remote_id(kind).is_none()) {
            return theirs.first().filter(|_| self.is_current && matches!(self.state, VersionState::Completed { .. }));
        }
        let id = self.remote_id(kind)?;
        let named = |id: &str| theirs.iter().find(|entry| entry.version_id.as_deref() == Some(id));
        // A null version is sent under an id, but stays `null` in the cluster that it came from. Listings give whole seconds.
        named(&id)
            .or_else(|| named("null").filter(|entry| kind == RemoteKind::Keepstone && entry.modified_ms / 1000 == self.modified_ms / 1000))
    }
}

#[cfg(test)]
mod tests {
    use super::Comparison::{Different, Excluded, Same};
    use super::DifferenceKind::{Differs, Missing, MissingReplica, NotCurrent, Unreadable};
    use super::RemoteKind::{Keepstone, Plain, Unversioned};
    use super::*;

    const ID: &str = "00000000000000010000000000000002";

    /// Ids and ETags, newest first. An empty ETag makes a marker.
    fn listed(versions: &[(&str, &str)]) -> Vec<Entry> {
        let entry = |(place, (id, etag)): (usize, &(&str, &str))| Entry {
            key: "k".into(),
            version_id: Some((*id).to_owned()),
            is_latest: place == 0,
            is_marker: etag.is_empty(),
            modified_ms: 0,
            etag: (*etag).to_owned(),
            size: etag.len() as u64,
            storage_class: None,
        };
        versions.iter().enumerate().map(entry).collect()
    }

    #[test]
    fn a_remote_that_forgot_changed_or_hides_a_version_differs_and_no_other() {
        let (ranked, state) = (RankedId { name: 1, rank: 2 }, VersionState::Completed { remote_version: Some("r".into()) });
        let (id, object) = (VersionId::Ranked(ranked), Some((1, "e".into())));
        let current = LocalVersion { key: "k".into(), id, ranked, is_current: true, is_replica: false, object, modified_ms: 5, state };
        let (older, marker) = (LocalVersion { is_current: false, ..current.clone() }, LocalVersion { object: None, ..current.clone() });
        let replica = LocalVersion { state: VersionState::Replica, is_replica: true, ..current.clone() };
        let folder = LocalVersion { state: VersionState::Completed { remote_version: None }, ..current.clone() };
        let same = |id: &str| Same(Some(id.to_owned()));
        for (version, kind, theirs, expected) in [
            (&current, Keepstone, &[(ID, "e"), ("removed here", "x")][..], same(ID)),
            (&current, Keepstone, &[("other", "e")], Different(Missing)),
            (&current, Keepstone, &[(ID, "x")], Different(Differs)),
            (&current, Keepstone, &[("removed here", ""), (ID, "e")], Different(NotCurrent)),
            (&older, Keepstone, &[("newer", "x"), (ID, "e")], same(ID)),
            (&older, Keepstone, &[], Different(Missing)),
            (&marker, Keepstone, &[], Different(Missing)),
            (&replica, Keepstone, &[], Excluded),
            (&replica, Keepstone, &[("null", "e")], same("null")),
            (&replica, Keepstone, &[("removed here", "x"), (ID, "e")], Different(NotCurrent)),
            (&current, Plain, &[("duplicate", "x"), ("r", "x")], same("r")),
            (&current, Plain, &[("late", "y"), ("r", "x")], Different(NotCurrent)),
            (&current, Plain, &[], Different(Missing)),
            (&folder, Plain, &[("null", "x")], same("null")),
            (&older, Plain, &[], Excluded),
            (&marker, Plain, &[], Same(None)),
            (&marker, Plain, &[("late", "x"), ("r", "")], Different(NotCurrent)),
            (&current, Unversioned, &[("", "longer")], Different(Differs)),
            (&older, Unversioned, &[("", "longer")], Excluded),
            (&marker, Unversioned, &[("", "x")], Different(Differs)),
        ] {
            assert_eq!(version.compare(&listed(theirs), kind, false), expected, "{version:?} {kind:?} {theirs:?}");
        }
        assert_eq!(replica.compare(&[], Keepstone, true), Different(MissingReplica));
        assert_eq!([&current, &older, &marker].map(|it| it.is_alarming(&Different(Missing), &[], 5)), [true, false, false]);
        let hidden = listed(&[("newer", "x"), (ID, "e")]);
        assert_eq!([5, 2 * SETTLED_MS].map(|now_ms| current.is_alarming(&Different(NotCurrent), &hidden, now_ms)), [false, true]);
        let in_class = |class: &str| [Entry { storage_class: Some(class.into()), ..hidden[0].clone() }];
        assert_eq!(["STANDARD", "GLACIER"].map(|class| current.is_alarming(&Different(Unreadable), &in_class(class), 5)), [true, false]);
    }
}
