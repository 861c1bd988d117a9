//! [`Change`]: what an operator does to the cluster's map while clients work and faults strike.

use std::time::Duration;

use protocol::Scheme;
use serde::Deserialize;
use toml::Spanned;

use super::hardware::{Hardware, position};
use super::text::Time;

const FORMS: &str = "join zone 2, join node 4, join node 4 as a gateway, add node 1 drive 3, drain X, undrain X, remove X, \
    set node 4 zone 2, set node 4 address, set class STANDARD rs(4,2) survives zone, pause balance, resume balance";
const PROMISES: [&str; 5] = ["zone", "rack", "node", "drive", "nothing"];

/// Changes are made one after another, in every seed. Each is repeated until it succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its earliest time, from the start of the workloads.
    pub at: Duration,
    pub kind: ChangeKind,
    /// As in the file.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// A machine, or those of a zone at once, with their [first drives](super::Roster::first_drives). Done when all of these are in use.
    Join {
        machines: Hardware,
        as_gateway: bool,
    },
    /// Done when the node uses the drive.
    AddDrive {
        node: usize,
        drive: usize,
    },
    /// Done when the drain has begun, or is cancelled.
    Drain {
        hardware: Hardware,
        cancel: bool,
    },
    /// Waits for "safe to wipe", and wipes. A machine is stopped, and also loses its files and its state folder.
    Remove(Hardware),
    /// Changes the map only. Faults still strike the machine with the zone in which it stands.
    SetZone {
        node: usize,
        zone: usize,
    },
    /// Stops the node, gives it another RPC port, and starts it.
    SetAddress {
        node: usize,
    },
    /// The class STANDARD. `survives` is a value of `--survives`.
    SetClass {
        scheme: Scheme,
        survives: &'static str,
    },
    PauseBalance(bool),
}

impl ChangeKind {
    fn from_text(text: &str) -> Option<ChangeKind> {
        let machines = |unit, number| Hardware::from_words(&[unit, number]);
        Some(match text.split(' ').collect::<Vec<_>>()[..] {
            ["join", unit, number] => ChangeKind::Join { machines: machines(unit, number)?, as_gateway: false },
            ["join", unit, number, "as", "a", "gateway"] => ChangeKind::Join { machines: machines(unit, number)?, as_gateway: true },
            ["add", "node", node, "drive", drive] => ChangeKind::AddDrive { node: position(node)?, drive: position(drive)? },
            [verb @ ("drain" | "undrain"), ref rest @ ..] => {
                ChangeKind::Drain { hardware: Hardware::from_words(rest)?, cancel: verb == "undrain" }
            }
            ["remove", ref rest @ ..] => ChangeKind::Remove(Hardware::from_words(rest)?),
            ["set", "node", node, "zone", zone] => ChangeKind::SetZone { node: position(node)?, zone: position(zone)? },
            ["set", "node", node, "address"] => ChangeKind::SetAddress { node: position(node)? },
            ["set", "class", "STANDARD", scheme, "survives", word] => {
                ChangeKind::SetClass { scheme: scheme.parse().ok()?, survives: PROMISES.into_iter().find(|known| *known == word)? }
            }
            [verb @ ("pause" | "resume"), "balance"] => ChangeKind::PauseBalance(verb == "pause"),
            _ => return None,
        })
    }

    /// The hardware that it changes, if any.
    pub fn hardware(self) -> Option<Hardware> {
        match self {
            ChangeKind::Join { machines: hardware, .. } | ChangeKind::Drain { hardware, .. } | ChangeKind::Remove(hardware) => {
                Some(hardware)
            }
            ChangeKind::AddDrive { node, drive } => Some(Hardware::Drive { node, drive }),
            ChangeKind::SetZone { node, .. } | ChangeKind::SetAddress { node } => Some(Hardware::Node(node)),
            ChangeKind::SetClass { .. } | ChangeKind::PauseBalance(_) => None,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeTable {
    at: Option<Time>,
    #[serde(rename = "do")]
    commands: Vec<Spanned<String>>,
}

impl ChangeTable {
    /// Its changes, each with its offset in the file. An error has one too.
    pub(super) fn changes(&self) -> impl Iterator<Item = Result<(usize, Change), (usize, String)>> {
        self.commands.iter().map(|command| {
            let (offset, text) = (command.span().start, command.get_ref().clone());
            let kind = ChangeKind::from_text(&text).ok_or_else(|| (offset, format!("`{text}` is none of: {FORMS}")))?;
            Ok((offset, Change { at: self.at.as_ref().map_or(Duration::ZERO, |at| at.0), kind, text }))
        })
    }
}
