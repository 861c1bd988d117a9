//! As much of HTTP/1.1 as the plain store needs.

use percent_encoding::percent_decode_str;
use runtime::io::BufReader;
use runtime::net::TcpStream;
use sim::receiver::{header, read_request};
use std::collections::BTreeMap;
use std::io;

#[derive(Clone)]
pub(crate) struct PlainRequest {
    pub method: String,
    /// Empty for the bucket itself.
    pub key: String,
    pub query: BTreeMap<String, String>,
    head: String,
    pub body: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct PlainAnswer {
    pub status: u16,
    /// Whole lines.
    pub headers: String,
    pub body: Vec<u8>,
}

impl PlainRequest {
    /// Fails unless the whole request arrives.
    pub(crate) async fn receive(stream: &mut BufReader<TcpStream>) -> io::Result<PlainRequest> {
        let (head, body) = read_request(stream).await?;
        Ok(PlainRequest { body, ..PlainRequest::decode_head(&head).ok_or(io::ErrorKind::InvalidData)? })
    }

    fn decode_head(head: &str) -> Option<PlainRequest> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (method, target) = head.split_once(" HTTP/")?.0.split_once(' ')?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split_terminator('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        Some(PlainRequest {
            method: method.to_owned(),
            key: decode(path.splitn(3, '/').nth(2).unwrap_or_default()),
            query: pairs.map(|(name, value)| (decode(name), decode(value))).collect(),
            head: head.to_owned(),
            body: Vec::new(),
        })
    }

    pub(crate) fn is_write(&self) -> bool {
        !matches!(self.method.as_str(), "GET" | "HEAD")
    }

    /// Empty if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        header(&self.head, name)
    }

    /// Empty if it is missing.
    pub(crate) fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }
}

impl PlainAnswer {
    pub(crate) fn empty() -> PlainAnswer {
        PlainAnswer { status: 200, headers: String::new(), body: Vec::new() }
    }

    pub(crate) fn document(root: &str, content: &str) -> PlainAnswer {
        PlainAnswer { body: format!("<{root}>{content}</{root}>").into(), ..PlainAnswer::empty() }
    }

    pub(crate) fn error(status: u16, code: &str) -> PlainAnswer {
        PlainAnswer { status, ..PlainAnswer::document("Error", &format!("<Code>{code}</Code>")) }
    }

    pub(crate) fn with(mut self, header: &str, value: &str) -> PlainAnswer {
        self.headers += &format!("{header}: {value}\r\n");
        self
    }

    pub(crate) fn encode(&self, request: &PlainRequest) -> Vec<u8> {
        let head = format!("HTTP/1.1 {} Said\r\n{}content-length: {}\r\n\r\n", self.status, self.headers, self.body.len());
        [head.as_bytes(), if request.method == "HEAD" { &[] } else { &self.body[..] }].concat()
    }
}
