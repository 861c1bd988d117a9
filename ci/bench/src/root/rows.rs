//! The rows of a full cluster's root group, made in memory by the real state machine.
//!
//! A join and a choice of drives each take time in proportion to the map. So the nodes' rows are written directly, in their stored format,
//! and slots are dealt out evenly at random.

use std::collections::BTreeMap;

use consensus::StateMachine;
use consensus::rows::MemoryRows;
use control::commands::{Answer, Command, Query, Reply};
use control::root::volumes::FIRST;
use control::{Holds, LiveMap, MapDrive, MapEdit, MapHead, MapNode, Root};
use protocol::{DriveId, Generation, NodeId, SlotPlace, Volume, VolumeId, VolumeState, wire};

use super::shape::{ClusterShape, DRIVE_BYTES, DRIVES, FOUNDING_MARK, SCHEME, VOTERS, ZONES, uuid};
use super::voter::RowPage;
use super::{Figures, Outcome};

const PAGE_ROWS: usize = 8192;

pub(super) struct RootRows {
    rows: MemoryRows,
    pub map: LiveMap,
    /// The volumes with a slot on each drive.
    pub slots: BTreeMap<DriveId, Vec<VolumeId>>,
}

/// The nodes of a zone. Each gets one slot in a round, and each round uses their next drive.
#[derive(Default)]
struct ZoneRounds {
    nodes: Vec<NodeId>,
    left: Vec<NodeId>,
    ordinal: u16,
}

impl RootRows {
    /// A cluster that has grown to `shape`, without volumes.
    pub(super) fn new(shape: &ClusterShape) -> Outcome<RootRows> {
        let (mut rows, mut grown) = (MemoryRows::default(), shape.founding());
        rows.set_version(Root.version());
        apply(&mut rows, &Command::Bootstrap(shape.founding()))?;
        apply(&mut rows, &Command::EnterSeventhLevel)?;
        let Reply::Map(first) = apply(&mut rows, &Command::SeedMap { mark: FOUNDING_MARK })? else {
            return Err("no map was stored".into());
        };
        grown.map.nodes.extend(shape.made_up().map(|number| shape.node(number)));
        let LiveMap { head, nodes, drives } = LiveMap::founded(&grown, &[], &[]);
        let mut put = |prefix: &[u8], id: u64, row: Vec<u8>| rows.rows_mut().put(&[prefix, &id.to_be_bytes()].concat(), &row);
        for (NodeId(id), row) in nodes {
            let (address, nonce) = (Some(shape.node(id).address.to_string()), (id > VOTERS).then_some(!u128::from(id)));
            put(b"map-node/", id, wire::encode(&MapNode { address, nonce, ..row }));
        }
        for (id, row) in drives {
            put(b"map-drive/", id.0, wire::encode(&MapDrive { uuid: Some(uuid(id)), bytes: DRIVE_BYTES, holds: Holds::Shards, ..row }));
        }
        rows.rows_mut().put(b"map", &wire::encode(&MapHead { last_node: head.last_node, class: head.class, ..first.head }));
        let edit = MapEdit::SetDrives { drives: first.drives.into_keys().collect(), holds: Some(Holds::Metadata), media: None };
        apply(&mut rows, &Command::EditMap { version: None, edit })?;
        let answer: Answer = wire::decode(&Root.query(&rows.rows(), &wire::encode(&Query::Map)))?;
        let Reply::Map(map) = answer.result? else { return Err("no map was stored".into()) };
        Ok(RootRows { rows, map: *map, slots: BTreeMap::new() })
    }

    /// Adds `count` volumes. The last ones stay open, with two slots on each drive.
    pub(super) fn add_volumes(&mut self, count: u64) -> Outcome<Figures> {
        let mut zones: BTreeMap<&str, ZoneRounds> = BTreeMap::new();
        self.map.members().filter(|node| node.id.0 > VOTERS).for_each(|node| zones.entry(&node.zone).or_default().nodes.push(node.id));
        let (before, open) = (self.bytes(), (2 * self.map.drives.len() / SCHEME.total()) as u64);
        for id in 1..=count {
            let slots: Vec<SlotPlace> = zones.values_mut().flat_map(ZoneRounds::deal).collect();
            slots.iter().for_each(|slot| self.slots.entry(slot.drive).or_default().push(VolumeId(id)));
            if id + open <= count {
                apply(&mut self.rows, &Command::AdoptVolume(open_volume(id, slots)))?;
            } else {
                apply(&mut self.rows, &Command::CreateVolume { scheme: SCHEME, slots, at_risk: false })?;
                apply(&mut self.rows, &Command::VolumeBuilt { volume: VolumeId(id) })?;
            }
        }
        let bytes = self.bytes();
        Ok(vec![
            ("volumes", count as f64),
            ("bytes a volume", (bytes - before) / count as f64),
            ("MB in all", bytes / 1e6),
            ("MB of map", wire::encode(&self.map).len() as f64 / 1e6),
        ])
    }

    /// The rows after the key `after`; empty at the end.
    pub(super) fn page(&self, after: &[u8]) -> RowPage {
        let mut page = Vec::new();
        self.rows.rows().scan(&[after, &[0]].concat(), &[u8::MAX], &mut |key, value| {
            page.push((key.to_vec(), value.to_vec()));
            page.len() < PAGE_ROWS
        });
        page
    }

    /// Of all keys and values.
    fn bytes(&self) -> f64 {
        let mut bytes = 0;
        self.rows.rows().scan(&[], &[u8::MAX], &mut |key, value| {
            bytes += key.len() + value.len();
            true
        });
        bytes as f64
    }
}

impl ZoneRounds {
    /// The zone's slots of one volume, on distinct nodes.
    fn deal(&mut self) -> Vec<SlotPlace> {
        let mut slots: Vec<SlotPlace> = Vec::new();
        while slots.len() < SCHEME.total() / ZONES as usize {
            if self.left.is_empty() {
                (self.left, self.ordinal) = (self.nodes.clone(), (self.ordinal + 1) % DRIVES);
            }
            let at = runtime::entropy::u64() as usize % self.left.len();
            if slots.iter().all(|slot| slot.node != self.left[at]) {
                let node = self.left.swap_remove(at);
                slots.push(SlotPlace { node, drive: DriveId::at_bootstrap(node, self.ordinal) });
            }
        }
        slots
    }
}

pub(super) fn open_volume(id: u64, slots: Vec<SlotPlace>) -> Volume {
    Volume { id: VolumeId(id), scheme: SCHEME, epoch: FIRST, generation: Generation(0), state: VolumeState::Open, slots, at_risk: false }
}

fn apply(rows: &mut MemoryRows, command: &Command) -> Outcome<Reply> {
    Ok(wire::decode::<Answer>(&Root.apply(&mut rows.rows_mut(), &wire::encode(command)))?.result?)
}
