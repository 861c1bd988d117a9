//! Routes for the cluster as a whole: health, hardware, traffic and encryption keys.

use crate::call::{Call, Outcome, done};
use crate::fault::Fault;
use crate::schema::Schema::{Described, Flag, List, Number, Object, Text};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::state::{ANSWER_WAIT, BRIEF_WAIT, STEP_MS, soon};
use node_operator::operator::Hardware;
use placement::MapEdit;
use protocol::{DriveId, NodeId};
use runtime::time::now;
use serde_json::{Value, json};

const LOAD: Schema = Object(&[("drive", COUNT), ("slots", COUNT), ("shard_bytes", COUNT), ("voters", COUNT), ("blocked", TEXTS)]);
pub const HARDWARE: Schema = Object(&[
    ("drives", List(&Described("As in `keepstone drive list --json`, with `membership`: waiting, in, draining or null"))),
    ("movement?", Object(&[("counted", Flag), ("drives", List(&LOAD)), ("moves", COUNT), ("moved_bytes", COUNT), ("balance", Text)])),
]);
const SAMPLE: Schema = Object(&[
    ("time_ms", COUNT),
    ("requests_per_s", Number),
    ("errors_per_s", Number),
    ("received_bytes_per_s", Number),
    ("sent_bytes_per_s", Number),
    ("p50_ms?", Number),
    ("p99_ms?", Number),
]);
pub const TRAFFIC: Schema = Object(&[("step_ms", COUNT), ("silent_nodes", List(&COUNT)), ("samples", List(&SAMPLE))]);
pub const NODE: Fields = &[("node", COUNT), ("zone", Text), ("rack", Text), ("address?", Text), ("drives", List(&COUNT))];
pub const GROUP: Fields =
    &[("group", COUNT), ("leader?", COUNT), ("voters", List(&Object(&[("replica", COUNT), ("node", COUNT), ("drive", COUNT)])))];
pub const DRAIN: Fields = &[("drive?", COUNT), ("node?", COUNT), ("zone?", Text), ("cancel?", Flag), ("dry_run?", Flag)];

pub async fn get_status(call: &Call) -> Outcome {
    Ok(serde_json::from_str(&call.state.overview().await.json()).expect("it was written as JSON"))
}

pub async fn get_hardware(call: &Call) -> Outcome {
    let placement = call.operator().placement();
    let (overview, movement) = futures::join!(call.state.overview(), placement.movement(now() + BRIEF_WAIT));
    let map = placement.known_map();
    let drives = overview.drives().into_iter().map(|listed| {
        let mut drive = json!(listed);
        drive["membership"] =
            json!(map.as_ref().and_then(|map| Some(format!("{:?}", map.drives.get(&listed.drive)?.state).to_lowercase())));
        drive
    });
    let movement = movement.ok().map(|movement| {
        let mut shown = json!(movement);
        shown["balance"] = json!(movement.balance.to_string());
        shown
    });
    Ok(json!({ "drives": drives.collect::<Value>(), "movement": movement }))
}

pub async fn get_traffic(call: &Call) -> Outcome {
    let (steps, silent) = call.operator().traffic(now() + BRIEF_WAIT).await;
    let per_s = |count: u64| count as f64 * 1000.0 / STEP_MS as f64;
    let samples = steps.iter().map(|(end_ms, step)| {
        json!({
            "time_ms": end_ms,
            "requests_per_s": per_s(step.requests()),
            "errors_per_s": per_s(step.errors),
            "received_bytes_per_s": per_s(step.received_bytes),
            "sent_bytes_per_s": per_s(step.sent_bytes),
            "p50_ms": step.latency_ms(50),
            "p99_ms": step.latency_ms(99),
        })
    });
    Ok(json!({ "step_ms": STEP_MS, "silent_nodes": silent, "samples": samples.collect::<Value>() }))
}

pub async fn list_nodes(call: &Call) -> Outcome {
    let map = call.operator().placement().live_map_now(soon()).await?;
    let nodes = map.members().map(|node| {
        let drives: Vec<DriveId> = map.drives_of(node.id).map(|drive| drive.id).collect();
        json!({ "node": node.id, "zone": node.zone, "rack": node.rack, "address": node.address, "drives": drives })
    });
    call.page(&["node"], nodes.collect())
}

pub async fn list_groups(call: &Call) -> Outcome {
    let groups = call.operator().status(soon()).await?.groups.into_iter();
    let shown =
        groups.map(|one| json!({ "group": one.row.group, "voters": one.row.voters, "leader": one.view.and_then(|view| view.leader) }));
    call.page(&["group"], shown.collect())
}

pub async fn start_scrubs(call: &Call) -> Outcome {
    Ok(json!({ "drives": call.operator().start_scrubs(call.number("drive").map(DriveId), soon()).await? }))
}

pub async fn drain(call: &Call) -> Outcome {
    let hardware = match (call.number("drive"), call.number("node"), call.optional("zone")) {
        (Some(drive), None, None) => Hardware::Drive(DriveId(drive)),
        (None, Some(node), None) => Hardware::Node(NodeId(node)),
        (None, None, Some(zone)) => Hardware::Zone(zone.to_owned()),
        _ => return Err(Fault::invalid("name exactly one of `drive`, `node` and `zone`")),
    };
    let change = call.operator().drain(&hardware, call.flag("cancel"), call.flag("dry_run"), now() + 5 * ANSWER_WAIT).await?;
    Ok(json!({ "changed": change.before != change.after, "moving_bytes": change.moving_bytes, "side_effects": change.side_effects() }))
}

pub async fn set_balance(call: &Call) -> Outcome {
    done(call.operator().change_map(&MapEdit::PauseBalance(call.flag("paused")), false, soon()).await)
}

pub async fn list_keys(call: &Call) -> Outcome {
    let keys = call.operator().key_ring(soon()).await?.keys.into_iter();
    call.page(&["name"], keys.map(|(name, key)| json!({ "name": name, "rotations": key.rotations, "since_ms": key.since_ms })).collect())
}

pub async fn create_key(call: &Call) -> Outcome {
    done(call.operator().create_key(call.text("key"), soon()).await)
}

pub async fn rotate_key(call: &Call) -> Outcome {
    done(call.operator().rotate_key(call.text("key"), soon()).await)
}
