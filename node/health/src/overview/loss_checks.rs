//! The checks of objects that cannot be read, or lack shards.

use super::Overview;
use super::judging::{Finding, NAMED_MAX};
use super::text::named;
use crate::check::Subject;
use node_local::plural::count;
use node_local::report::{self, LostObject};
use protocol::{DriveId, GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

impl Overview {
    /// Objects that cannot be read: how many, as far as is known, and some of them. A partition and several nodes may know the same ones.
    /// Acknowledged losses are left out.
    pub(super) fn lost(&self) -> (u64, BTreeSet<LostObject>) {
        let (mut numbers, mut some): (BTreeMap<u64, u64>, BTreeSet<LostObject>) = Default::default();
        let recorded = self.losses.iter().flat_map(|survey| report::lost(survey.lost.clone()));
        let mut reported = Vec::from_iter(self.reports().flat_map(|(_, report, _)| report.lost.clone()));
        // Nodes know nothing of acknowledgements. In such a partition only its own rows can name the other losses.
        for lost in &mut reported {
            if let Some(acknowledged) = self.losses.as_ref().and_then(|survey| survey.acknowledged.get(&GroupId(lost.partition))) {
                lost.objects = lost.objects.saturating_sub(*acknowledged);
                lost.some.clear();
            }
        }
        for lost in reported.into_iter().chain(recorded) {
            let most = numbers.entry(lost.partition).or_default();
            *most = lost.objects.max(*most);
            some.extend(lost.some);
        }
        (numbers.values().sum(), some)
    }

    pub(super) fn lost_objects(&self) -> Vec<Finding> {
        let (number, some) = self.lost();
        if number == 0 {
            return self.doubt_of_losses().into_iter().collect();
        }
        let is_final = self.root.as_ref().is_ok_and(|root| {
            root.recovered.is_empty()
                && root.missed_restores.is_empty()
                && root.doubts.is_empty()
                && self.diverged_replicas(root).is_empty()
                && self.copies_ahead(root).is_empty()
        });
        let last = match is_final {
            true => {
                "If that does not help, save any former contents with `keepstone lost-objects salvage DIR`, then upload the objects again or delete them. For a version that a lock keeps, run `keepstone lost-objects acknowledge`"
            }
            false => {
                "Do not delete them while the metadata is offline or waits for `keepstone recover --finish`, which may find their data"
            }
        };
        // Versions of a key are objects of their own.
        let names: BTreeSet<String> = some.iter().map(|lost| format!("{}/{}", lost.bucket, lost.key)).collect();
        let named = names.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
        let more = if number > names.len().min(NAMED_MAX) as u64 { ", ..." } else { "" };
        let drives: BTreeSet<u64> = some.iter().flat_map(|lost| lost.drives.iter().copied()).collect();
        let drives: Vec<String> = drives.into_iter().take(NAMED_MAX).map(|id| self.name(DriveId(id))).collect();
        let first = if drives.is_empty() { String::new() } else { format!(", first {}", drives.join(", ")) };
        // Only drives of the present layouts are known by name. A former one may have kept shards that a move had to go without.
        let bound = if self.losses.iter().any(|survey| !survey.overflowed.is_empty()) { "at least " } else { "" };
        let text = format!(
            "{bound}{} cannot be read, as too few shards are on the drives in use: {named}{more}. Do not wipe a drive that is offline or was declared lost: \
             it may hold the rest. Bring such drives back{first}. {last}: \
             `keepstone lost-objects list` lists them all",
            count(number, "object")
        );
        [Finding::failed(Subject::Cluster, text)].into_iter().chain(self.doubt_of_losses()).collect()
    }

    /// How many locked versions cannot be read, and were acknowledged.
    pub(super) fn acknowledged(&self) -> u64 {
        let without_shards: u64 = self.losses.iter().flat_map(|survey| survey.acknowledged.values()).sum();
        without_shards + self.root.as_ref().map_or(0, |root| root.acknowledged_undecryptable)
    }

    pub(super) fn acknowledged_losses(&self) -> Vec<Finding> {
        let number = self.acknowledged();
        let text = format!(
            "the loss of {} is acknowledged. `keepstone lost-objects list` names those without shards, and `keepstone encryption-key \
             retire` those without a key. Delete each once its lock has ended",
            count(number, "locked version")
        );
        Finding::of_cluster((number > 0).then_some(text))
    }

    pub(super) fn short_objects(&self) -> Vec<Finding> {
        let all = || self.losses.iter().flat_map(|survey| &survey.short);
        let number: u64 = all().map(|short| short.objects).sum();
        let names = all().flat_map(|short| &short.some).take(NAMED_MAX);
        let named: String = names.map(|short| format!(", {}/{}", short.bucket, short.key)).collect();
        let text = format!(
            "shards are missing from {}{}. Reads work, but survive fewer failures. The store makes whole copies once no recovery waits \
             for confirmation, and enough drives are online with 10% free: stop no node until then",
            count(number, "object"),
            named.replacen(',', ", such as", 1)
        );
        Vec::from_iter((number > 0).then(|| Finding::failed(Subject::Cluster, text)))
    }

    /// Only a notice: a rolling upgrade would otherwise wait for hours at each node.
    pub(super) fn unchecked_records(&self) -> Vec<Finding> {
        let checking = self.facts().filter(|(_, facts)| facts.is_checking_records == Some(true));
        let nodes: BTreeSet<NodeId> = checking.map(|(node, _)| *node).collect();
        let text = format!(
            "the check after a start, whether all objects still have their shards, goes on at {}. If drives were restored from \
             snapshots or copies, keep those until `keepstone scrub` has passed",
            named(&nodes)
        );
        Vec::from_iter((!nodes.is_empty()).then(|| Finding::unknown(Subject::Cluster, text)))
    }

    /// Why more objects may be lost than are known to be.
    fn doubt_of_losses(&self) -> Option<Finding> {
        let searcher = match self.losses.as_ref().map_or(0, |survey| survey.owing.len()) {
            0 => self.reports().find(|(_, report, _)| report.seeks_lost).map(|(node, ..)| format!("node {node} is")),
            1 => Some("1 partition is".to_owned()),
            owing => Some(format!("{owing} partitions are")),
        };
        if let Some(searcher) = searcher {
            let text =
                format!("objects may be unreadable, and {searcher} searching for them: `keepstone lost-objects list` lists them now");
            return Some(Finding::unknown(Subject::Cluster, text));
        }
        // A silent partition is a missing input, and has a line of its own.
        let (group, why) = self.losses.as_ref()?.unanswered.iter().find(|(group, _)| !self.silent.contains(group))?;
        Some(Finding::unknown(*group, format!("metadata group {group} did not say whether objects are lost ({why}): ask again")))
    }
}
