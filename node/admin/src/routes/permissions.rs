//! Routes for policies and roles.

use crate::call::{Call, CreatedResource, Done, Outcome, Page, done};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, Object, Text, Whole};
use crate::schema::{COUNT, Fields, Schema, TEXTS};
use crate::state::ANSWER_WAIT;
use node_operator::answers::{PolicyRow, RoleRow};
use node_operator::operator::{AccessAnswer, AccessQuestion, SigningIdentity};
use runtime::time::now;
use serde::Serialize;

pub(super) const QUESTION: Fields = &[("access_key?", Text), ("action", Text), ("resource", Text), ("values?", TEXTS)];
pub(super) const ANSWER: Schema = Object(&[("allowed", Flag), ("reason", Text), ("bucket_is_missing", Flag), ("depends_on_object", Flag)]);
pub(super) const ROLE: Fields = &[
    ("arn", Text),
    ("account", Text),
    ("name", Text),
    ("trust", Text),
    ("policies", TEXTS),
    ("duration_s_max", COUNT),
    ("warning?", Text),
];
pub(super) const NEW_ROLE: Fields = &[("trust", Text), ("policies", TEXTS), ("duration_s_max?", Whole(900, 43_200))];

#[derive(Serialize)]
pub(super) struct NamedPolicy {
    name: String,
    document: String,
}

pub(super) async fn list_policies(call: &Call) -> Outcome<Page<PolicyRow>> {
    let names = call.operator().policy_names(now() + ANSWER_WAIT).await?;
    Ok(call.page(names.into_iter().map(PolicyRow::from), |row| row.name.clone()))
}

pub(super) async fn get_policy(call: &Call) -> Outcome<NamedPolicy> {
    let name = call.text("policy");
    Ok(NamedPolicy { name: name.to_owned(), document: call.operator().policy(name, now() + ANSWER_WAIT).await? })
}

pub(super) async fn put_policy(call: &Call) -> Outcome<Done> {
    done(call.operator().put_policy(call.text("policy"), call.text("document"), now() + ANSWER_WAIT).await)
}

pub(super) async fn remove_policy(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_policy(call.text("policy"), now() + ANSWER_WAIT).await)
}

pub(super) async fn attach_policy(call: &Call) -> Outcome<Done> {
    done(
        call.operator().set_policy_attached(call.account().await?, call.text("user"), call.text("policy"), true, now() + ANSWER_WAIT).await,
    )
}

pub(super) async fn detach_policy(call: &Call) -> Outcome<Done> {
    done(
        call.operator()
            .set_policy_attached(call.account().await?, call.text("user"), call.text("policy"), false, now() + ANSWER_WAIT)
            .await,
    )
}

pub(super) async fn test_policy(call: &Call) -> Outcome<AccessAnswer> {
    let pairs = call.texts("values").unwrap_or_default();
    let values: Option<Vec<_>> = pairs.iter().map(|pair| pair.split_once('=')).collect();
    let values = values.ok_or_else(|| Fault::invalid("each of `values` must be KEY=VALUE"))?;
    let question = AccessQuestion::parse(call.text("action"), call.text("resource"), &values)?;
    let signer = match call.optional("access_key") {
        None => SigningIdentity::Anonymous,
        Some(key) if call.is_root_key(key).await? => SigningIdentity::NodeKey,
        Some(key) => SigningIdentity::Stored(key),
    };
    Ok(call.operator().test_access(signer, &question, now() + ANSWER_WAIT).await?)
}

pub(super) async fn list_roles(call: &Call) -> Outcome<Page<RoleRow>> {
    let roles = call.operator().roles(now() + ANSWER_WAIT).await?;
    let directory = call.operator().control().directory(now() + ANSWER_WAIT).await?;
    Ok(call.page(roles.iter().filter_map(|role| RoleRow::new(role, &directory)), |row| format!("{}/{}", row.name, row.account)))
}

pub(super) async fn put_role(call: &Call) -> Outcome<CreatedResource> {
    let (account, trust, policies) = (call.account().await?, call.text("trust").to_owned(), call.texts("policies").unwrap_or_default());
    let duration_s_max = call.number("duration_s_max").unwrap_or(3600).try_into().expect("the table bounds it");
    Ok(CreatedResource {
        arn: call.operator().put_role(account, call.text("role"), trust, policies, duration_s_max, now() + ANSWER_WAIT).await?,
    })
}

pub(super) async fn remove_role(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_role(call.account().await?, call.text("role"), now() + ANSWER_WAIT).await)
}

pub(super) async fn end_role_sessions(call: &Call) -> Outcome<Done> {
    done(call.operator().end_role_sessions(call.account().await?, call.text("role"), now() + ANSWER_WAIT).await)
}
