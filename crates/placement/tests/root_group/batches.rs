//! Repair in a cluster that is large enough for batches.

use super::*;
use control::Plan;
use control::commands::Command;
use control::messages::tally::{ReadableDrive, TallyRequest};
use futures::future::join_all;
use protocol::{Epoch, SlotPlace, VolumeId, wire};

#[test]
fn batches_fill_all_targets_to_their_limits_with_the_most_endangered_volumes_and_the_tally_follows() {
    runtime::process::block_on(async {
        let (folder, bootstrap) = (tempfile::tempdir().unwrap(), bootstrap(&ports(16), 5));
        let nodes = || (1..=16).map(NodeId);
        let processes = join_all(nodes().map(|node| start(node, &bootstrap, folder.path()))).await;
        let (client, groups) = (&processes[0].client, processes[0].host.client());
        client.health(soon()).await.unwrap();
        let propose = async |command: Command| groups.propose(ROOT, None, wire::encode(&command).into(), soon()).await.unwrap();
        let slots: Vec<_> = nodes().skip(10).map(|node| SlotPlace { node, drive: DriveId::at_bootstrap(node, 4) }).collect();
        for scheme in ["rs(4,2)", "rs(5,1)"].map(|scheme| scheme.parse().unwrap()) {
            join_all((0..150).map(|_| propose(Command::CreateVolume { scheme, slots: slots.clone(), at_risk: false }))).await;
        }
        join_all((1..=300).map(|id| propose(Command::SealVolume { volume: VolumeId(id), epoch: Epoch(1) }))).await;
        let ask = async || join_all(nodes().map(async |node| client.works(node, &[], Duration::ZERO, soon()).await.unwrap())).await;
        // Only a node that asks for work gets any.
        ask().await;
        let lost = slots[0].drive;
        client.lose_drive(lost, soon()).await.unwrap();

        // Eleven nodes hold no slot that stays, and each of their 54 drives takes two.
        let end = soon();
        let works = loop {
            let by_node = ask().await;
            assert!(by_node.iter().all(|works| works.len() <= 10) && now() < end, "{by_node:?}");
            if by_node.concat().len() == 108 {
                break by_node.concat();
            }
            sleep(Duration::from_millis(200)).await;
        };
        let drives: Vec<_> = works.iter().map(|work| work.plan).map(|Plan::Move { to, .. }| to.drive).collect();
        assert!(drives.iter().all(|drive| drives.iter().filter(|other| *other == drive).count() <= 2), "{drives:?}");
        assert!(works.iter().all(|work| work.volume.0 > 150), "{works:?}");
        assert_eq!(client.left_on(lost, soon()).await, Ok(Some(300)));

        join_all(works.iter().map(async |work| client.filled(work, soon()).await.unwrap())).await;
        let readable = drives.into_iter().chain(slots[1..].iter().map(|slot| slot.drive));
        let drives = readable.map(|drive| (drive, ReadableDrive { domains: None, is_reliable: true })).collect();
        let retired = [(VolumeId(19), (VolumeId(10), control::messages::relocation::Retirement::Empty))].into();
        let tally = client.tally(TallyRequest { drives, retired, ..TallyRequest::default() }, soon()).await.unwrap().unwrap();
        let counts: Vec<_> = tally.kinds.iter().map(|(kind, count)| (kind.readable_slots, kind.retired.is_some(), count.volumes)).collect();
        assert_eq!(counts, [(5, false, 140), (5, true, 10), (5, false, 42), (6, false, 108)]);
    });
}

#[test]
fn an_urgent_volume_shares_its_target_with_no_less_urgent_one() {
    runtime::process::block_on(async {
        let (folder, bootstrap) = (tempfile::tempdir().unwrap(), bootstrap(&ports(16), 5));
        let nodes = || (1..=16).map(NodeId);
        let processes = join_all(nodes().map(|node| start(node, &bootstrap, folder.path()))).await;
        let (client, groups) = (&processes[0].client, processes[0].host.client());
        client.health(soon()).await.unwrap();
        let propose = async |command: Command| groups.propose(ROOT, None, wire::encode(&command).into(), soon()).await.unwrap();
        let slots: Vec<_> = nodes().skip(10).map(|node| SlotPlace { node, drive: DriveId::at_bootstrap(node, 4) }).collect();
        // The first three will have no spare slot.
        for (scheme, count) in [("rs(5,1)", 3), ("rs(4,2)", 120)] {
            let scheme = scheme.parse().unwrap();
            join_all((0..count).map(|_| propose(Command::CreateVolume { scheme, slots: slots.clone(), at_risk: false }))).await;
        }
        join_all((1..=123).map(|id| propose(Command::SealVolume { volume: VolumeId(id), epoch: Epoch(1) }))).await;
        let ask =
            async || join_all(nodes().map(async |node| client.works(node, &[], Duration::ZERO, soon()).await.unwrap())).await.concat();
        ask().await;
        client.lose_drive(slots[0].drive, soon()).await.unwrap();

        // Of 54 drives, three take one work and the others two. No later pass adds any.
        let end = soon();
        while ask().await.len() < 105 {
            assert!(now() < end, "{:?}", ask().await);
            sleep(Duration::from_millis(200)).await;
        }
        sleep(Duration::from_secs(3)).await;
        let works = ask().await;
        let drive_of = |control::Work { plan: Plan::Move { to, .. }, .. }: &control::Work| to.drive;
        let urgent: Vec<DriveId> = works.iter().filter(|work| work.volume.0 <= 3).map(drive_of).collect();
        let on_their_drives = works.iter().filter(|work| urgent.contains(&drive_of(work))).count();
        assert_eq!((works.len(), urgent.len(), on_their_drives), (105, 3, 3), "{works:?}");
    });
}
