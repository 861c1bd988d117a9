//! The changes of the map. Pure, so a dry run gives the verdict that the root group would give.
//!
//! Always holds: an edit that is repeated changes nothing. None breaks the promise of a class, and none spreads data over more machines
//! or zones without surviving the loss of one, unless it says `best_effort`.

use super::{ClassDefinition, FIRST_ORDINAL, Holds, LiveMap, MapDrive, MapNode, Membership, StorageClass, WEIGHT, survives_word};
use protocol::{ClassName, DriveId, NodeId, Scheme};
use runtime::net::check_address;
use serde::{Deserialize, Serialize};

/// Most rows, those of removed nodes and drives included: the map must fit in one message.
pub const NODES_MAX: usize = 16_384;
/// The same for drives.
pub const DRIVES_MAX: usize = 65_536;
const NAME_BYTES_MAX: usize = 64;
/// Longer labels are cut.
const LABEL_BYTES_MAX: usize = 255;
/// The ids from here on are those of operators' commands.
const NODE_IDS: u64 = 1 << 40;
/// Ordinals that are skipped where forgotten commands may have used some.
const SKIPPED_ORDINALS: u16 = 1024;
const SKIPPED_NODES: u64 = 10_000;
const SKIPPED_VERSIONS: u64 = 1 << 32;

/// The most rows that a map may get.
#[derive(Clone, Copy)]
pub(crate) struct MapLimits {
    nodes: usize,
    drives: usize,
}

impl MapLimits {
    pub(crate) const BELOW_LEVEL_7: MapLimits = MapLimits { nodes: 2048, drives: 8192 };
    pub(crate) const FROM_LEVEL_7: MapLimits = MapLimits { nodes: NODES_MAX, drives: DRIVES_MAX };
}

/// A change of the map. Variants are only appended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MapEdit {
    /// A new drive of `bytes`. It is Waiting if using it would make the cluster less safe.
    AddDrive { node: NodeId, uuid: u128, label: String, bytes: u64, media: String, holds: Holds, best_effort: bool },
    /// What a node knows about itself. An address or a uuid is taken only where the map has none.
    Announce { node: NodeId, address: Option<String>, drives: Vec<DriveFacts> },
    /// Move a node, or correct where it is. `None` keeps a value.
    SetNode { node: NodeId, address: Option<String>, zone: Option<String>, rack: Option<String> },
    /// The node has fenced its volumes after the change of address at `version`.
    Fenced { node: NodeId, version: u64 },
    /// Enter the rows that a recovered root group forgot. Rows that it has stay as they are.
    Readmit { node: MapNode, drives: Vec<MapDrive> },
    /// Forget a node that never had a drive.
    Leave { node: NodeId },
    /// Change what drives are used for. `None` keeps a value.
    SetDrives { drives: Vec<DriveId>, holds: Option<Holds>, media: Option<String> },
    /// In to Draining, or with `cancel` back.
    Drain { drives: Vec<DriveId>, cancel: bool },
    /// Remove drives that are Waiting, Draining or lost, and then nodes that have no drive left. For good.
    Remove { drives: Vec<DriveId>, nodes: Vec<NodeId> },
    /// Set the class STANDARD, take the Waiting drives in, and enlarge the groups if that helps.
    SetClass { class: StorageClass, best_effort: bool },
    /// Pause or resume optional moves.
    PauseBalance(bool),
    /// All volumes were checked against the map with this [`reshaped`](super::MapHead::reshaped).
    Walked { reshaped: u64 },
    /// Define a class, or with `None` make it share the volumes of STANDARD. For STANDARD itself it includes `SetClass`.
    DefineClass { name: ClassName, definition: Option<ClassDefinition>, best_effort: bool },
}

/// What a node finds out about one of its drives.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DriveFacts {
    pub drive: DriveId,
    pub uuid: Option<u128>,
    pub label: String,
    /// 0 if unknown.
    pub bytes: u64,
}

/// The permission to join. The root group stores it under the hash of its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invitation {
    /// The only zone that it is good for, if any.
    pub zone: Option<String>,
    /// Milliseconds since 1970.
    pub expires_ms: u64,
    /// How many more nodes may join with it.
    pub uses: u32,
}

/// A node that asks to join.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Newcomer {
    /// Random, and saved before the first request: a repeated request has the same, a wiped machine another.
    pub nonce: u128,
    pub zone: String,
    /// Empty for a rack of its own.
    pub rack: String,
    pub address: String,
}

/// Check the name of a zone, a rack or a kind of media; `what` is for the error.
pub fn check_name(what: &str, name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(format!("the name of a {what} has 1 to {NAME_BYTES_MAX} bytes and no control characters"));
    }
    Ok(())
}

impl LiveMap {
    /// The map after `edit`, at the next version if anything changed. The error says why it is refused.
    pub fn edited(&self, edit: &MapEdit) -> Result<LiveMap, String> {
        self.edited_advising(edit, MapLimits::FROM_LEVEL_7, LiveMap::class_command)
    }

    pub(crate) fn edited_within(&self, edit: &MapEdit, limits: MapLimits) -> Result<LiveMap, String> {
        self.edited_advising(edit, limits, LiveMap::replicated_class_command)
    }

    fn edited_advising(&self, edit: &MapEdit, limits: MapLimits, advise: fn(&LiveMap) -> Option<String>) -> Result<LiveMap, String> {
        let mut map = self.clone();
        map.apply(edit.clone(), limits)?;
        let is_reshaped = !map.defined_classes().eq(self.defined_classes()) || !map.domains().eq(self.domains());
        // Readmitting states a fact. A map that already breaks its promise must be able to grow out of that.
        let only_adds = matches!(edit, MapEdit::AddDrive { .. } | MapEdit::Drain { cancel: true, .. });
        let is_exempt = matches!(edit, MapEdit::Readmit { .. }) || (only_adds && self.check_promise().is_err());
        if is_reshaped && !is_exempt {
            map.check_promise().map_err(|why| match (edit, advise(self), advise(&map)) {
                (MapEdit::DefineClass { name, .. }, ..) if *name != ClassName::Standard || map.head.media != self.head.media => {
                    format!("{why}. Add drives, label them with `keepstone drive set --media`, or choose another scheme or `--survives`")
                }
                (MapEdit::SetClass { .. } | MapEdit::DefineClass { .. }, Some(command), _) => {
                    let keeps_scheme = map.head.class.scheme != self.head.class.scheme && !command.contains("--scheme");
                    let other = if keeps_scheme { "choose another scheme".to_owned() } else { format!("run `{command}`") };
                    format!("{why}. Add machines or drives, or {other}")
                }
                (_, _, Some(command)) => format!("{why}. First add machines or drives, or change the promise with `{command}`"),
                _ => format!("{why}. First add drives with `keepstone drive add`, or a machine with `keepstone node invite`"),
            })?;
        }
        map.head.version += u64::from(map != *self);
        if is_reshaped {
            map.head.reshaped = map.head.version;
        }
        let scheme = |(name, class): (ClassName, ClassDefinition)| (name, class.scheme);
        if !map.defined_classes().map(scheme).eq(self.defined_classes().map(scheme)) {
            map.head.redefined = map.head.version;
        }
        Ok(map)
    }

    /// The map with `newcomer` in it.
    pub(crate) fn joined(&self, newcomer: Newcomer, limits: MapLimits) -> Result<LiveMap, String> {
        let Newcomer { nonce, zone, rack, address } = newcomer;
        let mut map = self.clone();
        if let Some(known) = self.node_by_nonce(nonce) {
            map.member(known.id)?;
            return Ok(map);
        }
        let id = NodeId(self.head.last_node.0.saturating_add(1));
        let rack = if rack.is_empty() { format!("node-{id}") } else { rack };
        check_name("zone", &zone).and(check_name("rack", &rack)).and(check_address(&address))?;
        let (address, nonce) = (Some(address), Some(nonce));
        map.insert_node(MapNode { id, zone, rack, address, nonce, next_ordinal: FIRST_ORDINAL, unfenced: None, removed: false }, limits)?;
        map.head.version += 1;
        Ok(map)
    }

    /// Skip the numbers that commands may have used which a recovery of the root group lost.
    pub(crate) fn skip(&mut self) {
        self.head.version += SKIPPED_VERSIONS;
        self.head.last_node.0 = self.head.last_node.0.saturating_add(SKIPPED_NODES);
        self.nodes.values_mut().for_each(|node| node.next_ordinal = node.next_ordinal.saturating_add(SKIPPED_ORDINALS));
    }

    /// The drives that are In, with all that placement depends on.
    fn domains(&self) -> impl Iterator<Item = (DriveId, Holds, &str, Option<(&String, &String)>)> {
        let taking = self.drives.values().filter(|drive| drive.state == Membership::In);
        taking.map(|drive| (drive.id, drive.holds, &*drive.media, self.nodes.get(&drive.node).map(|node| (&node.zone, &node.rack))))
    }

    pub(super) fn apply(&mut self, edit: MapEdit, limits: MapLimits) -> Result<(), String> {
        match edit {
            MapEdit::AddDrive { node, uuid, label, bytes, media, holds, best_effort } => match self.drive_by_uuid(uuid) {
                Some(known) if known.node == node && known.state != Membership::Removed => {}
                Some(known) => return Err(format!("this folder was added before, as {known}")),
                None => {
                    check_media(&media)?;
                    let (id, uuid, label, state) = (self.next_drive(node)?, Some(uuid), cut(label), Membership::Waiting);
                    self.insert_drive(MapDrive { id, node, uuid, label, bytes, weight: WEIGHT, media, holds, state, lost: false }, limits)?;
                    self.admit(node, best_effort);
                }
            },
            MapEdit::Announce { node, address, drives } => self.announce(node, address, drives)?,
            MapEdit::SetNode { node, address, zone, rack } => self.set_node(node, address, zone, rack)?,
            MapEdit::Fenced { node, version } => _ = self.member(node)?.unfenced.take_if(|since| *since == version),
            MapEdit::Readmit { node, drives } => self.readmit(node, drives, limits)?,
            MapEdit::Leave { node } if self.drives.values().any(|drive| drive.node == node) => {
                return Err(format!("node {node} has drives"));
            }
            MapEdit::Leave { node } => self.nodes.retain(|id, known| *id != node || known.removed),
            MapEdit::SetDrives { drives, holds, media } => {
                media.as_deref().map(check_media).transpose()?;
                for id in drives {
                    let drive = self.drive(id)?;
                    drive.holds = holds.unwrap_or(drive.holds);
                    media.iter().for_each(|media| drive.media.clone_from(media));
                }
            }
            MapEdit::Drain { drives, cancel } => {
                let (from, to) = if cancel { (Membership::Draining, Membership::In) } else { (Membership::In, Membership::Draining) };
                for id in drives {
                    let drive = self.drive(id)?;
                    drive.state = if drive.state == from { to } else { drive.state };
                }
            }
            MapEdit::Remove { drives, nodes } => self.remove(&drives, &nodes)?,
            MapEdit::SetClass { class, best_effort } => self.set_class(class, best_effort)?,
            MapEdit::DefineClass { name, definition, best_effort } => self.define_class(name, definition, best_effort)?,
            MapEdit::PauseBalance(paused) => self.head.balance_paused = paused,
            MapEdit::Walked { reshaped } if reshaped <= self.head.reshaped => self.head.walked = self.head.walked.max(reshaped),
            MapEdit::Walked { reshaped } => return Err(format!("the map was not changed at version {reshaped}")),
        }
        Ok(())
    }

    /// Take in the Waiting drives of `node`, unless that makes the cluster less safe.
    fn admit(&mut self, node: NodeId, best_effort: bool) {
        let mut map = self.clone();
        let waiting = map.drives.values_mut().filter(|drive| drive.node == node && drive.state == Membership::Waiting && !drive.lost);
        waiting.for_each(|drive| drive.state = Membership::In);
        if (map.check_promise().is_ok() || self.check_promise().is_err()) && (best_effort || map.added_risk(self).is_none()) {
            *self = map;
        }
    }

    fn announce(&mut self, node: NodeId, address: Option<String>, drives: Vec<DriveFacts>) -> Result<(), String> {
        address.as_deref().map(check_address).transpose()?;
        let row = self.member(node)?;
        row.address = row.address.take().or(address);
        for facts in drives {
            let Some(drive) = self.drives.get_mut(&facts.drive).filter(|drive| drive.node == node) else { continue };
            (drive.uuid, drive.label) = (drive.uuid.or(facts.uuid), cut(facts.label));
            drive.bytes = if facts.bytes > 0 { facts.bytes } else { drive.bytes };
        }
        Ok(())
    }

    fn set_node(&mut self, node: NodeId, address: Option<String>, zone: Option<String>, rack: Option<String>) -> Result<(), String> {
        let version = self.head.version + 1;
        let row = self.member(node)?;
        if let Some(address) = address.filter(|address| row.address.as_ref() != Some(address)) {
            check_address(&address)?;
            (row.address, row.unfenced) = (Some(address), Some(version));
        }
        for (what, wanted, stored) in [("zone", zone, &mut row.zone), ("rack", rack, &mut row.rack)] {
            let Some(name) = wanted else { continue };
            check_name(what, &name)?;
            *stored = name;
        }
        Ok(())
    }

    fn readmit(&mut self, node: MapNode, drives: Vec<MapDrive>, limits: MapLimits) -> Result<(), String> {
        let (id, nonce, next) = (node.id, node.nonce, node.next_ordinal);
        if !self.nodes.contains_key(&id) {
            // Its note may lack its last drives. A gateway has none, and comes back often.
            let skipped = if drives.is_empty() { 0 } else { SKIPPED_ORDINALS };
            self.insert_node(MapNode { next_ordinal: next.saturating_add(skipped), ..node }, limits)?;
        }
        let row = self.member(id)?;
        if row.nonce != nonce {
            return Err(format!("another machine has joined as node {id}"));
        }
        row.next_ordinal = row.next_ordinal.max(next);
        for drive in drives {
            if drive.node != id || !drive.id.is_of(id) {
                return Err(format!("{drive} is not of node {id}"));
            }
            if !self.drives.contains_key(&drive.id) {
                self.insert_drive(drive, limits)?;
            }
        }
        Ok(())
    }

    fn remove(&mut self, drives: &[DriveId], nodes: &[NodeId]) -> Result<(), String> {
        for id in drives {
            let drive = self.drive(*id)?;
            if drive.state == Membership::In && !drive.lost {
                return Err(format!("{drive} is in use: run `keepstone drive drain {id}` first"));
            }
            drive.state = Membership::Removed;
        }
        for id in nodes {
            if let Some(drive) = self.drives_of(*id).next() {
                return Err(format!("{drive} is not removed"));
            }
            self.nodes.get_mut(id).ok_or_else(|| format!("node {id} is not known"))?.removed = true;
        }
        Ok(())
    }

    fn define_class(&mut self, name: ClassName, definition: Option<ClassDefinition>, best_effort: bool) -> Result<(), String> {
        if let Some(ClassDefinition { scheme, media, .. }) = &definition {
            scheme.to_string().parse::<Scheme>().map_err(|error| error.to_string())?;
            check_media(media)?;
        }
        match (name, definition) {
            (ClassName::Standard, None) => return Err("STANDARD always has a scheme of its own".into()),
            (ClassName::Standard, Some(ClassDefinition { scheme, survives, media })) => {
                self.head.media = media;
                self.set_class(StorageClass { scheme, survives }, best_effort)?;
            }
            (_, None) => _ = self.head.classes.remove(&name),
            (_, Some(definition)) => _ = self.head.classes.insert(name, definition),
        }
        Ok(())
    }

    fn set_class(&mut self, class: StorageClass, best_effort: bool) -> Result<(), String> {
        class.scheme.to_string().parse::<Scheme>().map_err(|error| error.to_string())?;
        let mut map = self.with_all_admitted();
        map.head.class = class;
        // A promise is lowered to make room for a drain, which larger groups would block.
        if class.survives <= self.head.class.survives && map.drives == self.drives {
            map.head.voters = self.head.voters;
        }
        if let Some(domain) = map.added_risk(self).filter(|_| !best_effort && map.check_promise().is_ok()) {
            let word = survives_word(class.survives);
            return Err(format!(
                "the waiting drives add a {domain}, and the loss of one {domain} would then lose data. Add machines or drives, or accept \
                 that with `--survives {word} --best-effort`"
            ));
        }
        *self = map;
        Ok(())
    }

    /// Give out the id of a new drive of `node`.
    pub(crate) fn next_drive(&mut self, node: NodeId) -> Result<DriveId, String> {
        let row = self.member(node)?;
        let id = DriveId::at_bootstrap(node, row.next_ordinal);
        row.next_ordinal = row.next_ordinal.checked_add(1).ok_or_else(|| format!("node {node} has used up its drive ids"))?;
        Ok(id)
    }

    fn insert_node(&mut self, node: MapNode, MapLimits { nodes, .. }: MapLimits) -> Result<(), String> {
        if self.nodes.len() >= nodes || node.id.0 >= NODE_IDS {
            return Err(format!("a cluster has at most {nodes} nodes, removed ones included, with ids below {NODE_IDS}"));
        }
        self.head.last_node = self.head.last_node.max(node.id);
        self.nodes.insert(node.id, node);
        Ok(())
    }

    pub(crate) fn insert_drive(&mut self, drive: MapDrive, MapLimits { drives, .. }: MapLimits) -> Result<(), String> {
        if self.drives.len() >= drives {
            return Err(format!("a cluster has at most {drives} drives, removed ones included"));
        }
        self.drives.insert(drive.id, drive);
        Ok(())
    }

    pub(crate) fn member(&mut self, id: NodeId) -> Result<&mut MapNode, String> {
        match self.nodes.get_mut(&id) {
            Some(node) if node.removed => Err(format!("node {id} was removed")),
            Some(node) => Ok(node),
            None => Err(format!("node {id} is not known")),
        }
    }

    pub(crate) fn drive(&mut self, id: DriveId) -> Result<&mut MapDrive, String> {
        self.drives.get_mut(&id).ok_or_else(|| format!("drive {id} is not known"))
    }
}

fn check_media(media: &str) -> Result<(), String> {
    if media.is_empty() { Ok(()) } else { check_name("kind of media", media) }
}

fn cut(mut label: String) -> String {
    while label.len() > LABEL_BYTES_MAX {
        label.pop();
    }
    label
}
