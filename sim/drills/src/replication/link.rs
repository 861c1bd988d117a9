//! What operators do with a link, by the code of their commands.

use super::journal::{PEER, SENT, SOURCE};
use super::oracle::DrawnRule;
use super::plain;
use super::site::{BUCKET, Finding, JudgedSite, certificate_of};
use super::stage::Stage;
use crate::cluster::PATIENCE;
use access::AccountId;
use control::Holder;
use node_operator::operator::{Error, Operator, RemoteOptionsChange, RemoteOwner, RemoteSettings};
use node_replication::{GapKind, ReplicationLink, VerifyOptions};
use remote::Credentials;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) const FULL_RULE: DrawnRule = DrawnRule { is_enabled: true, prefix: SENT, markers: true, existing: true };
const REMOTE: &str = "other";
/// Longer than a link's longest pause.
const CAUGHT_UP_WITHIN: Duration = Duration::from_mins(7);

/// Give each side that sends its remote and its rule.
pub(super) async fn connect(stage: &Stage) -> Finding {
    for side in stage.senders() {
        add_remote(stage, side, false).await?;
    }
    // The source comes last, so that faults meet its backfill.
    for side in stage.senders().rev() {
        stage.sites[side].set("replication", "ReplicationConfiguration", &configuration(FULL_RULE)).await?;
    }
    Ok(())
}

/// Puts an empty bucket without versioning in the place of the plain remote, which no rule may name.
pub(super) async fn exchange_for_unversioned(stage: &Stage) -> Finding {
    let remove = |operator: Operator| async move { operator.remove_remote(RemoteOwner::Account(AccountId::FIRST), REMOTE, soon()).await };
    stage.sites[SOURCE].operate("`remote remove`", remove).await?;
    stage.plain.iter().for_each(|plain| *plain.bucket() = plain::PlainBucket::unversioned());
    add_remote(stage, SOURCE, true).await
}

async fn add_remote(stage: &Stage, side: usize, unversioned: bool) -> Finding {
    let (address, (access_key, secret_key)) = match stage.sites.get(PEER - side) {
        Some(receiver) => (receiver.clients[0].endpoint(), receiver.operate("`replication accept`", accept).await?),
        None => (plain::address(), ("PLAIN".to_owned(), "plain-secret".to_owned())),
    };
    let settings = RemoteSettings {
        url: Some(format!("{}://{address}/{BUCKET}", if stage.has_tls { "https" } else { "http" })),
        credentials: Some(Credentials { access_key, secret_key, session_token: None }),
        trusted: stage.has_tls.then(|| certificate_of(address.ip()).chain),
        unversioned,
        ..RemoteSettings::default()
    };
    let add = move |operator: Operator| {
        let settings = settings.clone();
        async move {
            operator.add_remote(RemoteOwner::Account(AccountId::FIRST), REMOTE, &settings, &RemoteOptionsChange::default(), soon()).await
        }
    };
    stage.sites[side].operate("`remote add`", add).await.map(drop)
}

/// A key pair with no more rights than the manual gives a sender.
async fn accept(operator: Operator) -> Result<(String, String), Box<dyn std::error::Error + Send + Sync>> {
    let policies = Some(vec![format!("bucket:{BUCKET}:replica")]);
    let user = |_: &str| Holder::User { account: AccountId::FIRST, name: "sender".to_owned(), policies: policies.clone() };
    let issued = operator.issue_key("sender", user, soon()).await?;
    operator.accept_replicas(BUCKET, &issued.identity.access_key, soon()).await?;
    Ok((issued.identity.access_key, issued.secret_key))
}

pub(super) fn configuration(rule: DrawnRule) -> String {
    let status = |is_on: bool| format!("<Status>{}</Status>", if is_on { "Enabled" } else { "Disabled" });
    let switches =
        [("DeleteMarkerReplication", rule.markers), ("ExistingObjectReplication", rule.existing), ("ReplicaModifications", true)];
    let [markers, existing, modifications] = switches.map(|(name, is_on)| format!("<{name}>{}</{name}>", status(is_on)));
    format!(
        "<Role>none</Role><Rule>{}<Priority>1</Priority><Filter><Prefix>{}</Prefix></Filter>{markers}{existing}\
         <SourceSelectionCriteria>{modifications}</SourceSelectionCriteria>\
         <Destination><Bucket>arn:aws:s3:::{REMOTE}</Bucket></Destination></Rule>",
        status(rule.is_enabled),
        rule.prefix
    )
}

pub(super) async fn pause(site: &JudgedSite, lasts: Duration) -> Finding {
    set_paused(site, true).await?;
    sleep(lasts).await;
    set_paused(site, false).await
}

pub(super) async fn set_paused(site: &JudgedSite, is_paused: bool) -> Finding {
    let set = move |operator: Operator| async move { operator.set_link_paused(&link_of(&operator).await?, is_paused, soon()).await };
    site.operate("`replication pause` or `resume`", set).await
}

pub(super) async fn wait(site: &JudgedSite) -> Finding {
    let deadline = Some(now() + CAUGHT_UP_WITHIN);
    let wait = move |operator: Operator| async move { operator.wait_for_link(&link_of(&operator).await?, deadline, |_| {}).await };
    site.operate("`replication wait`", wait).await
}

pub(super) async fn wait_for_queue(site: &JudgedSite) -> Finding {
    let deadline = Some(now() + CAUGHT_UP_WITHIN);
    let wait = move |operator: Operator| async move { operator.wait_for_queue(&link_of(&operator).await?, deadline, |_| {}).await };
    site.operate("`replication wait`", wait).await
}

/// The keys that differ, apart from pending versions and keys that only the remote has.
pub(super) async fn verify(site: &JudgedSite, options: VerifyOptions) -> Finding<BTreeSet<String>> {
    let verify = move |operator: Operator| async move {
        let (link, mut gaps) = (link_of(&operator).await?, Vec::new());
        let totals = operator.compare_link(&link, options, &[], |gap| gaps.push(gap)).await?.totals;
        gaps.retain(|gap| !matches!(gap.kind, GapKind::Pending | GapKind::OnlyAtRemote));
        tracing::info!(?totals, ?gaps, "verified");
        Ok::<_, Error>(gaps.into_iter().map(|gap| gap.key).collect())
    };
    site.operate("`replication verify`", verify).await
}

pub(super) async fn link_of(operator: &Operator) -> Result<ReplicationLink, Error> {
    operator.replication_links(Some(BUCKET), soon()).await?.pop().ok_or_else(|| Error::NotFound("the bucket has no link".to_owned()))
}

pub(super) fn soon() -> Instant {
    now() + PATIENCE
}
