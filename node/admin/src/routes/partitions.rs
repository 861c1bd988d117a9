//! Routes for the metadata partitions. No answer has a border between ranges, because those are users' keys.

use super::cluster::sortable;
use crate::call::{Call, Outcome, Page};
use crate::schema::Schema::{Flag, Object, OneOf, Text};
use crate::schema::{COUNT, Fields, Schema};
use crate::state::ANSWER_WAIT;
use node_health::partition_list::PartitionRow;
use node_operator::operator::SplitStep;
use protocol::GroupId;
use runtime::time::now;

const SPLIT: Schema = Object(&[
    ("state", OneOf(&["waiting", "starting", "copying", "forking"])),
    ("child?", COUNT),
    ("cause?", Text),
    ("waits_for?", Text),
    ("abandoned", COUNT),
    ("lasted_s", COUNT),
    ("stuck", Flag),
    ("text", Text),
]);
pub(super) const PARTITION: Fields = &[
    ("partition", COUNT),
    ("lineage", COUNT),
    ("parent?", COUNT),
    ("last_child?", COUNT),
    ("leader_node?", COUNT),
    ("bytes?", COUNT),
    ("measured", Flag),
    ("split?", SPLIT),
];
pub(super) const STEP: Schema = Object(&[
    ("partition", COUNT),
    ("last_child", COUNT),
    ("child?", COUNT),
    ("state", OneOf(&["waiting", "starting", "copying", "forking", "activating", "done"])),
    ("waits_for?", Text),
    ("text", Text),
]);

pub(super) async fn list_partitions(call: &Call) -> Outcome<Page<PartitionRow>> {
    let (rows, _) = call.operator().list_partitions(now() + ANSWER_WAIT).await?;
    Ok(call.page(rows, |row| sortable(row.partition.0)))
}

pub(super) async fn request_split(call: &Call) -> Outcome<SplitStep> {
    let partition = GroupId(call.number("partition").expect("the route requires it"));
    Ok(call.operator().request_split(partition, call.number("last_child").map(GroupId), now() + ANSWER_WAIT).await?)
}
