//! Routes for accounts, quotas and rate limits.

use crate::call::{Call, Outcome, done};
use crate::schema::Schema::{Described, Flag, Object, OneOf, Text, Whole};
use crate::schema::{COUNT, Fields, Schema};
use crate::state::{BRIEF_WAIT, soon};
use access::{Ownership, PublicAccessBlock};
use node_operator::operator::{AccountChange, ListedAccount, QuotaTarget, UsageScope};
use placement::tenants::{Quota, RateLimit};
use runtime::time::now;
use serde_json::json;
use std::collections::BTreeMap;

const OWNERSHIP: Schema = OneOf(&["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]);
const RATE: Schema = Whole(1, i64::MAX as u64);
pub const USAGE: (&str, Schema) = ("usage?", Described("As in `keepstone usage --json`"));
pub const BUCKET_QUOTA: Fields = &[("bytes?", COUNT), ("objects?", COUNT)];
pub const QUOTA: Fields = &[("bytes?", COUNT), ("objects?", COUNT), ("buckets?", COUNT)];
pub const RATES: Fields = &[("requests_per_s?", RATE), ("read_bytes_per_s?", RATE), ("write_bytes_per_s?", RATE)];
pub const NEW_ACCOUNT: Fields = &[("name", Text), ("email?", Text), ("new_buckets?", OWNERSHIP), ("block_public_access?", Flag)];
pub const CHANGE: Fields = &[("name?", Text), ("email?", Text), ("new_buckets?", OWNERSHIP), ("block_public_access?", Flag)];
pub const ACCOUNT: Fields = &[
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

pub async fn list_accounts(call: &Call) -> Outcome {
    let accounts = call.operator().accounts(soon()).await?;
    let directory = call.operator().placement().directory(soon()).await?;
    let report = call.operator().detailed_usage(&UsageScope::All, now() + 2 * BRIEF_WAIT).await;
    let used: BTreeMap<&str, _> = report.iter().flat_map(|report| &report.accounts).map(|one| (one.account.as_str(), one)).collect();
    let shown = accounts.iter().map(|ListedAccount { account, canonical_id, keys }| {
        let used = used.get(account.id.to_string().as_str()).copied();
        json!({
            "account": account.id.to_string(),
            "name": account.name,
            "email": account.email,
            "canonical_id": canonical_id.to_string(),
            "new_buckets": account.new_buckets.name(),
            "block_public_access": account.block != PublicAccessBlock::default(),
            "keys": keys.len(),
            "buckets": used.map(|used| used.buckets),
            "usage": used.map(|used| &used.usage),
            "quota": directory.account_quota(account.id),
            "limit": directory.rate_limit(account.id),
        })
    });
    call.page(&["name"], shown.collect())
}

pub async fn create_account(call: &Call) -> Outcome {
    Ok(json!({ "account": call.operator().create_account(call.text("name"), &settings(call), soon()).await?.account.id.to_string() }))
}

pub async fn change_account(call: &Call) -> Outcome {
    done(call.operator().rename_and_change_account(call.account().await?, call.optional("name"), &settings(call), soon()).await)
}

pub async fn remove_account(call: &Call) -> Outcome {
    done(call.operator().remove_account(call.account().await?, soon()).await)
}

pub async fn set_account_quota(call: &Call) -> Outcome {
    done(call.operator().set_quota(&QuotaTarget::Account(call.account().await?), quota(call), soon()).await)
}

pub async fn set_bucket_quota(call: &Call) -> Outcome {
    done(call.operator().set_quota(&QuotaTarget::Bucket(call.text("bucket").to_owned()), quota(call), soon()).await)
}

pub async fn set_limit(call: &Call) -> Outcome {
    let limit = RateLimit {
        requests_per_s: call.number("requests_per_s"),
        read_bytes_per_s: call.number("read_bytes_per_s"),
        write_bytes_per_s: call.number("write_bytes_per_s"),
    };
    done(call.operator().set_limit(call.account().await?, limit, soon()).await)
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
