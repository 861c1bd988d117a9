//! Decides which requests a [private](crate::health::Health::open_privately) gateway takes.

use crate::auth::sessions::token_of;
use crate::gate::Gate;
use http::{HeaderMap, header};

/// Whether the request names the key of an operator's command. Its signature is verified later, like any other.
pub(super) async fn admits(gate: &Gate, headers: &HeaderMap) -> bool {
    let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let Some((access_key, _)) = authorization.and_then(|text| text.split_once("Credential=")?.1.split_once('/')) else { return false };
    gate.identities.is_of_command(access_key, token_of(headers)).await.unwrap_or(false)
}
