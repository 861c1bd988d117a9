//! Any Unicode text in a header: its signature is accepted however the client folds white space, and the text comes back unchanged.
//! The requests are signed here, because the shared client knows only one way to fold.

use gateway::gate::signing::format_iso;
use gateway::replication::decode_words;
use hmac::{Hmac, KeyInit, Mac};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quickcheck::{Arbitrary, Gen, quickcheck};
use sha2::{Digest, Sha256};

use super::*;

type Fold = fn(&str) -> String;

/// As botocore, AWS's common runtime and AWS's SDK for Go tidy a value before they sign it.
const SIGNERS: [Fold; 3] = [
    |value| squeezed(&value.trim().replace(char::is_whitespace, " ")),
    |value| squeezed(value.replace('\t', " ").trim_matches(' ')),
    |value| squeezed(value.trim()),
];

/// What parsers treat specially: white space of all kinds, and the parts of encoded words.
const PIECES: [&str; 16] = [
    " ",
    "\t",
    "\u{85}",
    "\u{a0}",
    "\u{2028}",
    "\u{202f}",
    "\u{3000}",
    "\u{feff}",
    "=?",
    "?=",
    "=?=",
    "=?UTF-8?B?w6k=?=",
    ",",
    "a",
    "é",
    "\u{f7e9}",
];

/// A text that a header can carry.
#[derive(Clone, Debug)]
struct Text(String);

impl Arbitrary for Text {
    fn arbitrary(generator: &mut Gen) -> Text {
        let mut text = String::new();
        for _ in 0..=u8::arbitrary(generator) % 5 {
            match char::arbitrary(generator) {
                any if u8::arbitrary(generator) < 48 && !any.is_ascii_control() => text.push(any),
                _ => text.push_str(generator.choose(&PIECES).unwrap()),
            }
        }
        Text(text)
    }
}

fn squeezed(text: &str) -> String {
    if text.contains("  ") { squeezed(&text.replace("  ", " ")) } else { text.to_owned() }
}

/// The head of a PUT of the empty object `texts`, signed with `secret`.
fn signed_put(site: &Site, text: &str, fold: Fold, is_link: bool, secret: &str) -> String {
    let date = format_iso(time::wall_ms()).replace(['-', ':'], "");
    let scope = format!("{}/here/s3/aws4_request", &date[..8]);
    let host = site.address.to_string();
    let mut headers = vec![("content-disposition", text), ("host", &host)];
    if !is_link {
        headers.extend([("x-amz-content-sha256", "UNSIGNED-PAYLOAD"), ("x-amz-date", &date), ("x-amz-meta-a", text)]);
    }
    let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    let mut query = String::new();
    if is_link {
        const ESCAPED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
        let [scope, names, text] = [&scope, &names, text].map(|value| utf8_percent_encode(value, ESCAPED));
        query = format!(
            "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIDEXAMPLE%2F{scope}&X-Amz-Date={date}&X-Amz-Expires=600\
             &X-Amz-SignedHeaders={names}&x-amz-meta-a={text}"
        );
    }
    let folded: String = headers.iter().map(|(name, value)| format!("{name}:{}\n", fold(value))).collect();
    let request = format!("PUT\n/bucket/texts\n{query}\n{folded}\n{names}\nUNSIGNED-PAYLOAD");
    let string_to_sign = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{}", hex::encode(Sha256::digest(request)));
    let mac = |key: Vec<u8>, part: &str| Hmac::<Sha256>::new_from_slice(&key).unwrap().chain_update(part).finalize().into_bytes().to_vec();
    let signature = hex::encode(scope.split('/').chain([&*string_to_sign]).fold(format!("AWS4{secret}").into_bytes(), mac));

    let lines: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let start = if is_link {
        format!("PUT /bucket/texts?{query}&X-Amz-Signature={signature} HTTP/1.1")
    } else {
        let fields = format!("Credential=AKIDEXAMPLE/{scope}, SignedHeaders={names}, Signature={signature}");
        format!("PUT /bucket/texts HTTP/1.1\r\nauthorization: AWS4-HMAC-SHA256 {fields}")
    };
    format!("{start}\r\n{lines}content-length: 0\r\nconnection: close\r\n\r\n")
}

async fn exchange(site: &Site, head: String) -> String {
    let (answer, _) = raw_exchange(site.address, &[Step::Send(head.into())], Duration::from_secs(20), 1 << 20).await.unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

async fn check_round_trips(text: &str) {
    let site = Site::start(Limits::default()).await;
    // HTTP drops blanks and tabs around a value.
    let expected = text.trim_matches([' ', '\t']);
    for (fold, is_link) in SIGNERS.into_iter().flat_map(|fold| [(fold, false), (fold, true)]) {
        let refused = exchange(&site, signed_put(&site, text, fold, is_link, "another secret")).await;
        assert!(refused.contains("<Code>SignatureDoesNotMatch</Code>") && site.seen.take().is_empty(), "{text:?}: {refused}");

        let answer = exchange(&site, signed_put(&site, text, fold, is_link, "secret")).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{text:?}, link {is_link}: {answer}");
        let (headers, _) = site.client.call_whole(&get("texts")).await.unwrap();
        let disposition = headers.get("content-disposition").map_or(&b""[..], |value| value.as_bytes());
        assert_eq!(disposition, expected.as_bytes(), "{text:?}, link {is_link}");
        let metadata = headers["x-amz-meta-a"].to_str().unwrap();
        let is_plain = expected.bytes().all(|byte| (b' '..=b'~').contains(&byte));
        let metadata = if is_plain { Some(metadata.to_owned()) } else { decode_words(metadata) };
        assert_eq!(metadata.as_deref(), Some(expected), "{text:?}, link {is_link}");
        site.seen.take();
    }
}

quickcheck! {
    fn any_text_is_accepted_from_any_signer_and_comes_back(text: Text) -> () {
        block_on(check_round_trips(&text.0));
    }
}

#[test]
fn texts_that_clients_have_sent_come_back() {
    for text in ["attachment; filename=\"Screenshot at 1.00.00\u{202f}PM.png\"", "\u{a0}=?=", " =?=", "tokyo\u{3000}"] {
        block_on(check_round_trips(text));
    }
}

#[test]
fn a_signature_over_one_kind_of_space_does_not_cover_another() {
    block_on(async {
        let site = Site::start(Limits::default()).await;
        let changed = signed_put(&site, "a\u{202f}b", SIGNERS[1], false, "secret").replace('\u{202f}', "\u{3000}");
        assert!(exchange(&site, changed).await.contains("<Code>SignatureDoesNotMatch</Code>"));
    });
}
