//! Routes for bucket replication. A remote is added only by command: it lets objects leave the cluster.

use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, OneOf, Text};
use crate::schema::{COUNT, Fields, TEXTS};
use crate::state::ANSWER_WAIT;
use node_operator::operator::ListedRemote;
use node_replication::LinkSummary;
use runtime::time::now;

pub(super) const REMOTE: Fields = &[
    ("owner", Text),
    ("name", Text),
    ("url", Text),
    ("kind", OneOf(&["keepstone", "plain", "unversioned"])),
    ("bytes_per_s?", COUNT),
    ("buckets", TEXTS),
];
pub(super) const LINK: Fields = &[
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

pub(super) async fn list_remotes(call: &Call) -> Outcome<Page<ListedRemote>> {
    Ok(call.page(call.operator().remotes(now() + ANSWER_WAIT).await?, |row| format!("{}/{}", row.name, row.owner)))
}

pub(super) async fn list_links(call: &Call) -> Outcome<Page<LinkSummary>> {
    let links = call.operator().replication_links(None, now() + ANSWER_WAIT).await?;
    Ok(call.page(call.operator().link_summaries(&links, now() + ANSWER_WAIT).await?, |row| format!("{}/{}", row.bucket, row.remote)))
}

pub(super) async fn change_link(call: &Call) -> Outcome<Done> {
    let links = call.operator().replication_links(Some(call.text("bucket")), now() + ANSWER_WAIT).await?;
    let link = links.iter().find(|link| link.remote_name() == call.text("remote"));
    let link = link.ok_or_else(|| Fault::not_found("the bucket has no replication rule for this remote"))?;
    done(call.operator().set_link_paused(link, call.flag("paused"), now() + ANSWER_WAIT).await)
}
