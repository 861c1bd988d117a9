//! Routes for webhooks and OpenID Connect providers. A provider is added only by command, because it can name files on the nodes.

use crate::call::{Call, CreatedResource, Done, Outcome, Page, done};
use crate::state::ANSWER_WAIT;
use keys::event_target::Webhook;
use node_operator::answers::{ProviderRow, WebhookRow};
use runtime::time::now;

pub(super) async fn list_providers(call: &Call) -> Outcome<Page<ProviderRow>> {
    let providers = call.operator().providers(now() + ANSWER_WAIT).await?;
    Ok(call.page(providers.iter().map(ProviderRow::from), |row| row.arn.clone()))
}

pub(super) async fn remove_provider(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_provider(call.account().await?, call.text("issuer"), now() + ANSWER_WAIT).await)
}

pub(super) async fn list_targets(call: &Call) -> Outcome<Page<WebhookRow>> {
    let targets = call.operator().targets(now() + ANSWER_WAIT).await?;
    Ok(call.page(targets.into_iter().map(WebhookRow::from), |row| row.arn.clone()))
}

pub(super) async fn put_target(call: &Call) -> Outcome<CreatedResource> {
    let [token, trusted] = ["token", "ca_pem"].map(|name| call.optional(name).map(str::to_owned));
    let webhook = Webhook { url: call.text("url").to_owned(), token, trusted };
    Ok(CreatedResource {
        arn: call.operator().add_target(call.account().await?, call.text("target"), &webhook, true, now() + ANSWER_WAIT).await?,
    })
}

pub(super) async fn remove_target(call: &Call) -> Outcome<Done> {
    done(call.operator().remove_target(call.account().await?, call.text("target"), now() + ANSWER_WAIT).await)
}
