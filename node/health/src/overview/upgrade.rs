//! What an overview says about the level, and about going back to the earlier release. A store whose level waits is well.

use super::Root;
use control::level::{HOLD_VARIABLE, LEVEL_9, LEVEL_10, LEVEL_11, Obstacle};
use std::fmt;

/// What guards data only from a level on.
const PROTECTIONS: [(u32, &str); 8] = [
    (LEVEL_9, "the metadata copy"),
    (LEVEL_9, "lasting records of lost objects"),
    (LEVEL_10, "stopping deletions on evidence of lost writes"),
    (LEVEL_10, "repair of objects that lack shards"),
    (LEVEL_10, "ids that differ after a snapshot"),
    (LEVEL_10, "locks that outlast a jump of all clocks"),
    (LEVEL_11, "locks that outlast a step of the clocks of under a day"),
    (LEVEL_11, "settings that are the same on all nodes"),
];

impl Root {
    /// Why the level does not rise.
    pub(super) fn level_waits_for(&self) -> Option<String> {
        let holders = Vec::from_iter(self.upgrade.iter().flat_map(|upgrade| &upgrade.holders).map(ToString::to_string));
        let noun = if holders.len() == 1 { "node" } else { "nodes" };
        let hold = (!holders.is_empty()).then(|| format!("{HOLD_VARIABLE} holds it on {noun} {}", holders.join(", ")));
        let reasons = Vec::from_iter(hold.into_iter().chain(self.obstacle.map(|obstacle| obstacle.to_string())));
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// What waits, and for what. A new cluster rises to its level too, so only a hold, or a node that may be older, shows an upgrade.
    pub(super) fn level_notice(&self) -> Option<String> {
        let is_held = self.upgrade.as_ref().is_some_and(|upgrade| !upgrade.holders.is_empty());
        let is_rising = !is_held && matches!(self.obstacle, Some(Obstacle::Unstated(_) | Obstacle::Group(_)));
        let what = if is_rising { "the level is still rising" } else { "the upgrade is not complete" };
        self.level_waits_for().map(|why| format!("{what}: {why}"))
    }

    /// Whether an earlier release of the cluster's level may be started again. `None` if a group does not answer.
    pub(super) fn can_go_back(&self) -> Option<bool> {
        self.upgrade.as_ref().filter(|_| !self.has_copy_row()).map_or(Some(false), |upgrade| upgrade.can_go_back)
    }

    /// Release 0.3.0 obeys the row of a metadata copy that is ahead, but takes it for a replica, and offers only to give it up.
    fn has_copy_row(&self) -> bool {
        self.diverged.iter().any(|row| row.is_copy())
    }

    pub(super) fn waiting_protections(&self) -> Vec<&'static str> {
        PROTECTIONS.iter().filter(|(level, _)| *level > self.standing.level).map(|(_, name)| *name).collect()
    }

    pub(super) fn write_level(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = self.standing.level;
        let waits = self.level_notice().map(|notice| format!(", so {notice}"));
        writeln!(f, "level {level}{}", waits.unwrap_or_default())?;
        let Some(upgrade) = &self.upgrade else { return Ok(()) };
        let verdict = match upgrade.can_go_back {
            Some(false) => "is no longer possible: metadata groups have begun to rise. Finish the upgrade",
            _ if self.has_copy_row() => "is not safe while a metadata copy is ahead: run `keepstone recover` first",
            None => "may not be possible: a metadata group does not answer. Ask again",
            Some(true) if upgrade.holders.is_empty() => "is possible until the nodes start this release",
            Some(true) => "is possible while the level is held",
        };
        writeln!(f, "going back to a release of level {level} {verdict}")?;
        writeln!(f, "protections that wait for the upgrade: {}", self.waiting_protections().join("; "))
    }
}
