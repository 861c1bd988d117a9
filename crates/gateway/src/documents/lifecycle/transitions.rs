//! The transitions of a lifecycle rule. S3's minimum stays in a class follow from its prices, and are not demanded.

use super::{midnight_ms, newer_versions, signed};
use crate::error::details::malformed;
use protocol::ClassName;
use protocol::lifecycle::TransitionTime::{self, At, Days, Noncurrent};
use protocol::lifecycle::{Expiration, NoncurrentExpiration, Transition};
use s3s::dto::{self, NoncurrentVersionTransition, NoncurrentVersionTransitionList, TransitionList, TransitionStorageClass};
use s3s::{S3Result, s3_error};

/// Those of current versions first.
pub(super) fn of_document(
    current: Option<TransitionList>,
    noncurrent: Option<NoncurrentVersionTransitionList>,
) -> S3Result<Vec<Transition>> {
    let current = current.into_iter().flatten().map(|given| match (given.days, given.date) {
        (Some(count), None) => transition(given.storage_class, Days(days(count)?)),
        (None, Some(date)) => transition(given.storage_class, At(midnight_ms(date)?)),
        _ => Err(malformed("Transition needs exactly one of Days and Date")),
    });
    let noncurrent = noncurrent.into_iter().flatten().map(|given| {
        let days = days(given.noncurrent_days.ok_or_else(|| malformed("NoncurrentVersionTransition needs NoncurrentDays"))?)?;
        transition(given.storage_class, Noncurrent { days, newer: newer_versions(given.newer_noncurrent_versions)? })
    });
    current.chain(noncurrent).collect()
}

fn transition(class: Option<TransitionStorageClass>, due: TransitionTime) -> S3Result<Transition> {
    match crate::values::class::parse(class.ok_or_else(|| malformed("a transition needs a StorageClass"))?.as_str())? {
        class @ (ClassName::Standard | ClassName::ReducedRedundancy) => {
            Err(s3_error!(InvalidStorageClass, "No transition leads to {class}. Copy an object to give it that class."))
        }
        class => Ok(Transition { class, due }),
    }
}

fn days(count: i32) -> S3Result<u32> {
    u32::try_from(count).map_err(|_| s3_error!(InvalidArgument, "The days of a transition must not be negative"))
}

/// Refuses a transition that another action of its rule would always come before. Such a rule may delete what it seems to archive.
pub(super) fn check_order(all: &[Transition], expiration: Option<Expiration>, noncurrent: Option<NoncurrentExpiration>) -> S3Result<()> {
    let expiration = expiration.and_then(|expiration| match expiration {
        Expiration::Days(days) => Some(Days(days)),
        Expiration::At(time_ms) => Some(At(time_ms)),
        Expiration::Markers(_) => None,
    });
    let ends = [expiration, noncurrent.map(|NoncurrentExpiration { days, newer }| Noncurrent { days, newer })];
    // Classes are few, so a long list fails within its first entries.
    for (index, one) in all.iter().enumerate() {
        for end in ends.into_iter().flatten() {
            if is_no_later(end, one.due)? {
                return Err(s3_error!(InvalidArgument, "The expiration must come later than the transition to {}", one.class));
            }
        }
        for other in all[..index].iter().filter(|other| matches!(other.due, Noncurrent { .. }) == matches!(one.due, Noncurrent { .. })) {
            let (warm, cold) = if one.class < other.class { (one, other) } else { (other, one) };
            if warm.class == cold.class {
                return Err(s3_error!(InvalidRequest, "'StorageClass' must be different for the transitions of a rule"));
            }
            if is_no_later(cold.due, warm.due)? {
                return Err(s3_error!(InvalidArgument, "The transition to {} must come later than that to {}", cold.class, warm.class));
            }
        }
    }
    Ok(())
}

/// Whether `one` is due whenever `other` is.
fn is_no_later(one: TransitionTime, other: TransitionTime) -> S3Result<bool> {
    match (one, other) {
        (Days(one), Days(other)) => Ok(one <= other),
        (At(one), At(other)) => Ok(one <= other),
        (Noncurrent { days, newer }, Noncurrent { days: other_days, newer: other_newer }) => Ok(days <= other_days && newer <= other_newer),
        (Noncurrent { .. }, _) | (_, Noncurrent { .. }) => Ok(false),
        _ => Err(s3_error!(InvalidRequest, "Found mixed 'Date' and 'Days' based Expiration and Transition actions in a rule")),
    }
}

/// The inverse of [`of_document`].
pub(super) fn to_document(all: &[Transition]) -> (Option<TransitionList>, Option<NoncurrentVersionTransitionList>) {
    let (mut current, mut noncurrent) = (Vec::new(), Vec::new());
    for Transition { class, due } in all {
        let storage_class = Some(TransitionStorageClass::from_static(class.as_str()));
        match *due {
            Days(days) => current.push(dto::Transition { days: Some(signed(days)), date: None, storage_class }),
            At(ms) => current.push(dto::Transition { days: None, date: Some(crate::values::time::timestamp(ms)), storage_class }),
            Noncurrent { days, newer } => noncurrent.push(NoncurrentVersionTransition {
                noncurrent_days: Some(signed(days)),
                newer_noncurrent_versions: (newer > 0).then(|| signed(newer)),
                storage_class,
            }),
        }
    }
    ((!current.is_empty()).then_some(current), (!noncurrent.is_empty()).then_some(noncurrent))
}
