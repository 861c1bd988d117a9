//! [`Engine`]: a simulated Transit engine with one key, and the agent that writes its tokens. Its refusals are those of Vault 2.0.

use runtime::io::{AsyncWriteExt, BufReader};
use runtime::net::TcpStream;
use runtime::side;
use runtime::time::sleep;
use serde_json::{Value, json};
use sim::cluster::Outsider;
use sim::receiver::{header, read_request, start_server};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub(super) const TRANSIT_KEY: &str = "keepstone";
/// All tokens begin with it.
pub(super) const TOKEN_PREFIX: &str = "hvs.simulated-token-";
const TOKEN_FILE: &str = "/run/vault/token";
/// Longer than a caller waits.
const HANG: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EngineFault {
    HangsUp,
    Hangs,
    Sealed,
    TokenExpired,
    TokenFileGone,
    KeyDeleted,
    /// The token's policy lacks `decrypt`.
    OnlyEncrypts,
}

/// Each fault, and the words by which the status must name it.
pub(super) const FAULTS: [(EngineFault, &str); 7] = [
    (EngineFault::HangsUp, "does not answer"),
    (EngineFault::Hangs, "does not answer"),
    (EngineFault::Sealed, "is sealed"),
    (EngineFault::TokenExpired, "refuses the token"),
    (EngineFault::TokenFileGone, "token file"),
    (EngineFault::KeyDeleted, "refuses the key"),
    (EngineFault::OnlyEncrypts, "refuses the token"),
];

#[derive(Clone, Default)]
pub(super) struct Engine(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    fault: Option<EngineFault>,
    /// The number of the token that is valid.
    token: u32,
    version: u32,
    version_min: u32,
    /// Version and plain text, by ciphertext. A ciphertext is only a number, so it reveals nothing.
    texts: BTreeMap<String, (u32, String)>,
}

fn address() -> SocketAddr {
    SocketAddr::new(Outsider::Receiver.address(), 8200)
}

impl Engine {
    pub(super) fn start() -> Engine {
        let engine = Engine::default();
        engine.rotate();
        engine.set_fault(None);
        start_server("transit-engine", address(), engine.clone(), Engine::converse);
        engine
    }

    pub(super) fn settings() -> control::TransitEngine {
        control::TransitEngine::new(&format!("http://{}", address()), TOKEN_FILE)
    }

    /// An expired token never works again: the end of that fault brings a new one.
    pub(super) fn set_fault(&self, fault: Option<EngineFault>) {
        let mut state = self.state();
        side::set_token_file(TOKEN_FILE, (fault != Some(EngineFault::TokenFileGone)).then(|| format!("{TOKEN_PREFIX}{}\n", state.token)));
        state.token += u32::from(fault == Some(EngineFault::TokenExpired));
        state.fault = fault;
    }

    pub(super) fn rotate(&self) {
        self.state().version += 1;
    }

    /// Raises `min_decryption_version` to the newest version.
    pub(super) fn revoke_former_versions(&self) {
        let mut state = self.state();
        state.version_min = state.version;
    }

    /// All that it has encrypted, in Base64.
    pub(super) fn plain_texts(&self) -> Vec<String> {
        self.state().texts.values().map(|(_, text)| text.clone()).collect()
    }

    async fn converse(self, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        loop {
            let (head, body) = read_request(&mut stream).await?;
            let fault = self.state().fault;
            match fault {
                Some(EngineFault::HangsUp) => return Ok(()),
                Some(EngineFault::Hangs) => sleep(HANG).await,
                _ => {}
            }
            let outcome = self.state().answer(&head, &serde_json::from_slice(&body).unwrap_or_default());
            let (status, body) = match outcome {
                Ok(data) => (200, json!({ "data": data, "warnings": null }).to_string()),
                Err((status, why)) => (status, json!({ "errors": [why] }).to_string()),
            };
            let answer = format!("HTTP/1.1 {status} Said\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await?;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn answer(&mut self, head: &str, body: &Value) -> Result<Value, (u16, &'static str)> {
        let asks = |verb: &str| head.starts_with(&format!("POST /v1/transit/{verb}/{TRANSIT_KEY} "));
        if self.fault == Some(EngineFault::Sealed) {
            return Err((503, "Vault is sealed"));
        }
        if header(head, "x-vault-token") != format!("{TOKEN_PREFIX}{}", self.token) {
            return Err((403, "2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n"));
        }
        if asks("encrypt") && self.fault != Some(EngineFault::KeyDeleted) {
            let ciphertext = format!("vault:v{}:{:080}", self.version, self.texts.len());
            self.texts.insert(ciphertext.clone(), (self.version, body["plaintext"].as_str().unwrap_or_default().to_owned()));
            return Ok(json!({ "ciphertext": ciphertext, "key_version": self.version }));
        }
        // To encrypt under a missing key would create it, which the policy forbids.
        if !asks("decrypt") || self.fault == Some(EngineFault::OnlyEncrypts) {
            return Err((403, "1 error occurred:\n\t* permission denied\n\n"));
        }
        match self.texts.get(body["ciphertext"].as_str().unwrap_or_default()) {
            _ if self.fault == Some(EngineFault::KeyDeleted) => Err((400, "encryption key not found")),
            None => Err((400, "cipher: message authentication failed")),
            Some((version, text)) if *version >= self.version_min => Ok(json!({ "plaintext": text })),
            Some(_) => Err((400, "ciphertext or signature version is disallowed by policy (too old)")),
        }
    }
}
