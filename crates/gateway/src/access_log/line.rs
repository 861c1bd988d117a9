//! One line in the format of S3's server access logs.
//!
//! Always holds: whatever a client sends, the line is printable ASCII with 26 fields of bounded length. Signatures, session tokens and
//! customer keys in a query are left out.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use time::OffsetDateTime;
use time::macros::format_description;

const IN_QUOTES: &AsciiSet = &CONTROLS.add(b'"').add(b'\\');
const IN_WORDS: &AsciiSet = &IN_QUOTES.add(b' ').add(b'%').add(b'+');
/// Longer texts are cut. The longest key still fits when each of its bytes is escaped.
const FIELD_BYTES_MAX: usize = 4096;
/// Parts of the names of parameters whose values are secret.
const SECRETS: [&str; 4] = ["signature", "security-token", "webidentitytoken", "customer-key"];

/// What a line says about a request. An empty text is shown as `-`.
#[derive(Clone, Default)]
pub(super) struct Line {
    pub source: String,
    pub requester: String,
    pub request_id: String,
    pub operation: String,
    pub key: String,
    pub method: String,
    pub uri: String,
    pub protocol: String,
    pub status: Option<u16>,
    pub error: String,
    pub sent_bytes: u64,
    pub object_bytes: Option<u64>,
    pub total_ms: u128,
    pub turnaround_ms: Option<u128>,
    pub referer: String,
    pub user_agent: String,
    pub version: String,
    pub host_id: String,
    pub signature: &'static str,
    pub authentication: &'static str,
    pub host: String,
    pub tls_version: String,
}

impl Line {
    /// With its newline. `owner` is the canonical id of the bucket's account.
    pub(super) fn text(&self, owner: &str, bucket: &str, at: OffsetDateTime) -> String {
        let time = at.format(format_description!("[day]/[month repr:short]/[year]:[hour]:[minute]:[second]")).unwrap_or_default();
        let request = format!("{} {} {}", self.method, without_secrets(&self.uri), self.protocol);
        let (cipher, access_point, acl_required) = (word(""), word(""), word(""));
        let fields: [String; 26] = [
            word(owner),
            word(bucket),
            format!("[{time} +0000]"),
            word(&self.source),
            word(&self.requester),
            word(&self.request_id),
            word(&self.operation),
            word(&self.key),
            quoted(request.trim()),
            number(self.status),
            word(&self.error),
            number(Some(self.sent_bytes).filter(|bytes| *bytes > 0)),
            number(self.object_bytes),
            self.total_ms.to_string(),
            number(self.turnaround_ms),
            quoted(&without_secrets(&self.referer)),
            quoted(&self.user_agent),
            word(&self.version),
            escaped(&self.host_id, IN_QUOTES),
            word(self.signature),
            cipher,
            word(self.authentication),
            word(&self.host),
            word(&self.tls_version),
            access_point,
            acl_required,
        ];
        fields.join(" ") + "\n"
    }
}

fn number(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn word(text: &str) -> String {
    escaped(text, IN_WORDS)
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", escaped(text, IN_QUOTES))
}

fn escaped(text: &str, set: &'static AsciiSet) -> String {
    let mut text = if text.is_empty() { "-".to_owned() } else { utf8_percent_encode(text, set).to_string() };
    text.truncate(FIELD_BYTES_MAX);
    text
}

fn without_secrets(uri: &str) -> String {
    let Some((path, query)) = uri.split_once('?') else { return uri.to_owned() };
    let shown = |pair: &str| {
        let name = pair.split('=').next().unwrap_or_default();
        let plain = percent_decode_str(name).decode_utf8_lossy().to_ascii_lowercase();
        if SECRETS.iter().any(|secret| plain.contains(secret)) { format!("{name}=XXXX") } else { pair.to_owned() }
    };
    format!("{path}?{}", query.split('&').map(shown).collect::<Vec<_>>().join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_text_stays_in_its_field() {
        let text = || "a b\n\"é".to_owned();
        let line =
            Line { key: text(), user_agent: text(), method: "GET".into(), uri: "/b".into(), protocol: "H".into(), ..Line::default() };
        let expected = r#"o b [01/Jan/1970:00:00:00 +0000] - - - - a%20b%0A%22%C3%A9 "GET /b H" - - - - 0 - "-" "a b%0A%22%C3%A9""#;
        assert_eq!(line.text("o", "b", OffsetDateTime::UNIX_EPOCH), format!("{expected}{}\n", " -".repeat(9)));
        assert_eq!(word(&"é".repeat(9000)).len(), FIELD_BYTES_MAX);
    }

    #[test]
    fn secrets_are_left_out_however_their_names_are_spelled() {
        for name in ["X-Amz-Signature", "Signature", "X-Amz-%53ecurity-Token", "x-amz-copy-source-server-side-encryption-customer-key"] {
            assert_eq!(without_secrets(&format!("/b/k?acl&{name}=se=cret&a=1")), format!("/b/k?acl&{name}=XXXX&a=1"));
        }
    }
}
