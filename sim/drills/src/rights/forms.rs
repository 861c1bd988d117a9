//! Uploads by POST form: drawn forms with at most one flaw. A sound one stores what it says, and a flawed one nothing.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use jepsen_like::s3::{Request, Tamper, iso_date};
use runtime::time;
use serde_json::{Value, json};
use sim::rights::asker::{Asker, DENIED, DONE, INVALID, OK, Outcome, Signer};
use sim::rights::tenant::{Tenant, statement, tagging, with};
use std::time::Duration;

const SOUND: usize = 7;
const FLAWED: usize = 12;
const BOUNDARY: &str = "----border";
const HOUR_MS: u64 = 3_600_000;
const FLAWS: [(&str, Outcome); 27] = [
    ("expired", DENIED),
    ("other value", DENIED),
    ("other start", DENIED),
    ("other bucket", DENIED),
    ("field names another bucket", DENIED),
    ("second type", DENIED),
    ("field without a condition", DENIED),
    ("condition without a field", DENIED),
    ("no right", DENIED),
    ("anonymous", DENIED),
    ("too long", (400, "EntityTooLarge")),
    ("too short", (400, "EntityTooSmall")),
    ("unknown operator", (400, "InvalidPolicyDocument")),
    ("wrong signature", (403, "SignatureDoesNotMatch")),
    ("no key", INVALID),
    ("two keys", INVALID),
    ("no policy", INVALID),
    ("two signatures", INVALID),
    ("line break in a header", INVALID),
    ("large head", (400, "RequestHeaderSectionTooLarge")),
    ("condition of two fields", (400, "InvalidPolicyDocument")),
    ("condition without text", (400, "InvalidPolicyDocument")),
    ("short condition", (400, "InvalidPolicyDocument")),
    ("no end", (400, "MalformedPOSTRequest")),
    ("many fields", (400, "MaxPostPreDataLengthExceededError")),
    ("other type", (412, "PreconditionFailed")),
    ("header", (501, "NotImplemented")),
];

struct Form {
    fields: Vec<(&'static str, String)>,
    conditions: Vec<Value>,
}

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    let as_form = json!({ "StringEquals": { "s3:authType": "POST" } });
    let by_form = with(statement("Allow", "s3:Put*", &home.resource("/up/*")), "Condition", as_form);
    let of_version =
        |name: &str| with(statement("Allow", "*", "*"), "Condition", json!({ "StringEquals": { "s3:signatureversion": name } }));
    let young = with(statement("Allow", "*", "*"), "Condition", json!({ "NumericLessThan": { "s3:signatureAge": 1_800_000 } }));
    // What is allowed, and whether that admits versions 4 and 2. The latter has no age.
    for (allowed, admits) in
        [(of_version("AWS4-HMAC-SHA256"), [DONE, DENIED]), (of_version("AWS"), [DENIED, DONE]), (young, [DONE, DENIED])]
    {
        let session = home.confined(asker, &[allowed]).await;
        let signed = |by_version_2: bool| Form::new(&home, "", 1).sign(&session, "", by_version_2).request(&home, "", "signed", "1");
        asker.expect_all(&Signer::Anonymous, vec![(signed(false), admits[0]), (signed(true), admits[1])]).await;
    }
    let (writer, reader) = (home.confined(asker, &[by_form]).await, home.confined(asker, &[statement("Allow", "s3:Get*", "*")]).await);
    let mut flaws = asker.some(FLAWED, FLAWS);
    flaws.extend([("", DONE); SOUND]);
    for (number, (flaw, refusal)) in flaws.into_iter().enumerate() {
        let signer = if flaw == "no right" { &reader } else { asker.one(&[&home.root, &writer]) };
        // What nearly is a boundary must stay in the file.
        let length = if flaw.is_empty() { asker.one(&[0, 1, 40, 3000, 70_000]) } else { 40 };
        let file: String = format!("{number}\r\n--{}", &BOUNDARY[..9]).chars().cycle().take(length).collect();
        let (key, mut form) = (format!("up/{number} a.txt"), Form::new(&home, flaw, length));
        let (field, value, success) = asker.one(&[
            ("success_action_status", "200", OK),
            ("success_action_status", "201", (201, "")),
            ("success_action_status", "404", DONE),
            ("success_action_redirect", "https://page.test/done?a=b#c", (303, "")),
            ("redirect", "ftp://page.test/", DONE),
        ]);
        form.add(field, value);
        let request = form.sign(signer, flaw, asker.draws.once_in(3)).request(&home, flaw, &format!("C:\\dir/{number} a.txt"), &file);
        let pace = (flaw.is_empty() && length < 100 && asker.draws.once_in(2)).then_some((37, Duration::from_millis(2)));
        asker.note = format!("The form has the flaw {flaw:?}, and a file of {length} bytes");
        let request = request.tamper(Tamper { pace, ..Tamper::default() });
        let answer = asker.expect(&Signer::Anonymous, request, if flaw.is_empty() { success } else { refusal }).await;
        if !flaw.is_empty() {
            asker.expect(&home.root, home.object("HEAD", &key), (404, "")).await;
            continue;
        }
        let read = asker.expect(&home.root, home.object("GET", &key), OK).await;
        let shown = ["content-type", "x-amz-meta-list", "cache-control", "x-amz-tagging-count"].map(|name| read.header(name));
        asker.same(&read, "what is stored", (read.body == file, shown), (true, ["text/plain", "a,b", "no-cache", "1"]));
        let etag = read.header("etag");
        if success.0 == 201 {
            asker.same(&answer, "the document", ["Bucket", "Key", "ETag"].map(|name| answer.text(&[name])), [&home.name, &key, etag]);
        } else if success.0 == 303 {
            let added = format!("bucket={}&key=up%2F{number}%20a.txt&etag={}", home.name, etag.replace('"', "%22"));
            asker.same(&answer, "the location", answer.header("location"), &format!("https://page.test/done?a=b&{added}#c"));
        }
    }
    Some(())
}

impl Form {
    fn new(home: &Tenant, flaw: &str, length: usize) -> Form {
        let either = |name: &str, flawed: &str, sound: &str| if flaw == name { flawed.to_owned() } else { sound.to_owned() };
        let (least, most) = (length + usize::from(flaw == "too short"), length - usize::from(flaw == "too long"));
        let mut form = Form {
            fields: vec![
                ("Key", "up/${filename}".to_owned()),
                ("Content-Type", either("second type", "text/plain, image/png", "text/plain")),
                ("x-amz-meta-list", "a".to_owned()),
                ("x-amz-meta-list", either("other value", "bc", "b")),
                ("x-ignore-this", "free".to_owned()),
            ],
            conditions: vec![
                json!({ "bucket": either("other bucket", "forms-other", &home.name) }),
                json!(["starts-with", "$key", either("other start", "p/", "up/")]),
                json!([either("unknown operator", "ends-with", "starts-with"), "$content-TYPE", "text/"]),
                json!(["eq", "$x-amz-meta-list", "a,b"]),
                json!(["content-length-range", least, 1 << 20]),
                json!(["content-length-range", 0, most]),
                json!(["eq", "$x-amz-meta-absent", either("condition without a field", "there", "")]),
            ],
        };
        form.add("Cache-Control", "no-cache");
        form.add("tagging", &tagging("team", "red"));
        match flaw {
            "field without a condition" => form.fields.push(("acl", "private".to_owned())),
            "field names another bucket" => form.fields.push(("bucket", "forms-other".to_owned())),
            "no key" => drop(form.fields.remove(0)),
            "two keys" => form.fields.push(("key", "up/other".to_owned())),
            "two signatures" => form.fields.extend([("x-amz-signature", "0".to_owned()), ("signature", "0".to_owned())]),
            "line break in a header" => form.add("Content-Language", "en\r\nx-amz-acl: public-read"),
            "large head" => {
                form.fields.push(("Content-Disposition", "x".repeat(33 << 10)));
                form.conditions.push(json!(["starts-with", "$Content-Disposition", ""]));
            }
            "condition of two fields" => form.conditions.push(json!({ "Cache-Control": "no-cache", "x-amz-meta-list": "a,b" })),
            "condition without text" => form.conditions.push(json!({ "Cache-Control": ["no-cache"] })),
            "short condition" => form.conditions.push(json!(["eq", "$Cache-Control"])),
            "many fields" => form.fields.extend(vec![("x-ignore-many", String::new()); 100]),
            "" => form.add("x-amz-meta-escaped", "a\"b\\c"),
            _ => {}
        }
        form
    }

    /// A field and the condition that covers it.
    fn add(&mut self, name: &'static str, value: &str) {
        self.fields.push((name, value.to_owned()));
        self.conditions.push(json!({ name: value }));
    }

    fn sign(mut self, signer: &Signer, flaw: &str, by_version_2: bool) -> Form {
        let (Signer::Key(keys) | Signer::Session(keys, _), false) = (signer, flaw == "anonymous") else { return self };
        if let Signer::Session(_, token) = signer {
            self.add("x-amz-security-token", token);
        }
        let now_ms = time::wall_ms() / 1000 * 1000;
        let date = iso_date(now_ms).replace(['-', ':'], "");
        let scope = format!("{}/us-east-1/s3/aws4_request", &date[..8]);
        if !by_version_2 {
            self.add("x-amz-algorithm", "AWS4-HMAC-SHA256");
            self.add("x-amz-credential", &format!("{}/{scope}", keys.access_key));
            self.add("x-amz-date", &date);
        }
        let expiration = iso_date(if flaw == "expired" { now_ms - HOUR_MS } else { now_ms + HOUR_MS });
        let policy = BASE64.encode(json!({ "expiration": expiration, "conditions": self.conditions }).to_string());
        let secret = if flaw == "wrong signature" { "other" } else { &keys.secret_key };
        if by_version_2 {
            let signature = BASE64.encode(mac::<Hmac<sha1::Sha1>>(secret.as_bytes(), &policy));
            self.fields.extend([("AWSAccessKeyId", keys.access_key.clone()), ("signature", signature)]);
        } else {
            let steps = scope.split('/').chain([policy.as_str()]);
            let signature = steps.fold(format!("AWS4{secret}").into_bytes(), |key, text| mac::<Hmac<sha2::Sha256>>(&key, text));
            self.fields.push(("x-amz-signature", hex::encode(signature)));
        }
        self.fields.extend((flaw != "no policy").then_some(("policy", policy)));
        self
    }

    fn request(self, home: &Tenant, flaw: &str, filename: &str, file: &str) -> Request {
        let part = |name: &str, more: &str, value: &str| {
            format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"{name}\"{more}\r\n\r\n{value}\r\n")
        };
        let mut body: String = self.fields.iter().map(|(name, value)| part(name, "", value)).collect();
        body += &part("file", &format!("; filename=\"{filename}\"\r\nContent-Type: image/gif"), file);
        body += &part("x-amz-meta-list", "", "behind the file");
        if flaw != "no end" {
            body += &format!("--{BOUNDARY}--\r\n");
        }
        let kind = if flaw == "other type" { "text/plain" } else { "multipart/form-data" };
        let request = home.bucket("POST").header("content-type", format!("{kind}; boundary={BOUNDARY}")).source(body);
        if flaw == "header" { request.header("if-none-match", "*") } else { request }
    }
}

pub(super) fn mac<M: Mac + KeyInit>(key: &[u8], text: &str) -> Vec<u8> {
    let mut mac = M::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().to_vec()
}
