//! Compares both sides with each other and with the journal, once all is calm.

use super::inventory::{self, Inventory, ServedVersion};
use super::journal::{AcknowledgedWrite, EXPIRING, Journal, PEER, SENT, SOURCE};
use super::link;
use super::oracle::versions;
use super::plain::PlainBucket;
use super::site::{Finding, require};
use super::stage::Stage;
use node_replication::VerifyOptions;
use std::collections::BTreeSet;

pub(super) async fn compare(stage: &Stage) -> Finding {
    let sides = fetch_sides(stage).await?;
    for (side, inventory) in sides.iter().enumerate().take(stage.sites.len()) {
        follows_the_journal(stage, side, inventory)?;
    }
    let is_expired =
        |(key, versions): (&String, &Vec<ServedVersion>)| key.starts_with(EXPIRING) && versions.iter().any(ServedVersion::is_marker);
    require("no-removal-travels", !sides[PEER].iter().any(is_expired), || "the remote has a marker of the source's lifecycle".to_owned())?;
    for side in stage.senders() {
        let (here, there) = (&sides[side], &sides[PEER - side]);
        has_all_that_is_due(stage, side, there)?;
        let named = link::verify(&stage.sites[side], VerifyOptions { bytes: stage.plain.is_none(), replicas: true, resync: false }).await?;
        for key in here.keys().filter(|key| key.starts_with(SENT) && !key.starts_with(EXPIRING)) {
            let (ours, theirs) = (versions(here, key), versions(there, key));
            match &stage.plain {
                Some(plain) => plain_store_agrees(&plain.bucket(), key, ours, theirs)?,
                None => keepstones_agree(&stage.journal(), key, ours, theirs)?,
            }
            let is_amended = ours.iter().zip(theirs).any(|(version, copy)| version.amendments() != copy.amendments());
            let text =
                |verb| format!("`verify` of side {side} {verb} {key}, which has {:?} here and {:?} there", names(ours), names(theirs));
            require("verify-tells", named.contains(key) || current(ours) == current(theirs), || text("omits"))?;
            require("verify-tells", !named.contains(key) || is_amended || names(ours) != names(theirs), || text("names"))?;
        }
    }
    Ok(())
}

/// A Keepstone has each object of the source again, and a plain store serves the source's current ones.
pub(super) async fn compare_after_resync(stage: &Stage) -> Finding {
    let [here, there] = fetch_sides(stage).await?;
    for (key, ours) in here.iter().filter(|(key, _)| key.starts_with(SENT)) {
        let theirs = versions(&there, key);
        let is_mended = match stage.plain {
            Some(_) => {
                // No deletion by id travels, not even by a resync. A plain store's markers have no names.
                let is_served = |write: &AcknowledgedWrite| {
                    theirs.first().is_some_and(|latest| latest.name == write.name || (latest.is_marker() && write.is_marker()))
                };
                let is_rolled_back = stage.journal().writes.iter().any(|it| it.key == *key && it.may_be_erased[SOURCE] && is_served(it));
                current(ours).is_none() || current(ours) == current(theirs) || is_rolled_back
            }
            None => {
                ours.iter().all(|version| version.is_marker() || version.status == "REPLICA" || position(theirs, &version.name).is_some())
            }
        };
        require("resync-mends", is_mended, || format!("after a resync, {key} has {:?} here and {:?} there", names(ours), names(theirs)))?;
    }
    Ok(())
}

async fn fetch_sides(stage: &Stage) -> Finding<[Inventory; 2]> {
    let source = inventory::fetch(&stage.sites[SOURCE], true).await?;
    let Some(plain) = &stage.plain else { return Ok([source, inventory::fetch(&stage.sites[PEER], false).await?]) };
    let bucket = plain.bucket();
    require("plain-requests-sound", bucket.wrong.is_empty(), || bucket.wrong[0].clone())?;
    Ok([source, bucket.versions.clone()])
}

/// What one cluster must serve, whatever the other has.
fn follows_the_journal(stage: &Stage, side: usize, inventory: &Inventory) -> Finding {
    let journal = stage.journal();
    for write in journal.writes.iter().filter(|write| !write.key.starts_with(EXPIRING)) {
        let (all, is_own) = (versions(inventory, &write.key), write.side == side);
        let Some(at) = position(all, &write.name) else {
            require("no-removal-travels", !is_own || write.may_be_erased[side], || format!("side {side} has lost {write:?}"))?;
            continue;
        };
        let (served, covered) = (&all[at], write.follows.as_ref().and_then(|name| position(all, name)));
        let text = |what| move || format!("side {side} serves {served:?}, which {what}: {write:?}");
        require("erased-stays-away", !(is_own && write.is_erased), text("it has deleted"))?;
        require("only-selected-travels", is_own || stage.is_selected(write), text("no rule sends"))?;
        require("later-write-wins", covered.is_none_or(|covered| at < covered), text("lies below what it overwrote"))?;
        if write.is_marker() || write.may_be_erased.contains(&true) {
            continue;
        }
        require("later-write-wins", !journal.replaced_tags.contains(&served.tag), text("has a tag that was replaced"))?;
        require("no-weaker-replica", served.is_held || !write.is_held, text("lacks its legal hold"))?;
        let is_covered = || at > 0 || journal.writes.iter().any(|other| other.key == write.key && other.may_be_erased[side]);
        let is_right = match (is_own, stage.is_selected(write)) {
            (false, _) => served.status == "REPLICA",
            (true, false) => served.status.is_empty(),
            (true, true) if served.status == "FAILED" && is_covered() && may_be_dropped(stage, write) => true,
            (true, true) => (served.status == "COMPLETED") == stage.remote_has_had(write),
        };
        require("completed-is-at-remote", is_right, text("has the wrong status"))?;
    }
    Ok(())
}

/// No task is left after `wait`, so `FAILED` means that a newer version went first and the task was dropped. A try whose answer was lost
/// may have left a copy by then. The number of copies tells nothing: a try in doubt need not store one.
fn may_be_dropped(stage: &Stage, write: &AcknowledgedWrite) -> bool {
    stage.may_be_overtaken(write) || (stage.plain.is_some() && stage.sites[write.side].judge.has_given_up(&write.key, &write.name))
}

fn has_all_that_is_due(stage: &Stage, side: usize, there: &Inventory) -> Finding {
    let due = stage.due_writes(side);
    for write in due.iter().filter(|write| !write.may_be_erased[PEER - side]) {
        let theirs = versions(there, &write.key);
        let has_arrived = if write.is_marker() && stage.plain.is_some() {
            // There, nothing tells one marker from another.
            let markers = due.iter().filter(|other| other.key == write.key && other.is_marker()).count();
            theirs.iter().filter(|version| version.is_marker()).count() >= markers
        } else {
            position(theirs, &write.name).is_some()
        };
        require("replica-arrives", has_arrived, || format!("I13: the remote has {:?}, and lacks {write:?}", names(theirs)))?;
    }
    Ok(())
}

/// The remote has our versions, also those that were never acknowledged, in our order and with all their metadata.
fn keepstones_agree(journal: &Journal, key: &str, ours: &[ServedVersion], theirs: &[ServedVersion]) -> Finding {
    let mut older = theirs.iter();
    for version in ours.iter().filter(|version| !journal.may_be_erased(&version.name)) {
        let copy = older.find(|copy| copy.name == version.name);
        let is_same = copy.is_some_and(|copy| {
            // A null version travels under an id of its own.
            let id = if version.id == "null" || copy.id == "null" { &copy.id } else { &version.id };
            *copy == ServedVersion { id: id.clone(), status: copy.status.clone(), ..version.clone() }
        });
        require("sides-agree", is_same, || {
            format!("{key} has {version:?} in {:?}, and there {copy:?} in {:?}", names(ours), names(theirs))
        })?;
    }
    Ok(())
}

/// Only a repeated request can be late. So the first copies of our objects are in our order, and each object got its last tag and lock.
///
/// A version that is damaged on the way lets newer ones go first. It may still be sent while a newer one's try is in doubt, and so follow
/// the copy that this try has left. The newer one is then sent again, so some copy of each object is in our order even then.
fn plain_store_agrees(bucket: &PlainBucket, key: &str, ours: &[ServedVersion], theirs: &[ServedVersion]) -> Finding {
    let first_copy = |version: &ServedVersion| theirs.iter().rposition(|copy| copy.name == version.name);
    let first_copies = ours.iter().filter(|version| !super::plain::is_damaged_on_the_way(&version.name)).filter_map(first_copy);
    let mut older = theirs.iter();
    let mut arrived = ours.iter().filter(|version| first_copy(version).is_some());
    let is_in_order = first_copies.is_sorted() && arrived.all(|version| older.any(|copy| copy.name == version.name));
    require("later-write-wins", is_in_order, || format!("{key} has {:?}, and arrived as {:?}", names(ours), names(theirs)))?;
    for version in ours.iter().filter(|version| version.status == "COMPLETED") {
        let kept = |of: &ServedVersion| (of.etag.clone(), of.content_type.clone(), of.is_held, remote::parse_time(&of.retained_until));
        let copies: BTreeSet<_> = theirs.iter().filter(|copy| copy.name == version.name).map(kept).collect();
        let is_same = copies.contains(&kept(version)) && bucket.tags_seen.contains(&version.tag);
        require("sides-agree", is_same, || format!("{key} has {version:?}; the remote has {copies:?}, or never got that tag"))?;
    }
    Ok(())
}

fn position(versions: &[ServedVersion], name: &str) -> Option<usize> {
    versions.iter().position(|version| version.name == name)
}

fn names(versions: &[ServedVersion]) -> Vec<&str> {
    versions.iter().map(|version| version.name.as_str()).collect()
}

/// The ETag of what a GET serves.
fn current(versions: &[ServedVersion]) -> Option<&str> {
    versions.first().filter(|version| !version.is_marker()).map(|version| version.etag.as_str())
}
