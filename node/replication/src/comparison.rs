//! Decides, without I/O, whether a remote has a version as it should.
//!
//! Always holds: what the queue says of a version excuses nothing. One that an enabled rule selects is the same on both sides, or has a
//! gap, unless a lifecycle explains its absence, or it is a replica, or a plain remote cannot take it below a newer one.

use super::gap::GapKind;
use super::remote_rules::RemoteRules;
use keys::remotes::RemoteKind;
use metadata::replication::VersionState;
use metadata::{Lock, LockMode, Retention, VersionSource};
use protocol::record::Headers;
use protocol::{RankedId, VersionId};
use remote::Entry;

/// S3 refuses the requests of a client whose clock is further off.
const CLOCK_ERROR_MS: u64 = 900_000;

/// What holds for all versions of one verification.
pub(crate) struct LinkFacts {
    pub kind: RemoteKind,
    pub with_replicas: bool,
    /// When a partition of the bucket was last restored or recovered. This and the next two count milliseconds since 1970.
    pub restored_ms: Option<u64>,
    pub now_ms: u64,
    /// When the link was first seen. A copy may have arrived as late as that, however old its version is.
    pub since_ms: u64,
    pub remote_rules: RemoteRules,
    pub accepted: Vec<GapKind>,
}

/// A version or delete marker of this cluster.
#[derive(Clone, Debug)]
pub(crate) struct LocalVersion {
    pub key: String,
    pub id: VersionId,
    /// Its id at another Keepstone.
    pub ranked: RankedId,
    pub is_current: bool,
    pub source: VersionSource,
    /// Size in bytes, and ETag. `None` for a marker.
    pub object: Option<(u64, String)>,
    pub modified_ms: u64,
    /// The time of the next newer version.
    pub replaced_ms: Option<u64>,
    pub state: VersionState,
    /// An enabled rule has a prefix of its key.
    pub is_covered: bool,
    /// An enabled rule also matches its tags, or sends markers.
    pub is_selected: bool,
    pub details: VersionDetails,
}

/// What no listing shows.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct VersionDetails {
    /// Sorted.
    pub tags: Vec<(String, String)>,
    pub lock: Lock,
    pub is_encrypted: bool,
    /// Only of a version here.
    pub headers: Headers,
}

/// How one version stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Comparison {
    /// The remote need not have it.
    Excluded,
    /// It is a marker of this side's lifecycle, or an older version that the remote's has removed.
    Expired,
    Same,
    Different(GapKind),
}

impl LinkFacts {
    /// Whether a restore may be the reason that this cluster lacks `entry`.
    pub(crate) fn may_have_lost(&self, entry: &Entry) -> bool {
        self.restored_ms.is_some_and(|restored_ms| entry.modified_ms <= restored_ms.saturating_add(CLOCK_ERROR_MS))
    }

    /// Whether the remote's current version is none of a key's `versions`, and may be one that a restore has lost.
    pub(crate) fn serves_lost_version(&self, versions: &[LocalVersion], theirs: &[Entry]) -> bool {
        let Some(latest) = latest(theirs).filter(|latest| self.may_have_lost(latest)) else { return false };
        let content = (!latest.is_marker).then(|| (latest.size, latest.etag.clone()));
        !versions.iter().any(|it| if it.remote_id(self.kind).is_some() { it.is_named_by(latest, self.kind) } else { it.object == content })
    }

    /// How the tags and the lock of a copy differ: if possible, in a way that is not accepted.
    /// A retention that has ended counts as none.
    pub(crate) fn compare_details(&self, ours: &VersionDetails, theirs: &VersionDetails) -> Option<GapKind> {
        // Some stores keep whole seconds.
        let covers = |one: Retention, other: Retention| {
            one.until_ms.saturating_add(1000) > other.until_ms && (one.mode == other.mode || one.mode == LockMode::Compliance)
        };
        let includes = |one: Lock, other: Lock| {
            let binding = other.retention.filter(|retention| retention.until_ms > self.now_ms);
            (one.hold == Some(true) || other.hold != Some(true))
                && binding.is_none_or(|it| one.retention.is_some_and(|own| covers(own, it)))
        };
        let is_default = self.remote_rules.has_default_retention && ours.lock.retention.is_none();
        let chosen = Lock { retention: theirs.lock.retention.filter(|_| !is_default), ..theirs.lock };
        let gaps = [
            (GapKind::WeakerLock, !includes(theirs.lock, ours.lock)),
            (GapKind::Tags, ours.tags != theirs.tags),
            (GapKind::StrongerLock, !includes(ours.lock, chosen)),
        ];
        gaps.into_iter().filter_map(|(kind, is_open)| is_open.then_some(kind)).min_by_key(|kind| self.accepted.contains(kind))
    }
}

/// The remote's current version or marker.
pub(crate) fn latest(theirs: &[Entry]) -> Option<&Entry> {
    theirs.iter().find(|entry| entry.is_latest)
}

impl LocalVersion {
    /// The id that the remote lists it under, as far as is known.
    pub(crate) fn remote_id(&self, kind: RemoteKind) -> Option<String> {
        match &self.state {
            _ if kind == RemoteKind::Keepstone => Some(self.ranked.to_string()),
            VersionState::Completed { remote_version } => remote_version.clone(),
            _ => None,
        }
    }

    /// Whether a plain remote got it and should have it, but could not take it again.
    pub(crate) fn is_older_and_sent(&self, kind: RemoteKind) -> bool {
        kind == RemoteKind::Plain && self.remote_id(kind).is_some() && self.is_selected && !self.is_current
    }

    /// Whether it is this cluster's own, and the link has never had a task for it.
    pub(crate) fn was_never_queued(&self) -> bool {
        self.state == VersionState::Excluded && matches!(self.source, VersionSource::Client | VersionSource::Import)
    }

    /// What the listings say. `theirs` are the remote's entries of this key: at least the current one, the null version and its copy.
    pub(crate) fn compare(&self, theirs: &[Entry], facts: &LinkFacts) -> Comparison {
        let is_keepstone = facts.kind == RemoteKind::Keepstone;
        let served = latest(theirs).filter(|entry| !entry.is_marker);
        let is_due = |since_ms: u64| {
            let (modified_ms, replaced_ms) = (self.modified_ms.max(since_ms), self.replaced_ms.map(|at_ms| at_ms.max(since_ms)));
            facts.remote_rules.may_have_expired(&self.key, modified_ms, replaced_ms, facts.now_ms)
        };
        // A plain remote never got a dropped version.
        let has_expired = is_due(facts.since_ms) && (is_keepstone || self.state != VersionState::Dropped);
        let if_absent = match self.state {
            VersionState::Pending => return Comparison::Different(GapKind::Pending),
            VersionState::Failed => return Comparison::Different(GapKind::Failed),
            _ if !self.is_covered => return Comparison::Excluded,
            _ if self.source == VersionSource::Expiry => {
                let id = served.filter(|_| is_keepstone).and_then(|entry| RankedId::parse(entry.version_id.as_deref()?));
                let is_overtaken = self.is_current && id.is_some_and(|id| id > self.ranked);
                return if is_overtaken { Comparison::Different(GapKind::NotCurrent) } else { Comparison::Expired };
            }
            VersionState::Excluded if !self.is_selected => return Comparison::Excluded,
            // A plain remote orders versions by their arrival, so an older one can never be sent again.
            _ if !self.is_selected || (!is_keepstone && !self.is_current) => Comparison::Excluded,
            VersionState::Excluded if self.was_never_queued() => Comparison::Different(GapKind::Unsent),
            VersionState::Excluded | VersionState::Replica if facts.with_replicas => Comparison::Different(GapKind::MissingReplica),
            VersionState::Excluded | VersionState::Replica => Comparison::Excluded,
            _ if has_expired && !self.is_current => Comparison::Expired,
            _ if has_expired && served.is_none() => Comparison::Different(GapKind::ExpiredAtRemote),
            VersionState::Completed { .. } | VersionState::Dropped => Comparison::Different(GapKind::Missing),
        };
        let Some(copy) = self.find_copy(theirs, facts.kind) else {
            // A marker that hides nothing may have expired there. A Keepstone needs it in case older versions are sent again.
            let is_needless = self.object.is_none() && self.is_current && served.is_none() && !is_keepstone;
            return if is_needless { Comparison::Same } else { if_absent };
        };
        let (is_equal, is_served) = match &self.object {
            None => (copy.is_marker, served.is_none()),
            Some((bytes, etag)) => (!copy.is_marker && copy.size == *bytes && (!is_keepstone || copy.etag == *etag), copy.is_latest),
        };
        match (is_equal, is_served || !self.is_current) {
            (false, _) if !is_keepstone && !matches!(self.state, VersionState::Completed { .. }) => if_absent,
            (false, _) => Comparison::Different(GapKind::Differs),
            (true, false) if is_due(copy.modified_ms) && served.is_none() => Comparison::Different(GapKind::ExpiredAtRemote),
            (true, false) => Comparison::Different(GapKind::NotCurrent),
            (true, true) => Comparison::Same,
        }
    }

    /// The entry that a client of the remote gets in its place. If no id leads there, it is the current one, whatever its content.
    pub(crate) fn find_copy<'a>(&self, theirs: &'a [Entry], kind: RemoteKind) -> Option<&'a Entry> {
        // Also if it was sent: MinIO keeps no versions of a key that ends in a slash.
        if kind == RemoteKind::Unversioned || self.remote_id(kind).is_none() {
            return latest(theirs).filter(|_| self.is_current);
        }
        let copy =
            theirs.iter().filter(|entry| self.is_named_by(entry, kind)).min_by_key(|entry| entry.version_id.as_deref() == Some("null"))?;
        // A repeated request adds a duplicate to a plain remote.
        let is_duplicate = |entry: &&Entry| (entry.is_marker, &entry.etag, entry.size) == (copy.is_marker, &copy.etag, copy.size);
        latest(theirs).filter(|_| self.is_current && kind == RemoteKind::Plain).filter(is_duplicate).or(Some(copy))
    }

    fn is_named_by(&self, entry: &Entry, kind: RemoteKind) -> bool {
        match entry.version_id.as_deref() {
            None => false,
            // A null version is sent under an id, but stays `null` in the cluster that it came from. Listings give whole seconds.
            Some("null") if kind == RemoteKind::Keepstone => {
                let may_be_null = self.ranked.is_old() || self.source != VersionSource::Client;
                may_be_null && entry.modified_ms / 1000 == self.modified_ms / 1000
            }
            // An imported version may be listed under its id in the store that it came from.
            Some(id) if kind == RemoteKind::Keepstone && metadata::alias_of(id) == self.ranked.name => true,
            Some(id) => self.remote_id(kind).as_deref() == Some(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Comparison::{Different, Excluded, Expired, Same};
    use super::GapKind::{Differs, ExpiredAtRemote, Missing, MissingReplica, NotCurrent, Pending, StrongerLock, Tags, Unsent, WeakerLock};
    use super::RemoteKind::{Keepstone, Plain, Unversioned};
    use super::*;
    use remote::Element;

    const ID: &str = "00000000000000010000000000000002";
    const LATER: &str = "00000000000000010000000000000003";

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

    fn facts(kind: RemoteKind) -> LinkFacts {
        let (remote_rules, accepted) = (RemoteRules::default(), Vec::new());
        LinkFacts { kind, with_replicas: false, restored_ms: None, now_ms: 1 << 40, since_ms: 0, remote_rules, accepted }
    }

    fn sent() -> LocalVersion {
        let ranked = RankedId { name: 1, rank: 2 };
        LocalVersion {
            key: "k".into(),
            id: VersionId::Ranked(ranked),
            ranked,
            is_current: true,
            source: VersionSource::Client,
            object: Some((1, "e".into())),
            modified_ms: 5,
            replaced_ms: None,
            state: VersionState::Completed { remote_version: Some("r".into()) },
            is_covered: true,
            is_selected: true,
            details: VersionDetails::default(),
        }
    }

    #[test]
    fn a_remote_that_lacks_changed_or_hides_a_selected_version_differs_and_no_other() {
        let (current, older, marker) = (sent(), LocalVersion { is_current: false, ..sent() }, LocalVersion { object: None, ..sent() });
        let replica = LocalVersion { state: VersionState::Replica, source: VersionSource::Replication, ..sent() };
        let folder = LocalVersion { state: VersionState::Completed { remote_version: None }, ..sent() };
        let unsent = LocalVersion { state: VersionState::Excluded, ..sent() };
        let (deletion, unselected) =
            (LocalVersion { object: None, ..unsent.clone() }, LocalVersion { is_selected: false, ..unsent.clone() });
        let expiry = LocalVersion { source: VersionSource::Expiry, ..deletion.clone() };
        for (version, kind, theirs, expected) in [
            (&current, Keepstone, &[(ID, "e"), ("removed here", "x")][..], Same),
            (&current, Keepstone, &[("other", "e")], Different(Missing)),
            (&current, Keepstone, &[(ID, "x")], Different(Differs)),
            (&current, Keepstone, &[("removed here", ""), (ID, "e")], Different(NotCurrent)),
            (&older, Keepstone, &[("newer", "x"), (ID, "e")], Same),
            (&older, Keepstone, &[], Different(Missing)),
            (&marker, Keepstone, &[], Different(Missing)),
            (&replica, Keepstone, &[], Excluded),
            (&replica, Keepstone, &[("null", "e")], Same),
            (&replica, Keepstone, &[("removed here", "x"), (ID, "e")], Different(NotCurrent)),
            (&unsent, Keepstone, &[("older", "x")], Different(Unsent)),
            (&unsent, Keepstone, &[(ID, "e")], Same),
            (&unselected, Keepstone, &[], Excluded),
            (&expiry, Keepstone, &[("older", "x")], Expired),
            (&expiry, Keepstone, &[(LATER, "x")], Different(NotCurrent)),
            (&LocalVersion { is_covered: false, ..sent() }, Keepstone, &[], Excluded),
            (&LocalVersion { state: VersionState::Pending, ..sent() }, Keepstone, &[], Different(Pending)),
            (&current, Plain, &[("duplicate", "x"), ("r", "x")], Same),
            (&current, Plain, &[("late", "y"), ("r", "x")], Different(NotCurrent)),
            (&current, Plain, &[], Different(Missing)),
            (&folder, Plain, &[("null", "x")], Same),
            (&older, Plain, &[], Excluded),
            (&marker, Plain, &[], Same),
            (&marker, Plain, &[("late", "x"), ("r", "")], Different(NotCurrent)),
            (&unsent, Plain, &[("older", "longer")], Different(Unsent)),
            (&deletion, Plain, &[("older", "x")], Different(Unsent)),
            (&deletion, Plain, &[], Same),
            (&current, Unversioned, &[("", "longer")], Different(Differs)),
            (&older, Unversioned, &[("", "longer")], Excluded),
            (&marker, Unversioned, &[("", "x")], Different(Differs)),
        ] {
            assert_eq!(version.compare(&listed(theirs), &facts(kind)), expected, "{version:?} {kind:?} {theirs:?}");
        }
        assert_eq!(replica.compare(&[], &LinkFacts { with_replicas: true, ..facts(Keepstone) }), Different(MissingReplica));
    }

    #[test]
    fn an_older_version_is_missed_only_at_a_plain_remote_that_got_it() {
        let older = || LocalVersion { is_current: false, ..sent() };
        assert_eq!([Plain, Keepstone, Unversioned].map(|kind| older().is_older_and_sent(kind)), [true, false, false]);
        for other in [sent(), LocalVersion { is_selected: false, ..older() }, LocalVersion { state: VersionState::Dropped, ..older() }] {
            assert!(!other.is_older_and_sent(Plain), "{other:?}");
        }
    }

    #[test]
    fn the_remotes_lifecycle_explains_only_what_was_sent() {
        let rule = "<L><Rule><Status>Enabled</Status><Expiration><Days>1</Days></Expiration>\
            <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></L>";
        let facts =
            LinkFacts { remote_rules: RemoteRules::of(&Element::parse(rule.as_bytes()).unwrap(), &Element::default()), ..facts(Keepstone) };
        let older = LocalVersion { is_current: false, replaced_ms: Some(6), ..sent() };
        assert_eq!(older.compare(&[], &facts), Expired);
        assert_eq!(LocalVersion { state: VersionState::Excluded, ..older }.compare(&[], &facts), Different(Unsent));
        assert_eq!(sent().compare(&listed(&[("expiry", ""), (ID, "e")]), &facts), Different(ExpiredAtRemote));
        assert_eq!(sent().compare(&listed(&[(LATER, "x"), (ID, "e")]), &facts), Different(NotCurrent));
        assert_eq!(sent().compare(&[], &facts), Different(ExpiredAtRemote));
        assert_eq!(sent().compare(&[], &LinkFacts { since_ms: facts.now_ms, ..facts }), Different(Missing));
    }

    #[test]
    fn only_after_a_restore_a_stranger_at_the_remote_may_be_a_lost_version() {
        let ours = [LocalVersion { state: VersionState::Pending, ..sent() }, LocalVersion { object: Some((1, "o".into())), ..sent() }];
        let restored = LinkFacts { restored_ms: Some(9), ..facts(Plain) };
        let lost = [("r", "o"), ("s", "e"), ("s", "x"), ("s", "")].map(|entry| restored.serves_lost_version(&ours, &listed(&[entry])));
        assert_eq!(lost, [false, false, true, true]);
        assert!(!facts(Plain).serves_lost_version(&ours, &listed(&[("s", "x")])));
    }

    #[test]
    fn tags_and_binding_locks_must_agree_in_both_directions() {
        let (facts, none) = (facts(Plain), VersionDetails::default());
        let kept =
            |mode, until_ms| VersionDetails { lock: Lock { retention: Some(Retention { mode, until_ms }), hold: None }, ..none.clone() };
        let held = |is_on| VersionDetails { lock: Lock { retention: None, hold: Some(is_on) }, ..none.clone() };
        let (later, strict) = (facts.now_ms + 5_000, LockMode::Compliance);
        for (ours, theirs, expected) in [
            (kept(strict, later + 999), kept(strict, later), None),
            (kept(strict, later + 1000), kept(strict, later), Some(WeakerLock)),
            (kept(strict, later), kept(LockMode::Governance, later), Some(WeakerLock)),
            (kept(strict, 5), held(false), None),
            (held(true), none.clone(), Some(WeakerLock)),
            (held(false), held(true), Some(StrongerLock)),
            (none.clone(), kept(strict, later), Some(StrongerLock)),
            (VersionDetails { tags: vec![("a".into(), "b".into())], ..none.clone() }, none.clone(), Some(Tags)),
        ] {
            assert_eq!(facts.compare_details(&ours, &theirs), expected, "{ours:?} {theirs:?}");
        }
        let both = VersionDetails { tags: vec![("a".into(), "b".into())], ..held(true) };
        assert_eq!(LinkFacts { accepted: vec![WeakerLock], ..self::facts(Plain) }.compare_details(&both, &none), Some(Tags));
        let default = Element::parse(b"<L><Rule><DefaultRetention/></Rule></L>").unwrap();
        let facts = LinkFacts { remote_rules: RemoteRules::of(&Element::default(), &default), ..facts };
        assert_eq!(facts.compare_details(&none, &kept(strict, later)), None);
    }
}
