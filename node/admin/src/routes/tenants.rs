//! Routes for accounts, quotas and rate limits.

use crate::call::{Call, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Described, Flag, Object, OneOf, Text, Whole};
use crate::schema::{COUNT, Fields, Schema};
use crate::session::Rights;
use crate::state::{ANSWER_WAIT, BRIEF_WAIT};
use access::{AccountId, Caller, IamAction, IamAsk, Ownership};
use control::directory::tenants::{Quota, RateLimit};
use node_health::usage::{Usage, UsageScope};
use node_operator::answers::AccountRow;
use node_operator::operator::{AccountChange, QuotaTarget};
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;

const OWNERSHIP: Schema = OneOf(&["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]);
const RATE: Schema = Whole(1, i64::MAX as u64);
pub(super) const USAGE: (&str, Schema) = ("usage?", Described("As in `keepstone usage --json`"));
pub(super) const BUCKET_QUOTA: Fields = &[("bytes?", COUNT), ("objects?", COUNT)];
pub(super) const QUOTA: Fields = &[("bytes?", COUNT), ("objects?", COUNT), ("buckets?", COUNT)];
pub(super) const RATES: Fields = &[("requests_per_s?", RATE), ("read_bytes_per_s?", RATE), ("write_bytes_per_s?", RATE)];
pub(super) const NEW_ACCOUNT: Fields = &[("name", Text), ("email?", Text), ("new_buckets?", OWNERSHIP), ("block_public_access?", Flag)];
pub(super) const CHANGE: Fields = &[("name?", Text), ("email?", Text), ("new_buckets?", OWNERSHIP), ("block_public_access?", Flag)];
pub(super) const ACCOUNT: Fields = &[
    ("account", Text),
    ("name", Text),
    ("email?", Text),
    ("canonical_id", Text),
    ("new_buckets", OWNERSHIP),
    ("block_public_access", Flag),
    ("keys", COUNT),
    ("buckets?", COUNT),
    USAGE,
    ("quota", Object(QUOTA)),
    ("limit", Object(RATES)),
];

pub(super) const ALLOWANCE: Fields = &[("account", Text), ("name", Text), ("buckets?", COUNT), USAGE, ("quota", Object(QUOTA))];

#[derive(Serialize)]
pub(super) struct AccountWithUsage {
    #[serde(flatten)]
    row: AccountRow,
    /// This and the next are `None` if they could not be counted in time.
    buckets: Option<u64>,
    usage: Option<Usage>,
    quota: Quota,
    limit: RateLimit,
}

/// What an account holds and may hold.
#[derive(Serialize)]
pub(super) struct Allowance {
    account: String,
    name: String,
    /// This and the next are `None` if they could not be counted in time.
    buckets: Option<u64>,
    usage: Option<Usage>,
    quota: Quota,
}

#[derive(Serialize)]
pub(super) struct CreatedAccount {
    account: String,
}

pub(super) async fn list_accounts(call: &Call) -> Outcome<Page<AccountWithUsage>> {
    let accounts = call.operator().accounts(now() + ANSWER_WAIT).await?;
    let directory = call.operator().control().directory(now() + ANSWER_WAIT).await?;
    let report = call.operator().usage(&UsageScope::All, now() + 2 * BRIEF_WAIT).await;
    let used: BTreeMap<&str, _> = report.iter().flat_map(|report| &report.accounts).map(|one| (one.account.as_str(), one)).collect();
    let rows = accounts.iter().map(|listed| {
        let row = AccountRow::from(listed);
        let used = used.get(row.account.as_str()).copied();
        AccountWithUsage {
            buckets: used.map(|used| used.buckets),
            usage: used.and_then(|used| used.usage.clone()),
            quota: directory.account_quota(listed.account.id),
            limit: directory.rate_limit(listed.account.id),
            row,
        }
    });
    Ok(call.page(rows, |account| account.row.name.clone()))
}

pub(super) async fn get_account(call: &Call) -> Outcome<Allowance> {
    let id = match &call.session().rights {
        Rights::Operator(_) => call.account().await?,
        Rights::User(caller) => own_account(call, caller).await?,
    };
    let directory = call.operator().control().directory_now(now() + ANSWER_WAIT).await?;
    let name = directory.account(id).ok_or_else(|| Fault::not_found("the account has been removed"))?.name.clone();
    let report = call.operator().usage(&UsageScope::Account(id), now() + 2 * BRIEF_WAIT).await;
    let used = report.ok().and_then(|report| report.accounts.into_iter().next());
    let buckets = used.as_ref().map(|used| used.buckets);
    Ok(Allowance { account: id.to_string(), name, buckets, usage: used.and_then(|used| used.usage), quota: directory.account_quota(id) })
}

/// The account that the input names, if `caller` manages it. Any other gets the same refusal, whether it exists or not.
async fn own_account(call: &Call, caller: &Caller) -> Result<AccountId, Fault> {
    let named =
        call.operator().control().directory(now() + ANSWER_WAIT).await?.account_named(call.text("account")).map(|account| account.id);
    let id = named.filter(|id| caller.account() == Some(*id)).ok_or_else(|| Fault::forbidden("a user can see only its own account"))?;
    let (arn, values) = (format!("arn:aws:iam::{id}:user/"), call.state.gateway()?.circumstances(&call.client, &call.headers).1);
    if !access::decide_iam(caller, &IamAsk::new(IamAction::ListUsers, &arn, &values)).allowed {
        return Err(Fault::forbidden("the usage and quota of an account are shown to its root, and to users with `iam:ListUsers`"));
    }
    Ok(id)
}

pub(super) async fn create_account(call: &Call) -> Outcome<CreatedAccount> {
    Ok(CreatedAccount {
        account: call.operator().create_account(call.text("name"), &settings(call), now() + ANSWER_WAIT).await?.account.id.to_string(),
    })
}

pub(super) async fn change_account(call: &Call) -> Outcome<Done> {
    done(call.operator().change_account(call.account().await?, call.optional("name"), &settings(call), now() + ANSWER_WAIT).await)
}

pub(super) async fn remove_account(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_account(call.account().await?, now() + ANSWER_WAIT).await)
}

pub(super) async fn set_account_quota(call: &Call) -> Outcome<Done> {
    done(call.operator().set_quota(&QuotaTarget::Account(call.account().await?), quota(call), now() + ANSWER_WAIT).await)
}

pub(super) async fn set_bucket_quota(call: &Call) -> Outcome<Done> {
    done(call.operator().set_quota(&QuotaTarget::Bucket(call.text("bucket").to_owned()), quota(call), now() + ANSWER_WAIT).await)
}

pub(super) async fn set_limit(call: &Call) -> Outcome<Done> {
    let limit = RateLimit {
        requests_per_s: call.number("requests_per_s"),
        read_bytes_per_s: call.number("read_bytes_per_s"),
        write_bytes_per_s: call.number("write_bytes_per_s"),
    };
    done(call.operator().set_limit(call.account().await?, limit, now() + ANSWER_WAIT).await)
}

fn quota(call: &Call) -> Quota {
    Quota { bytes: call.number("bytes"), objects: call.number("objects"), buckets: call.number("buckets") }
}

fn settings(call: &Call) -> AccountChange {
    AccountChange {
        email: call.optional("email").map(str::to_owned),
        new_buckets: call.optional("new_buckets").and_then(Ownership::parse),
        block_public_access: call.input["block_public_access"].as_bool(),
    }
}
