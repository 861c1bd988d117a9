//! Requests on the accounts, permissions, locks and encrypted objects of a release, with the answers that `fill-access.py` or
//! a script of `make/` wrote down.

use crate::accounts::Commands;
use crate::admin::port::Port;
use crate::export::Exported;
use crate::machines::eventually;
use jepsen_like::s3::{Auth, Client, Credentials, Request, Tamper};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Deserialize)]
pub(super) struct ExpectedAnswers {
    /// Access key and secret key of each caller but `owner` and `anonymous`.
    keys: BTreeMap<String, (String, String)>,
    cases: Vec<Case>,
    /// By operator.
    #[serde(default)]
    passwords: BTreeMap<String, String>,
    #[serde(default)]
    commands: Vec<Report>,
}

/// A command, and a part of what it prints with `--json`.
#[derive(Deserialize)]
struct Report {
    line: String,
    json: Value,
}

/// A request and, from `status` on, its answer.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    caller: String,
    /// The service that it is signed for, unless that is S3 or STS.
    service: Option<String>,
    method: String,
    path: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: String,
    status: u16,
    reply_headers: BTreeMap<String, String>,
    contains: Vec<String>,
    sha256: Option<String>,
}

impl ExpectedAnswers {
    pub(super) fn read(path: &Path) -> ExpectedAnswers {
        serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
    }

    /// Panics unless an export of all versions has each object that these requests read whole, and do not write.
    pub(super) fn assert_exported(&self, exported: &Exported) {
        let is_written = |path: &str| self.cases.iter().any(|case| case.path == path && ["PUT", "POST"].contains(&case.method.as_str()));
        for case in self.cases.iter().filter(|case| case.sha256.is_some() && case.headers.is_empty() && !is_written(&case.path)) {
            let (bucket, key) = case.path[1..].split_once('/').unwrap();
            let line = exported.line(bucket, key, case.query.get("versionId").map(String::as_str));
            assert_eq!(line.and_then(|line| exported.sha256(line)), case.sha256, "{}", case.path);
        }
    }

    /// Panics unless the `up` on `data` reports what it did then, and lets its operators in. Call it before `check`, which writes.
    pub(super) fn assert_reports(&self, data: &Path) {
        for Report { line, json } in &self.commands {
            eventually(|| {
                let said = Commands(data).run(&format!("{line} --json"));
                let is_kept = said.stdout.parse::<Value>().is_ok_and(|today| includes(&today, json));
                is_kept.ok_or_else(|| format!("{line}: {said:?} instead of {json}"))
            });
        }
        for (name, password) in &self.passwords {
            assert_signs_in(data, name, password);
        }
    }

    /// Send all requests in order; says what is wrong. Some of them write.
    pub(super) async fn check(&self, owner: &Client) -> Vec<String> {
        let mut wrong = Vec::new();
        for case in &self.cases {
            let (client, request) = match case.caller.as_str() {
                "owner" => (owner.clone(), case.request()),
                "anonymous" => (owner.clone(), case.request().auth(Auth::Anonymous)),
                name => (owner.with_credentials(Credentials::new(&self.keys[name].0, &self.keys[name].1)), case.request()),
            };
            let reply = client.send(&request).await.unwrap();
            let head = format!("{} {:?}", reply.status, reply.headers);
            let is_head_right = reply.status == case.status && case.reply_headers.iter().all(|(name, value)| reply.header(name) == value);
            let body = reply.bytes(1 << 20).await.unwrap();
            let text = String::from_utf8_lossy(&body);
            let is_body_right = case.contains.iter().all(|part| text.contains(part.as_str()))
                && case.sha256.as_ref().is_none_or(|sum| *sum == hex::encode(Sha256::digest(&body)));
            if !(is_head_right && is_body_right) {
                wrong.push(format!("{case:?}: {head} {text:.300}"));
            }
        }
        wrong
    }
}

/// Panics unless the console of the `up` on `data` lets this operator in.
pub(super) fn assert_signs_in(data: &Path, name: &str, password: &str) {
    let port = Port::of(&Commands(data).ok("console")).with("");
    let session = port.obtain("POST session/password", json!({ "name": name, "password": password }));
    assert_eq!(session.get("session")["name"], name);
}

/// Whether `today` is `then`, apart from further keys.
fn includes(today: &Value, then: &Value) -> bool {
    match (today, then) {
        (Value::Object(today), Value::Object(then)) => {
            then.iter().all(|(key, field)| today.get(key).is_some_and(|now| includes(now, field)))
        }
        (Value::Array(today), Value::Array(then)) => {
            today.len() == then.len() && today.iter().zip(then).all(|(now, item)| includes(now, item))
        }
        _ => today == then,
    }
}

impl Case {
    fn request(&self) -> Request {
        let request = Request::new(&self.method, &self.path).source(self.body.clone());
        let service = self.service.clone().or_else(|| self.query.contains_key("Action").then(|| "sts".to_owned()));
        let request = request.tamper(Tamper { service, ..Tamper::default() });
        let request = self.query.iter().fold(request, |request, (name, value)| request.query(name, value));
        self.headers.iter().fold(request, |request, (name, value)| request.header(name, value))
    }
}
