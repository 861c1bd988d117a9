//! The root leader's view of node and drive health. It is soft state. Heartbeats never enter the Raft log, where each node would cost a
//! write per second.
//!
//! Silence is counted in ticks during which this process ran and led, never as a difference of two times. So an hour's pause of the leader
//! counts as one tick. A new leader assumes that every node is alive until it has led for [`SUSPECT_AFTER`]. Suspicion only steers new data
//! away; it seals nothing and loses nothing.

mod checks;

use crate::soft_state::reach::Reach;
use crate::soft_state::rebuild_delays::RebuildDelays;
use consensus::ReplicaPlace;
use control::policy::scheme_choice::Exclusion;
use control::{DriveHealth, Heartbeat, REFOUNDED_MAX, TO_BE_REPLACED_MAX};
use protocol::limits::{SUSPECT_AFTER, left_by_rebuilding, takes_slots};
use protocol::{ClusterMap, DriveId, DriveState, GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Why a drive counts as closed if the heartbeat of its node leaves it out. The leader sends it as text, so its words stay.
const UNREPORTED: &str = "its node does not have it open";

/// Whether the reason `why` a drive is closed is only that its node does not report it.
pub fn is_unreported(why: &str) -> bool {
    why.starts_with(UNREPORTED)
}

/// The most silence that one tick may add, whatever the clock says.
pub const TICK_MAX: Duration = Duration::from_secs(1);
/// Voters on a drive are replaced once its node has reported it closed for this long. Until then a restart may bring it back. Metadata is
/// small, so it waits less than data.
pub const CLOSED_MAX: Duration = Duration::from_secs(60);
/// A gateway's report that a node is unreachable is confirmed by this much silence: two missed heartbeats.
const CONFIRMED_AFTER: Duration = Duration::from_secs(2);
/// The same for a node whose drives a gateway merely avoids. A machine without power refuses nothing, so to gateways it is only slow.
const AVOIDED_CONFIRMED_AFTER: Duration = Duration::from_secs(3);
/// Most drives that a heartbeat may carry.
const DRIVES_PER_NODE_MAX: usize = 1024;

/// The last known health of every node.
#[derive(Default)]
pub struct Liveness {
    nodes: BTreeMap<NodeId, NodeHealth>,
}

#[derive(Default)]
struct NodeHealth {
    incarnation: u64,
    /// Time led since its last heartbeat.
    silence: Duration,
    /// For how long this process had not heard it when the term began. That only confirms what a gateway has found.
    earlier_silence: Duration,
    /// The part of `silence` during which another root voter heard it.
    vouched: Duration,
    /// A gateway could not reach it, and it was not heard since.
    unreachable: bool,
    /// Whether other nodes can connect to it.
    reach: Reach,
    /// A heartbeat has come since the last check of that. Only then does a failed check say more than silence does.
    is_checkable: bool,
    /// By its last heartbeat; empty before the first.
    drives: BTreeMap<DriveId, DriveHealth>,
    /// How long each drive has been closed, counting only time led while the node was heard.
    closed: BTreeMap<DriveId, Duration>,
    heard: bool,
    /// What its clock showed in its last heartbeat.
    clock_ms: Option<u64>,
    /// Its drives that refused a slot for want of space, since then.
    full: BTreeSet<DriveId>,
    /// Its replicas that are beyond repair, from its last heartbeat.
    to_be_replaced: Vec<(GroupId, ReplicaId)>,
    /// Its recovered groups and their recovery numbers, from its last heartbeat.
    refounded: Vec<(GroupId, u64)>,
}

/// Replicas that are beyond repair. A node's report counts only for its own replicas.
#[derive(Default)]
pub struct SpentReplicas {
    replicas: BTreeSet<(NodeId, GroupId, ReplicaId)>,
    /// Drives of which all replicas are spent, and that can have no new ones: their logs are damaged, or they are closed for long.
    drives: BTreeSet<DriveId>,
}

impl SpentReplicas {
    /// Whether the replica of `group` at `place` is one of them.
    pub fn has(&self, group: GroupId, place: &ReplicaPlace) -> bool {
        self.drives.contains(&place.drive) || self.replicas.contains(&(place.node, group, place.replica))
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.drives.is_empty() && self.replicas.is_empty()
    }

    /// Drives that can have no replicas.
    pub fn drives(&self) -> impl Iterator<Item = DriveId> {
        self.drives.iter().copied()
    }
}

impl Liveness {
    /// This process becomes leader: assume that all nodes are alive. Reported drive health is kept.
    pub fn begin_term(&mut self, map: &ClusterMap) {
        for node in &map.nodes {
            self.nodes.entry(node.id).or_default();
        }
        for seen in self.nodes.values_mut() {
            (seen.silence, seen.vouched, seen.reach, seen.is_checkable) = Default::default();
            (seen.unreachable, seen.earlier_silence) = (false, Duration::ZERO);
            seen.closed.clear();
        }
    }

    /// As a follower, this process last heard `node` so long before its term. A frozen leader must not get the whole time anew from its
    /// successor: a PUT cannot wait for both.
    pub(crate) fn heard_before_term(&mut self, node: NodeId, silence: Duration) {
        self.nodes.entry(node).and_modify(|seen| seen.earlier_silence = silence);
    }

    /// Forget the nodes and drives that have left `map`, and count the silence of new nodes from now.
    pub fn follow(&mut self, map: &ClusterMap) {
        let mut former = std::mem::take(&mut self.nodes);
        for node in &map.nodes {
            let mut seen = former.remove(&node.id).unwrap_or_default();
            seen.drives.retain(|id, health| health.closed.is_none() || node.drives.iter().any(|drive| drive.id == *id));
            self.nodes.insert(node.id, seen);
        }
    }

    /// Another root voter has just heard these nodes. They stay suspected, and their drives do not count as gone.
    pub fn vouch_for(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.nodes
                .entry(*node)
                .and_modify(|seen| seen.vouched = if seen.silence >= SUSPECT_AFTER { seen.silence } else { seen.vouched });
        }
    }

    /// Whether any node is suspected for its silence.
    pub fn has_silent_nodes(&self) -> bool {
        self.nodes.values().any(|seen| seen.silence >= SUSPECT_AFTER)
    }

    /// For how long this process led while no root voter heard the node.
    pub fn unheard(&self, node: NodeId) -> Duration {
        self.nodes.get(&node).map_or(Duration::ZERO, |seen| seen.silence.saturating_sub(seen.vouched))
    }

    /// The free and total bytes of a drive at its last heartbeat; both 0 before the first.
    pub fn space(&self, node: NodeId, drive: DriveId) -> (u64, u64) {
        let health = self.nodes.get(&node).and_then(|seen| seen.drives.get(&drive));
        health.map_or((0, 0), |health| (health.free_bytes, health.total_bytes))
    }

    /// This process led and ran for `elapsed`, of which at most [`TICK_MAX`] counts.
    pub fn tick(&mut self, elapsed: Duration) {
        let elapsed = elapsed.min(TICK_MAX);
        for seen in self.nodes.values_mut() {
            seen.silence = seen.silence.saturating_add(elapsed);
            if seen.silence >= SUSPECT_AFTER {
                // It may be starting again.
                seen.reach = Reach::default();
                continue;
            }
            seen.reach.tick(elapsed);
            for drive in seen.drives.values().filter(|drive| drive.closed.is_some()) {
                let closed = seen.closed.entry(drive.drive).or_default();
                *closed = closed.saturating_add(elapsed);
            }
        }
    }

    /// A heartbeat arrived. True if what is known of drives changed: new closings are to be acted on at once.
    pub fn heard(&mut self, map: &ClusterMap, heartbeat: Heartbeat) -> bool {
        let Some(node) = map.node(heartbeat.node) else { return false };
        let seen = self.nodes.entry(node.id).or_default();
        seen.silence = Duration::ZERO;
        if seen.heard && seen.incarnation != heartbeat.incarnation {
            runtime::probe!("placement: a node came back as another process");
        }
        // Until it leads, a process may have a map without replacement drives. Good news of such a drive is kept for that moment: it is
        // looked up under its node only, so it can say nothing about another node's drives.
        let is_sound = |health: &DriveHealth| health.closed.is_none() && !health.without_replicas;
        let its = |health: &DriveHealth| is_sound(health) || node.drives.iter().any(|drive| drive.id == health.drive);
        let mut drives: BTreeMap<_, _> =
            heartbeat.drives.into_iter().take(DRIVES_PER_NODE_MAX).filter(its).map(|health| (health.drive, health)).collect();
        // A drive missing from the heartbeat counts as closed. Otherwise its loss would never be noticed.
        for drive in node.drives.iter().filter(|drive| drive.state == DriveState::In) {
            drives.entry(drive.id).or_insert_with(|| DriveHealth {
                drive: drive.id,
                closed: Some(UNREPORTED.to_owned()),
                without_replicas: false,
                free_bytes: 0,
                total_bytes: 0,
            });
        }
        let mut closed_for = std::mem::take(&mut seen.closed);
        closed_for.retain(|drive, _| drives.get(drive).is_some_and(|health| health.closed.is_some()));
        let closed = |drives: &BTreeMap<DriveId, DriveHealth>| drives.values().map(|d| (d.drive, d.closed.is_some())).collect::<Vec<_>>();
        let changed = !seen.heard || closed(&drives) != closed(&seen.drives);
        let mut to_be_replaced = heartbeat.to_be_replaced;
        to_be_replaced.truncate(TO_BE_REPLACED_MAX);
        let mut refounded = heartbeat.refounded;
        refounded.truncate(REFOUNDED_MAX);
        let (incarnation, clock_ms) = (heartbeat.incarnation, Some(heartbeat.clock_ms));
        *seen = NodeHealth {
            incarnation,
            heard: true,
            drives,
            closed: closed_for,
            clock_ms,
            to_be_replaced,
            refounded,
            reach: std::mem::take(&mut seen.reach),
            is_checkable: true,
            ..NodeHealth::default()
        };
        changed
    }

    /// A gateway could not reach the node: counts until its next heartbeat.
    pub fn unreachable(&mut self, node: NodeId) {
        if let Some(seen) = self.nodes.get_mut(&node) {
            seen.unreachable = true;
        }
    }

    /// A gateway avoids these drives. Those of their nodes that have also missed several heartbeats count as unreachable.
    pub fn avoided(&mut self, drives: &BTreeSet<DriveId>) {
        if drives.is_empty() {
            return;
        }
        for seen in self.nodes.values_mut().filter(|seen| !seen.unreachable && seen.whole_silence() >= AVOIDED_CONFIRMED_AFTER) {
            seen.unreachable |= seen.drives.keys().any(|drive| drives.contains(drive));
        }
    }

    /// A drive of the node had no space for a slot: counts until the node's next heartbeat.
    pub fn full(&mut self, node: NodeId, drive: DriveId) {
        if let Some(seen) = self.nodes.get_mut(&node) {
            seen.full.insert(drive);
        }
    }

    /// Whether a drive of the node has too little space for what is rebuilt, as far as is known.
    pub fn lacks_room(&self, node: NodeId, drive: DriveId) -> bool {
        let health = self.nodes.get(&node).and_then(|seen| seen.drives.get(&drive));
        health.is_some_and(|health| health.free_bytes < left_by_rebuilding(health.total_bytes))
    }

    /// [`protocol::limits::room_for_rewriting`] of a drive at its last heartbeat, in bytes; 0 if there was none.
    pub fn room_for_rewriting(&self, node: NodeId, drive: DriveId) -> u64 {
        let health = self.nodes.get(&node).and_then(|seen| seen.drives.get(&drive));
        health.map_or(0, |health| protocol::limits::room_for_rewriting(health.free_bytes, health.total_bytes))
    }

    /// Whether a drive of the node has no space for slots, as far as is known.
    pub fn is_full(&self, node: NodeId, drive: DriveId) -> bool {
        self.nodes.get(&node).is_some_and(|seen| matches!(seen.trouble(drive), Some(Exclusion::Full(_))))
    }

    /// The free and total bytes of each open drive, by its last heartbeat.
    pub(crate) fn drive_spaces(&self) -> impl Iterator<Item = (DriveId, u64, u64)> {
        let drives = self.nodes.values().filter(|seen| seen.silence < SUSPECT_AFTER).flat_map(|seen| seen.drives.values());
        drives.filter(|drive| drive.closed.is_none()).map(|drive| (drive.drive, drive.free_bytes, drive.total_bytes))
    }

    /// Nodes to which nothing new goes, and why.
    pub fn suspected(&self) -> BTreeMap<NodeId, String> {
        let why = |seen: &NodeHealth| {
            if seen.silence >= SUSPECT_AFTER {
                Some(format!("no heartbeat for {} s", seen.silence.as_secs()))
            } else if let Some((_, why)) = seen.reach.cut_off() {
                Some(format!("other nodes cannot connect to it: {why}"))
            } else {
                seen.unreachable.then(|| "unreachable from a gateway".to_string())
            }
        };
        self.nodes.iter().filter_map(|(node, seen)| Some((*node, why(seen)?))).collect()
    }

    /// The clock reading in the node's last heartbeat; `None` if the node is silent. It is not corrected for age, because no single clock
    /// is trusted.
    pub fn clock_ms(&self, node: NodeId) -> Option<u64> {
        self.nodes.get(&node).filter(|seen| seen.silence < SUSPECT_AFTER)?.clock_ms
    }

    /// Replicas that are beyond repair. A report holds until the node's next one: silence repairs nothing.
    pub fn spent(&self) -> SpentReplicas {
        self.spent_on(self.nodes.keys().copied())
    }

    /// The same of some `nodes`. It costs a pass over their drives.
    pub(crate) fn spent_on(&self, nodes: impl Iterator<Item = NodeId>) -> SpentReplicas {
        let mut spent = SpentReplicas::default();
        for (node, seen) in nodes.filter_map(|node| self.nodes.get_key_value(&node)) {
            spent.replicas.extend(seen.to_be_replaced.iter().map(|(group, replica)| (*node, *group, *replica)));
            spent.drives.extend(seen.drives.values().filter(|drive| drive.without_replicas).map(|drive| drive.drive));
            spent.drives.extend(seen.closed.iter().filter(|(_, closed)| **closed >= CLOSED_MAX).map(|(drive, _)| *drive));
        }
        spent
    }

    /// Recovered groups: the highest recovery number, and the node that reported it.
    pub fn refounded(&self) -> BTreeMap<GroupId, (u64, NodeId)> {
        let mut most = BTreeMap::new();
        for (node, seen) in &self.nodes {
            for (group, era) in &seen.refounded {
                let known = most.entry(*group).or_insert((*era, *node));
                *known = (*known).max((*era, *node));
            }
        }
        most
    }

    /// Drives that closed themselves, and why.
    pub fn closed(&self) -> Vec<(DriveId, String)> {
        let drives = self.nodes.values().flat_map(|seen| seen.drives.values());
        drives.filter_map(|health| Some((health.drive, health.closed.clone()?))).collect()
    }

    /// For how long this process led without hearing from the node.
    pub fn silence(&self, node: NodeId) -> Duration {
        self.nodes.get(&node).map_or(Duration::ZERO, |seen| seen.silence)
    }

    /// Whether the node of a drive said last that it is closed.
    pub fn is_closed(&self, node: NodeId, drive: DriveId) -> bool {
        self.nodes.get(&node).and_then(|seen| seen.drives.get(&drive)).is_some_and(|drive| drive.closed.is_some())
    }

    /// How long a drive is closed, or its node silent or cut off; `None` if none of that is known.
    pub fn away_for(&self, node: NodeId, drive: DriveId) -> Option<Duration> {
        let seen = self.nodes.get(&node)?;
        let silence = Some(seen.silence).filter(|silence| *silence >= SUSPECT_AFTER);
        silence.max(seen.closed.get(&drive).copied()).max(seen.cut_off_for())
    }

    /// Drives whose slots must move, because they have been closed, silent or cut off for `after.drive`.
    ///
    /// A large outage is probably temporary (a switch, a power cut, an upgrade), so it gets `after.zone`. Large means a whole zone, or
    /// more than one node and more than a tenth of all drives. Drives in `lost` do not count. Nor do failures that began after a drive was
    /// out: its rebuild must not stop just when more is lost.
    pub fn out(&self, map: &ClusterMap, lost: &BTreeSet<DriveId>, after: RebuildDelays) -> BTreeSet<DriveId> {
        let (mut away, mut total) = (Vec::new(), 0);
        let mut zones = BTreeMap::<&str, usize>::new();
        for node in &map.nodes {
            let (seen, unheard) = (self.nodes.get(&node.id), Some(self.unheard(node.id)).filter(|unheard| *unheard >= SUSPECT_AFTER));
            for drive in node.drives.iter().filter(|drive| drive.state == DriveState::In && !lost.contains(&drive.id)) {
                total += 1;
                *zones.entry(&node.zone).or_default() += 1;
                let closed = seen.and_then(|seen| seen.closed.get(&drive.id).copied().max(seen.cut_off_for()));
                away.extend(unheard.max(closed).map(|since| (since, node, drive.id)));
            }
        }
        // The outage of a drive that has been away for `since` includes all drives that failed before it was out.
        let is_much = |since: Duration| {
            let (mut drives, mut nodes, mut left) = (0, BTreeSet::new(), zones.clone());
            for (_, node, _) in away.iter().filter(|(other, ..)| *other + after.drive > since) {
                drives += 1;
                nodes.insert(node.id);
                *left.get_mut(node.zone.as_str()).expect("counted above") -= 1;
            }
            nodes.len() > 1 && drives * 10 > total || zones.len() > 1 && left.values().any(|left| *left == 0)
        };
        let mut times: Vec<Duration> = away.iter().map(|(since, ..)| *since).collect();
        times.sort_unstable();
        // The longer one is away, the fewer are away together with it.
        let alone = times.get(times.partition_point(|since| is_much(*since))).copied();
        let is_out = |since: Duration| since >= after.zone || since >= after.drive && alone.is_some_and(|alone| since >= alone);
        away.into_iter().filter(|(since, ..)| is_out(*since)).map(|(_, _, drive)| drive).collect()
    }

    /// Whether a drive is not among the [`unusable`](Self::unusable) ones.
    pub fn is_usable(&self, node: NodeId, drive: DriveId) -> bool {
        let is_reached = |seen: &NodeHealth| seen.silence < SUSPECT_AFTER && !seen.unreachable && seen.cut_off_for().is_none();
        let is_well = |seen: &NodeHealth| is_reached(seen) && (!seen.heard || seen.trouble(drive).is_none());
        self.nodes.get(&node).is_none_or(is_well)
    }

    /// Drives of `map` that get no new slots, and why.
    pub fn unusable(&self, map: &ClusterMap) -> BTreeMap<DriveId, Exclusion> {
        let suspected = self.suspected();
        let mut unusable = BTreeMap::new();
        for node in &map.nodes {
            let seen = self.nodes.get(&node.id);
            for drive in &node.drives {
                let why = match (suspected.get(&node.id), seen) {
                    // One bad link must not count as an outage, which may cost new objects parity.
                    (Some(_), Some(seen)) if seen.whole_silence() < CONFIRMED_AFTER && seen.cut_off_for().is_none() => {
                        Some(seen.trouble(drive.id).filter(|_| seen.heard).unwrap_or(Exclusion::Avoided))
                    }
                    (Some(why), _) => Some(Exclusion::Node(why.clone())),
                    (None, Some(seen)) if seen.heard => seen.trouble(drive.id),
                    (None, _) => None,
                };
                unusable.extend(why.map(|why| (drive.id, why)));
            }
        }
        unusable
    }
}

impl NodeHealth {
    fn whole_silence(&self) -> Duration {
        self.silence.saturating_add(self.earlier_silence)
    }

    fn cut_off_for(&self) -> Option<Duration> {
        self.reach.cut_off().map(|(lasted, _)| lasted)
    }

    /// Why a drive of the node takes no slots, by what the node said of it.
    fn trouble(&self, drive: DriveId) -> Option<Exclusion> {
        let Some(health) = self.drives.get(&drive) else { return Some(Exclusion::Drive(UNREPORTED.into())) };
        let DriveHealth { free_bytes, total_bytes, .. } = *health;
        let takes_slots = total_bytes == 0 || takes_slots(free_bytes, total_bytes);
        match &health.closed {
            Some(why) => Some(Exclusion::Drive(format!("closed: {why}"))),
            None if self.full.contains(&drive) || !takes_slots => {
                runtime::probe!("placement: a drive is nearly full");
                Some(Exclusion::Full(format!("{} MiB free", free_bytes >> 20)))
            }
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::testing::map;

    fn heartbeat(node: u64, closed: &[u16]) -> Heartbeat {
        let drive = |ordinal: u16| DriveHealth {
            drive: DriveId::at_bootstrap(NodeId(node), ordinal),
            closed: closed.contains(&ordinal).then(|| "path shows another drive".to_string()),
            without_replicas: false,
            free_bytes: 1 << 40,
            total_bytes: 1 << 41,
        };
        let drives = (0..2).map(drive).collect();
        Heartbeat { node: NodeId(node), incarnation: 1, drives, clock_ms: 1000 + node, to_be_replaced: Vec::new(), refounded: Vec::new() }
    }

    fn led(liveness: &mut Liveness, seconds: u64) {
        (0..seconds * 2).for_each(|_| liveness.tick(Duration::from_millis(500)));
    }

    #[test]
    fn a_new_leader_believes_in_everybody_until_it_has_led_long_enough() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        led(&mut liveness, 14);
        liveness.heard(&map, heartbeat(2, &[]));
        assert!(liveness.suspected().is_empty());
        led(&mut liveness, 1);
        assert_eq!(liveness.suspected().into_keys().collect::<Vec<_>>(), [NodeId(1), NodeId(3)]);
        liveness.begin_term(&map);
        assert!(liveness.suspected().is_empty());
    }

    #[test]
    fn a_drive_that_was_reported_before_the_map_had_it_is_usable_at_once() {
        let (former, present) = (map(3, 1, 1), map(3, 1, 2));
        let mut liveness = Liveness::default();
        liveness.heard(&former, heartbeat(1, &[]));
        liveness.heard(&former, heartbeat(2, &[1]));
        liveness.begin_term(&present);
        assert_eq!(liveness.unusable(&present).into_keys().collect::<Vec<_>>(), [DriveId::at_bootstrap(NodeId(2), 1)]);
    }

    #[test]
    fn a_leader_that_was_paused_suspects_nobody_for_it() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        liveness.tick(Duration::from_hours(1));
        assert!(liveness.suspected().is_empty());
    }

    #[test]
    fn the_clock_of_a_silent_node_is_not_known() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        liveness.heard(&map, heartbeat(2, &[]));
        led(&mut liveness, 14);
        assert_eq!([1, 2, 77].map(|node| liveness.clock_ms(NodeId(node))), [None, Some(1002), None]);
        led(&mut liveness, 1);
        assert_eq!(liveness.clock_ms(NodeId(2)), None);
    }

    #[test]
    fn a_report_counts_at_once_and_until_the_next_heartbeat() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        liveness.heard(&map, heartbeat(3, &[]));
        liveness.unreachable(NodeId(3));
        liveness.unreachable(NodeId(77));
        assert_eq!(liveness.suspected().len(), 1);
        let unusable = liveness.unusable(&map);
        assert_eq!(unusable.len(), 2);
        assert!(unusable.values().all(|why| *why == Exclusion::Avoided));
        (0..2).for_each(|_| liveness.tick(TICK_MAX));
        assert!(liveness.unusable(&map).values().all(|why| matches!(why, Exclusion::Node(_))));
        liveness.heard(&map, heartbeat(3, &[]));
        assert!(liveness.unusable(&map).is_empty());
    }

    #[test]
    fn a_node_that_sends_heartbeats_and_cannot_be_reached_is_away_and_a_dead_one_is_only_silent() {
        let (map, after) = (map(4, 1, 2), RebuildDelays { drive: Duration::from_secs(5), zone: Duration::from_secs(5) });
        let mut liveness = Liveness::default();
        (1..=4).for_each(|node| _ = liveness.heard(&map, heartbeat(node, &[])));
        [2, 4].into_iter().for_each(|node| liveness.reported(NodeId(1), NodeId(node)));
        for _ in 0..8 {
            for (node, diallers) in liveness.begin_checks(NodeId(1), |_| Some(true)) {
                liveness.checked(node, diallers.len(), &diallers.iter().map(|from| (*from, Err("refused".to_owned()))).collect());
            }
            led(&mut liveness, 1);
            (1..=3).for_each(|node| _ = liveness.heard(&map, heartbeat(node, &[])));
        }
        assert_eq!(liveness.reachability(NodeId(1)).cut_off, [(NodeId(2), "refused".to_owned())].into());
        let drive = DriveId::at_bootstrap(NodeId(2), 0);
        assert!(matches!(liveness.unusable(&map)[&drive], Exclusion::Node(_)) && !liveness.is_usable(NodeId(2), drive));
        assert!(liveness.out(&map, &BTreeSet::new(), after).contains(&drive));
    }

    #[test]
    fn a_node_is_away_early_only_if_it_is_both_avoided_and_silent() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        (1..=3).for_each(|node| _ = liveness.heard(&map, heartbeat(node, &[])));
        led(&mut liveness, 1);
        liveness.heard(&map, heartbeat(2, &[]));
        led(&mut liveness, 2);
        liveness.avoided(&[2, 3].map(|node| DriveId::at_bootstrap(NodeId(node), 0)).into());
        assert_eq!(liveness.suspected().into_keys().collect::<Vec<_>>(), [NodeId(3)]);
        assert!(liveness.unusable(&map).values().all(|why| matches!(why, Exclusion::Node(_))));
    }

    #[test]
    fn a_node_speaks_for_its_own_replicas_and_drives_until_it_says_otherwise() {
        let map = map(3, 1, 2);
        let (group, replica) = (GroupId(4), ReplicaId(9));
        let place = |node: u64, ordinal| ReplicaPlace { replica, node: NodeId(node), drive: DriveId::at_bootstrap(NodeId(node), ordinal) };
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        liveness.heard(&map, heartbeat(1, &[]));
        assert!(liveness.spent().is_empty());
        let mut says = Heartbeat { to_be_replaced: vec![(group, replica)], ..heartbeat(1, &[]) };
        says.drives[1].without_replicas = true;
        // Of a drive that is another node's.
        says.drives[0] = DriveHealth { drive: place(2, 0).drive, without_replicas: true, ..says.drives[0].clone() };
        liveness.heard(&map, says);
        let spent = liveness.spent();
        assert!(spent.has(group, &place(1, 0)) && spent.has(GroupId(5), &place(1, 1)));
        assert!(!spent.has(group, &place(2, 0)) && !spent.has(GroupId(5), &place(1, 0)));
        assert_eq!(spent.drives().collect::<Vec<_>>(), [place(1, 1).drive]);
        assert_eq!([1, 2].map(|node| liveness.spent_on([NodeId(node)].into_iter()).is_empty()), [false, true]);
        led(&mut liveness, 60);
        liveness.begin_term(&map);
        assert!(liveness.spent().has(group, &place(1, 0)), "silence heals nothing");
        let many = (0..1000).map(|id| (group, ReplicaId(id))).collect();
        liveness.heard(&map, Heartbeat { to_be_replaced: many, ..heartbeat(1, &[]) });
        assert_eq!(liveness.spent().replicas.len(), TO_BE_REPLACED_MAX);
        liveness.heard(&map, heartbeat(1, &[]));
        assert!(liveness.spent().is_empty());
    }

    #[test]
    fn a_drive_that_stays_closed_keeps_no_replicas_and_one_that_comes_back_keeps_all() {
        let map = map(3, 1, 2);
        let drive = DriveId::at_bootstrap(NodeId(1), 1);
        let mut liveness = Liveness::default();
        let spent = |liveness: &Liveness| liveness.spent().drives().collect::<Vec<_>>();
        let says = |liveness: &mut Liveness, seconds: u64, closed: &[u16]| {
            for _ in 0..seconds {
                liveness.heard(&map, heartbeat(1, closed));
                led(liveness, 1);
            }
        };
        liveness.begin_term(&map);
        says(&mut liveness, 59, &[1]);
        assert!(spent(&liveness).is_empty());
        // Its node started again, and it was there.
        says(&mut liveness, 1, &[]);
        says(&mut liveness, 59, &[1]);
        assert!(spent(&liveness).is_empty());
        says(&mut liveness, 1, &[1]);
        assert_eq!(spent(&liveness), [drive]);
        says(&mut liveness, 1, &[]);
        assert!(spent(&liveness).is_empty());
        // A silent node may yet bring the drive back, and each leader counts from zero.
        says(&mut liveness, 40, &[1]);
        led(&mut liveness, 3600);
        assert!(spent(&liveness).is_empty());
        says(&mut liveness, 1, &[1]);
        liveness.begin_term(&map);
        says(&mut liveness, 59, &[1]);
        assert!(spent(&liveness).is_empty());
        says(&mut liveness, 1, &[1]);
        assert_eq!(spent(&liveness), [drive]);
    }

    #[test]
    fn who_knows_of_the_latest_founding_of_a_group_is_asked_about_it() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        let says = |node, refounded: &[(u64, u64)]| {
            let refounded = refounded.iter().map(|(group, era)| (GroupId(*group), *era)).collect();
            Heartbeat { refounded, ..heartbeat(node, &[]) }
        };
        liveness.heard(&map, says(1, &[(4, 1), (5, 2)]));
        liveness.heard(&map, says(2, &[(4, 2), (5, 1)]));
        assert_eq!(liveness.refounded(), BTreeMap::from([(GroupId(4), (2, NodeId(2))), (GroupId(5), (2, NodeId(1)))]));
        liveness.heard(&map, says(1, &[]));
        liveness.heard(&map, Heartbeat { refounded: (0..2000).map(|group| (GroupId(group), 1)).collect(), ..heartbeat(2, &[]) });
        assert_eq!(liveness.refounded().len(), REFOUNDED_MAX);
    }

    #[test]
    fn slots_leave_a_node_that_stays_away_and_wait_longer_for_much_at_once() {
        let (map, after) = (map(3, 4, 2), RebuildDelays::from(Duration::from_mins(10)));
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        let mut minutes = |count: u64, away: &[u64], closed: &[u64]| {
            for _ in 0..count * 60 {
                led(&mut liveness, 1);
                for node in (1..=12).filter(|node| !away.contains(node)) {
                    liveness.heard(&map, heartbeat(node, if closed.contains(&node) { &[1] } else { &[] }));
                }
            }
            liveness.out(&map, &BTreeSet::new(), after).len()
        };
        assert_eq!(minutes(9, &[2], &[]), 0);
        assert_eq!(minutes(1, &[2], &[]), 2, "a node");
        assert_eq!(minutes(1, &[], &[]), 0, "it is back");
        assert_eq!(minutes(11, &[], &[7]), 1, "a drive");
        // Two nodes with four of 24 drives, and then a zone: it may be the network.
        assert_eq!(minutes(59, &[2, 5], &[]), 0);
        assert_eq!(minutes(1, &[2, 5], &[]), 4);
        assert_eq!(minutes(1, &[], &[]), 0);
        assert_eq!(minutes(59, &[1, 2, 3, 4], &[]), 0);
        assert_eq!(minutes(1, &[1, 2, 3, 4], &[]), 8);
        assert_eq!(minutes(1, &[], &[]), 0);
        assert_eq!(minutes(11, &[2], &[]), 2);
        assert_eq!(minutes(10, &[2, 5], &[]), 2, "what is being rebuilt goes on, and the next node waits");
        assert_eq!(minutes(50, &[2, 5], &[]), 4);
        liveness.begin_term(&map);
        assert!(liveness.out(&map, &BTreeSet::new(), after).is_empty(), "a new leader has seen nothing of it");
    }

    #[test]
    fn a_node_that_another_voter_hears_is_suspected_and_keeps_its_slots() {
        let (map, after) = (map(1, 1, 2), RebuildDelays::from(Duration::from_mins(10)));
        let mut liveness = Liveness::default();
        liveness.follow(&map);
        led(&mut liveness, 599);
        liveness.vouch_for(&[NodeId(1)]);
        led(&mut liveness, 599);
        assert_eq!((liveness.unusable(&map).len(), liveness.out(&map, &BTreeSet::new(), after).len()), (2, 0));
        led(&mut liveness, 1);
        assert_eq!(liveness.out(&map, &BTreeSet::new(), after).len(), 2);
        liveness.follow(&ClusterMap { nodes: Vec::new(), ..map });
        assert!(liveness.suspected().is_empty(), "it was removed");
    }

    #[test]
    fn a_zone_waits_for_its_own_delay() {
        let map = map(3, 4, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        for _ in 0..20 * 60 {
            led(&mut liveness, 1);
            for node in 5..=12 {
                liveness.heard(&map, heartbeat(node, &[]));
            }
        }
        let out = |zone_minutes: u64| {
            let after = RebuildDelays { drive: Duration::from_mins(10), zone: Duration::from_secs(60 * zone_minutes) };
            liveness.out(&map, &BTreeSet::new(), after).len()
        };
        assert_eq!([10, 20, 21, 600].map(out), [8, 8, 0, 0]);
    }

    #[test]
    fn closed_missing_and_nearly_full_drives_get_nothing_new() {
        let map = map(3, 1, 2);
        let mut liveness = Liveness::default();
        liveness.begin_term(&map);
        assert!(liveness.heard(&map, heartbeat(1, &[])));
        assert!(!liveness.heard(&map, heartbeat(1, &[])));
        assert!(liveness.heard(&map, heartbeat(1, &[1])));
        let mut short = heartbeat(2, &[]);
        short.drives.pop();
        short.drives[0].free_bytes = 1;
        liveness.heard(&map, short);
        let closed = [(65_537, "path shows another drive"), (131_073, "its node does not have it open")];
        assert_eq!(liveness.closed(), closed.map(|(drive, why)| (DriveId(drive), why.to_string())));
        assert_eq!(Vec::from_iter(liveness.closed().iter().map(|(_, why)| is_unreported(why))), [false, true]);
        let unusable: Vec<_> = liveness.unusable(&map).into_iter().map(|(drive, why)| format!("{drive} {why:?}")).collect();
        assert_eq!(
            unusable,
            [
                "65537 Drive(\"closed: path shows another drive\")",
                "131072 Full(\"0 MiB free\")",
                "131073 Drive(\"closed: its node does not have it open\")",
            ]
        );
        // A refusal counts until the next heartbeat.
        let drive = DriveId::at_bootstrap(NodeId(3), 0);
        liveness.heard(&map, heartbeat(3, &[]));
        liveness.full(NodeId(3), drive);
        assert!(liveness.is_full(NodeId(3), drive) && liveness.unusable(&map).contains_key(&drive));
        liveness.heard(&map, heartbeat(3, &[]));
        assert!(!liveness.is_full(NodeId(3), drive) && !liveness.unusable(&map).contains_key(&drive));
        // A heartbeat for a drive of another node says nothing about it.
        let mut liar = heartbeat(3, &[]);
        liar.drives[0].drive = DriveId::at_bootstrap(NodeId(1), 0);
        liar.drives[0].closed = Some("lie".into());
        liveness.heard(&map, liar);
        let closed: Vec<u64> = liveness.closed().into_iter().map(|(drive, _)| drive.0).collect();
        assert_eq!(closed, [65_537, 131_073, 196_608], "its own that it does not name, and no other's");
    }
}
