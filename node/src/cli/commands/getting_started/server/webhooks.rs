//! MinIO's variables for webhooks: `MINIO_NOTIFY_WEBHOOK_SETTING` for events and `MINIO_AUDIT_WEBHOOK_SETTING` for the audit stream.
//! One of several has `_ID` behind each name.

use super::environment::Environment;
use crate::cli::commands::getting_started::apply::DeclaredWebhook;
use crate::cli::flags::variables;
use crate::cli::startup::data_folder;
use crate::cli::{ANSWER_WAIT, Failure};
use gateway::events::MINIO_PREFIX;
use keys::event_target::{AuditTarget, Webhook};
use node_operator::operator::Operator;
use runtime::time::now;
use std::path::Path;

const NOTIFY: &str = "MINIO_NOTIFY_WEBHOOK";
const AUDIT: &str = "MINIO_AUDIT_WEBHOOK";

/// It has no `Debug`, because URL and token are secrets.
pub(super) struct AuditWebhook {
    name: String,
    webhook: Webhook,
    batch_size: u16,
    /// The name of the variable with its URL, for messages.
    endpoint: String,
}

/// The webhooks for events that are switched on. The variables of others stay, to be named as ignored.
pub(super) fn take(environment: &mut Environment) -> Result<Vec<DeclaredWebhook>, String> {
    let mut webhooks = Vec::new();
    for (name, suffix) in take_switches(environment, NOTIFY)? {
        let endpoint = format!("{NOTIFY}_ENDPOINT{suffix}");
        let Some(url) = take_text(environment, &endpoint)? else {
            tracing::warn!("{NOTIFY}_ENABLE{suffix} is on, but there is no such webhook until {endpoint} is set");
            continue;
        };
        let auth_token = format!("{NOTIFY}_AUTH_TOKEN{suffix}");
        let token = take_text(environment, &auth_token)?;
        let variables = if token.is_some() { format!("{endpoint} and {auth_token}") } else { endpoint };
        webhooks.push(DeclaredWebhook::of_variables(name, url, token, variables));
    }
    Ok(webhooks)
}

/// The same for the audit stream. One without a URL stops the start.
pub(super) fn take_audit(environment: &mut Environment) -> Result<Vec<AuditWebhook>, String> {
    let mut webhooks = Vec::new();
    for (name, suffix) in take_switches(environment, AUDIT)? {
        let endpoint = format!("{AUDIT}_ENDPOINT{suffix}");
        let url = take_text(environment, &endpoint)?.ok_or_else(|| format!("{AUDIT}_ENABLE{suffix} is on, but {endpoint} is not set"))?;
        let token = take_text(environment, &format!("{AUDIT}_AUTH_TOKEN{suffix}"))?;
        let batch_size = environment.take(&[&format!("{AUDIT}_BATCH_SIZE{suffix}")], batch_size)?.unwrap_or(1);
        webhooks.push(AuditWebhook { name, webhook: Webhook { url, token, trusted: None }, batch_size, endpoint });
    }
    Ok(webhooks)
}

/// Stores `webhooks` in the store that runs in `data`, whose client `control` is. After an error the store must not serve.
pub(super) async fn store_audit(data: &Path, control: &control::Client, webhooks: &[AuditWebhook]) -> Result<(), Failure> {
    let stored = control.last_directory().map(|directory| directory.all::<AuditTarget>()).unwrap_or_default();
    for (name, _) in &stored {
        if name.starts_with(MINIO_PREFIX) && !webhooks.iter().any(|webhook| webhook.name == *name) {
            let remedy = format!("`keepstone webhook remove --audit {name}` ends that");
            tracing::warn!("no variable enables the audit webhook {name}, but it still gets records: {remedy}");
        }
    }
    for webhook in webhooks {
        let Err(why) = webhook.store(data).await else { continue };
        // On a full disk, for example, clients must still be able to delete.
        if stored.iter().any(|(name, _)| *name == webhook.name) {
            tracing::warn!("{}: {why}. The audit webhook {} stays as it was", webhook.endpoint, webhook.name);
        } else {
            return Err(format!("{}: {why}\nThe store has stopped, because its audit records would not be sent.", webhook.endpoint).into());
        }
    }
    Ok(())
}

impl AuditWebhook {
    async fn store(&self, data: &Path) -> Result<(), String> {
        let operator = Operator::at(data_folder::contacts(data).map_err(|error| error.to_string())?);
        let added = operator.add_audit_target(&self.name, &self.webhook, self.batch_size, true, now() + ANSWER_WAIT).await;
        added.map_err(|error| error.to_string())
    }
}

/// For each webhook of `family` that is switched on: its name, and what stands behind the names of its variables.
fn take_switches(environment: &mut Environment, family: &str) -> Result<Vec<(String, String)>, String> {
    let enable = format!("{family}_ENABLE");
    let mut enabled = Vec::new();
    for switch in environment.names_with_prefix(&enable) {
        let suffix = &switch[enable.len()..];
        // MinIO calls the unnamed webhook `_`.
        let Some(id) = suffix.strip_prefix('_').or(suffix.is_empty().then_some("_")) else { continue };
        if environment.take(&[&switch], |text| variables::switch(text).ok_or("write on or off".to_owned()))? == Some(true) {
            enabled.push((format!("{MINIO_PREFIX}{id}"), suffix.to_owned()));
        }
    }
    Ok(enabled)
}

fn take_text(environment: &mut Environment, name: &str) -> Result<Option<String>, String> {
    environment.take(&[name], |text| Ok(text.to_owned()))
}

/// It is only an upper bound, so a larger one than ours is met too.
fn batch_size(text: &str) -> Result<u16, String> {
    let size = text.parse::<u64>().ok().filter(|size| *size > 0).ok_or("write a number from 1 up")?;
    Ok(u16::try_from(size).unwrap_or(u16::MAX).min(AuditTarget::BATCH_SIZE_MAX))
}
