//! A lineage that splits and prunes at random, against a twin that never splits. Both get the same commands.
//!
//! Each command runs at the same revision and last rank in both, as if its partition had skipped some. So replies and rows can be compared
//! byte by byte.

use super::*;
use crate::format::command_versions::VERSION_7;
use crate::format::commands::Page;
use crate::format::keys;
use crate::format::rows::{Counters, Read, decode, write};
use crate::machine::events::{Backlog, EventRule, EventRules, Origin};
use crate::machine::families::{self, FamilyRule};
use crate::machine::hold::HoldChange;
use crate::machine::replication::rows::{Link, Task};
use crate::machine::replication::{
    Assignment, LinkPage, Queue, ReplicationCommand, ReplicationQuery, ReplicationRule, ReplicationRules, TaskReport, TaskResult,
    VersionPlace,
};
use crate::machine::tiers::{ColdAmounts, TierClock, TierRules};
use crate::machine::usage::UsageCounts;
use crate::tests::pieces::patterned;
use crate::{Extra, Garbage, ListedVersion, Replica, StoredPage, StoredPosition, Time, VersionQuery};
use protocol::{ClassName, RankedId, Versioning};
use quickcheck::{Arbitrary, Gen, QuickCheck};
use std::collections::{BTreeMap, BTreeSet};

/// Without versioning; versioned at times; ranked and replicated.
const BUCKETS: [BucketId; 3] = [BucketId(6), BucketId(7), BucketId(8)];
const KEYS: [&str; 5] = ["", "a", "a\0", "b/c", "d"];

#[derive(Clone, Debug)]
enum Action {
    Put(u8),
    Delete,
    DeleteVersion(u8),
    Import(u8),
    Restore,
    Cool,
    Upload { parts: u8, end: u8 },
    Report(u8),
    SetVersioning(bool),
    Hold(bool),
    Split,
    SplitAtMedian,
    Prune(u8),
}

#[derive(Clone, Debug)]
struct Step(Position, Action);

impl Arbitrary for Step {
    fn arbitrary(random: &mut Gen) -> Step {
        let [kind, bucket, key, one, other] = [(); 5].map(|()| u8::arbitrary(random));
        let action = match kind % 24 {
            0..6 => Action::Put(one),
            6 => Action::Delete,
            7 | 8 => Action::DeleteVersion(one),
            9 => Action::Import(one),
            10 => Action::Restore,
            11 => Action::Cool,
            12..15 => Action::Upload { parts: one % 4, end: other % 3 },
            15..18 => Action::Report(one),
            18 => Action::SetVersioning(one % 2 == 0),
            19 => Action::Hold(one % 3 == 0),
            20 => Action::Split,
            21 => Action::SplitAtMedian,
            _ => Action::Prune(one),
        };
        // The empty key is a border between buckets, and no object's.
        let first = usize::from(!matches!(action, Action::Split));
        Step(Position::new(BUCKETS[usize::from(bucket) % 3], KEYS[first + usize::from(key) % (KEYS.len() - first)]), action)
    }
}

struct World {
    twin: Machine,
    lineage: Lineage,
    /// Gives blobs, uploads and attempts their numbers.
    counter: u64,
}

fn terms() -> Terms {
    Terms { time: Some(Time::of_cluster(7)), origin: Some(Box::new(Origin::default())), ..Terms::default() }
}

impl World {
    /// Its buckets have no usage rows if `is_unseeded`.
    fn new(is_unseeded: bool) -> World {
        let mut twin = Machine::default();
        twin.rows.set_version(if is_unseeded { 3 } else { VERSION_6 });
        BUCKETS.into_iter().for_each(|bucket| twin.apply(&Command::OpenBucket { bucket, attempt: 1, share: WHOLE }).unwrap());
        twin.rows.set_version(VERSION_7);
        let rule = EventRule { target: "t".into(), events: vec!["s3:ObjectCreated:*".into()], ..EventRule::default() };
        let link = |remote: &str, is_plain| ReplicationRule { remote: remote.into(), is_plain, is_enabled: true, ..Default::default() };
        let (bucket, attempt) = (BUCKETS[2], 1);
        let rules = ReplicationRules { rules: vec![link("plain", true), link("ranked", false)] };
        let mut settings = vec![
            Command::SetVersioning { bucket, attempt, versioning: Versioning::Enabled },
            Command::SetRanked { bucket, attempt, seed: 1, accepts: true },
            Command::Replication(ReplicationCommand::SetRules { bucket, attempt, rules }),
        ];
        for bucket in BUCKETS {
            settings.push(Command::SetEventRules {
                bucket,
                attempt,
                rules: EventRules { bucket_name: "n".into(), rules: vec![rule.clone()] },
            });
        }
        settings.iter().for_each(|command| twin.apply::<()>(command).unwrap());
        World { lineage: Lineage(vec![twin.clone()]), twin, counter: 1 }
    }

    fn number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// Apply a command to the owner of `position` and to the twin. The replies must be equal.
    fn both(&mut self, position: &Position, terms: &Terms, command: &Command) {
        let index = self.lineage.owner(position);
        let owner = &mut self.lineage.0[index];
        let counters = Counters { revision: self.twin.rows.rows().counters().unwrap().revision, ..owner.rows.rows().counters().unwrap() };
        write(&mut owner.rows.rows_mut(), &keys::counters(), &counters);
        if let Some(ranking) = self.twin.rows.rows().get(&keys::ranking(position.bucket)) {
            owner.rows.rows_mut().put(&keys::ranking(position.bucket), &ranking);
        }
        assert_eq!(opened(&owner.tell_raw(terms, command)), Ok(&self.twin.tell_raw(terms, command)[..]), "{command:?}");
    }

    fn everywhere(&mut self, command: &Command) {
        for machine in self.lineage.0.iter_mut().chain([&mut self.twin]) {
            opened(&machine.tell_raw(&Terms::default(), command)).unwrap();
        }
    }

    fn run(&mut self, Step(position, action): Step) {
        let (bucket, key, at) = (position.bucket, position.key.clone(), &position);
        let conditions = Preconditions::default;
        let deleting = |version| Command::Delete { bucket, key: key.clone(), version, conditions: conditions(), modified_ms: 5 };
        match action {
            Action::Put(choice) => {
                let class = [ClassName::Standard, ClassName::IntelligentTiering, ClassName::Glacier][usize::from(choice % 3)];
                let body = if choice % 5 < 2 {
                    patterned(usize::from(choice) * 35, choice.into())
                } else {
                    Body::Blobs(vec![blob(self.number(), 200_000)])
                };
                let mut record = record("e", body);
                record.headers.content_type = (choice % 4 == 0).then(|| "t".repeat(600));
                let put = Command::Put { bucket, key, record, conditions: conditions() };
                self.both(at, &Terms { extra: Extra { class, ..Extra::default() }, ..terms() }, &put);
            }
            Action::Delete => self.both(at, &terms(), &deleting(None)),
            Action::DeleteVersion(choice) => {
                let rows = self.rows_of(at);
                if let Some(row) = rows.get(usize::from(choice) % rows.len().max(1)) {
                    let version = self.twin.query(&Query::VersionIdAt { row: row.clone() });
                    self.both(at, &terms(), &deleting(version));
                }
            }
            Action::Import(choice) => {
                let id = RankedId { rank: RankedId::rank_at(1) + u64::from(choice), name: crate::alias_of(&choice.to_string()) };
                let replica = Replica { id, is_import: true, has_alias: true, ..Replica::default() };
                self.both(at, &Terms { replica: Some(Box::new(replica)), ..terms() }, &putting(bucket, &key, inline("x")));
            }
            Action::Restore => self.both(at, &terms(), &Command::Restore { bucket, key, version: None, until_ms: 99 }),
            Action::Cool => {
                for now_ms in [1, 1000] {
                    let rules = TierRules::new(TierClock::new(now_ms, 1), vec![ClassName::StandardIa], Vec::new());
                    self.both(at, &Terms::default(), &Command::Retier { found: self.rows_of(at), rules });
                }
            }
            Action::Upload { parts, end } => self.upload(at, parts, end),
            Action::Report(choice) => self.report(at, choice),
            Action::SetVersioning(is_enabled) => {
                let versioning = if is_enabled { Versioning::Enabled } else { Versioning::Suspended };
                let set = Command::SetVersioning { bucket: BUCKETS[1], attempt: self.number(), versioning };
                self.everywhere(&set);
            }
            Action::Hold(true) => self.everywhere(&Command::Hold(HoldChange::Place { backup: 1, until_ms: 9 })),
            Action::Hold(false) => self.everywhere(&Command::Hold(HoldChange::Release { backup: 1 })),
            Action::Split => self.split(Median::uncounted(position)),
            Action::SplitAtMedian => {
                if let Some(median) = self.lineage.0[self.lineage.owner(at)].median() {
                    self.split(median);
                }
            }
            Action::Prune(choice) => {
                let index = self.lineage.owner(at);
                let (range, rows) = (self.lineage.0[index].range(), &mut self.lineage.0[index].rows);
                crate::machine::split::prune::step_of(&mut rows.rows_mut(), &range, 1 + usize::from(choice % 32)).unwrap();
            }
        }
    }

    fn rows_of(&self, position: &Position) -> Vec<Vec<u8>> {
        let versions = keys::versions(position.bucket, &position.key);
        self.twin.family(keys::OBJECTS).into_iter().filter(|row| versions.contains(row)).collect()
    }

    /// It is left unfinished, aborted, or completed with its first part.
    fn upload(&mut self, at: &Position, parts: u8, end: u8) {
        let (bucket, key, upload) = (at.bucket, || at.key.clone(), UploadId(u128::from(self.number())));
        let (headers, tags) = (Headers::default(), Vec::new());
        let mut commands = vec![Command::CreateUpload { bucket, key: key(), upload, headers, tags, checksum: None, created_ms: 1 }];
        for number in 1..=u16::from(parts) {
            commands.push(Command::PutPart { bucket, key: key(), upload, part: part(number, 1, &[blob(self.number(), 9)]) });
        }
        let (parts, conditions) = (vec![named(1, 1)], Preconditions::default());
        match end {
            0 => {}
            1 => commands.push(Command::AbortUpload { bucket, key: key(), upload }),
            _ => commands.push(Command::CompleteUpload { bucket, key: key(), upload, parts, conditions, checksum: None, modified_ms: 5 }),
        }
        commands.iter().for_each(|command| self.both(at, &terms(), command));
    }

    /// Complete or fail the key's next task. Each partition numbers its own changes.
    fn report(&mut self, at: &Position, choice: u8) {
        let links: LinkPage = self.twin.query(&Query::Replication(ReplicationQuery::Links { first: at.bucket, last: at.bucket }));
        let Some(link) = links.links.get(usize::from(choice % 2)).map(|link| link.link()) else { return };
        let result =
            if choice.is_multiple_of(3) { TaskResult::Failed { at_ms: 1, reason: "no".into() } } else { TaskResult::Completed(None) };
        let index = self.lineage.owner(at);
        let [own, twins] = [&mut self.lineage.0[index], &mut self.twin].map(|machine| {
            let next: Option<Assignment> =
                machine.query(&Query::Replication(ReplicationQuery::Assignment { link, key: at.key.clone(), retry: None }));
            let Assignment { place, task, .. } = next?;
            let reports = vec![TaskReport { place: place.clone(), change: task.change, result: result.clone() }];
            machine.tell::<()>(&Command::Replication(ReplicationCommand::Report { link, reports })).unwrap().unwrap();
            Some(place)
        });
        assert_eq!(own, twins);
    }

    /// If the lineage was pruned, its counts are the twin's right after the handover.
    fn split(&mut self, median: Median) {
        let was_pruned = self.lineage.0.iter().all(|machine| machine.state().pruning.is_none());
        self.lineage.split(median);
        if was_pruned {
            self.check_counts();
        }
    }

    /// What clients and walkers see is the same at any moment.
    fn check_answers(&self) {
        let stored =
            |machine: &Machine| machine.query::<StoredPage>(&Query::Stored { from: StoredPosition::default(), blobs_max: 4096 }).entries;
        let mut all: Vec<_> = self.lineage.0.iter().flat_map(stored).collect();
        all.sort_by(|one, other| one.at.cmp(&other.at));
        assert_eq!(all, stored(&self.twin));
        for bucket in BUCKETS {
            let query = Query::ListVersions { bucket, query: VersionQuery { max: 1000, ..VersionQuery::default() } };
            let listed =
                |machine: &Machine| machine.query_at::<Page<ListedVersion>>(None, &query).unwrap().map_or(Vec::new(), |it| it.entries);
            assert_eq!(self.lineage.0.iter().flat_map(listed).collect::<Vec<_>>(), listed(&self.twin));
        }
    }

    fn check_counts(&self) {
        let sums = |machines: &[Machine], bucket| {
            let (mut usage, mut excess_bytes, mut cold, buckets) = (UsageCounts::default(), 0, ColdAmounts::default(), || vec![bucket]);
            for machine in machines {
                usage += &machine.query::<Vec<UsageCounts>>(&Query::UsageCounts { buckets: buckets() })[0];
                excess_bytes += machine.query::<Vec<(u64, bool)>>(&Query::Weights { buckets: buckets() })[0].0;
                cold += &machine.query::<Vec<ColdAmounts>>(&Query::ColdAmounts { buckets: buckets() })[0];
            }
            (UsageCounts { is_partial: false, ..usage }, excess_bytes, cold)
        };
        for bucket in BUCKETS {
            assert_eq!(sums(&self.lineage.0, bucket), sums(std::slice::from_ref(&self.twin), bucket));
        }
    }

    /// Prune, and compare all rows with the twin's.
    fn check_rows(&mut self) {
        self.everywhere(&Command::Hold(HoldChange::Release { backup: 1 }));
        assert_eq!(self.garbage(), sorted_garbage(std::slice::from_ref(&self.twin)), "before pruning");
        // Seeding may meet foreign rows.
        self.everywhere(&Command::SeedUsage { from: BucketId(0), rows_max: 1000 });
        self.everywhere(&Command::SeedWeights { from: BucketId(0), rows_max: 1000 });
        for machine in &mut self.lineage.0 {
            let revision = machine.rows.rows().counters().unwrap().revision;
            machine.prune();
            assert_eq!(machine.rows.rows().counters().unwrap().revision, revision);
            assert!(machine.family(keys::DISCARDED_LINKS).is_empty());
            check_links(machine);
            check_buckets(machine, &self.twin);
        }
        self.check_answers();
        self.check_counts();
        let moved =
            [keys::PARTS, keys::UNNAMED, keys::BLOBS, keys::UPLOAD_BYTES, keys::UPLOAD_WEIGHTS, keys::FULL_PIECES, keys::REMAINDERS];
        let rules = [FamilyRule::ByPosition, FamilyRule::ByLinkedKey, FamilyRule::ByEntry];
        for family in rules.into_iter().flat_map(families::of).chain(moved) {
            assert_eq!(rows_in(&self.lineage.0, family), rows_in(std::slice::from_ref(&self.twin), family), "{}", char::from(family));
        }
        let queued =
            |machine: &Machine| machine.query::<Backlog>(&Query::Backlog).queues.get("t").map_or((0, 0), |it| (it.events, it.bytes));
        let sum = self.lineage.0.iter().map(queued).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        assert_eq!(sum, queued(&self.twin));
    }

    fn garbage(&self) -> Vec<Garbage> {
        sorted_garbage(&self.lineage.0)
    }
}

fn sorted_garbage(machines: &[Machine]) -> Vec<Garbage> {
    let mut all: Vec<_> = machines.iter().flat_map(|it| it.query::<Vec<Garbage>>(&Query::Garbage { after: None, max: 256 })).collect();
    all.sort_by_key(|garbage| garbage.id);
    all
}

/// The rows of a family in all `machines`, sorted. Tasks go without their values, which hold each partition's own numbers.
fn rows_in(machines: &[Machine], family: u8) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows: Vec<_> = machines.iter().flat_map(Machine::all_rows).filter(|(key, _)| key[0] == family).collect();
    if matches!(family, keys::PENDING_TASKS | keys::FAILED_TASKS) {
        rows.iter_mut().for_each(|(_, value)| value.clear());
    }
    rows.sort();
    rows
}

/// A pruned partition has the rows of exactly the buckets that it touches.
fn check_buckets(machine: &Machine, twin: &Machine) {
    let touches = |row: &Vec<u8>| machine.range().overlaps(&Range::of_bucket(keys::bucket_in(row).unwrap()));
    for family in families::of(FamilyRule::ByBucket) {
        let (own, twins): (_, Vec<_>) = (machine.family(family), twin.family(family).into_iter().filter(touches).collect());
        // Row `C` is absent where nothing is cold.
        assert!(own == twins || (family == keys::COLD_AMOUNTS && own.iter().all(touches)), "{}", char::from(family));
    }
    assert_eq!(machine.family(keys::RANGE).len(), usize::from(machine.range() != Range::WHOLE));
}

/// Each task has its index row, and is counted in its link.
fn check_links(machine: &Machine) {
    let rows = BTreeMap::from_iter(machine.all_rows());
    let of = |family: u8| rows.iter().filter(move |(key, _)| key[0] == family);
    let links: Vec<Link> = of(keys::LINKS).flat_map(|(key, value)| decode::<Vec<Link>>(key, value).unwrap()).collect();
    for queue in [Queue::Pending, Queue::Failed] {
        let task =
            |(key, value): (&Vec<u8>, &Vec<u8>)| (decode::<Task>(key, value).unwrap().sequence, key[1..9].to_vec(), VersionPlace::of(key));
        let entry = |(key, value): (&Vec<u8>, &Vec<u8>)| {
            (u64::from_be_bytes(*key.last_chunk().unwrap()), key[1..9].to_vec(), decode(key, value).unwrap())
        };
        let tasks: BTreeSet<_> = of(queue.tasks()).map(task).collect();
        assert_eq!(tasks, of(queue.index()).map(entry).collect());
        let counted = links.iter().map(|link| if queue == Queue::Pending { link.pending.versions } else { link.failed.versions });
        assert_eq!(counted.sum::<u64>(), tasks.len() as u64);
    }
}

#[test]
fn a_lineage_that_splits_answers_and_stores_what_its_unsplit_twin_does() {
    fn agree(steps: Vec<Step>, is_unseeded: bool) {
        let mut world = World::new(is_unseeded);
        for step in steps {
            let changes_ranges = matches!(step.1, Action::Split | Action::SplitAtMedian | Action::Prune(_));
            world.run(step);
            if changes_ranges {
                world.check_answers();
            }
        }
        world.check_rows();
    }
    QuickCheck::new().rng(Gen::new(150)).tests(40).quickcheck(agree as fn(Vec<Step>, bool));
}

#[test]
fn the_walk_for_the_median_counts_the_lower_part_exactly_and_pruning_keeps_it() {
    fn agree(steps: Vec<Step>) {
        let mut world = World::new(false);
        steps.into_iter().filter(|step| !matches!(step.1, Action::Split | Action::SplitAtMedian)).for_each(|step| world.run(step));
        let Some(median) = world.twin.median() else { return };
        let buckets = || vec![median.at.bucket];
        let counts = |machine: &Machine| {
            let usage = machine.query::<Vec<UsageCounts>>(&Query::UsageCounts { buckets: buckets() }).remove(0);
            let cold: Vec<ColdAmounts> = machine.query(&Query::ColdAmounts { buckets: buckets() });
            (
                UsageCounts { is_partial: false, ..usage },
                machine.query::<Vec<(u64, bool)>>(&Query::Weights { buckets: buckets() })[0].0,
                cold,
            )
        };
        world.split(median.clone());
        for machine in &mut world.lineage.0 {
            let (estimate, range) = (counts(machine), machine.range());
            assert!(machine.query::<Vec<UsageCounts>>(&Query::UsageCounts { buckets: buckets() })[0].is_partial);
            while !crate::machine::split::prune::step_of(&mut machine.rows.rows_mut(), &range, 20).unwrap() {
                assert_eq!(counts(machine), estimate);
            }
            assert_eq!(counts(machine), estimate);
        }
    }
    QuickCheck::new().rng(Gen::new(100)).tests(40).quickcheck(agree as fn(Vec<Step>));
}

#[test]
fn the_median_halves_the_bytes_and_never_leaves_a_part_under_a_tenth() {
    let mut machine = Machine::open_at(VERSION_7);
    assert_eq!(machine.median(), None);
    (1000..4000).for_each(|number| _ = machine.put(&number.to_string(), record("e", inline("x"))).unwrap());
    let key: u32 = machine.median().unwrap().at.key.parse().unwrap();
    assert!((2450..2550).contains(&key), "{key}");

    machine.set_versioning(Versioning::Enabled);
    let large = Body::Inline(run::Bytes(vec![7; 1 << 19].into()));
    (0..5).for_each(|_| _ = machine.put("huge", record("e", large.clone())).unwrap());
    assert_eq!(machine.median(), None);
}

#[test]
fn a_step_of_pruning_is_bounded_also_in_an_upload_of_many_parts() {
    let mut parent = Machine::open_at(VERSION_6);
    parent.create_upload("z", 1).unwrap();
    (1..=1000).for_each(|number| parent.put_part("z", 1, part(number, 1, &[blob(u64::from(number), 9)])).unwrap());
    (0..1000).for_each(|number| _ = parent.put(&format!("y{number}"), record("e", inline("x"))).unwrap());
    parent.split_at("m");
    let mut before = parent.all_rows().len();
    while !parent.step::<bool>(SplitCommand::Prune { range: parent.range() }).unwrap() {
        let left = parent.all_rows().len();
        assert!(before - left <= 3 * 256, "{before} to {left}");
        before = left;
    }
    assert!(before < 10 && parent.family(keys::BLOBS).is_empty());
}
