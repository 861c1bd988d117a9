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
    #[arg(long = "as", value_name = "KEY", required_unless_present = "user")]
    signer: Option<String>,
    /// Ask for this user instead of a key: its name, or its ARN as `trace` prints it
    #[arg(long, value_name = "USER", conflicts_with = "signer")]
    user: Option<String>,
    /// The account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT", conflicts_with = "signer")]
    account: Option<String>,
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
        let signer = match self.signer.as_deref() {
            Some("anonymous") => SigningIdentity::Anonymous,
            Some(key) if self.store.is_root_key(&operator, key).await? => SigningIdentity::NodeKey,
            Some(key) => SigningIdentity::Stored(key),
            None => {
                let user = self.user.as_deref().expect("clap requires --as or --user");
                let (account, name) = split_user(user, self.account.as_deref())?;
                SigningIdentity::User(operator.account_id(account, now() + ANSWER_WAIT).await?, name)
            }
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

/// The account and the name of `user`, which is an ARN, or a name in `account`.
fn split_user<'a>(user: &'a str, account: Option<&'a str>) -> Result<(Option<&'a str>, &'a str), &'static str> {
    let Some(arn) = user.strip_prefix("arn:") else { return Ok((account, user)) };
    let parts = arn.strip_prefix("aws:iam::").and_then(|rest| rest.split_once(":user/"));
    let (number, path) = parts.ok_or("--user takes a name, or arn:aws:iam::NUMBER:user/NAME. For a root, give one of its keys to --as")?;
    if account.is_some() {
        return Err("the ARN names the account: leave out --account");
    }
    Ok((Some(number), path.rsplit_once('/').map_or(path, |(_, name)| name)))
}
