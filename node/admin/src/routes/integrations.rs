//! Routes for webhooks and OpenID Connect providers. A provider is added only by command, because it can name files on the nodes.

use crate::call::{Call, Outcome, done};
use crate::state::soon;
use gateway::events::Webhook;
use serde_json::json;

pub async fn list_providers(call: &Call) -> Outcome {
    let providers = call.operator().providers(soon()).await?;
    let shown = providers.iter().map(|one| json!({ "arn": one.arn, "issuer": one.provider.issuer, "audiences": one.provider.audiences }));
    call.page(&["arn"], shown.collect())
}

pub async fn remove_provider(call: &Call) -> Outcome {
    done(call.operator().remove_provider(call.account().await?, call.text("issuer"), soon()).await)
}

pub async fn list_targets(call: &Call) -> Outcome {
    call.page(&["arn"], call.operator().targets(soon()).await?.iter().map(|one| json!({ "arn": one.arn, "host": one.host })).collect())
}

pub async fn put_target(call: &Call) -> Outcome {
    let [token, trusted] = ["token", "ca_pem"].map(|name| call.optional(name).map(str::to_owned));
    let webhook = Webhook { url: call.text("url").to_owned(), token, trusted };
    Ok(json!({ "arn": call.operator().add_target(call.account().await?, call.text("target"), &webhook, true, soon()).await? }))
}

pub async fn remove_target(call: &Call) -> Outcome {
    done(call.operator().remove_target(call.account().await?, call.text("target"), soon()).await)
}
