//! The trial of what a client keeps, and for how long (`docs/internals/placement.md`, "Caches and the watch"). A lookup that is ready at once has not
//! asked the root.

use super::stage::{SCHEME, Stage, done, soon, wait};
use crate::placement::lookup::{BUCKETS, KEYS, Lookup};
use crate::{Verdict, demand, same};
use access::AccountId;
use control::commands::Command;
use control::directory::accounts::KeyOwner;
use control::{AccessPart, Client, Error, Holder};
use futures::FutureExt;
use futures::future::{maybe_done, try_join_all};
use protocol::{BucketId, Epoch, NodeId, Versioning, VolumeId, VolumeState};
use rand::RngExt;
use runtime::time;
use std::time::Duration;

const NODE: NodeId = NodeId(1);
const UNKNOWN: Lookup = Lookup::Identity(KEYS[1]);
const LOOKUPS: [Lookup; 7] = [
    Lookup::Bucket(BUCKETS[0]),
    Lookup::View(BUCKETS[0]),
    Lookup::Volume(VolumeId(1)),
    Lookup::Identity(KEYS[0]),
    UNKNOWN,
    Lookup::Directory,
    Lookup::Caller(KEYS[0]),
];

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    level_rises(stage).await?;
    done(stage.control.create_identity(KEYS[0], "", [0; 16], soon()).await)?;
    let id = create(stage, BUCKETS[0]).await?;
    stage.create(SCHEME, stage.layout([0; 6]), false, VolumeState::Open).await?;
    if stage.random.random() {
        entries_age(stage, id).await?;
        loads_are_shared(stage).await?;
        new_keys_are_found(stage).await?;
        caches_fill(stage).await
    } else {
        watch_covers(stage, id).await?;
        offers_are_reused(stage).await
    }
}

/// The level rises, and a user gets a key, while loads of the directory stand still at each of their steps. None takes that key for a root's.
async fn level_rises(stage: &Stage) -> Verdict {
    let clients = [(); 6].map(|()| stage.new_client(NODE));
    let mut loads = clients.each_ref().map(|control| Box::pin(maybe_done(control.directory(soon()))));
    for first in 0..loads.len() {
        loads[first..].iter_mut().for_each(|load| _ = load.as_mut().now_or_never());
        wait(0.05).await;
    }
    stage.propose(Command::EnterSecondLevel).await?;
    let user = Holder::User { account: AccountId::FIRST, name: "user".to_owned(), policies: None };
    done(stage.control.issue_key(KEYS[2], "", [0; 16], &user, soon()).await)?;
    for mut load in loads {
        load.as_mut().await;
        let directory = done(load.as_mut().take_output().expect("it has ended"))?;
        demand(directory.get::<KeyOwner>(KEYS[2]).is_none_or(|owner| owner.user.is_some()), || "a user's key is a root's".to_owned())?;
    }
    Ok(())
}

async fn create(stage: &Stage, name: &str) -> Result<BucketId, String> {
    let begun = done(stage.control.begin_create_bucket(name, "keepstone", 1, soon()).await)?;
    done(stage.control.finish_create_bucket(name, begun.attempt, soon()).await).map(|()| begun.id)
}

/// `None` for a lookup that fails.
async fn answers(control: &Client) -> Result<Vec<Option<String>>, String> {
    let mut answers = Vec::new();
    done(control.map(soon()).await)?;
    for lookup in LOOKUPS {
        answers.push(lookup.ask(control).await.ok());
    }
    Ok(answers)
}

/// Demands that the map and all lookups ask the root, or that only those `except` do.
fn ask_root(control: &Client, when: &str, do_all: bool, except: &[Lookup]) -> Verdict {
    let asking = LOOKUPS.into_iter().filter(|lookup| lookup.ask(control).now_or_never().is_none()).collect();
    same(&format!("the lookups that ask the root {when}"), asking, if do_all { LOOKUPS.to_vec() } else { except.to_vec() })?;
    same(&format!("whether the map is fetched {when}"), control.map(soon()).now_or_never().is_none(), do_all)
}

/// Without a watch, entries are fresh for 5 s. Stale ones serve in place of the root, and those that grant rights for 30 s.
async fn entries_age(stage: &mut Stage, id: BucketId) -> Verdict {
    let (control, begun) = (stage.new_client(NODE), time::now());
    let (truth, loaded) = (answers(&control).await?, time::now());
    time::sleep_until(begun + Duration::from_millis(4900)).await;
    ask_root(&control, "within 5 s", false, &[])?;
    let error = [Error::Busy, Error::Unavailable(String::new()), Error::Unknown(String::new())][stage.random.random_range(0..3)].clone();
    stage.refuse("", error);
    if stage.random.random() {
        // A change that fails takes no stale entry away.
        let change = control.set_bucket_access(BUCKETS[0], id, AccessPart::Cors(None), time::now() + Duration::from_millis(50)).await;
        demand(change.is_err(), || "a setting is changed without the root".to_owned())?;
    }
    for (from, seconds) in [(loaded, 5), (begun, 28), (loaded, 30)] {
        time::sleep_until(from + Duration::from_secs(seconds)).await;
        if seconds < 30 {
            ask_root(&control, &format!("after {seconds} s"), true, &[])?;
        }
        // Absence is never claimed from a stale list.
        let serves = |lookup: &Lookup| *lookup != UNKNOWN && (seconds < 30 || !lookup.grants_rights());
        let stale = LOOKUPS.iter().zip(&truth).map(|(lookup, answer)| answer.clone().filter(|_| serves(lookup))).collect();
        same(&format!("the answers without the root after {seconds} s"), answers(&control).await?, stale)?;
        if seconds < 30 {
            ask_root(&control, "just after it failed", false, &[UNKNOWN])?;
        }
    }
    stage.unrig();
    wait(2.1).await;
    same("the answers when the root is back", answers(&control).await?, truth)
}

/// A crowd of callers, or of guessed keys, costs the root hardly more than one.
async fn loads_are_shared(stage: &Stage) -> Verdict {
    for (lookup, query) in [(UNKNOWN, "Identities"), (Lookup::Directory, "DirectoryIndex")] {
        let control = stage.new_client(NODE);
        stage.rig(query, None, true);
        done(try_join_all((0..20).map(|_| lookup.ask(&control)).collect::<Vec<_>>()).await)?;
        let queries = stage.unrig();
        demand(queries <= 3, || format!("20 callers of {lookup:?} cause {queries} queries"))?;
    }
    Ok(())
}

/// A key works before any watch has brought it, and guesses do not fetch the list again.
async fn new_keys_are_found(stage: &Stage) -> Verdict {
    let control = stage.new_client(NODE);
    done(control.identity(KEYS[0], soon()).await)?;
    stage.rig("Identities", None, true);
    same("a guessed key", done(control.identity_even_if_new(KEYS[1], soon()).await)?, None)?;
    same("the listings for a guessed key", stage.unrig(), 0)?;
    let created = done(stage.control.create_identity(KEYS[1], "", [0; 16], soon()).await)?;
    same("a new key", done(control.identity_even_if_new(KEYS[1], soon()).await)?, Some(created))
}

/// The entries that were read first make room, and no more of them than must.
async fn caches_fill(stage: &mut Stage) -> Verdict {
    let buckets_max = runtime::shrinkable("bucket-cache", 4096, 3);
    let bytes_max = runtime::shrinkable("view-cache", 32 << 20, 6 << 10);
    let (control, mut sizes) = (stage.new_client(NODE), Vec::new());
    for count in 1..=12 {
        let (name, bytes) = (format!("bucket-{count}"), [0, 400, 400, 4000][stage.random.random_range(0..4)]);
        let id = create(stage, &name).await?;
        done(stage.control.set_bucket_access(&name, id, AccessPart::Cors(Some(vec![0; bytes])), soon()).await)?;
        for _ in 0..2 {
            done(control.bucket_view_now(&name, soon()).await)?;
        }
        sizes.insert(0, bytes);
        let names = || (1..=count).rev().map(|nth| format!("bucket-{nth}"));
        let buckets: Vec<bool> = names().map(|name| control.cached_bucket(&name).is_some()).collect();
        same("the cached buckets, newest first", buckets, (0..count).map(|nth| nth < buckets_max).collect())?;
        let views: Vec<bool> = names().map(|name| control.cached_bucket_view(&name).is_some()).collect();
        let kept = views.iter().take_while(|is_kept| **is_kept).count();
        // A view takes more than its settings, by a margin that is not promised.
        let fit =
            |count: usize, factor: usize, extra: usize| sizes[..count].iter().map(|size| size * factor + extra).sum::<usize>() <= bytes_max;
        let is_right = kept > 0 && !views[kept..].contains(&true) && fit(kept, 1, 512) && (kept == count || !fit(kept + 1, 2, 1200));
        demand(is_right, || format!("of views with {sizes:?} bytes, {views:?} are cached within {bytes_max}"))?;
    }
    Ok(())
}

/// A live watch keeps entries fresh at any age, and brings each change within a round trip.
async fn watch_covers(stage: &Stage, id: BucketId) -> Verdict {
    let (operator, control) = (&stage.control, &stage.new_client(NODE));
    let _watch = control.watch();
    wait(1.0).await;
    answers(control).await?;
    wait(33.0).await;
    create(stage, BUCKETS[1]).await?;
    wait(1.0).await;
    ask_root(control, "under a live watch", false, &[])?;
    let places: Vec<_> = std::iter::from_fn(|| stage.changes[0].place()).take(3000).collect();
    same("the places for watchers, beside two that wait", places.len(), 2046)?;
    drop(places);
    for change in 0..5 {
        match change {
            0 => done(operator.set_bucket_access(BUCKETS[0], id, AccessPart::Cors(Some(vec![1])), soon()).await).map(drop),
            1 => done(operator.begin_set_versioning(BUCKETS[0], Some(Versioning::Enabled), soon()).await).map(drop),
            2 => done(operator.rotate_identity(KEYS[0], [1; 16], soon()).await).map(drop),
            3 => done(operator.restrict_key(KEYS[0], None, &[], soon()).await),
            _ => done(operator.seal_volume(VolumeId(1), Epoch(1), soon()).await).map(drop),
        }?;
        wait(0.5).await;
        same(&format!("the answers after change {change}"), answers(control).await?, answers(&stage.new_client(NODE)).await?)?;
    }
    // The leader cannot confirm that it leads. Watchers neither trust it nor flood it, and return soon.
    stage.refuse("Time", Error::Unavailable(String::new()));
    wait(25.0).await;
    ask_root(control, "after the watch failed", true, &[])?;
    let polls = stage.unrig();
    demand(polls <= 70, || format!("two watchers fail {polls} times in 25 s"))?;
    create(stage, BUCKETS[2]).await?;
    wait(1.5).await;
    ask_root(control, "when the watch is back", false, &[])
}

/// A gateway reuses the leader's list for a second, but no volume of which it has heard bad news.
async fn offers_are_reused(stage: &Stage) -> Verdict {
    stage.reports().tells_room = true;
    for ordinal in [0, 1, 2, 3, 0, 1, 2, 3] {
        stage.create(SCHEME, stage.layout([ordinal; 6]), false, VolumeState::Open).await?;
    }
    stage.settle().await?;
    let control = &stage.watcher;
    for news in ["none", "sealed", "lost", "unreachable"] {
        let volume = done(control.volume_for_writing(&[], soon()).await)?;
        match news {
            "sealed" => _ = done(stage.control.seal_volume(volume.id, volume.epoch, soon()).await)?,
            "lost" => done(stage.control.lose_drive(volume.slots[0].drive, soon()).await)?,
            "unreachable" => control.report_unreachable(volume.slots[0].node),
            _ => {}
        }
        wait(0.3).await;
        let mut reused = (0..4).filter_map(|_| control.volume_for_writing(&[], soon()).now_or_never());
        let is_reused = reused.any(|other| other == Ok(volume.clone()));
        same(&format!("whether a volume is reused; news of it: {news}"), is_reused, news == "none")?;
        wait(0.8).await;
        demand(control.volume_for_writing(&[], soon()).now_or_never().is_none(), || "a list is reused for over a second".to_owned())?;
    }
    Ok(())
}
