//! The two calls to the Transit engine: `encrypt` and `decrypt`.
//!
//! The engine encrypts a random *transport key*, and that wraps the master key as the store key otherwise does. So the tag of the wrapped
//! master key proves each answer of the engine, and binds it to the key's name.
//!
//! Always holds:
//! - The token is read for each call, and goes only to the engine's address.
//! - A new generation is returned only after the engine has decrypted it once.

use super::error::Error;
use crate::object_keys::{self, Key};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use control::TransitEngine;
use protocol::encryption::{KEY_NAME_BYTES_MAX, MasterKey, is_key_name};
use runtime::fetch::{self, Pool, TrustAnchors, Url};
use runtime::time::timeout;
use serde_json::{Value, json};
use std::io;
use std::time::Duration;
use zeroize::Zeroizing;

const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// Each object carries the ciphertext. That of an AES key has 89 bytes, and that of RSA-4096 has 693.
const CIPHERTEXT_BYTES_MAX: usize = 1024;
/// Most characters of the engine's own words in an error.
const QUOTED_CHARS_MAX: usize = 200;

/// Fails unless the settings have the right form, and this process can read the token. Sends nothing.
pub async fn check_engine(engine: &TransitEngine) -> Result<(), Error> {
    origin(engine)?;
    if !engine.token_file.starts_with('/') {
        return Err(Error::Invalid("the path of the token file must be absolute".into()));
    }
    read_token(engine).await.map(drop)
}

/// A new, random generation of the key `name`, wrapped by the engine's key `transit_key`.
pub async fn draw_master(engine: &TransitEngine, name: &str, transit_key: &str) -> Result<MasterKey, Error> {
    if !is_key_name(name) {
        return Err(Error::Invalid(format!("{name:?} is not the name of a key")));
    }
    let transport_key = Key::random();
    let request = json!({ "plaintext": BASE64_STANDARD.encode(transport_key.bytes()) });
    let ciphertext = call(engine, "encrypt", transit_key, request, "ciphertext").await?;
    if ciphertext.len() > CIPHERTEXT_BYTES_MAX || !ciphertext.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Error::Unexpected(format!("the ciphertext is not one word of at most {CIPHERTEXT_BYTES_MAX} bytes")));
    }
    let master = MasterKey::of_transit(name, transit_key, &ciphertext, transport_key.draw_master(name));
    // A policy may allow `encrypt` alone.
    fetch_master(engine, &master).await?;
    Ok(master)
}

/// Has the engine unwrap `master`.
pub(super) async fn fetch_master(engine: &TransitEngine, master: &MasterKey) -> Result<Key, Error> {
    let (transit_key, ciphertext) = master.transit_fact().ok_or(object_keys::Error::Damaged)?;
    let plaintext = call(engine, "decrypt", transit_key, json!({ "ciphertext": ciphertext }), "plaintext").await?;
    let transport_key = Zeroizing::new(BASE64_STANDARD.decode(plaintext.as_bytes()).unwrap_or_default());
    let unwrapped = Key::of(&transport_key).and_then(|key| key.unwrap_master(master).ok());
    unwrapped.ok_or_else(|| Error::Unexpected("its plaintext does not unwrap the master key".into()))
}

/// Returns the text `field` of the answer's data.
async fn call(engine: &TransitEngine, verb: &str, transit_key: &str, body: Value, field: &str) -> Result<Zeroizing<String>, Error> {
    let origin = origin(engine)?;
    if !is_segment(transit_key) {
        return Err(Error::Invalid(format!(
            "the name of a Transit key has 1 to {KEY_NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`, and does not begin with a dot"
        )));
    }
    let token = read_token(engine).await?;
    let mut head = http::Request::post(format!("/v1/{}/{verb}/{transit_key}", engine.mount.trim_matches('/')))
        .header("content-type", "application/json")
        .header("x-vault-request", "true")
        .header("x-vault-token", token.as_bytes());
    if let Some(namespace) = &engine.namespace {
        head = head.header("x-vault-namespace", namespace.as_bytes());
    }
    let head = head.body(()).map_err(|error| Error::Invalid(format!("no request to the Transit engine can be built: {error}")))?;
    // Calls are a minute apart, so a kept connection would be closed by then.
    let pool = Pool::new(origin, engine.trusted.clone().map_or(TrustAnchors::System, TrustAnchors::Only), CALL_TIMEOUT);
    let answer = timeout(CALL_TIMEOUT, Box::pin(exchange(&pool, head, body.to_string().into()))).await;
    let answer = answer.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
    let (status, answer) = answer.map_err(|error| Error::Unreachable(format!("{}: {error}", pool.origin())))?;
    let mut answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
    match answer.pointer_mut(&format!("/data/{field}")).map(Value::take) {
        Some(Value::String(text)) if status == 200 => Ok(Zeroizing::new(text)),
        _ => {
            Err(blame_token_file(status, &token, &engine.token_file)
                .unwrap_or_else(|| decode_refusal(status, &answer, transit_key, &token)))
        }
    }
}

async fn exchange(pool: &Pool, head: http::Request<()>, body: Bytes) -> io::Result<(u16, Zeroizing<Vec<u8>>)> {
    let mut answer = pool.send(head, body.into()).await.map_err(io::Error::other)?;
    let mut bytes = Zeroizing::new(Vec::new());
    while let Some(chunk) = answer.body_mut().chunk().await? {
        if bytes.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err(io::Error::other(format!("the answer is longer than {ANSWER_BYTES_MAX} bytes")));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok((answer.status().as_u16(), bytes))
}

/// Vault answers 500 or 403 if the token has quotes or other text around it. An operator can choose a token that looks so, and so it is
/// sent all the same, and blamed only once it is refused.
fn blame_token_file(status: u16, token: &str, path: &str) -> Option<Error> {
    let why = match status {
        401 | 403 | 500 if token.starts_with('{') => "it holds JSON, and not the token alone. Turn off response wrapping in Vault's agent",
        401 | 403 | 500 if token.trim_end_matches('=').contains('=') => "it holds NAME=VALUE, and not the token alone",
        401 | 403 | 500 if token.contains(['"', '\'']) => "it holds quotes, and not the token alone",
        _ => return None,
    };
    Some(Error::TokenFile { path: path.to_owned(), why: why.to_owned() })
}

fn decode_refusal(status: u16, answer: &Value, transit_key: &str, token: &str) -> Error {
    let said = answer["errors"][0].as_str().unwrap_or("no reason given");
    // The words reach logs and terminals, and a proxy may quote the request.
    let quoted: String = said.replace(token, "TOKEN").replace(char::is_control, " ").chars().take(QUOTED_CHARS_MAX).collect();
    match status {
        401 | 403 => Error::Denied,
        400 | 404 if answer["errors"].is_array() => Error::KeyRefused(format!("{transit_key} ({quoted})")),
        503 if said.contains("sealed") => Error::Sealed,
        _ => Error::Unexpected(format!("status {status}, {quoted}")),
    }
}

async fn read_token(engine: &TransitEngine) -> Result<Zeroizing<String>, Error> {
    let token = timeout(TOKEN_TIMEOUT, fetch::read_token(&engine.token_file)).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
    token.map(Zeroizing::new).map_err(|error| Error::TokenFile { path: engine.token_file.clone(), why: error.to_string() })
}

/// Also checks the settings that become a part of each request.
fn origin(engine: &TransitEngine) -> Result<Url, Error> {
    if let Some(path) = engine.namespace.iter().chain([&engine.mount]).find(|path| !path.trim_matches('/').split('/').all(is_segment)) {
        return Err(Error::Invalid(format!("{path:?} is no mount or namespace: use letters, digits, `-`, `_`, `.` and `/`")));
    }
    let origin = Url::parse(&engine.address).ok().filter(|url| url.to_string() == engine.address.trim_end_matches('/'));
    origin.ok_or_else(|| Error::Invalid("the address of the Transit engine must look like https://HOST[:PORT], without a path".into()))
}

/// Whether `name` can stand in a path without leading elsewhere.
fn is_segment(name: &str) -> bool {
    is_key_name(name) && !name.starts_with('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_its_cause_and_never_the_token() {
        let refusal = |status, said: &str| decode_refusal(status, &json!({ "errors": [said] }), "k", "hvs.1");
        assert_eq!(refusal(503, "Vault is sealed"), Error::Sealed);
        assert_eq!(refusal(403, "permission denied"), Error::Denied);
        assert_eq!(refusal(400, "encryption key not found"), Error::KeyRefused("k (encryption key not found)".into()));
        assert_eq!(refusal(503, "busy\nhvs.1"), Error::Unexpected("status 503, busy TOKEN".into()));
        assert!(matches!(decode_refusal(404, &Value::Null, "k", "hvs.1"), Error::Unexpected(_)));
    }

    #[test]
    fn a_refused_token_with_text_around_it_points_to_its_file() {
        for token in ["\"hvs.1\"", "'hvs.1'", "VAULT_TOKEN=hvs.1", r#"{"token":"hvs.1"}"#] {
            let message = blame_token_file(500, token, "/run/token").unwrap().to_string();
            assert!(message.contains("token file /run/token") && !message.contains("hvs.1"), "{message}");
            assert_eq!(blame_token_file(503, token, "/run/token"), None, "a sealed engine has not looked at the token");
        }
        assert!(["hvs.1", "cGFkZGVk=="].iter().all(|token| blame_token_file(500, token, "/run/token").is_none()));
    }

    #[test]
    fn settings_that_would_lead_to_another_path_are_refused() {
        let is_valid = |address: &str, mount: &str| {
            let mut engine = TransitEngine::new(address, "/token");
            engine.mount = mount.into();
            origin(&engine).is_ok()
        };
        assert!(is_valid("https://vault.test:8200/", "team/transit/"));
        assert!(!["vault.test", "https://vault.test/v1", "https://vault.test?a"].iter().any(|address| is_valid(address, "transit")));
        assert!(!["", "a/../b", "a?b", "a b"].iter().any(|mount| is_valid("https://vault.test", mount)));
    }
}
