//! MinIO's variables for webhooks: `MINIO_NOTIFY_WEBHOOK_SETTING`, or `MINIO_NOTIFY_WEBHOOK_SETTING_ID` for one of several.

use super::environment::Environment;
use crate::cli::commands::getting_started::apply::DeclaredWebhook;
use crate::cli::flags::variables;
use gateway::events::MINIO_PREFIX;

const ENABLE: &str = "MINIO_NOTIFY_WEBHOOK_ENABLE";

/// The webhooks that are switched on. The variables of others stay, to be named as ignored.
pub(super) fn take(environment: &mut Environment) -> Result<Vec<DeclaredWebhook>, String> {
    let mut webhooks = Vec::new();
    for switch in environment.names_with_prefix(ENABLE) {
        let suffix = &switch[ENABLE.len()..];
        // MinIO calls the unnamed webhook `_`.
        let Some(id) = suffix.strip_prefix('_').or(suffix.is_empty().then_some("_")) else { continue };
        if environment.take(&[&switch], |text| variables::switch(text).ok_or("write on or off".to_owned()))? != Some(true) {
            continue;
        }
        let endpoint = format!("MINIO_NOTIFY_WEBHOOK_ENDPOINT{suffix}");
        let Some(url) = environment.take(&[&endpoint], |text| Ok(text.to_owned()))? else {
            tracing::warn!("{switch} is on, but there is no such webhook until {endpoint} is set");
            continue;
        };
        let auth_token = format!("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN{suffix}");
        let token = environment.take(&[&auth_token], |text| Ok(text.to_owned()))?;
        let variables = if token.is_some() { format!("{endpoint} and {auth_token}") } else { endpoint };
        webhooks.push(DeclaredWebhook::of_variables(format!("{MINIO_PREFIX}{id}"), url, token, variables));
    }
    Ok(webhooks)
}
