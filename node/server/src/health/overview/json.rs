//! An overview for programs. Keys are never removed, nor is their meaning changed. The lines in `troubles` are text for people, and
//! their wording may change.

use super::{Overview, Root, spares::Spares, trouble::is_full};
use crate::health::report::{DriveReport, ReportAnswer};
use protocol::Node;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Overview {
    /// One object. What only the root group knows is null while that does not answer.
    pub fn json(&self) -> String {
        let root = self.root.as_ref().ok();
        let (speed, lasts) = self.rebuilding();
        let drives = || self.reports().flat_map(|(_, report, _)| &report.drives);
        let nodes: Vec<Value> = {
            let clocks = self.clocks();
            self.map.nodes.iter().map(|node| self.node(node, clocks.get(&node.id).copied())).collect()
        };
        let not_in_force = self.not_in_force.iter().map(|(what, nodes)| {
            let nodes: Vec<u64> = nodes.iter().map(|node| node.0).collect();
            json!({ "what": what, "nodes": nodes })
        });
        let tolerance = root.map(|root| root.layout.tolerance());
        let survival = root.and_then(Root::survival);
        let mut value = json!({
            "well": self.is_well(),
            "troubles": self.troubles(),
            "warnings": crate::look_alikes::warning(&self.map).as_slice(),
            "metadata_answers": root.is_some(),
            "level": root.map(|root| root.standing.level),
            "level_waits_for": root.and_then(|root| root.obstacle).map(|obstacle| obstacle.to_string()),
            "permissions_unconfirmed": root.map(|root| root.standing.unconfirmed),
            "recoveries_unconfirmed": root.map(|root| &root.recovered),
            "restores_missed": root.map(|root| root.missed_restores.len()),
            "orphans_held": self.reports().map(|(_, report, _)| report.held_orphans).sum::<u64>(),
            "nodes_away": self.away().iter().map(|node| node.0).collect::<Vec<_>>(),
            "drives_closed": self.closed().iter().map(|(drive, why)| json!({ "drive": drive.0, "reason": why })).collect::<Vec<_>>(),
            "partitions_silent": root.map(|_| self.silent.iter().map(|partition| partition.0).collect::<Vec<_>>()),
            "not_whole_elsewhere": root.map(leaving),
            "slots_being_rebuilt": root.map(|root| root.rebuilding),
            "slots_to_be_rebuilt": root.map(|root| root.slots_left()),
            "rebuilt_bytes_per_s": speed,
            "rebuilt_in_s": lasts.map(|lasts| lasts.as_secs()),
            "groups_short_of_voters": root.map(|root| root.short),
            "groups": root.map(groups),
            "volumes": root.map(volumes),
            "reads_survive": tolerance.and_then(|tolerance| tolerance.reads).map(|domain| domain.to_string()),
            "writes_survive": tolerance.and_then(|tolerance| tolerance.writes).map(|domain| domain.to_string()),
            "write_scheme": root.and_then(|root| root.write_scheme().ok()).map(|scheme| scheme.to_string()),
            "stand_in_bytes": root.map(|root| self.stand_in_bytes(root)),
            "reencoding": root.and_then(|root| root.classes.reencoding.as_ref()),
            "backup": root.map(|root| &root.backups),
            "suggested_scheme": root.and_then(|root| root.classes.suggested).map(|scheme| scheme.to_string()),
            "clocks_disagree": root.map(|root| root.health.cluster_time_held),
            "stored_bytes": drives().map(|drive| drive.shard_bytes).sum::<u64>(),
            "metadata_bytes": self.metadata_bytes(),
            "available_bytes": self.available_bytes(),
            "objects": self.objects,
            "replication": self.links,
            "scrub_age_s": self.scrub_age().map(|age| age.as_secs()),
            "deleted_bytes": self.deleted.map(|deleted| deleted.bytes),
            "given_back_bytes": self.reports().map(|(_, report, _)| report.given_back_bytes).sum::<u64>(),
            "objects_lost": self.lost().0,
            "some_lost": self.lost().1.iter().map(|lost| json!(lost)).collect::<Vec<_>>(),
            "found_damaged": self.reports().map(|(_, report, _)| report.found_damaged).sum::<u64>(),
            "zones": self.map.nodes.iter().map(|node| node.zone.as_str()).collect::<BTreeSet<_>>(),
            "nodes": nodes,
            "not_in_force": not_in_force.collect::<Vec<_>>(),
        });
        value["survival"] = json!(survival);
        value["survival_text"] = json!(survival.map(|survival| survival.to_string()));
        value["shared_disks"] = json!(crate::health::survival::reported_shared_disks(&self.nodes));
        value.to_string()
    }

    fn node(&self, node: &Node, ahead_ms: Option<i64>) -> Value {
        let heard = self.nodes.get(&node.id);
        let report = match heard {
            Some(ReportAnswer::Said(report, _)) => Some(report),
            _ => None,
        };
        json!({
            "node": node.id.0,
            "zone": node.zone,
            "address": self.addresses.get(&node.id),
            "answers": !matches!(heard, Some(ReportAnswer::Silent(_)) | None),
            "version": report.map(|report| report.version.as_str()),
            "running_s": report.map(|report| report.running_s),
            "clock_ahead_ms": ahead_ms,
            "replicas_stopped": report.map(|report| json!(report.stopped_replicas)),
            "jobs": report.and(self.addenda.get(&node.id)).map(|addendum| &addendum.jobs),
            "comparisons": report.and(self.addenda.get(&node.id)).map(|addendum| &addendum.comparisons),
            "drives": report.map(|report| report.drives.iter().map(drive).collect::<Vec<_>>()),
        })
    }
}

fn drive(drive: &DriveReport) -> Value {
    json!({
        "drive": drive.drive,
        "label": drive.label,
        "closed": drive.closed,
        "file_system": drive.device,
        "full": is_full(drive),
        "free_bytes": drive.free_bytes,
        "total_bytes": drive.total_bytes,
        "slots": drive.slots,
        "stored_bytes": drive.shard_bytes,
        "damaged_parts": drive.damage,
        "scrubbed": drive.scrubbed,
        "scrub": drive.scrub,
    })
}

fn leaving(root: &Root) -> Vec<Value> {
    let leaving = root.leaving.iter();
    leaving.map(|(drive, (volumes, replicas))| json!({ "drive": drive.0, "volumes": volumes, "replicas": replicas })).collect()
}

fn by_spare(spares: &Spares) -> Value {
    let living = spares.by_spare.iter().filter(|(spare, _)| **spare >= 0);
    Value::Object(living.map(|(spare, number)| (spare.to_string(), json!(number))).collect())
}

fn groups(root: &Root) -> Value {
    json!({ "by_spare": by_spare(&root.groups), "without_majority": root.groups.dead() })
}

fn volumes(root: &Root) -> Value {
    json!({
        "open": root.health.volumes_open,
        "sealed": root.health.volumes_sealed,
        "at_risk": root.health.volumes_at_risk,
        "by_spare": by_spare(&root.volumes),
        "unreadable": root.volumes.dead(),
        "all_counted": !root.uncounted,
    })
}
