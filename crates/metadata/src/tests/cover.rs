//! [`Partitions`] against a model in which partitions split, and misbehave, between any two calls.
#![cfg(not(madsim))]

use crate::client::coverage::Stretch;
use crate::client::router::follow_table;
use crate::machine::split::Child;
use crate::{ActiveChild, Error, Extent, Partitions, Position, Range, Visit, Walks};
use futures::FutureExt;
use protocol::{BucketId, ClusterId, GroupId, NodeId};
use quickcheck::{Arbitrary, Gen, QuickCheck};
use runtime::rpc::{Rpc, Secret, Settings};
use runtime::time::now;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::ready;
use std::sync::LazyLock;
use std::time::Duration;

const LINEAGES: [GroupId; 2] = [GroupId(1), GroupId(2)];
const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const PAGE_ROWS: usize = 3;

/// A row: its lineage and its position. Each lineage has one for each key of three buckets.
type Row = (GroupId, Position);

fn rows_in(lineage: GroupId, range: &Range) -> Vec<Row> {
    let all = (1..=3).flat_map(|bucket| KEYS.map(|key| Position::new(BucketId(bucket), key)));
    all.filter(|at| range.contains(at.bucket, &at.key)).map(|at| (lineage, at)).collect()
}

pub(crate) fn unconnected() -> consensus::Client {
    let (secret, listen) = (Secret(b"secret".as_slice().into()), "127.0.0.1:0".parse().unwrap());
    consensus::Client::new(Rpc::new(Settings { node: NodeId(1), cluster: ClusterId(1), secret, listen, peers: BTreeMap::new() }), vec![])
}

/// It reaches no partition: the model gives the replies.
fn walks() -> Walks {
    static GROUPS: LazyLock<consensus::Client> = LazyLock::new(unconnected);
    Walks::new(GROUPS.clone())
}

/// What happens before, or to, one call.
#[derive(Clone, Debug)]
enum Step {
    Nothing,
    Split(GroupId, Position),
    Silence,
    Refusal,
    /// A child's replica that was created empty answers: it owns everything, and has no row.
    EmptyReplica,
}

#[derive(Clone, Debug)]
struct Case {
    /// Earlier splits, and whether the table has them.
    before: Vec<(GroupId, Position, bool)>,
    steps: Vec<Step>,
    span: Range,
    is_in_turn: bool,
}

impl Arbitrary for Case {
    fn arbitrary(random: &mut Gen) -> Case {
        let mut below = |limit: usize| usize::from(u8::arbitrary(random)) % limit;
        let position = |number: usize| Position::new(BucketId(1 + number as u64 / 5), ["", "a", "b", "c", "d"][number % 5]);
        let before = (0..below(6)).map(|_| (LINEAGES[below(2)], position(below(20)), below(2) == 0)).collect();
        let kinds = [12, 15][below(2)];
        let steps = (0..below(30)).map(|_| match below(kinds) {
            0..6 => Step::Nothing,
            6..12 => Step::Split(LINEAGES[below(2)], position(below(20))),
            12 => Step::Silence,
            13 => Step::Refusal,
            _ => Step::EmptyReplica,
        });
        let steps = steps.collect();
        let span = if below(2) == 0 { Range::WHOLE } else { Range::of_bucket(BucketId(1 + below(3) as u64)) };
        Case { before, steps, span, is_in_turn: below(2) == 0 }
    }
}

#[derive(Clone)]
struct ModelPartition {
    lineage: GroupId,
    extent: Extent,
    /// It has a floor, a hold or a setting. A child inherits that.
    is_marked: bool,
}

struct Model {
    partitions: BTreeMap<GroupId, ModelPartition>,
    steps: VecDeque<Step>,
    has_misbehaved: bool,
}

impl Model {
    /// Returns the child, unless `at` is a border already. The parent prunes at once.
    fn split(&mut self, lineage: GroupId, at: &Position) -> Option<GroupId> {
        let id = GroupId(self.partitions.len() as u64 + 1);
        let parent = self.partitions.values_mut().find(|it| it.lineage == lineage && it.extent.range.contains(at.bucket, &at.key))?;
        let (lower, upper) = parent.extent.range.split_at(at)?;
        let child = ModelPartition { extent: Extent::new(upper, parent.extent.next), ..parent.clone() };
        parent.extent = Extent::new(lower, Some(id));
        self.partitions.insert(id, child);
        Some(id)
    }

    /// The rows of `partition` and whether it is marked, after a command that `marks` it or a query.
    fn call(&mut self, partition: GroupId, marks: bool) -> Result<((Vec<Row>, bool), Extent), Error> {
        let fault = match self.steps.pop_front() {
            Some(Step::Split(lineage, at)) => {
                self.split(lineage, &at);
                None
            }
            Some(Step::Silence) => Some(Err(Error::Busy)),
            Some(Step::Refusal) => {
                let at = self.partitions[&partition].extent.range.low.clone().unwrap_or_else(|| Position::new(BucketId(0), ""));
                Some(Ok(Extent::new(Range::new(Some(at.clone()), Some(at)), Some(partition))))
            }
            Some(Step::EmptyReplica) if !LINEAGES.contains(&partition) => Some(Ok(Extent::WHOLE)),
            _ => None,
        };
        if let Some(fault) = fault {
            self.has_misbehaved = true;
            return fault.map(|extent| ((Vec::new(), false), extent));
        }
        let own = self.partitions.get_mut(&partition).unwrap();
        own.is_marked |= marks;
        Ok(((rows_in(own.lineage, &own.extent.range), own.is_marked), own.extent.clone()))
    }
}

struct Run {
    case: Case,
    model: RefCell<Model>,
    partitions: Partitions,
}

impl Run {
    fn new(case: Case) -> Run {
        let founded = LINEAGES.map(|lineage| (lineage, ModelPartition { lineage, extent: Extent::WHOLE, is_marked: false }));
        let mut model = Model { partitions: founded.into(), steps: case.steps.iter().cloned().collect(), has_misbehaved: false };
        let mut table = Vec::new();
        for (lineage, at, is_known) in &case.before {
            table.extend(model.split(*lineage, at).filter(|_| *is_known).map(|child| ActiveChild::new(*lineage, child, at.clone())));
        }
        let partitions = Partitions::new(&walks(), &LINEAGES.into()).within(case.span.clone()).with_table(table);
        Run { case, model: RefCell::new(model), partitions }
    }

    /// A counted call, with no time to repeat it.
    fn call(&self, visit: &Visit, marks: bool) -> Result<(Vec<Row>, bool), Error> {
        visit.count(now(), || ready(self.model.borrow_mut().call(visit.partition, marks))).now_or_never().unwrap()
    }

    /// Whether the cover has succeeded. The visits hide their failures, so it must notice them itself.
    fn cover(&self, visit: impl Fn(&Visit)) -> bool {
        if self.case.is_in_turn {
            let mut cover = self.partitions.cover_in_turn();
            while let Ok(Some(begun)) = cover.next_visit() {
                visit(&begun);
            }
            return cover.next_visit().is_ok();
        }
        let hiding = |begun: Visit| {
            visit(&begun);
            ready(Ok(()))
        };
        let outcomes = self.partitions.cover(hiding).now_or_never().unwrap();
        let stood_for = outcomes.iter().flat_map(|it| rows_in(it.lineage, &it.range.intersection(&self.case.span)));
        assert_eq!(stood_for.collect::<Vec<_>>(), self.wanted(), "the outcomes stand for each row once, in order");
        outcomes.iter().all(|outcome| outcome.result.is_ok())
    }

    fn wanted(&self) -> Vec<Row> {
        LINEAGES.iter().flat_map(|lineage| rows_in(*lineage, &self.case.span)).collect()
    }

    /// Success has seen every row, and splits alone prevent no success.
    fn judge(&self, has_succeeded: bool, seen: &BTreeSet<Row>) {
        if has_succeeded {
            assert_eq!(self.wanted().iter().find(|row| !seen.contains(row)), None, "a row was missed");
        } else {
            assert!(self.model.borrow().has_misbehaved, "it failed without a fault");
        }
    }
}

fn check(property: fn(Case)) {
    QuickCheck::new().tests(2000).quickcheck(property);
}

#[test]
fn a_paged_walk_sees_every_row_or_fails() {
    check(|case| {
        let (run, seen, visited) = (Run::new(case), RefCell::new(BTreeSet::new()), RefCell::new(BTreeSet::new()));
        let has_succeeded = run.cover(|visit| {
            assert!(visited.borrow_mut().insert(visit.partition), "a partition was visited twice");
            let mut after: Option<Row> = None;
            while let Ok((mut page, _)) = run.call(visit, false) {
                page.retain(|row| Some(row) > after.as_ref());
                page.truncate(PAGE_ROWS);
                seen.borrow_mut().extend(page.clone());
                let Some(last) = page.pop() else { break };
                after = Some(last);
            }
        });
        run.judge(has_succeeded, &seen.borrow());
        assert!(visited.borrow().is_subset(&run.partitions.known().into_iter().collect()), "a child's recovery would go unnoticed");
    });
}

#[test]
fn a_command_reaches_every_owner_or_fails() {
    check(|case| {
        let run = Run::new(case);
        let has_succeeded = run.cover(|visit| _ = run.call(visit, true));
        let marked = run.model.borrow().partitions.values().filter(|it| it.is_marked).cloned().collect::<Vec<_>>();
        run.judge(has_succeeded, &marked.iter().flat_map(|it| rows_in(it.lineage, &it.extent.range)).collect());
    });
}

#[test]
fn a_backup_has_every_row_under_a_hold_although_partitions_split_before_their_export() {
    check(|case| {
        let (run, held) = (Run::new(case), RefCell::new(BTreeSet::new()));
        let has_succeeded = run.cover(|visit| {
            if run.call(visit, true).is_ok() {
                let export = run.model.borrow_mut().call(visit.partition, false);
                let ((rows, has_hold), extent) = export.unwrap_or(((Vec::new(), false), Extent::new(Range::WHOLE, Some(visit.partition))));
                if visit.note(extent).is_ok() && has_hold {
                    held.borrow_mut().extend(rows);
                }
            }
        });
        run.judge(has_succeeded, &held.borrow());
    });
}

#[test]
fn a_reply_that_contradicts_the_table_or_leaves_a_gap_does_not_count() {
    let (parent, child, at) = (GroupId(1), GroupId(3), |key| Some(Position::new(BucketId(1), key)));
    let partitions = Partitions::new(&walks(), &[parent].into()).with_table(vec![ActiveChild::new(parent, child, at("m").unwrap())]);
    let counts = |low, high, next| {
        let visit = partitions.cover_in_turn().next_visit().unwrap().unwrap();
        visit.note(Extent::new(Range::new(low, high), next)).is_ok()
    };
    assert!(counts(None, at("m"), Some(child)) && counts(None, at("c"), Some(GroupId(4))));
    assert!(!counts(None, None, None) && !counts(None, at("x"), Some(GroupId(4))), "it has forgotten the split");
    assert!(!counts(None, at("m"), Some(GroupId(4))), "it names another child");
    assert!(!counts(None, at("c"), None) && !counts(at("a"), at("m"), Some(child)), "it leaves a gap");
}

#[test]
fn buckets_share_a_cover_only_if_they_have_the_same_owners() {
    let (groups, parent, child) = (unconnected(), GroupId(1), GroupId(2));
    let grouped = || {
        let items = (1..=4).map(|bucket| ((parent, BucketId(bucket)), vec![bucket])).collect();
        Partitions::grouped(&Walks::new(groups.clone()), items)
    };
    let before = grouped();
    assert_eq!(before.iter().map(|(_, items)| items.len()).collect::<Vec<_>>(), [4]);
    follow_table(&groups, vec![(ActiveChild::new(parent, child, Position::new(BucketId(3), "m")), Child::new(child, Vec::new()))]);
    assert_eq!(before[0].0.expected(), [parent, child], "the span lacks one of its buckets");
    let owners: Vec<_> = grouped().into_iter().map(|(owners, items)| (owners.expected(), items)).collect();
    assert_eq!(owners, [(vec![parent], vec![1, 2]), (vec![parent, child], vec![3]), (vec![child], vec![4])]);
}

#[test]
fn the_stretches_of_a_span_need_only_the_borders_around_it() {
    let lows = [(2, ""), (3, "a"), (3, "m"), (5, "c"), (6, "")].map(|(bucket, key)| Position::new(BucketId(bucket), key));
    let children = LINEAGES.iter().flat_map(|lineage| lows.iter().map(move |low| (*lineage, low.clone())));
    let table: Vec<_> = children.zip(10..).map(|((lineage, low), group)| ActiveChild::new(lineage, GroupId(group), low)).collect();
    for lineage in (0..4).map(GroupId) {
        for span in (1..8).map(|bucket| Range::of_bucket(BucketId(bucket))).chain([Range::WHOLE]) {
            let (borders, all) = (Stretch::borders(lineage, &table, &span), Stretch::all(lineage, table.iter(), &span));
            assert_eq!(format!("{:?}", Stretch::all(lineage, borders.iter(), &span)), format!("{all:?}"));
            assert!(borders.len() <= all.len() + 1);
        }
    }
}

#[test]
fn nothing_is_covered_without_a_reply_or_a_lineage() {
    for lineages in [&LINEAGES[..], &[]] {
        let partitions = Partitions::new(&walks(), &lineages.to_vec().into());
        assert!(partitions.try_cover(|_| ready(Ok(()))).now_or_never().unwrap().is_err());
        let mut cover = partitions.cover_in_turn();
        while let Ok(visit) = cover.next_visit() {
            assert!(visit.is_some());
        }
    }
}

#[test]
fn a_call_is_repeated_until_its_reply_counts() {
    runtime::process::block_on(async {
        let (mut cover, calls) = (Partitions::new(&walks(), &[GroupId(1)].into()).cover_in_turn(), Cell::new(0));
        let call = || {
            calls.set(calls.get() + 1);
            ready(Ok((calls.get(), if calls.get() < 3 { Extent::new(Range::of_bucket(BucketId(1)), None) } else { Extent::WHOLE })))
        };
        let visit = cover.next_visit().unwrap().unwrap();
        assert_eq!(visit.count(now() + Duration::from_mins(10), call).await, Ok(3));
        assert!(cover.next_visit().unwrap().is_none());
    });
}
