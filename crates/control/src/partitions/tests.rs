use super::*;
use protocol::{DriveId, NodeId, ReplicaId, wire};

/// Children with their states, and claims.
type Drawn = (Vec<(u8, u8)>, Vec<(u8, u8, u8)>);

const STATES: [ChildState; 4] = [ChildState::Copying, ChildState::Forking, ChildState::Active, ChildState::Abandoned];

fn border(key: &str) -> Border {
    Border::new(BucketId(7), key)
}

fn row(child: u64, parent: u64, low: &str, state: ChildState) -> ChildRow {
    let learners = vec![ReplicaPlace { replica: ReplicaId(6), node: NodeId(2), drive: DriveId(300) }];
    ChildRow { state, ..ChildRow::new(GroupId(child), GroupId(parent), GroupId(1), border(low), learners, 0) }
}

/// A copy of one history: a tree of six children, in any states, and claims on any of them.
fn copy((rows, claims): &Drawn) -> PartitionTable {
    let tree = [(2, 1, "m"), (3, 1, "f"), (4, 2, "t"), (5, 4, "w"), (6, 1, "c"), (7, 2, "p")];
    let rows = rows.iter().take(5).map(|(which, state)| {
        let (child, parent, low) = tree[usize::from(*which) % tree.len()];
        ChildRow { recovery_number: child % 3, ..row(child, parent, low, STATES[usize::from(state % 4)]) }
    });
    let claims = claims.iter().take(3).map(|(partition, number, high)| RangeClaim {
        partition: GroupId(1 + u64::from(partition % 3)),
        recovery_number: u64::from(number % 4),
        high: ["c", "f", "m", "t"].get(usize::from(high % 5)).map(|key| border(key)),
    });
    PartitionTable::of(rows.collect(), claims.collect())
}

#[test]
fn copies_merge_to_the_same_table_in_any_order_and_in_parts() {
    fn holds(first: Drawn, second: Drawn, third: Drawn) {
        let [a, b, c] = [first, second, third].each_ref().map(copy);
        let merged = |one: &PartitionTable, other: &PartitionTable| {
            let mut both = one.clone();
            assert_eq!(both.merge(other), both != *one);
            both
        };
        assert_eq!(merged(&a, &a), a);
        assert_eq!(merged(&a, &b), merged(&b, &a));
        assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        let in_parts = b.lacking_in(&a, 2).iter().fold(a.clone(), |table, part| merged(&table, part));
        assert_eq!(in_parts, merged(&a, &b));
        assert_eq!(b.lacking_in(&in_parts, 2), []);
    }
    quickcheck::QuickCheck::new().tests(1000).quickcheck(holds as fn(Drawn, Drawn, Drawn));
}

#[test]
fn an_abandoned_child_stays_so_and_takes_its_descendants_along() {
    let mut table: PartitionTable = [row(2, 1, "m", ChildState::Active), row(3, 2, "t", ChildState::Active)].into_iter().collect();
    let active = table.clone();
    assert!(table.merge(&[row(2, 1, "m", ChildState::Abandoned)].into_iter().collect()));
    assert!(!table.merge(&active));
    assert_eq!(table.partitions(&[GroupId(1)].into()), [GroupId(1)]);
}

#[test]
fn ranges_end_at_the_next_active_child_of_the_lineage() {
    let foreign = ChildRow { lineage: GroupId(2), ..row(8, 2, "a", ChildState::Active) };
    let [forking, active, abandoned] = [STATES[1], STATES[2], STATES[3]];
    let rows = [row(3, 1, "m", active), row(4, 3, "t", active), row(5, 1, "f", active), row(6, 1, "b", abandoned), row(7, 1, "c", forking)];
    let table: PartitionTable = rows.into_iter().chain([foreign]).collect();
    let next = |partition| table.next(GroupId(partition)).map(|next| next.child.0);
    assert_eq!([1, 5, 3, 4, 2].map(next), [Some(5), Some(3), Some(4), None, Some(8)]);
    assert_eq!(table.ancestors(GroupId(4)), [GroupId(3), GroupId(1)]);
    assert_eq!((table.last_active_child(GroupId(1)), table.abandoned_in_a_row(GroupId(1))), (Some(GroupId(5)), Some((1, GroupId(6)))));
    assert_eq!(table.open_split(GroupId(1)).map(|open| open.child), Some(GroupId(7)));
}

#[test]
fn the_bytes_of_a_table_stay_as_documented() {
    let child = ChildRow { recovery_number: 3, begun_ms: 4, ..row(9, 5, "m", ChildState::Active) };
    let claim = RangeClaim { partition: GroupId(5), recovery_number: 8, high: Some(border("m")) };
    let bytes = [1, 1, 9, 5, 1, 7, 1, b'm', 1, 6, 2, 0xac, 2, 3, 4, 2, 1, 5, 8, 1, 7, 1, b'm'];
    assert_eq!(wire::encode(&PartitionTable::of(vec![child], vec![claim])), bytes);
    assert_eq!(wire::encode(&STATES), [1, 0, 1, 2, 3]);
}
