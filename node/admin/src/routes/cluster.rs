//! Routes for the cluster as a whole: health, hardware, traffic and encryption keys.

use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Code, Described, Flag, List, Number, Object, OneOf, Partly, Text};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::state::{ANSWER_WAIT, BRIEF_WAIT, STEP_MS};
use control::MapEdit;
use control::messages::movement::{DriveLoad, Movement};
use node_backup::BackupList;
use node_health::overview::{ListedDrive, check_codes};
use node_operator::answers::{DrainEffect, EncryptionKeyRow, GroupRow, NodeRow};
use node_operator::operator::{DriveScrub, Hardware};
use protocol::{DriveId, NodeId};
use runtime::time::now;
use serde::Serialize;

const CHECK: Schema = Object(&[
    ("code", Code(check_codes)),
    ("subject", Text),
    ("severity", OneOf(&["critical", "problem", "warning", "notice"])),
    ("result", OneOf(&["passed", "failed", "unknown"])),
    ("text", Text),
    ("remedy", Text),
    ("waits_for?", Text),
]);
pub(super) const STATUS: Schema = Partly("As `keepstone status --json`", &[("well", Flag), ("checks", List(&CHECK))]);
const LOAD: Schema = Object(&[
    ("drive", COUNT),
    ("slots", COUNT),
    ("shard_bytes", COUNT),
    ("free_bytes", COUNT),
    ("total_bytes", COUNT),
    ("voters", COUNT),
    ("blocked", TEXTS),
    ("files?", Object(&[("slots", COUNT), ("replicas", COUNT)])),
]);
pub(super) const HARDWARE: Schema = Object(&[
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
pub(super) const TRAFFIC: Schema = Object(&[("step_ms", COUNT), ("silent_nodes", List(&COUNT)), ("samples", List(&SAMPLE))]);
pub(super) const NODE: Fields = &[("node", COUNT), ("zone", Text), ("rack", Text), ("address?", Text), ("drives", List(&COUNT))];
pub(super) const GROUP: Fields =
    &[("group", COUNT), ("leader?", COUNT), ("voters", List(&Object(&[("replica", COUNT), ("node", COUNT), ("drive", COUNT)])))];
pub(super) const DRAIN: Fields = &[("drive?", COUNT), ("node?", COUNT), ("zone?", Text), ("cancel?", Flag), ("dry_run?", Flag)];

#[derive(Serialize)]
pub(super) struct HardwareAnswer {
    drives: Vec<DriveRow>,
    /// `None` if the root leader did not answer.
    movement: Option<MovementAnswer>,
}

#[derive(Serialize)]
struct DriveRow {
    #[serde(flatten)]
    listed: ListedDrive,
    membership: Option<String>,
}

/// A [`Movement`] whose balance is told in words.
#[derive(Serialize)]
struct MovementAnswer {
    counted: bool,
    drives: Vec<DriveLoad>,
    moves: u64,
    moved_bytes: u64,
    balance: String,
}

#[derive(Serialize)]
pub(super) struct TrafficAnswer {
    step_ms: u64,
    silent_nodes: Vec<NodeId>,
    samples: Vec<TrafficSample>,
}

#[derive(Serialize)]
struct TrafficSample {
    /// The end of its step.
    time_ms: u64,
    requests_per_s: f64,
    errors_per_s: f64,
    received_bytes_per_s: f64,
    sent_bytes_per_s: f64,
    p50_ms: Option<f64>,
    p99_ms: Option<f64>,
}

#[derive(Serialize)]
pub(super) struct StartedScrubs {
    drives: Vec<DriveScrub>,
}

#[derive(Serialize)]
pub(super) struct DrainAnswer {
    #[serde(flatten)]
    effect: DrainEffect,
    side_effects: Vec<String>,
}

pub(super) async fn get_status(call: &Call) -> Outcome {
    Ok(serde_json::from_str(&call.state.overview().await.json()).expect("it was written as JSON"))
}

pub(super) async fn get_backups(call: &Call) -> Outcome<BackupList> {
    Ok(call.operator().backups(now() + ANSWER_WAIT).await?)
}

pub(super) async fn get_hardware(call: &Call) -> Outcome<HardwareAnswer> {
    let control = call.operator().control();
    let (overview, movement) = futures::join!(call.state.overview(), control.movement(now() + BRIEF_WAIT));
    let map = control.known_map();
    let drives = overview.drives().into_iter().map(|listed| {
        let membership = map.as_ref().and_then(|map| Some(format!("{:?}", map.drives.get(&listed.drive)?.state).to_lowercase()));
        DriveRow { listed, membership }
    });
    let movement = movement.ok().map(|Movement { counted, drives, moves, moved_bytes, balance }| MovementAnswer {
        counted,
        drives,
        moves,
        moved_bytes,
        balance: balance.to_string(),
    });
    Ok(HardwareAnswer { drives: drives.collect(), movement })
}

pub(super) async fn get_traffic(call: &Call) -> Outcome<TrafficAnswer> {
    let (steps, silent_nodes) = call.operator().traffic(now() + BRIEF_WAIT).await;
    let per_s = |count: u64| count as f64 * 1000.0 / STEP_MS as f64;
    let samples = steps.iter().map(|(end_ms, step)| TrafficSample {
        time_ms: *end_ms,
        requests_per_s: per_s(step.requests()),
        errors_per_s: per_s(step.errors),
        received_bytes_per_s: per_s(step.received_bytes),
        sent_bytes_per_s: per_s(step.sent_bytes),
        p50_ms: step.latency_ms(50),
        p99_ms: step.latency_ms(99),
    });
    Ok(TrafficAnswer { step_ms: STEP_MS, silent_nodes, samples: samples.collect() })
}

pub(super) async fn list_nodes(call: &Call) -> Outcome<Page<NodeRow<DriveId>>> {
    let map = call.operator().control().live_map_now(now() + ANSWER_WAIT).await?;
    let rows = map.members().map(|node| NodeRow::new(node, map.drives_of(node.id).map(|drive| drive.id).collect()));
    Ok(call.page(rows, |row| sortable(row.node.0)))
}

pub(super) async fn list_groups(call: &Call) -> Outcome<Page<GroupRow>> {
    let groups = call.operator().status(now() + ANSWER_WAIT).await?.groups;
    Ok(call.page(groups.into_iter().map(GroupRow::from), |row| sortable(row.group.0)))
}

/// Text that sorts as the number does.
pub(super) fn sortable(id: u64) -> String {
    format!("{id:020}")
}

pub(super) async fn start_scrubs(call: &Call) -> Outcome<StartedScrubs> {
    let drive = call.number("drive").map(DriveId);
    let drives = call.operator().start_scrubs(drive, now() + ANSWER_WAIT).await?;
    // Sound drives may still lack what the records name.
    if drive.is_none() && !call.operator().request_loss_search(now() + ANSWER_WAIT).await {
        return Err(Fault::unavailable("no node began to check the records, so the scrub covers only the drives: repeat the request"));
    }
    Ok(StartedScrubs { drives })
}

pub(super) async fn drain(call: &Call) -> Outcome<DrainAnswer> {
    let hardware = match (call.number("drive"), call.number("node"), call.optional("zone")) {
        (Some(drive), None, None) => Hardware::Drive(DriveId(drive)),
        (None, Some(node), None) => Hardware::Node(NodeId(node)),
        (None, None, Some(zone)) => Hardware::Zone(zone.to_owned()),
        _ => return Err(Fault::invalid("name exactly one of `drive`, `node` and `zone`")),
    };
    let change = call.operator().drain(&hardware, call.flag("cancel"), call.flag("dry_run"), now() + 5 * ANSWER_WAIT).await?;
    Ok(DrainAnswer { effect: DrainEffect::from(&change), side_effects: change.side_effects() })
}

pub(super) async fn set_balance(call: &Call) -> Outcome<Done> {
    done(call.operator().change_map(&MapEdit::PauseBalance(call.flag("paused")), false, now() + ANSWER_WAIT).await)
}

pub(super) async fn list_keys(call: &Call) -> Outcome<Page<EncryptionKeyRow>> {
    let keys = call.operator().key_ring(now() + ANSWER_WAIT).await?.keys;
    Ok(call.page(keys.into_iter().map(|(name, key)| EncryptionKeyRow::new(name, &key)), |row| row.name.clone()))
}

pub(super) async fn create_key(call: &Call) -> Outcome<Done> {
    done(call.operator().create_key(call.text("key"), now() + ANSWER_WAIT).await)
}

pub(super) async fn rotate_key(call: &Call) -> Outcome<Done> {
    done(call.operator().rotate_key(call.text("key"), now() + ANSWER_WAIT).await)
}

pub(super) const TRANSIT: Schema = Object(&[("address?", Text), ("mount?", Text), ("namespace?", Text), ("token_file?", Text)]);

/// All fields are null unless an engine is set.
#[derive(Default, Serialize)]
pub(super) struct TransitAnswer {
    address: Option<String>,
    mount: Option<String>,
    namespace: Option<String>,
    token_file: Option<String>,
}

/// No route sets the engine: its caller could make the nodes send any of their files to any host.
pub(super) async fn get_transit(call: &Call) -> Outcome<TransitAnswer> {
    let Some(engine) = call.operator().transit_engine(now() + ANSWER_WAIT).await? else { return Ok(TransitAnswer::default()) };
    Ok(TransitAnswer {
        address: Some(engine.address),
        mount: Some(engine.mount),
        namespace: engine.namespace,
        token_file: Some(engine.token_file),
    })
}
