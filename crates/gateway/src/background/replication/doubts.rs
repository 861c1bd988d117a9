//! The versions that a plain remote may have stored without saying so. Each repeat could add another copy, which may be locked there.
//!
//! Always holds: one leader sends a version at most [`SENDS_MAX`] times in doubt. Then its task fails, and waits for an operator.

use super::destination::Destination;
use super::fault::SendFault;
use metadata::replication::{Assignment, VersionPlace};
use protocol::Version;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

const SENDS_MAX: u32 = 5;
/// Far more than a link sends at once. Only the entries of versions that were removed meanwhile add up to it.
const VERSIONS_MAX: usize = 1024;
/// How the stored reason of such a task begins.
pub(super) const IN_DOUBT: &str = "the remote may have copies of it, but has confirmed none";

/// Those of one link in one partition.
#[derive(Default)]
pub(super) struct Doubts(Mutex<BTreeMap<VersionPlace, Doubt>>);

#[derive(Default)]
struct Doubt {
    sends: u32,
    /// The ETag that follows from the parts of the last Complete.
    etag: Option<String>,
    /// The last try was answered as in an outage.
    is_refused: bool,
    /// The id of the remote's current version at the last look.
    latest_id: Option<String>,
}

impl Doubts {
    /// Count a send that may have made a copy. Fails if it was the last one allowed. `cause` says what went wrong.
    pub(super) fn count(&self, place: &VersionPlace, cause: &str) -> Result<(), SendFault> {
        let sends = self.change(place, |doubt| {
            doubt.sends += 1;
            doubt.sends
        });
        if sends < SENDS_MAX { Ok(()) } else { Err(given_up(&format!("{sends} tries; the last: {cause}"))) }
    }

    /// The remote got a whole write, and answered with a fault that usually means that it stored nothing.
    pub(super) fn note_refusal(&self, place: &VersionPlace) {
        self.change(place, |doubt| doubt.is_refused = true);
    }

    /// Call it before a write. If the last one was refused, it counts only if the remote has a new version that may be its copy. So an
    /// outage fails no version, and nothing is repeated until the remote can say.
    pub(super) async fn check_refused(&self, destination: &Destination, key: &str, assignment: &Assignment) -> Result<(), SendFault> {
        let place = &assignment.place;
        let is_refused = self.all().get(place).is_some_and(|doubt| doubt.is_refused);
        if !is_refused || !destination.is_plain() || !destination.is_versioned() {
            return Ok(());
        }
        let bytes = if let Version::Object(record) = &assignment.version { Some(record.bytes) } else { None };
        let may_be_stored = match destination.fetch_versions(key).await.map(|theirs| theirs.into_iter().next()) {
            Ok(None) => false,
            Ok(Some(latest)) => {
                let is_alike = latest.bytes() == bytes;
                self.change(place, |doubt| std::mem::replace(&mut doubt.latest_id, latest.id) != doubt.latest_id) && is_alike
            }
            Err(fault @ SendFault::Link(_)) => return Err(fault),
            Err(_) => true,
        };
        self.change(place, |doubt| doubt.is_refused = false);
        if may_be_stored { self.count(place, "it answered with an error, but may have stored the version") } else { Ok(()) }
    }

    /// A Complete is about to be sent, which would make an object with this ETag.
    pub(super) fn expect_etag(&self, place: &VersionPlace, etag: String) {
        self.change(place, |doubt| doubt.etag = Some(etag));
    }

    /// What was last given to [`Doubts::expect_etag`], if this leader has sent a Complete.
    pub(super) fn expected_etag(&self, place: &VersionPlace) -> Option<String> {
        self.all().get(place)?.etag.clone()
    }

    /// The task has ended or failed, or no try took effect.
    pub(super) fn forget(&self, place: &VersionPlace) {
        self.all().remove(place);
    }

    fn change<T>(&self, place: &VersionPlace, change: impl FnOnce(&mut Doubt) -> T) -> T {
        let mut all = self.all();
        if all.len() >= VERSIONS_MAX && !all.contains_key(place) {
            all.clear();
        }
        change(all.entry(place.clone()).or_default())
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<VersionPlace, Doubt>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// The failure that no hourly retry follows. The advice comes first, because long reasons are cut.
pub(super) fn given_up(cause: &str) -> SendFault {
    SendFault::Version(format!("{IN_DOUBT}. Check the key there; `keepstone replication resume` sends it again ({cause})"))
}

/// Whether a write that the remote got whole may have taken effect. A proxy answers 502 or 504 when the store behind it is too slow.
/// 503 does not count: it is the answer of an outage, which must fail no version. [`Doubts::check_refused`] looks after such answers.
pub(super) fn may_have_stored(error: &remote::Error) -> bool {
    matches!(error, remote::Error::Unreachable(_) | remote::Error::Malformed(_) | remote::Error::Refused { status: 500 | 502 | 504, .. })
}
