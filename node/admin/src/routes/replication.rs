//! Routes for bucket replication. A remote is added only by command: it lets objects leave the cluster.

use crate::call::{Call, Outcome, done};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, OneOf, Text};
use crate::schema::{COUNT, Fields, TEXTS};
use crate::state::soon;
use serde_json::json;

pub const REMOTE: Fields = &[
    ("owner", Text),
    ("name", Text),
    ("url", Text),
    ("kind", OneOf(&["keepstone", "plain", "unversioned"])),
    ("bytes_per_s?", COUNT),
    ("buckets", TEXTS),
];
pub const LINK: Fields = &[
    ("bucket", Text),
    ("account", Text),
    ("remote", Text),
    ("all_counted", Flag),
    ("disabled", Flag),
    ("paused", Flag),
    ("paused_by_recovery", Flag),
    ("backfilling", Flag),
    ("pending_versions", COUNT),
    ("pending_bytes", COUNT),
    ("failed_versions", COUNT),
    ("sent_versions", COUNT),
    ("sent_bytes", COUNT),
    ("lag_s", COUNT),
    ("problem?", Text),
    ("unverified_s?", COUNT),
    ("differing_keys?", COUNT),
    ("differing_by_bytes", COUNT),
];

pub async fn list_remotes(call: &Call) -> Outcome {
    call.page(&["name", "owner"], call.operator().remotes(soon()).await?.iter().map(|remote| json!(remote)).collect())
}

pub async fn list_links(call: &Call) -> Outcome {
    let links = call.operator().replication_links(None, soon()).await?;
    call.page(&["bucket", "remote"], call.operator().link_summaries(&links, soon()).await?.iter().map(|link| json!(link)).collect())
}

pub async fn change_link(call: &Call) -> Outcome {
    let links = call.operator().replication_links(Some(call.text("bucket")), soon()).await?;
    let link = links.iter().find(|link| link.remote_name() == call.text("remote"));
    let link = link.ok_or_else(|| Fault::not_found("the bucket has no replication rule for this remote"))?;
    done(call.operator().set_link_paused(link, call.flag("paused"), soon()).await)
}
