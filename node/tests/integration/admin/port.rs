//! A client of the admin port.

use crate::machines::eventually;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// An address and a bearer token. An empty token is not sent.
#[derive(Clone)]
pub(crate) struct Port {
    pub address: String,
    pub token: String,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Port {
    /// From the console link in `printed`.
    pub(crate) fn of(printed: &str) -> Port {
        let (address, token) = printed.split_whitespace().find_map(|word| word.strip_prefix("http://")?.split_once("/#token=")).unwrap();
        Port { address: address.to_owned(), token: token.to_owned() }
    }

    pub(crate) fn with(&self, token: &str) -> Port {
        Port { token: token.to_owned(), ..self.clone() }
    }

    /// `line` is a method and a path. Like an SDK, it repeats a request after a 503.
    pub(crate) fn send(&self, line: &str, headers: &[&str], body: &str) -> Answer {
        let mut text = format!("{line} HTTP/1.0\r\nhost: {}\r\ncontent-length: {}\r\n", self.address, body.len());
        text.extend((!self.token.is_empty()).then(|| format!("authorization: Bearer {}\r\n", self.token)));
        text.extend(headers.iter().map(|header| format!("{header}\r\n")));
        let mut answer = String::new();
        eventually(|| {
            let mut stream = TcpStream::connect(&self.address).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
            stream.write_all(format!("{text}\r\n{body}").as_bytes()).unwrap();
            answer.clear();
            stream.read_to_string(&mut answer).unwrap();
            if answer.get(9..12) == Some("503") { Err(answer.clone()) } else { Ok(()) }
        });
        let (head, body) = answer.split_once("\r\n\r\n").expect(line);
        Answer { status: head[9..12].parse().unwrap(), head: format!("{head}\r\n"), body: body.to_owned() }
    }

    pub(crate) fn status(&self, line: &str) -> u16 {
        self.send(line, &[], "").status
    }

    /// Here the path is below `/admin/v1/`.
    pub(crate) fn call(&self, line: &str, body: Value) -> Answer {
        self.send(&line.replacen(' ', " /admin/v1/", 1), &["content-type: application/json"], &body.to_string())
    }

    pub(crate) fn ok(&self, line: &str, body: Value) -> Value {
        let answer = self.call(line, body);
        assert_eq!(answer.status, 200, "{line}: {answer:?}");
        serde_json::from_str(&answer.body).unwrap()
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), json!({}))
    }

    /// With the token that a route returns.
    pub(crate) fn obtain(&self, line: &str, body: Value) -> Port {
        self.with(self.ok(line, body)["token"].as_str().unwrap())
    }

    /// Gets the `url` of a ticket or a share, without a token.
    pub(crate) fn follow(&self, link: &Value) -> Answer {
        let url = link["url"].as_str().unwrap();
        let (address, path) = url.strip_prefix("http://").map_or((self.address.as_str(), url), |rest| rest.split_once('/').unwrap());
        Port { address: address.to_owned(), token: String::new() }.send(&format!("GET /{path}"), &[], "")
    }
}

/// Waits until `status` returns `expected`.
pub(crate) fn becomes(expected: u16, status: impl Fn() -> u16) {
    eventually(|| Some(status()).filter(|found| *found != expected).map_or(Ok(()), |found| Err(format!("{found}, not {expected}"))));
}
