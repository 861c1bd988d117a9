//! The settings of buckets, as S3's documents.
//!
//! Always holds: one node is chosen before the first request, so a caller knows what it can change before it changes anything.

use super::buckets::{CHANGE_WAIT, explain};
use super::{Error, Operator};
use crate::admin_rpc::{self, S3Refusal, SettingProbe, SettingQuestion};
use access::AccountId;
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use md5::{Digest, Md5};
use node_local::discovery;
use protocol::NodeId;
use runtime::rpc::Class;
use runtime::time::{Instant, now};
use std::time::Duration;

/// What the release of a node can do with settings, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SettingSupport {
    Nothing,
    /// It reads and replaces them, always under the bucket's policy.
    Replacing,
    /// It also removes them, can waive the policy, and sends no test event.
    Full,
}

/// The node through which settings are read and changed.
pub struct SettingsGateway<'a> {
    operator: &'a Operator,
    node: NodeId,
    support: SettingSupport,
    wait: Duration,
}

impl Operator {
    /// The most capable of the nodes that serve S3. Each query may take `wait`, here and later. Fails if none answers.
    pub async fn settings_gateway(&self, wait: Duration) -> Result<SettingsGateway<'_>, Error> {
        let mut asked = FuturesUnordered::new();
        for node in discovery::sample(&Vec::from_iter(self.known_nodes())) {
            asked.push(async move { self.fetch_support(node, now() + wait).await.map(|support| (support, node)) });
        }
        let mut best = None;
        while let Some(answer) = asked.next().await {
            best = best.max(answer);
            if matches!(best, Some((SettingSupport::Full, _))) {
                break;
            }
        }
        let (support, node) = best.ok_or_else(|| control::Error::Unavailable("no node serves S3: see `keepstone status`".to_owned()))?;
        Ok(SettingsGateway { operator: self, node, support, wait })
    }

    /// `None` if `node` does not serve S3.
    async fn fetch_support(&self, node: NodeId, deadline: Instant) -> Option<SettingSupport> {
        self.s3_port(node, deadline).await.ok()?;
        if admin_rpc::ask::<()>(&SettingProbe::Removals, Class::Control, &self.view.rpc, node, deadline).await.is_ok() {
            return Some(SettingSupport::Full);
        }
        // A release that knows the question refuses the empty name. An older one gives no answer.
        let question = reading(AccountId::FIRST, "", "cors");
        let answer = admin_rpc::ask::<Result<String, S3Refusal>>(&question, Class::Control, &self.view.rpc, node, deadline).await;
        Some(if answer.is_ok() { SettingSupport::Replacing } else { SettingSupport::Nothing })
    }
}

impl SettingsGateway<'_> {
    /// [`Error::Invalid`] unless the node can do what is `needed`.
    pub fn require(&self, needed: SettingSupport) -> Result<(), Error> {
        if self.support < needed {
            return Err(Error::Invalid("the nodes that answer run a release that cannot do this: upgrade one first".to_owned()));
        }
        Ok(())
    }

    /// S3's document of a setting, whatever the bucket's policy denies; `None` if it is not set.
    #[runtime::boxed]
    pub async fn fetch(&self, bucket: &str, subresource: &str) -> Result<Option<String>, Error> {
        self.require(SettingSupport::Replacing)?;
        let account = self.operator.fetch_owner(bucket, self.wait).await?;
        match self.ask(&reading(account, bucket, subresource)).await? {
            Ok(document) => Ok(Some(document)),
            Err(S3Refusal { status: 404, .. }) => Ok(None),
            Err(S3Refusal { status: 500.., message, .. }) => Err(Error::Incomplete(message)),
            Err(refusal) => Err(explain(refusal, bucket)),
        }
    }

    /// Replaces a setting, or removes it for `None`. The bucket's policy may refuse that, unless `waives_policy`. Fails as
    /// [`Operator::remove_bucket`] does.
    #[runtime::boxed]
    pub async fn change(&self, bucket: &str, subresource: &str, document: Option<&str>, waives_policy: bool) -> Result<(), Error> {
        let removes = document.is_none();
        // An older node would take a removal for a read, and report success.
        self.require(if removes { SettingSupport::Full } else { SettingSupport::Replacing })?;
        let account = self.operator.fetch_owner(bucket, self.wait).await?;
        let replacement = document.map(|document| (document.to_owned(), BASE64_STANDARD.encode(Md5::digest(document))));
        let question = SettingQuestion { replacement, removes, waives_policy, ..reading(account, bucket, subresource) };
        let body = self.ask(&question).await?.map_err(|refusal| explain(refusal, bucket))?;
        if removes && !body.is_empty() {
            return Err(Error::Invalid(format!("node {} has gone back to an older release: repeat the command", self.node)));
        }
        Ok(())
    }

    async fn ask(&self, question: &SettingQuestion) -> Result<Result<String, S3Refusal>, Error> {
        admin_rpc::ask(question, Class::Bulk, &self.operator.view.rpc, self.node, now() + CHANGE_WAIT).await.map_err(Error::Incomplete)
    }
}

fn reading(account: AccountId, bucket: &str, subresource: &str) -> SettingQuestion {
    let bucket = bucket.to_owned();
    SettingQuestion { account, bucket, subresource: subresource.to_owned(), replacement: None, removes: false, waives_policy: true }
}
