//! The settings of buckets, as S3's documents.

use super::buckets::{CHANGE_WAIT, explain};
use super::{Error, Operator};
use crate::admin_rpc::{self, S3Refusal, SettingQuestion};
use access::AccountId;
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use md5::{Digest, Md5};
use node_local::discovery;
use protocol::NodeId;
use runtime::rpc::Class;
use runtime::time::now;
use std::time::Duration;

/// The node through which settings are read and changed.
pub struct SettingsGateway<'a> {
    operator: &'a Operator,
    node: NodeId,
    wait: Duration,
}

impl Operator {
    /// The first node to answer that it serves S3. Each query may take `wait`, here and later. Fails if none answers.
    pub async fn settings_gateway(&self, wait: Duration) -> Result<SettingsGateway<'_>, Error> {
        let mut asked = FuturesUnordered::new();
        for node in discovery::sample(&Vec::from_iter(self.known_nodes())) {
            asked.push(async move { self.s3_port(node, now() + wait).await.ok().map(|_| node) });
        }
        while let Some(answer) = asked.next().await {
            if let Some(node) = answer {
                return Ok(SettingsGateway { operator: self, node, wait });
            }
        }
        Err(control::Error::Unavailable("no node serves S3: see `keepstone status`".to_owned()).into())
    }
}

impl SettingsGateway<'_> {
    /// S3's document of a setting, whatever the bucket's policy denies; `None` if it is not set.
    #[runtime::boxed]
    pub async fn fetch(&self, bucket: &str, subresource: &str) -> Result<Option<String>, Error> {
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
        let account = self.operator.fetch_owner(bucket, self.wait).await?;
        let replacement = document.map(|document| (document.to_owned(), BASE64_STANDARD.encode(Md5::digest(document))));
        let question = SettingQuestion { replacement, removes, waives_policy, ..reading(account, bucket, subresource) };
        self.ask(&question).await?.map(drop).map_err(|refusal| explain(refusal, bucket))
    }

    async fn ask(&self, question: &SettingQuestion) -> Result<Result<String, S3Refusal>, Error> {
        admin_rpc::ask(question, Class::Bulk, &self.operator.view.rpc, self.node, now() + CHANGE_WAIT).await.map_err(Error::Incomplete)
    }
}

fn reading(account: AccountId, bucket: &str, subresource: &str) -> SettingQuestion {
    let bucket = bucket.to_owned();
    SettingQuestion { account, bucket, subresource: subresource.to_owned(), replacement: None, removes: false, waives_policy: true }
}
