//! Moves slots of a volume out of one zone, rack or node, as the root leader does during a long outage. It must then spread them again.

use super::STEP;
use crate::judge::Judge;
use crate::judge::domains::{is_same_domain, most_in_one, promise};
use crate::judge::drives::{Drives, Harm};
use bytes::Bytes;
use control::Plan;
use control::commands::Command;
use control::policy::durability::Domain;
use node_server::inspect;
use protocol::{DriveId, ROOT, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState, wire};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use runtime::time::{now, sleep};
use std::time::Duration;

/// Two leave a volume at risk after the first move back.
const MOVES: usize = 2;
/// Much shorter than the leader's pause between two passes.
const LOOK: Duration = Duration::from_millis(200);
const ANSWER: Duration = Duration::from_secs(2);

/// The widest kind of domain that an even spread of `volume` survives, if its present spread does not.
pub(super) fn needed_domain(volume: &Volume, drives: &Drives) -> Option<Domain> {
    let most = |kind| most_in_one(volume.slots.iter().map(|slot| slot.drive), drives, kind);
    promise(volume.scheme, drives).filter(|kind| most(*kind) > volume.scheme.parity())
}

impl Judge {
    /// Ends when the last move has begun, or none can.
    pub(super) async fn make_uneven(&self, id: Option<VolumeId>, random: &mut ChaCha12Rng) {
        let Some(id) = id else { return };
        let (machine, deadline) = (random.random_range(0..self.cluster.machines.len()), now() + STEP);
        let mut begun = 0;
        while begun < MOVES && now() < deadline {
            sleep(LOOK).await;
            let idle = {
                let state = self.advanced();
                let root = state.logs.root().rows();
                let Some(volume) = inspect::volume(root, id) else { return };
                Some(volume).filter(|volume| volume.state == VolumeState::Sealed && inspect::work_attempt(root, id).is_none())
            };
            let (Some(volume), Some(node)) = (idle, self.cluster.node(0)) else { continue };
            let Some(plan) = self.move_out(&volume, machine, random) else { return };
            let (groups, command) = (node.host().client(), wire::encode(&Command::BeginWork { volume: id, epoch: volume.epoch, plan }));
            drop(node);
            let proposing = async move { groups.propose(ROOT, None, Bytes::from(command), now() + ANSWER).await.is_ok() };
            begun += usize::from(self.cluster.machines[0].spawn(proposing).await);
        }
    }

    /// The move of a slot out of the widest promised domain that contains `machine`, to a free drive.
    fn move_out(&self, volume: &Volume, machine: usize, random: &mut ChaCha12Rng) -> Option<Plan> {
        let drives = self.drives();
        let harm = Harm::now(&drives, &self.cluster);
        let kind = promise(volume.scheme, &drives)?;
        let (_, inside) = drives.iter().find(|(_, place)| place.machine == machine)?;
        let is_inside = |drive: DriveId| drives.get(drive).is_some_and(|place| is_same_domain(place, inside, kind));
        let (slot, _) = (0..).zip(&volume.slots).filter(|(_, place)| is_inside(place.drive)).choose(random)?;
        let is_free = |drive: DriveId| harm.out(drive).is_none() && volume.slots.iter().all(|place| place.drive != drive);
        let (drive, location) = drives.iter().filter(|(drive, _)| is_free(*drive) && !is_inside(*drive)).choose(random)?;
        let to = SlotPlace { node: location.node, drive };
        let mut moved = volume.clone();
        moved.slots[usize::from(slot)] = to;
        Some(Plan::Move { slot: SlotIndex(slot), to, at_risk: needed_domain(&moved, &drives).is_some() })
    }
}
