//! Goes through all keys of a bucket, many at once, and through the versions of each oldest first.
//!
//! Always holds: a version is deleted only if a second question to the source confirms that it is gone.

use super::compare::compare;
use super::copy::{confirmed, copy};
use super::gap::ImportGap;
use super::merge::MergedListing;
use super::obstacle::{Attempt, ImportObstacle, retry};
use super::pass::BucketPass;
use super::plan::{Counterpart, KeyPlan};
use super::report::{BucketReport, FindingKind};
use super::second_listing::SecondListing;
use super::source_count::ListedCounts;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use metadata::BucketRef;
use runtime::task::spawn;
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// No further key is begun while those under way have more versions than this.
const HELD_VERSIONS_MAX: usize = 100_000;
/// Not the 1,000 of the copy. So the digests differ if the source skips entries between its pages.
const COMPARED_PAGE_ENTRIES: u16 = 997;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ImportStage {
    Copy,
    Delete,
    Compare,
}

/// What the listings showed.
pub(super) struct WalkSummary {
    /// Of the entries in the source's listing, whatever their order.
    pub digest: u128,
    pub listed: ListedCounts,
    /// Only a comparison has one.
    pub second: Option<SecondListing>,
    /// Versions here that no import wrote.
    pub own: u64,
    /// Versions of the source that are here.
    pub present: u64,
}

/// `bucket` is the one here, if it exists. The walk begins again, with sorted listings, if the source's keys are out of order.
pub(super) async fn walk(
    pass: &Arc<BucketPass>,
    metadata: &metadata::Client,
    bucket: Option<&BucketRef>,
    stage: ImportStage,
) -> Attempt<WalkSummary> {
    let before = pass.log.report();
    loop {
        let listing = pass.source.listing("");
        let listing = if stage == ImportStage::Compare { listing.with_page_entries(COMPARED_PAGE_ENTRIES) } else { listing };
        match walk_once(pass, MergedListing::new(listing, metadata.clone(), bucket.cloned()), stage).await {
            Err(ImportObstacle::Source(error)) if error.is_disorder() && pass.source.sort_more(stage == ImportStage::Compare) => {
                let report = &mut pass.log.state().report;
                let BucketReport { updated, deleted, left_out, failed, .. } = *report;
                *report = BucketReport { updated, deleted, left_out, failed, ..before.clone() };
            }
            result => return result,
        }
    }
}

async fn walk_once(pass: &Arc<BucketPass>, mut listing: MergedListing, stage: ImportStage) -> Attempt<WalkSummary> {
    let (mut digest, mut listed, mut own, mut present) = (0u128, ListedCounts::default(), 0, 0);
    let mut second = (stage == ImportStage::Compare).then(|| SecondListing::new(pass.source.second_listing()));
    let (mut running, mut held) = (FuturesUnordered::new(), 0);
    while let Some(plan) = listing.next(&pass.source).await? {
        if let Some(second) = &mut second {
            let current = plan.versions.last().map(|(entry, _)| entry).filter(|entry| !entry.is_marker);
            second.advance(Some(&plan.key), current).await?;
        }
        listed.keys += u64::from(!plan.versions.is_empty());
        for (entry, counterpart) in &plan.versions {
            let hash = Sha256::digest(protocol::wire::encode(&(&entry.key, &entry.version_id, &entry.etag, entry.modified_ms)));
            digest = digest.wrapping_add(u128::from_le_bytes(hash[..16].try_into().expect("a hash has 32 bytes")));
            listed.versions += u64::from(!entry.is_marker);
            present += u64::from(matches!(counterpart, Counterpart::Present(_)));
            // Without these rights, the source would leave the locks out of its answers and not say so.
            if pass.source.has_lock && !entry.is_marker && pass.log.is_first("locks") {
                pass.source.subresource("retention", Some(entry)).await?;
                pass.source.subresource("legal-hold", Some(entry)).await?;
            }
        }
        let (for_task, versions) = (pass.clone(), plan.versions.len() + plan.gone.len());
        (own, held) = (own + plan.own, held + versions);
        running.push(spawn(async move {
            match stage {
                ImportStage::Copy => Box::pin(copy_key(&for_task, &plan)).await,
                ImportStage::Delete => Box::pin(delete_gone(&for_task, &plan)).await,
                ImportStage::Compare => Box::pin(compare_key(&for_task, &plan)).await,
            }
            .map(|()| versions)
        }));
        while running.len() >= pass.options.parallel.get().into() || held > HELD_VERSIONS_MAX {
            held -= running.next().await.expect("one is running")?;
        }
    }
    while running.next().await.transpose()?.is_some() {}
    if let Some(second) = &mut second {
        second.advance(None, None).await?;
    }
    Ok(WalkSummary { digest, listed, second, own, present })
}

async fn copy_key(pass: &BucketPass, plan: &KeyPlan) -> Attempt<()> {
    let is_finished = pass.log.state().report.finished;
    pass.log.state().report.gone_from_source += plan.gone.len() as u64;
    for (entry, counterpart) in &plan.versions {
        match counterpart {
            Counterpart::Present(_) => pass.log.state().report.present += 1,
            Counterpart::Superseded => pass.log.leave_out(Some(entry), "it would replace or hide what a client has written here"),
            Counterpart::Missing(_) if is_finished => {
                let why = "it is missing here, and the import is finished: unless it was deleted on purpose, copy it with any client";
                pass.log.leave_out(Some(entry), why);
            }
            Counterpart::Missing(id) => {
                let mut result = copy(pass, entry, *id).await;
                if pass.options.dry_run && pass.options.verify {
                    result = result.and(Err(ImportObstacle::failed("it is missing here")));
                }
                pass.log.settle(&plan.key, entry.version_id.as_deref(), result)?;
            }
        }
    }
    Ok(())
}

async fn delete_gone(pass: &BucketPass, plan: &KeyPlan) -> Attempt<()> {
    if plan.gone.is_empty() {
        return Ok(());
    }
    let gone = match pass.source.versions_now(&plan.key).await {
        Ok(versions) => KeyPlan::new(plan.key.clone(), versions, &plan.gone, 0).gone,
        Err(obstacle) => return pass.log.settle(&plan.key, None, Err(obstacle)),
    };
    for version in gone {
        let (header, id) = (version.header(), version.header().version_id());
        let delete = || pass.destination.delete_object(&plan.key, Some(&id), header.to_headers()).map_err(ImportObstacle::Here);
        let result = if pass.options.dry_run { Ok(()) } else { retry(delete).await.and_then(|written| confirmed(&header, &written)) };
        if result.is_err() {
            // Removing a newer marker would now uncover this version.
            return pass.log.settle(&plan.key, Some(&id), result);
        }
        pass.log.note(FindingKind::Deleted, Some(&plan.key), Some(&id), "the source no longer has it");
    }
    Ok(())
}

async fn compare_key(pass: &BucketPass, plan: &KeyPlan) -> Attempt<()> {
    if plan.is_stale {
        let remedy = if plan.gone.is_empty() { "run another pass, or write or delete the key here" } else { "run a pass with --delete" };
        pass.log.note(FindingKind::Failed, Some(&plan.key), None, &format!("its current version here is not the source's: {remedy}"));
    }
    if plan.is_overwritten {
        let why = "a client has written or deleted it here, so readers get something else than at the source";
        pass.gap(ImportGap::WrittenHere, Some(&plan.key), &format!("{why}. If the source is right, delete what the client wrote"));
    }
    for (entry, counterpart) in &plan.versions {
        if let Counterpart::Present(held) = counterpart {
            pass.log.settle(&plan.key, entry.version_id.as_deref(), compare(pass, entry, held).await)?;
        }
    }
    Ok(())
}
