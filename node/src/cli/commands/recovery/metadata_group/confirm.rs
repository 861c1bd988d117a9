//! `keepstone metadata-group confirm`: says what a confirmation of losses would delete, and gives it.

use crate::cli::commands::recovery::lost_objects::BucketNames;
use crate::cli::flags::preview::{PreviewFlags, apply_help, preview_help};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use node_local::plural::count;
use repair::LossReview;
use runtime::time::now;

const PREVIEW_HELP: &str =
    "Say what would be deleted, and delete nothing. It may enter forgotten volumes into the metadata again. This is the default";

#[derive(clap::Args)]
#[command(mut_args = apply_help("Permanently delete what is listed"))]
#[command(mut_args = preview_help(PREVIEW_HELP))]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    mode: PreviewFlags,
}

pub(super) async fn run(Flags { store, mode }: Flags) -> Result<(), Failure> {
    let apply = mode.apply;
    let operator = store.connect()?;
    operator.await_copy_comparisons().await;
    // Before the review, so that it counts the orphan blobs of these nodes.
    let missed = operator.missed_restores(now() + ANSWER_WAIT).await?;
    let diverged = operator.diverged_replicas(now() + ANSWER_WAIT).await?;
    let review = operator.inventory(now() + ANSWER_WAIT).await?.review_losses().await;
    let review =
        review.map_err(|error| format!("nothing was confirmed, as the store could not be checked; see `keepstone status`: {error}"))?;
    if review.adopted > 0 {
        outln!("this review has entered {} into the metadata again, which deletes nothing", count(review.adopted, "forgotten volume"));
    }
    for volume in &review.unadopted {
        outln!("volume {volume} was forgotten, and too few of its slots were found: its files stay, as slots/{:016x}-*", volume.0);
    }
    review.doubts.iter().for_each(|doubt| outln!("{doubt}"));
    let buckets = BucketNames::fetch(&operator).await?;
    missed.iter().for_each(|missed| outln!("{missed}"));
    diverged.iter().for_each(|diverged| outln!("{diverged}"));
    if diverged.iter().any(|diverged| diverged.group == protocol::ROOT) {
        outln!("the root group may have lost changes of buckets, keys and policies: repeat any withdrawal of a right");
    }
    let has_evidence = !(missed.is_empty() && diverged.is_empty() && review.doubts.is_empty());
    if review.unconfirmed.is_empty() && review.orphans == 0 && review.silent_drives.is_empty() && !has_evidence {
        outln!("nothing waits for a confirmation");
        return Ok(());
    }
    let set_aside = operator.set_aside_objects(&review.unconfirmed).await?;
    set_aside.findings.iter().for_each(|finding| outln!("{finding}"));
    print_review(&review, has_evidence, &buckets);
    if !set_aside.replicas.is_empty() {
        outln!("- the data of the OBJECTS that only the set-aside metadata names");
        outln!("  (before you confirm, `keepstone recover --finish` says how to get them back)");
    }
    let replicas = diverged.iter().filter(|one| !one.is_copy()).count();
    if replicas < diverged.len() {
        outln!("- the metadata copies that are ahead, with the names and small objects that only they hold");
        outln!("  (`keepstone recover` says how to export them, or to restore from them)");
    }
    if replicas > 0 {
        outln!("- the files of {}, with the names and small objects that only they hold", count(replicas as u64, "diverged replica"));
    }
    if review.doubts.iter().any(|doubt| doubt.observer().is_some()) {
        outln!("- newer versions at remotes and in backups, once replication and backups go on");
    }
    let marks = operator.restore_marks(&review.unconfirmed).await?;
    let deleted: std::collections::BTreeSet<_> = marks.values().flat_map(|mark| &mark.deleted).collect();
    if !deleted.is_empty() {
        outln!("- the restored objects of {} that clients had deleted", count(deleted.len() as u64, "bucket"));
    }
    if review.orphans > 0 && !apply {
        outln!("`keepstone lost-objects salvage DIR` saves the orphan blobs as files");
    }
    if review.unconfirmed.contains_key(&protocol::ROOT) {
        let map = operator.control().live_map_now(now() + ANSWER_WAIT).await?;
        let classes: Vec<String> = map.defined_classes().map(|(name, class)| format!("{name} {}", class.scheme)).collect();
        outln!("a confirmation re-encodes stored objects to the scheme of their class, even if that is weaker: {}", classes.join(", "));
        outln!("  if the recovery has forgotten a `keepstone class set`, repeat that first, with --no-wait");
    }
    if apply {
        operator.confirm_losses(&review, now() + ANSWER_WAIT).await?;
        operator.confirm_missed_restores(&missed, now() + ANSWER_WAIT).await?;
        operator.confirm_diverged_replicas(&diverged, now() + ANSWER_WAIT).await?;
        outln!(
            "confirmed: deleted objects and orphan blobs give their space back within minutes. In a large store, orphan blobs can take a scrub round"
        );
        if !marks.is_empty() {
            outln!("take a new backup now. `keepstone status` shows groups that still lack voters, and links that wait to be resumed");
        }
    } else {
        let moved = operator.inventory(now() + ANSWER_WAIT).await?.reattach(false).await.map_err(|error| error.to_string())?.blobs;
        if moved > 0 {
            outln!("{} of existing objects had moved: --apply first reattaches them, so keep those objects", count(moved, "blob"));
        }
        outln!("nothing was deleted. Check `keepstone lost-objects list`, and set lost locks and lifecycle rules again; then add --apply");
    }
    Ok(())
}

fn print_review(review: &LossReview, has_evidence: bool, buckets: &BucketNames) {
    review.unconfirmed.keys().for_each(|group| outln!("group {group} was recovered, and may have lost acknowledged commands"));
    outln!("a confirmation permanently deletes:");
    outln!("- {}: the data of failed uploads, and of writes whose metadata is lost", count(review.orphans, "orphan blob"));
    outln!("  (except moved data that an object still needs)");
    for (bucket, (blobs, bytes)) in &review.orphans_by_bucket {
        outln!("    {}: {}, {}", buckets.of(*bucket), count(*blobs, "blob"), count(*bytes, "byte"));
    }
    let unmeasured = review.orphans - review.orphans_by_bucket.values().map(|(blobs, _)| blobs).sum::<u64>();
    if unmeasured > 0 {
        outln!("    not measured: {}", count(unmeasured, "blob"));
    }
    if has_evidence || !review.unconfirmed.is_empty() {
        let objects = count(review.deleted, "deleted, overwritten or re-encoded object");
        outln!("- the old data of {objects}: at least {}", count(review.deleted_bytes, "byte"));
        if review.former_contents > 0 {
            let former = count(review.former_contents, "former version");
            outln!("  among them {former}, which may be the LAST COPIES of lost objects: first run `keepstone lost-objects salvage DIR`");
        }
        outln!("- stray slots that no object needs");
        outln!("- the metadata files of any drive whose Raft log is still damaged");
        outln!("  (a restore replaces such logs, and the former replicas' files that it has set aside stay in raft/)");
    }
    review.lifecycles.iter().for_each(|bucket| outln!("- all that the lifecycle rules of {} expire", buckets.of(*bucket)));
    review.silent_drives.iter().for_each(|drive| outln!("NOT CHECKED: drive {drive} does not answer, and may hold more"));
}
