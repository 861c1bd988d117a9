//! `keepstone policy test`: whether one action would be allowed, and why.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure};
use clap::Args;
use node_operator::operator::{AccessQuestion, SigningIdentity};
use runtime::time::now;

#[derive(Args)]
pub(crate) struct Question {
    #[command(flatten)]
    store: StoreFlags,
    /// An access key, or `anonymous`
    #[arg(long = "as", value_name = "KEY")]
    signer: String,
    /// For example s3:GetObject
    #[arg(long, value_name = "ACTION")]
    action: String,
    /// arn:aws:s3:::BUCKET, arn:aws:s3:::BUCKET/KEY, or *
    #[arg(long, value_name = "ARN")]
    resource: String,
    /// The value of a condition key, such as aws:SourceIp=10.0.0.7. May be repeated. The time is now, unless it is given
    #[arg(long, value_name = "KEY=VALUE")]
    with: Vec<String>,
}

impl Question {
    /// Prints the verdict, and fails unless it allows.
    pub(crate) async fn answer(self) -> Result<(), Failure> {
        let values = self.with.iter().map(|pair| pair.split_once('=').ok_or_else(|| format!("--with takes KEY=VALUE, not {pair:?}")));
        let question = AccessQuestion::parse(&self.action, &self.resource, &values.collect::<Result<Vec<_>, _>>()?)?;
        let operator = self.store.connect()?;
        let signer = match self.signer.as_str() {
            "anonymous" => SigningIdentity::Anonymous,
            key if self.store.is_own_key(key)? => SigningIdentity::NodeKey,
            key => SigningIdentity::Stored(key),
        };
        let answer = operator.test_access(signer, &question, now() + ANSWER_WAIT).await?;
        if answer.bucket_is_missing {
            errln!("There is no such bucket. It is assumed to be a new one of the caller's account.");
        }
        outln!("{}: {}", if answer.allowed { "allowed" } else { "denied" }, answer.reason);
        if answer.depends_on_object {
            errln!("This depends on the object. It is assumed to be private, of the bucket's owner, and tagged only as --with says.");
        }
        answer.allowed.ok_or_else(|| "not allowed".into())
    }
}
