//! The access tiers of INTELLIGENT_TIERING. A version's tier says in which class's volumes the mover keeps its blobs.
//!
//! Always holds:
//! - The version's own row never changes here, so clients see no tier. Nothing is removed: a wrong time or a lost note only costs a move.
//! - Only a version that is [tiered](is_tiered) has a tier row. Without one it is in the frequent tier, and its days do not count yet.
//! - **The command decides.** A query finds rows, and the command judges each one again. So a read or a lock in between counts.
//! - A locked version enters no tier that promises less than STANDARD, and leaves such a tier in the command that locks it.
//! - A bucket's [`ColdAmounts`] equal a scan.

use consensus::RowsMut;
use protocol::lifecycle::TRANSITION_BYTES_MIN;
use protocol::{BucketId, ClassName};
use runtime::probe;
use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{Read, VersionHead, decode_head, extra_of, unreadable, write};
use crate::machine::transitions;
use crate::machine::usage::{self, Amount, BUCKETS_MAX};
use crate::{Error, Extra, Lock};

pub use crate::machine::tier_rules::{TierClock, TierRow, TierRules};

/// Most versions that one command or query names.
pub const VERSIONS_MAX: usize = 256;
/// What one query may look at, and what a row costs beside its bytes.
const WORK_BYTES: usize = 2 << 20;
const ROW_BYTES: usize = 512;

/// The versions of a bucket in the cold tiers. A disk format; a bucket without any has no row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ColdAmounts {
    /// Stored like STANDARD_IA.
    pub infrequent: Amount,
    /// Stored like GLACIER_IR.
    pub archive_instant: Amount,
}

/// A step of the search for versions whose tiers are to change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DueTiers {
    /// The keys of their rows, at most 256.
    pub rows: Vec<Vec<u8>>,
    /// Where the next step begins, if there may be more.
    pub next: Option<Vec<u8>>,
}

/// Whether reads decide where a version of this class and size is stored.
pub fn is_tiered(class: ClassName, bytes: u64) -> bool {
    class == ClassName::IntelligentTiering && bytes >= TRANSITION_BYTES_MIN
}

/// A tiered version, as its rows are.
struct TieredVersion {
    bytes: u64,
    lock: Lock,
    tier: Option<TierRow>,
}

impl TieredVersion {
    /// `None` if the version in `row` is gone, or not tiered.
    fn find(rows: &impl Read, row: &[u8]) -> Result<Option<TieredVersion>, Error> {
        let Some(value) = rows.bytes(row) else { return Ok(None) };
        let Extra { class, lock, .. } = extra_of(row, &value)?;
        match decode_head(row, &value)? {
            VersionHead::Object(head) if is_tiered(class, head.bytes) => {
                Ok(Some(TieredVersion { bytes: head.bytes, lock, tier: tier_of(rows, row)? }))
            }
            _ => Ok(None),
        }
    }

    fn after_read(&self, clock: TierClock) -> Option<TierRow> {
        let read = clock.read();
        Some(TierRow { idle_from_ms: self.tier.map_or(0, |tier| tier.idle_from_ms).max(read.idle_from_ms), ..read })
    }
}

/// Those of the versions that were `read` for which a note would change something.
pub(crate) fn unnoted(rows: &impl Read, read: Vec<Vec<u8>>, clock: TierClock) -> Result<Vec<Vec<u8>>, Error> {
    check_named(&read)?;
    let mut found = Vec::new();
    for row in read {
        if TieredVersion::find(rows, &row)?.is_some_and(|version| version.after_read(clock) != version.tier) {
            found.push(row);
        }
    }
    Ok(found)
}

/// These versions were read: they return to the frequent tier, and their days begin again.
pub(crate) fn note_reads(rows: &mut RowsMut<'_>, read: &[Vec<u8>], clock: TierClock) -> Result<(), Error> {
    change_each(rows, read, |version| version.after_read(clock))
}

/// The versions from the row `from` on whose tier rows are to change; empty: from the first.
pub(crate) fn list_due(rows: &impl Read, from: &[u8], rules: &TierRules) -> Result<DueTiers, Error> {
    let all = keys::family(if rules.is_off() { keys::TIERS } else { keys::OBJECTS });
    let (mut at, mut page, mut work, mut entered) = (from.max(&all.start[..]).to_vec(), DueTiers::default(), 0, None);
    while at < all.end
        && let Some((found, value)) = rows.first_in(&at, &all.end)
    {
        if work >= runtime::shrinkable("tier-page", WORK_BYTES, 4 * ROW_BYTES) || page.rows.len() == VERSIONS_MAX {
            page.next = Some(at);
            break;
        }
        work += ROW_BYTES + found.len() + value.len();
        let bucket = bucket_of(&found)?;
        if entered.replace(bucket) != Some(bucket) && !may_be_tiered(rows, bucket)? {
            at = keys::prefixed(found[0], bucket, "").end;
            continue;
        }
        let row = keys::in_family(keys::OBJECTS, &found);
        if TieredVersion::find(rows, &row)?.is_some_and(|version| rules.judge(version.tier, version.lock) != version.tier) {
            page.rows.push(row);
        }
        at = keys::next(&found);
    }
    Ok(page)
}

/// Give each of these versions the tier that is due.
pub(crate) fn retier(rows: &mut RowsMut<'_>, found: &[Vec<u8>], rules: &TierRules) -> Result<(), Error> {
    change_each(rows, found, |version| rules.judge(version.tier, version.lock))
}

/// The version in `row` got another lock. If that does not bind, the next walk cools it again.
pub(crate) fn note_lock(rows: &mut RowsMut<'_>, row: &[u8], lock: Lock) -> Result<(), Error> {
    let warmed = |tier: TierRow| if may_bind(lock) && tier.is_weaker { TierRow { cold: None, is_weaker: false, ..tier } } else { tier };
    change_each(rows, &[row.to_vec()], |version| version.tier.map(warmed))
}

/// The version in `row`, of `class` and `bytes`, is removed or gets another class.
pub(crate) fn forget(rows: &mut RowsMut<'_>, row: &[u8], class: ClassName, bytes: u64) -> Result<(), Error> {
    if !is_tiered(class, bytes) {
        return Ok(());
    }
    let present = tier_of(rows, row)?;
    store(rows, row, bytes, present, None)
}

/// The class that the version in `row` is stored like, if it is in a cold tier.
pub(crate) fn cold_class(rows: &impl Read, row: &[u8]) -> Result<Option<ClassName>, Error> {
    Ok(if row.first() == Some(&keys::OBJECTS) { tier_of(rows, row)?.and_then(|tier| tier.cold) } else { None })
}

/// The same for the mover. A class may have joined `weaker` since the last walk, and locked bytes must not be re-encoded into it.
pub(crate) fn target_class(rows: &impl Read, row: &[u8], weaker: &[ClassName]) -> Result<Option<ClassName>, Error> {
    let cold = cold_class(rows, row)?;
    if !cold.is_some_and(|class| weaker.contains(&class)) {
        return Ok(cold);
    }
    let is_unjudged = |version: TieredVersion| may_bind(version.lock) && version.tier.is_some_and(|tier| !tier.is_weaker);
    Ok(if TieredVersion::find(rows, row)?.is_some_and(is_unjudged) { None } else { cold })
}

/// What each of `buckets` has in the cold tiers.
pub(crate) fn of_buckets(rows: &impl Read, buckets: &[BucketId]) -> Result<Vec<ColdAmounts>, Error> {
    if buckets.len() > BUCKETS_MAX {
        return Err(malformed("the tiers of more than 1000 buckets"));
    }
    buckets.iter().map(|bucket| Ok(rows.row(&keys::cold_amounts(*bucket))?.unwrap_or_default())).collect()
}

fn change_each(rows: &mut RowsMut<'_>, named: &[Vec<u8>], judge: impl Fn(&TieredVersion) -> Option<TierRow>) -> Result<(), Error> {
    check_named(named)?;
    for row in named {
        let Some(version) = TieredVersion::find(rows, row)? else { continue };
        let next = judge(&version);
        store(rows, row, version.bytes, version.tier, next)?;
        let [from, to] = [version.tier, next].map(|tier| tier.and_then(|tier| tier.cold));
        if from != to {
            probe!("version-changed-its-tier");
            transitions::count_one(rows)?;
        }
    }
    Ok(())
}

/// Replace the tier row `from` of the version in `row`, and keep its bucket's counts.
fn store(rows: &mut RowsMut<'_>, row: &[u8], bytes: u64, from: Option<TierRow>, to: Option<TierRow>) -> Result<(), Error> {
    match to {
        _ if from == to => {}
        Some(tier) => write(rows, &keys::tier(row), &tier),
        None => rows.remove(&keys::tier(row)),
    }
    let [from, to] = [from, to].map(|tier| tier.and_then(|tier| tier.cold));
    if from == to {
        return Ok(());
    }
    let (key, own) = (keys::cold_amounts(bucket_of(row)?), Amount { objects: 1, bytes });
    let mut amounts: ColdAmounts = rows.row(&key)?.unwrap_or_default();
    if let Some(amount) = from.map(|class| amounts.of(class)) {
        *amount = amount.saturating_sub(own);
    }
    if let Some(class) = to {
        *amounts.of(class) += own;
    }
    if amounts == ColdAmounts::default() {
        rows.remove(&key);
    } else {
        write(rows, &key, &amounts);
    }
    Ok(())
}

/// Without a time, a retention that has ended counts too.
fn may_bind(lock: Lock) -> bool {
    lock.hold == Some(true) || lock.retention.is_some()
}

fn tier_of(rows: &impl Read, row: &[u8]) -> Result<Option<TierRow>, Error> {
    rows.row(&keys::tier(row))
}

fn bucket_of(row: &[u8]) -> Result<BucketId, Error> {
    keys::bucket_in(row).ok_or_else(|| unreadable(row, "its key names no bucket"))
}

/// False if the bucket's counts show that no version has the class.
fn may_be_tiered(rows: &impl Read, bucket: BucketId) -> Result<bool, Error> {
    let counts = usage::of_buckets(rows, &[bucket])?;
    Ok(counts.iter().any(|counts| counts.is_partial || counts.breakdown.classes.contains_key(&ClassName::IntelligentTiering)))
}

fn check_named(named: &[Vec<u8>]) -> Result<(), Error> {
    let is_sound = named.len() <= VERSIONS_MAX && named.iter().all(|row| row.first() == Some(&keys::OBJECTS));
    is_sound.ok_or_else(|| malformed("tiers are asked and changed for at most 256 versions"))
}

impl ColdAmounts {
    pub(crate) fn of(&mut self, class: ClassName) -> &mut Amount {
        if class == ClassName::GlacierIr { &mut self.archive_instant } else { &mut self.infrequent }
    }
}

impl AddAssign<&ColdAmounts> for ColdAmounts {
    fn add_assign(&mut self, other: &ColdAmounts) {
        self.infrequent += other.infrequent;
        self.archive_instant += other.archive_instant;
    }
}
