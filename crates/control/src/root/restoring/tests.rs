use super::*;
use crate::commands::{LEVEL_5, VERSION_8};
use crate::root::testing::Model;
use crate::testing::{bootstrap, sealed_volume};
use crate::{BucketState, MapEdit};
use access::AccountId;
use protocol::{BucketId, Lifecycle, NodeId, Versioning};

const NOW_S: u64 = 1_800_000_000;

fn restored(mut model: Model, number: u64) -> Model {
    let (founding, (label, media, holds)) = (bootstrap(1, 1, 7), Default::default());
    let add = MapEdit::AddDrive { node: NodeId(1), uuid: 9, label, bytes: 1, media, holds, best_effort: false };
    let map = Box::new(LiveMap::founded(&founding, &[], &[]).edited(&add).unwrap());
    model.0.set_version(VERSION_8);
    RootAmendment::Cluster { founding: Box::new(founding), map, level: LEVEL_5 }.apply(&mut model.0.rows_mut(), number).unwrap();
    model
}

fn found(id: u64, attempt: u64) -> FoundBucket {
    FoundBucket {
        id: BucketId(id),
        name: Some("photos".into()),
        owner: AccountId(77),
        created_ms: 5,
        is_deleted: false,
        not_open_in: Vec::new(),
        is_half_set: false,
        attempt,
        versioning: Versioning::Enabled,
        lifecycle: Lifecycle::default(),
        lock: None,
        notification: None,
        must_encrypt: false,
        seed: None,
    }
}

#[test]
fn a_later_restore_of_older_rows_continues_above_all_ids() {
    let twice = restored(restored(Model::default(), NOW_S), NOW_S + 60);
    let [first, second] = [twice, restored(Model::founded(1, 1, 7), NOW_S + 120)].map(|mut model| {
        assert!(map_rows::stored(&model.0.rows_mut()).unwrap().drive_by_uuid(9).is_some());
        let counters = counters(&model.0.rows_mut());
        [counters.writer, counters.bucket, counters.volume, counters.revision, counters.attempt]
    });
    assert!(first.iter().zip(second).all(|(first, second)| second >= first + 60_000));
    assert!(second[0] < 1 << 48);
}

#[test]
fn the_later_incarnation_gets_the_name_and_the_higher_attempt_the_setting() {
    let mut model = restored(Model::default(), NOW_S);
    let rows = &mut model.0.rows_mut();
    let mut take = |found, name: &str| {
        RootAmendment::Bucket(Box::new(found)).apply(rows, NOW_S).unwrap();
        buckets::find_mut(rows, name)
    };
    let first = take(found(1, 5), "photos").unwrap();
    assert_eq!(first.owner, AccountId::FIRST.to_string());
    let suspended = |attempt| FoundBucket { versioning: Versioning::Suspended, ..found(1, attempt) };
    assert_eq!(take(suspended(4), "photos").unwrap().versioning, Versioning::Enabled);
    assert_eq!(take(suspended(6), "photos").unwrap().versioning, Versioning::Suspended);
    assert_eq!(
        take(FoundBucket { not_open_in: first.partitions.without_children().to_vec(), ..found(1, 6) }, "photos").unwrap().state,
        BucketState::Deleting
    );
    assert_eq!(take(found(2, 7), "photos").unwrap().id, BucketId(2));
    assert_eq!(take(found(1, 6), "restored-1-1").unwrap().id, BucketId(1));
    assert!(take(FoundBucket { is_deleted: true, ..found(1, 6) }, "photos").is_some());
    assert!(take(FoundBucket { is_deleted: true, ..found(2, 8) }, "photos").is_none());
    assert_eq!(counters(rows).buckets, 1);
}

#[test]
fn a_volume_takes_the_layout_of_its_files_and_a_missing_one_is_forgotten() {
    let (mut model, drives) = (restored(Model::default(), NOW_S), bootstrap(1, 1, 7).map.nodes.remove(0).drives);
    let rows = &mut model.0.rows_mut();
    for first in [0, 1] {
        let found = sealed_volume(3, std::array::from_fn(|slot| drives[first + slot].id.0));
        RootAmendment::Volumes(vec![found.clone()]).apply(rows, NOW_S).unwrap();
        let stored = volumes::find_mut(rows, found.id).unwrap();
        assert!(stored.slots == found.slots && stored.epoch > found.epoch && counters(rows).volumes_sealed == 1);
    }
    assert_eq!(volumes::index::first_on(rows, drives[0].id), None);
    RootAmendment::MissingVolumes(vec![VolumeId(3)]).apply(rows, NOW_S).unwrap();
    assert_eq!((volumes::index::first_on(rows, drives[1].id), counters(rows).volumes_sealed), (None, 0));
}
