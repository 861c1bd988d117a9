//! Why a node, a drive or a metadata group does not serve. `status`, `recover` and a failing start all take kind and remedy from here.
//!
//! A check says what does not hold, and many fail for one reason. A *cause* names that reason, and the thing to mend. Released nodes
//! report their reasons only as texts, which the crate that writes them decodes. This file turns the decoded reasons into causes.
//!
//! Always holds: it matches no text itself, and `cargo ci edges` checks that. A copy of another crate's words would go stale unnoticed, and
//! `recover` would then take an intact drive for a failed one.

use node_local::drives::ClosedReason;
use placement::liveness;
use protocol::{DriveId, GroupId, NodeId};
use runtime::{disk, net, rpc};
use serde::Serialize;
use std::fmt;

/// What is wrong. `docs/reference/recovery.md` describes each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CauseKind {
    OlderCommand,
    OlderRelease,
    UpgradeUnfinished,
    AddressGone,
    AddressUnrecorded,
    DriveMoved,
    DriveReadOnly,
    DriveFull,
    DriveDenied,
    DriveMissing,
    DriveFailed,
    NodeSilent,
    NodeCutOff,
    ReplicaUnusable,
    LostWrites,
}

/// One entry of `diagnosis` in the JSON of `status` and `recover`. Displayed with its remedy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Cause {
    pub kind: CauseKind,
    /// What has happened, for people.
    pub text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drive: Option<DriveId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupId>,
    /// A drive's folder, on the machine of `node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// `HOST:PORT`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}

impl Cause {
    /// One that names no node.
    pub fn new(kind: CauseKind, text: impl Into<String>) -> Cause {
        Cause { kind, text: text.into(), node: None, drive: None, group: None, folder: None, address: None }
    }

    /// One on the machine of `node`.
    pub fn on(node: NodeId, kind: CauseKind, text: impl Into<String>) -> Cause {
        Cause { node: Some(node), ..Cause::new(kind, text) }
    }

    /// Names the folder, and its drive if that is known.
    #[must_use]
    pub fn in_folder(self, folder: &str, drive: Option<DriveId>) -> Cause {
        Cause { folder: Some(folder.to_owned()), drive, ..self }
    }

    /// Names the address.
    #[must_use]
    pub fn at(self, address: Option<String>) -> Cause {
        Cause { address, ..self }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.text, self.kind.remedy())
    }
}

impl CauseKind {
    /// Whether it shows that what is away still exists. No loss is offered until it is mended.
    pub fn forbids_losses(self) -> bool {
        matches!(
            self,
            Self::OlderCommand | Self::OlderRelease | Self::AddressGone | Self::DriveMoved | Self::DriveReadOnly | Self::DriveFull
        )
    }

    /// What to do, for people, without a final period.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::OlderCommand => "Use the release that the store runs, or has run last",
            Self::OlderRelease => "Start that node with the newest release that the store has run. Its data is not damaged",
            Self::UpgradeUnfinished => "Finish the upgrade: start the remaining nodes with the new release",
            Self::AddressGone => {
                "Give the machine that address back, or correct the flag or key that names it. In a cluster, list each new address under \
                 `[rpc]` in the files of all nodes, as peers.ID = \"HOST:PORT\". Then start the nodes"
            }
            Self::AddressUnrecorded => "Record it with `keepstone node set ID --address HOST:PORT`, or with `keepstone recover --apply`",
            Self::DriveMoved => {
                "Mount the disk at its former folder, or name the new one in the node's `drives` or command line. Start the node"
            }
            Self::DriveReadOnly => {
                "Mount the disk writable, and restart its node. If it stays read-only, mount a copy of it there, or else an empty disk"
            }
            Self::DriveFull => "Raise its quota, or remove snapshots or other programs' files. Its node then uses it again by itself",
            Self::DriveDenied => "Mount the disk, give its folder and files to the node's user, and restart the node",
            Self::DriveMissing => {
                "Mount the disk there, or correct the path if that has changed. Restart its node if the drive stays offline"
            }
            Self::DriveFailed => "If the disk is intact, fix the cause and restart its node",
            Self::NodeSilent => {
                "Start the node, and check the network. If it does not start, or has a new address, run `keepstone recover` on its machine"
            }
            Self::NodeCutOff => "Let the nodes connect to each other in both directions: `keepstone status` names the port",
            Self::ReplicaUnusable => "Unless another replica comes back, the group must be restored: run `keepstone recover`",
            Self::LostWrites => "Review the loss with `keepstone recover --finish`",
        }
    }

    /// Decodes why a node has refused or closed a drive.
    pub fn of_drive(why: &str) -> CauseKind {
        match (disk::Reason::decode(why), ClosedReason::decode(why)) {
            (_, Some(ClosedReason::WaitsForSpace)) => Self::DriveFull,
            (Some(disk::Reason::ReadOnly), _) => Self::DriveReadOnly,
            (Some(disk::Reason::PermissionDenied), _) => Self::DriveDenied,
            (_, Some(ClosedReason::NewerFormat)) => Self::OlderRelease,
            (_, Some(ClosedReason::NoFolder | ClosedReason::FolderGone | ClosedReason::NeedsRestart)) => Self::DriveMissing,
            _ if liveness::is_unreported(why) => Self::DriveMissing,
            _ => Self::DriveFailed,
        }
    }

    /// Decodes why a port could not be opened.
    pub fn of_listener(why: &str) -> Option<CauseKind> {
        net::is_foreign_address(why).then_some(Self::AddressGone)
    }

    /// Decodes why a node has not taken a new drive yet. `None` unless the other nodes refuse its release.
    pub fn of_waiting(why: &str) -> Option<CauseKind> {
        // They refuse it in the same words as a command.
        (Self::of_silence(why) == Self::OlderCommand).then_some(Self::OlderRelease)
    }

    /// Decodes why a node has sent no report.
    pub(crate) fn of_silence(why: &str) -> CauseKind {
        match rpc::HandshakeReason::decode(why) {
            Some(rpc::HandshakeReason::OlderPeer) => Self::OlderRelease,
            Some(rpc::HandshakeReason::VersionRefused) => Self::OlderCommand,
            None => Self::NodeSilent,
        }
    }
}

/// What a stopped replica needs before it can run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaNeed {
    /// A whole state, which only a running replica sends.
    State,
    /// Log entries, which stopped replicas send too.
    Entries,
    NewerRelease,
}

impl ReplicaNeed {
    /// Decodes the reason in a node's report.
    pub fn decode(reason: &str) -> Option<ReplicaNeed> {
        match consensus::Reason::decode(reason)? {
            consensus::Reason::NewerVersion => Some(Self::NewerRelease),
            consensus::Reason::StateBehindLog | consensus::Reason::StateCorrupt => Some(Self::State),
            consensus::Reason::LogDamaged => Some(Self::Entries),
        }
    }

    /// Whether replicas of one group with these `needs` would wait for each other forever. `None` is one that runs, or may.
    pub fn is_deadlock(needs: &[Option<ReplicaNeed>]) -> bool {
        needs == [Some(Self::Entries)] || (!needs.is_empty() && needs.iter().all(|need| *need == Some(Self::State)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_reasons_of_drives_keep_their_kinds() {
        for (why, kind) in [
            ("lock: Read-only file system (os error 30)", CauseKind::DriveReadOnly),
            ("lock: Permission denied (os error 13)", CauseKind::DriveDenied),
            ("lock: Input/output error (os error 5)", CauseKind::DriveFailed),
            ("sync of probe failed: No space left on device (os error 28)", CauseKind::DriveFailed),
            ("no space left, so it waits for space", CauseKind::DriveFull),
            ("the folder is missing; bring it back, or mount its disk, and start again", CauseKind::DriveMissing),
            ("no folder holds it: mount its disk", CauseKind::DriveMissing),
            ("its folder was removed, replaced or unmounted", CauseKind::DriveMissing),
            ("its node does not have it open", CauseKind::DriveMissing),
            ("The drive is not damaged: start a newer build", CauseKind::OlderRelease),
            ("The drive is not damaged: start a newer build.", CauseKind::OlderRelease),
        ] {
            assert_eq!(CauseKind::of_drive(why), kind, "{why}");
        }
    }

    #[test]
    fn replicas_are_deadlocked_only_if_none_can_send_what_another_needs() {
        let state = ReplicaNeed::decode("its state ends at 19, its log begins after 28");
        let entries = ReplicaNeed::decode("its log lost 3 entries");
        assert!([&[state][..], &[state, state], &[entries]].into_iter().all(ReplicaNeed::is_deadlock));
        assert!(![&[][..], &[state, None], &[entries, entries], &[state, entries]].into_iter().any(ReplicaNeed::is_deadlock));
    }
}
