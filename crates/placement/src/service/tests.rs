//! The leader's soft state beyond its bounds. A full table keeps what matters most, and makes room again later.

use super::reopening::ReopenState;
use super::replacing::GroupQueue;
use crate::soft_state::open_volumes::{Decision, OpenVolumes};
use control::changes::Change;
use control::commands::UnsealedVolumes;
use control::testing::{bootstrap, sealed_volume};
use control::{Allocator, Changes, DriveRoom, Error, RoomySlot};
use futures::FutureExt;
use protocol::layout::SlotAddress;
use protocol::{DriveId, Epoch, Generation, GroupId, NodeId, ROOT, Scheme, SlotIndex, Volume, VolumeId, VolumeState, wire};
use runtime::sync::oneshot;
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_hours(1);
const FIRST: VolumeId = VolumeId(1);
const ONE_SLOT: Scheme = Scheme::Replicas { n: 1 };

/// After a report of room in the first `count` volumes.
fn with_room(count: u64) -> ReopenState {
    let at = |id| SlotAddress { volume: VolumeId(id), generation: Generation(0), slot: SlotIndex(0) };
    let slots = (1..=count).map(|id| RoomySlot { at: at(id), scheme: ONE_SLOT, used_bytes: id }).collect();
    let mut state = ReopenState::default();
    state.hear(NodeId(1), vec![DriveRoom { drive: DriveId(0), slots }]);
    state
}

fn may_reopen(state: &ReopenState, at: Instant) -> bool {
    state.candidates(ONE_SLOT, |_| true, at) == [FIRST]
}

#[test]
fn a_long_report_of_room_is_cut() {
    assert_eq!(with_room(300).candidates(ONE_SLOT, |_| true, time::now()).len(), 256);
}

#[test]
fn the_backoff_of_reopening_doubles_up_to_an_hour_and_an_hour_of_service_resets_it() {
    let (mut state, mut now) = (with_room(1), time::now());
    let doubling = (0..40).map(|failures| (HOUR - SECOND, Duration::from_secs(1 << failures).min(HOUR)));
    for (serves, backoff) in doubling.chain([(HOUR, SECOND), (SECOND, SECOND * 2)]) {
        state.note_reopened(FIRST, now);
        now += serves;
        state.note_failure(FIRST, now);
        state.set_aside(FIRST, now, Duration::ZERO);
        now += backoff;
        assert_eq!([may_reopen(&state, now - SECOND / 2), may_reopen(&state, now)], [false, true], "around {backoff:?}");
    }
}

#[test]
fn a_full_table_of_reopened_volumes_has_room_again_after_an_hour() {
    let now = time::now();
    for (others, hours, is_remembered) in [(4095, 0, true), (4096, 0, false), (4096, 1, true)] {
        for are_reopened in [false, true] {
            let (mut state, then) = (with_room(1), now + HOUR * hours);
            for other in (2..others + 2).map(VolumeId) {
                if are_reopened { state.note_reopened(other, now) } else { state.set_aside(other, now, HOUR) }
            }
            state.note_reopened(FIRST, then);
            state.note_failure(FIRST, then);
            assert_eq!(!may_reopen(&state, then), is_remembered, "{hours} hours after {others} others");
        }
    }
}

#[test]
fn open_volumes_are_bounded_and_an_overtaken_list_or_report_changes_nothing() {
    let cluster = bootstrap(3, 2, 2);
    let (allocator, drives) = (Allocator::new(&cluster.map), std::array::from_fn(|node| cluster.map.nodes[node].drives[0].id.0));
    let (mut state, open) = (OpenVolumes::default(), |id| Volume { state: VolumeState::Open, ..sealed_volume(id, drives) });
    for id in 1..=64 {
        state.learn(id, open(id));
        state.refresh(id - 1, UnsealedVolumes::default(), Vec::new());
        let decided = state.decide(&cluster, &allocator, &BTreeMap::new(), &[DriveId(drives[0])].into(), true);
        let is_right = if id < 64 { matches!(decided, Ok((Decision::Create { .. }, _))) } else { decided == Err(Error::Busy) };
        assert!(is_right, "a writer that avoids all {id} open volumes gets {decided:?}");
    }
    // Of three volumes that are to be sealed, one was reopened meanwhile, and one sealed.
    assert_eq!([1, 1, 2, 3].map(|id| state.report(VolumeId(id), None, "")), [true, false, true, true]);
    state.refresh(
        64,
        UnsealedVolumes { volumes: vec![open(1), Volume { epoch: Epoch(4), ..open(2) }], ..UnsealedVolumes::default() },
        Vec::new(),
    );
    assert_eq!(state.seals(9), [(FIRST, Epoch(2), String::new())]);
}

#[test]
fn four_groups_run_at_a_time_and_the_one_that_has_waited_longest_goes_next() {
    // A step ends the running group at a position. If there is none, it lines up the groups of a bit mask.
    fn holds(steps: Vec<(usize, u16)>) {
        let (mut queue, begun) = (GroupQueue::default(), Arc::new(Mutex::new(Vec::new())));
        let (mut running, mut waiting, mut ended) = (BTreeMap::<GroupId, oneshot::Sender<()>>::new(), BTreeSet::new(), BTreeMap::new());
        for (step, (position, mask)) in steps.into_iter().enumerate() {
            let ending = running.keys().nth(position % 6).copied();
            if let Some(group) = ending {
                running.remove(&group);
                ended.insert(group, step);
            } else {
                let due = (0..9).map(GroupId).filter(|group| mask & (1 << group.0) != 0);
                waiting = due.clone().filter(|group| !running.contains_key(group)).collect();
                queue.line_up(due.map(|group| {
                    let ((end, has_ended), begun) = (oneshot::channel(), begun.clone());
                    let work = async move {
                        begun.lock().unwrap().push((group, end));
                        _ = has_ended.await;
                    };
                    (group, work)
                }));
            }
            let done: Vec<GroupId> = (0..3).filter_map(|_| queue.next().now_or_never().flatten()).map(|(group, ())| group).collect();
            assert_eq!(done, Vec::from_iter(ending));
            for (group, end) in begun.lock().unwrap().drain(..) {
                let rank = |group: &GroupId| (ended.get(group), *group == ROOT);
                assert!(waiting.remove(&group));
                assert!(waiting.iter().all(|other| rank(&group) <= rank(other)), "{group} before {waiting:?}; last turns: {ended:?}");
                running.insert(group, end);
            }
            assert_eq!(running.len(), (running.len() + waiting.len()).min(4));
            assert_eq!(queue.is_empty(), running.is_empty());
        }
    }
    quickcheck::quickcheck(holds as fn(Vec<(usize, u16)>));
}

#[test]
fn a_watcher_gets_all_that_the_ring_holds_in_bounded_pages_and_is_reset_if_it_lags_further() {
    let (ring, mut last) = (Changes::default(), 0);
    let bytes = |changes: &[(u64, Change)]| changes.iter().map(|(_, change)| wire::encode(change).len()).sum::<usize>();
    for (count, name_bytes) in [(2, 1), (150, 20_000), (8300, 1), (2, 1)] {
        let change = Change::Bucket { name: "x".repeat(name_bytes), bucket: None };
        // A snapshot leaves a gap.
        last += 2;
        let all: Vec<_> = (last + 1..=last + count).map(|revision| (revision, change.clone())).collect();
        all.iter().for_each(|(revision, change)| ring.push(*revision, || Some(change.clone())));
        last += count + 1;
        ring.push(last, || None);
        let kept = &all[all.len().saturating_sub(((2 << 20) / bytes(&all[..1])).min(8192))..];
        let (mut since, mut told) = (kept[0].0 - 1, Vec::new());
        for (asked, reached) in [(None, last), (Some(since - 1), last), (Some(last + 1), last), (Some(last), last + 1)] {
            let news = ring.news(asked, reached);
            assert_eq!((news.changes, news.revision), (None, reached), "since {asked:?}");
        }
        assert_eq!(ring.news_already(since - 1), Some(ring.news(None, last)));
        while since < last {
            let news = ring.news(Some(since), last);
            assert!(ring.news_already(since).as_ref() == Some(&news), "a watcher that waits at {since} gets other news");
            let page = news.changes.unwrap();
            assert!((1..=1024).contains(&page.len()) && bytes(&page) <= 256 << 10 && news.revision > since);
            assert_eq!(news.more, news.revision < last);
            since = news.revision;
            told.extend(page);
        }
        assert!(told == kept, "a watcher gets {} of {} changes, or others", told.len(), kept.len());
    }
}

#[test]
fn only_among_many_watchers_do_volume_changes_gather_and_a_change_of_rights_ends_that() {
    runtime::process::block_on(async {
        let changes = Changes::default();
        changes.push(1, || Some(Change::VolumeRemoved(FIRST)));
        assert!(changes.gather(0).now_or_never().is_some());
        let _places: Vec<_> = (0..2000).map(|_| changes.place()).collect();
        let mut gathering = Box::pin(changes.gather(0));
        assert!((&mut gathering).now_or_never().is_none());
        changes.push(2, || Some(Change::Directory));
        assert!(gathering.now_or_never().is_some());
    });
}
