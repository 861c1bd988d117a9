//! The ids of backups, and the names of their files: `ID.CLUSTER.manifest` and `ID.CLUSTER.gGROUP-ATTEMPT-SEGMENT`.
//!
//! Always holds: only a name of exactly this form parses, so pruning deletes no other file.

use protocol::{ClusterId, GroupId};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The start of a backup in seconds since 1970, raised above earlier ids. Shown in UTC, as `20270131-235959`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct BackupId(pub u64);

/// A backup's manifest sorts before its segments.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct FileName {
    pub id: BackupId,
    pub cluster: ClusterId,
    /// Group, attempt and index. `None` for the manifest.
    pub segment: Option<(GroupId, u32, u32)>,
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&gateway::gate::signing::format_iso(self.0.saturating_mul(1000)).replace(['-', ':', 'Z'], "").replace('T', "-"))
    }
}

impl FromStr for BackupId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<BackupId, Self::Err> {
        let [year, month, day, hour, minute, second] = [0..4, 4..6, 6..8, 9..11, 11..13, 13..15].map(|at| text.get(at).unwrap_or(""));
        let id = remote::parse_time(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z")).map(|ms| BackupId(ms / 1000));
        id.filter(|id| id.to_string() == text).ok_or("expected an id such as 20270131-235959: see `keepstone backup list`")
    }
}

impl FileName {
    pub(crate) fn parse(text: &str) -> Option<FileName> {
        let [id, cluster, rest] = text.split('.').collect::<Vec<_>>()[..] else { return None };
        let segment = match rest.split(['g', '-']).collect::<Vec<_>>()[..] {
            ["", group, attempt, index] => Some((GroupId(group.parse().ok()?), attempt.parse().ok()?, index.parse().ok()?)),
            _ => None,
        };
        let name = FileName { id: id.parse().ok()?, cluster: ClusterId(u128::from_str_radix(cluster, 16).ok()?), segment };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.", self.id, self.cluster)?;
        match self.segment {
            Some((group, attempt, index)) => write!(f, "g{}-{attempt}-{index}", group.0),
            None => f.write_str("manifest"),
        }
    }
}
