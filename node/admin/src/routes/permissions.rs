//! Routes for policies and roles.

use crate::call::{Call, Outcome, done};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, Object, Text, Whole};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::state::soon;
use access::Resource;
use node_operator::operator::{AccessQuestion, ListedRole, SigningIdentity};
use serde_json::json;

pub const QUESTION: Fields = &[("access_key?", Text), ("action", Text), ("resource", Text), ("values?", TEXTS)];
pub const ANSWER: Schema = Object(&[("allowed", Flag), ("reason", Text), ("bucket_is_missing", Flag), ("depends_on_object", Flag)]);
pub const ROLE: Fields = &[
    ("arn", Text),
    ("account", Text),
    ("name", Text),
    ("trust", Text),
    ("policies", TEXTS),
    ("duration_s_max", COUNT),
    ("warning?", Text),
];
pub const NEW_ROLE: Fields = &[("trust", Text), ("policies", TEXTS), ("duration_s_max?", Whole(900, 43_200))];

pub async fn list_policies(call: &Call) -> Outcome {
    call.page(&["name"], call.operator().policy_names(soon()).await?.iter().map(|name| json!({ "name": name })).collect())
}

pub async fn get_policy(call: &Call) -> Outcome {
    Ok(json!({ "name": call.text("policy"), "document": call.operator().policy(call.text("policy"), soon()).await? }))
}

pub async fn put_policy(call: &Call) -> Outcome {
    done(call.operator().put_policy(call.text("policy"), call.text("document"), soon()).await)
}

pub async fn remove_policy(call: &Call) -> Outcome {
    done(call.operator().remove_policy(call.text("policy"), soon()).await)
}

pub async fn attach_policy(call: &Call) -> Outcome {
    done(call.operator().set_policy_attached(call.account().await?, call.text("user"), call.text("policy"), true, soon()).await)
}

pub async fn detach_policy(call: &Call) -> Outcome {
    done(call.operator().set_policy_attached(call.account().await?, call.text("user"), call.text("policy"), false, soon()).await)
}

pub async fn test_policy(call: &Call) -> Outcome {
    let pairs = call.texts("values").unwrap_or_default();
    let values: Option<Vec<_>> = pairs.iter().map(|pair| pair.split_once('=')).collect();
    let values = values.ok_or_else(|| Fault::invalid("each of `values` must be KEY=VALUE"))?;
    let question = AccessQuestion::parse(call.text("action"), call.text("resource"), &values)?;
    let signer = match call.optional("access_key") {
        None => SigningIdentity::Anonymous,
        Some(key) if key == call.state.settings.node_key => SigningIdentity::NodeKey,
        Some(key) => SigningIdentity::Stored(key),
    };
    Ok(json!(call.operator().test_access(signer, &question, soon()).await?))
}

pub async fn list_roles(call: &Call) -> Outcome {
    let roles = call.operator().roles(soon()).await?;
    let directory = call.operator().placement().directory(soon()).await?;
    let shown = roles.iter().filter_map(|ListedRole { arn, role }| {
        let Resource::Role(account, name) = Resource::parse(arn)? else { return None };
        Some(json!({
            "arn": arn,
            "account": account.to_string(),
            "name": name,
            // As `role get` shows it, so that putting it back does not trust the namesake of a removed user.
            "trust": directory.shown_policy(&role.trust, directory.trust_bound(account, name)),
            "policies": role.policies,
            "duration_s_max": role.duration_s_max,
            "warning": role.open_trust().map(|open| open.to_string()),
        }))
    });
    call.page(&["name", "account"], shown.collect())
}

pub async fn put_role(call: &Call) -> Outcome {
    let (account, trust, policies) = (call.account().await?, call.text("trust").to_owned(), call.texts("policies").unwrap_or_default());
    let duration_s_max = call.number("duration_s_max").unwrap_or(3600).try_into().expect("the table bounds it");
    Ok(json!({ "arn": call.operator().put_role(account, call.text("role"), trust, policies, duration_s_max, soon()).await? }))
}

pub async fn remove_role(call: &Call) -> Outcome {
    done(call.operator().remove_role(call.account().await?, call.text("role"), soon()).await)
}

pub async fn end_role_sessions(call: &Call) -> Outcome {
    done(call.operator().end_role_sessions(call.account().await?, call.text("role"), soon()).await)
}
