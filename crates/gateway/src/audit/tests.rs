//! Whole runs of a stream on real folders.

use std::sync::{Arc, Mutex};

use runtime::disk::intercept::{self, Interceptor};
use runtime::disk::{Disk, FileSystem, Open, Space, open_folder};
use runtime::process::block_on;
use runtime::task::{Task, spawn};
use runtime::time::wall_ms;

use super::{AuditFilter, AuditGap, AuditMode, AuditPage, AuditQuery, AuditRecord, AuditRing, AuditSettings, AuditStream, GapCause};

const RING: AuditRing = AuditRing::Deletions;

/// Two drives, which a test can take away.
struct Machine {
    disks: Vec<Arc<dyn Disk>>,
    present: Arc<Mutex<Vec<Arc<dyn Disk>>>>,
    _folders: [tempfile::TempDir; 2],
}

/// Dropping it is a crash.
struct Run {
    stream: Arc<AuditStream>,
    _writer: Task<()>,
}

impl Machine {
    fn new() -> Machine {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let disks = Vec::from_iter(folders.iter().map(|folder| open_folder(folder.path()).unwrap()));
        Machine { present: Arc::new(Mutex::new(disks.clone())), disks, _folders: folders }
    }

    fn keep_drives(&self, indexes: &[usize]) {
        *self.present.lock().unwrap() = indexes.iter().map(|index| self.disks[*index].clone()).collect();
    }

    fn start_with(&self, settings: AuditSettings) -> Run {
        let present = self.present.clone();
        let stream = Arc::new(AuditStream::new(settings, move || present.lock().unwrap().clone()));
        let own = stream.clone();
        Run { stream, _writer: spawn(async move { own.run().await }) }
    }

    fn start(&self) -> Run {
        self.start_with(AuditSettings::default())
    }

    /// A run that records `key`, and stops in order.
    async fn run_once(&self, key: &str) {
        let run = self.start();
        run.record(key);
        run.stream.stop().await;
    }

    /// The paths and lengths of the ring's files on the first drive.
    fn files(&self) -> Vec<(String, u64)> {
        let entries = self.disks[0].list("audit-records").unwrap().into_iter().filter(|entry| entry.name.starts_with(RING.name()));
        entries.map(|entry| (format!("audit-records/{}", entry.name), entry.bytes)).collect()
    }
}

impl Run {
    fn record(&self, key: &str) -> u64 {
        let time_ms = wall_ms();
        self.stream.record(RING, AuditRecord { time_ms, key: key.to_owned(), ..AuditRecord::default() });
        time_ms
    }

    /// All pages as one.
    async fn read_with(&self, mut query: AuditQuery) -> AuditPage {
        let (mut records, mut gaps) = (Vec::new(), Vec::new());
        loop {
            let mut page = self.stream.read(&query).await.unwrap();
            assert!(page.records.len() <= query.records_max && (page.is_last || Some(page.next) != query.cursor));
            records.append(&mut page.records);
            gaps.append(&mut page.gaps);
            if page.is_last {
                gaps.sort();
                gaps.dedup();
                return AuditPage { records, gaps, ..page };
            }
            query.cursor = Some(page.next);
        }
    }

    async fn read(&self) -> AuditPage {
        self.read_with(query()).await
    }
}

fn query() -> AuditQuery {
    AuditQuery { ring: RING, filter: AuditFilter::default(), newest_first: false, cursor: None, records_max: 1000 }
}

fn keys(page: &AuditPage) -> Vec<&str> {
    page.records.iter().map(|record| record.key.as_str()).collect()
}

fn causes(page: &AuditPage) -> Vec<GapCause> {
    page.gaps.iter().map(|gap| gap.cause).collect()
}

fn covers(gap: AuditGap, time_ms: u64) -> bool {
    (gap.from_ms..=gap.until_ms).contains(&time_ms)
}

#[test]
fn a_node_that_ran_without_a_stream_does_not_pass_for_a_new_one() {
    for has_run_before in [false, true] {
        let machine = Machine::new();
        block_on(async {
            let disks = machine.disks.clone();
            let stream = Arc::new(AuditStream::new(AuditSettings::default(), move || disks.clone()).with_earlier_runs(has_run_before));
            let own = stream.clone();
            let run = Run { stream, _writer: spawn(async move { own.run().await }) };
            run.record("first");
            run.stream.stop().await;
            let page = machine.start().read().await;
            assert_eq!((keys(&page), causes(&page), page.has_wrapped), (vec!["first"], vec![], has_run_before));
        });
    }
}

#[test]
fn pages_give_each_record_once_in_both_directions_across_frames_files_and_restarts() {
    let machine = Machine::new();
    block_on(async {
        let mut all = Vec::from_iter((0..900).map(|number| format!("{number:0300}")));
        for part in all.chunks(450) {
            let run = machine.start();
            for key in part {
                run.record(key);
            }
            run.stream.stop().await;
        }
        let run = machine.start();
        let end = run.read().await.next;
        for (newest_first, records_max) in [(false, 37), (true, 150)] {
            let page = run.read_with(AuditQuery { newest_first, records_max, ..query() }).await;
            assert_eq!(keys(&page), all);
            assert!(page.gaps.is_empty() && !page.has_wrapped && run.stream.last_gap_ms().is_none());
            all.reverse();
        }
        run.record("later");
        let of_key = AuditFilter { key: Some(all[500].clone()), ..AuditFilter::default() };
        assert_eq!(keys(&run.read_with(AuditQuery { filter: of_key, ..query() }).await), [&all[500]]);
        assert_eq!(keys(&run.read_with(AuditQuery { cursor: Some(end), ..query() }).await), ["later"]);
    });
}

#[test]
fn the_rings_lie_beside_the_note_of_cut_uploads() {
    let machine = Machine::new();
    for disk in &machine.disks {
        disk.open("audit", Open::New).unwrap();
    }
    block_on(async {
        machine.run_once("kept").await;
        let page = machine.start().read().await;
        assert_eq!((keys(&page), causes(&page)), (vec!["kept"], vec![]));
    });
}

#[test]
fn a_start_after_a_crash_has_a_gap_for_what_was_not_written() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start();
        run.record("kept");
        run.read().await;
        let lost_ms = wall_ms();
        drop(run);
        let run = machine.start();
        let page = run.read().await;
        assert_eq!((keys(&page), causes(&page)), (vec!["kept"], vec![GapCause::Crash]));
        assert!(covers(page.gaps[0], lost_ms) && run.stream.last_gap_ms().is_some());
        let later = AuditFilter { since_ms: Some(page.gaps[0].until_ms + 1), ..AuditFilter::default() };
        assert!(run.read_with(AuditQuery { filter: later, ..query() }).await.gaps.is_empty());
    });
}

#[test]
fn records_that_no_drive_takes_are_counted_in_a_gap_that_is_stored_later() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start();
        run.read().await;
        machine.keep_drives(&[]);
        let lost_ms = run.record("lost");
        assert!(causes(&run.read().await).contains(&GapCause::NoDrive));
        assert_eq!(run.stream.dropped(), 1);
        machine.keep_drives(&[0, 1]);
        run.record("kept");
        run.stream.stop().await;
        let page = machine.start().read().await;
        assert_eq!(keys(&page), ["kept"]);
        assert_eq!(page.gaps, [AuditGap { from_ms: lost_ms, until_ms: lost_ms, cause: GapCause::NoDrive, dropped: 1 }]);
    });
}

#[test]
fn a_missing_drive_leaves_a_gap_until_it_returns() {
    let machine = Machine::new();
    block_on(async {
        machine.run_once("first").await;
        machine.keep_drives(&[1, 0]);
        machine.run_once("second").await;
        machine.keep_drives(&[0]);
        let run = machine.start();
        run.record("third");
        let page = run.read().await;
        assert_eq!((keys(&page), causes(&page)), (vec!["first", "third"], vec![GapCause::Unreadable]));
        machine.keep_drives(&[0, 1]);
        let whole = run.read().await;
        assert_eq!((keys(&whole), causes(&whole)), (vec!["first", "second", "third"], vec![]));
        assert!(covers(page.gaps[0], whole.records[1].time_ms));
    });
}

#[test]
fn a_damaged_file_is_a_gap_and_hides_no_other() {
    let machine = Machine::new();
    block_on(async {
        for key in ["first", "second", "third"] {
            machine.run_once(key).await;
        }
        machine.disks[0].open(&machine.files()[1].0, Open::Existing).unwrap().write_at(4, b"rotten").unwrap();
        let page = machine.start().read().await;
        assert_eq!((keys(&page), causes(&page)), (vec!["first", "third"], vec![GapCause::Unreadable]));
    });
}

#[test]
fn a_full_ring_drops_its_oldest_records_and_none_of_another_ring() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start_with(AuditSettings { bytes: Some(64 << 10), ..AuditSettings::default() });
        run.stream.record(AuditRing::Administration, AuditRecord { time_ms: wall_ms(), ..AuditRecord::default() });
        // Keys that deflate cannot shorten much.
        let key = |number: u64| String::from_iter((1..60).map(|at| format!("{:016x}", (number * 60 + at).wrapping_pow(31))));
        let all = Vec::from_iter((0..90).map(key));
        for part in all.chunks(3) {
            for key in part {
                run.record(key);
            }
            run.stream.read(&AuditQuery { records_max: 1, ..query() }).await.unwrap();
            assert!(machine.files().iter().map(|(_, bytes)| bytes).sum::<u64>() <= 16 << 10);
        }
        let page = run.read().await;
        assert!(page.has_wrapped && page.gaps.is_empty() && (6..90).contains(&page.records.len()));
        assert_eq!(keys(&page), all[all.len() - page.records.len()..]);
        assert_eq!(run.read_with(AuditQuery { ring: AuditRing::Administration, ..query() }).await.records.len(), 1);
    });
}

#[test]
fn an_idle_round_writes_nothing() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start();
        run.read().await;
        let before = machine.files();
        run.read().await;
        assert_eq!(machine.files(), before);
    });
}

#[test]
fn the_time_in_which_the_stream_was_off_is_a_gap_that_raises_no_alarm() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start_with(AuditSettings { mode: AuditMode::Off, ..AuditSettings::default() });
        let unrecorded_ms = run.record("unrecorded");
        assert_eq!(causes(&run.read().await), [GapCause::Off]);
        assert!(run.read_with(AuditQuery { ring: AuditRing::Administration, ..query() }).await.gaps.is_empty());
        run.stream.stop().await;
        let run = machine.start();
        let page = run.read().await;
        assert_eq!((keys(&page), causes(&page)), (vec![], vec![GapCause::Off]));
        assert!(covers(page.gaps[0], unrecorded_ms) && run.stream.last_gap_ms().is_none());
    });
}

#[test]
fn a_change_of_the_mode_counts_at_once_and_leaves_a_gap_for_the_time_without_records() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start();
        run.stream.change(AuditMode::Off, AuditSettings::DAYS);
        let unrecorded_ms = run.record("unrecorded");
        run.stream.change(AuditMode::Changes, AuditSettings::DAYS);
        run.record("recorded");
        let page = run.read().await;
        assert_eq!(keys(&page), ["recorded"]);
        assert!(page.gaps.iter().any(|gap| gap.cause == GapCause::Off && covers(*gap, unrecorded_ms)), "{:?}", page.gaps);
        assert!(run.stream.last_gap_ms().is_none());
    });
}

#[test]
fn a_stop_waits_for_a_request_that_is_ending_and_leaves_a_gap_for_one_that_is_not() {
    let machine = Machine::new();
    block_on(async {
        let run = machine.start();
        let pending = run.stream.announce();
        let ending = async {
            run.record("late");
            drop(pending);
        };
        futures::future::join(run.stream.stop(), ending).await;
        drop(run);
        let run = machine.start();
        let page = run.read().await;
        assert_eq!((keys(&page), causes(&page)), (vec!["late"], vec![]));

        let _pending = run.stream.announce();
        run.stream.stop().await;
        drop(run);
        assert_eq!(causes(&machine.start().read().await), [GapCause::Crash]);
    });
}

/// A drive that always reports so many free bytes.
struct FreeBytes(u64);

impl Interceptor for FreeBytes {
    fn space(&self, real: Space) -> Space {
        Space { free: self.0, ..real }
    }
}

#[test]
fn on_a_full_drive_a_ring_reuses_its_oldest_file_but_no_second_while_another_program_takes_the_room() {
    for (free_bytes, kept) in [(64 << 10, &["2", "3", "a", "b", "c"][..]), (0, &["2", "3"][..])] {
        let machine = Machine::new();
        let is_reusable = !machine.disks[0].file_system().is_some_and(FileSystem::has_snapshots);
        let kept = if is_reusable { kept } else { &["1", "2", "3"] };
        block_on(async {
            for key in ["1", "2", "3"] {
                machine.run_once(key).await;
            }
            *machine.present.lock().unwrap() = vec![intercept::wrap(machine.disks[0].clone(), Arc::new(FreeBytes(free_bytes)))];
            let run = machine.start();
            for key in ["a", "b", "c"] {
                run.record(key);
                run.read().await;
            }
            let page = run.read().await;
            assert_eq!(keys(&page), kept);
            assert_eq!((page.has_wrapped, page.gaps.is_empty()), (is_reusable, kept.contains(&"c")));
        });
    }
}

#[test]
fn a_webhook_counts_as_failing_until_it_takes_a_post() {
    block_on(async {
        let stream = AuditStream::new(AuditSettings::default(), Vec::new);
        for name in ["dead", "back"] {
            stream.count_failed_post(name);
        }
        stream.clear_failures("back");
        assert_eq!(Vec::from_iter(stream.failing_webhooks().into_keys()), ["dead"]);
    });
}
