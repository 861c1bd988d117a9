//! The accounts, role, locks, encrypted objects and bucket settings that `access.py` stored, checked as `access.py check` does.

use crate::roles::session;
use base64::prelude::{BASE64_STANDARD, Engine};
use jepsen_like::s3::{Auth, Client, Credentials, Element, Request, Tamper};
use runtime::process::block_on;
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

const BUCKET: &str = "guarded";
const CUSTOMER_KEY: [u8; 32] = [b'k'; 32];
const CUSTOMER_KEY_MD5: &str = "mT2HRsMGJ5IX5C+0rreZ8Q==";
/// The settings that are XML: boto3's method, and the query that it sends.
const SETTINGS: [(&str, &str); 5] = [
    ("get_bucket_acl", "acl"),
    ("get_bucket_cors", "cors"),
    ("get_bucket_encryption", "encryption"),
    ("get_bucket_notification_configuration", "notification"),
    ("get_object_lock_configuration", "object-lock"),
];

/// An access key and its secret key.
type Keys = (String, String);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExpectedRights {
    /// The root of a second account.
    shop: Keys,
    /// A read-only user that may assume the role `writer`.
    reader: Keys,
    disabled: Keys,
    /// The version under retention.
    locked: String,
    /// The version under a legal hold.
    held: String,
    /// What boto3 returned, by method.
    settings: Value,
}

impl ExpectedRights {
    /// Panics at the first difference. Writes one object.
    pub(super) fn assert_kept(&self, root: &Client) {
        self.assert_permissions(root);
        self.assert_settings(root);
        assert_decrypted(root);
        for (key, version) in [("locked", &self.locked), ("held", &self.held)] {
            fetch(root, &Request::object("DELETE", BUCKET, key).query("versionId", version), 403);
        }
    }

    fn assert_permissions(&self, root: &Client) {
        let [shop, reader, disabled] =
            [&self.shop, &self.reader, &self.disabled].map(|(access, secret)| root.with_credentials(Credentials::new(access, secret)));
        let put = Request::object("PUT", BUCKET, "by-role").source("x");
        let assume = Request::new("POST", "/")
            .query("Action", "AssumeRole")
            .query("RoleArn", "arn:aws:iam::000000000001:role/writer")
            .query("RoleSessionName", "check")
            .tamper(Tamper { service: Some("sts".into()), ..Tamper::default() });
        let (keys, token) = session(&reader, &assume);
        fetch(&root.with_credentials(keys).with_header("x-amz-security-token", &token), &put, 200);
        fetch(&reader, &put, 403);

        assert_eq!(fetch(&reader, &get("held"), 200), b"held");
        fetch(&disabled, &get("held"), 403);
        assert_eq!(fetch(root, &get("public/page").auth(Auth::Anonymous), 200), b"page");
        fetch(root, &get("held").auth(Auth::Anonymous), 403);

        let order = Request::object("GET", "shop", "order");
        assert_eq!(fetch(&shop, &order, 200), b"order");
        fetch(root, &order, 403);
    }

    /// For data from before level 3, whose policies may hold such ids.
    pub(super) fn assert_user_id_is_by_name(&self, root: &Client) {
        let ask = Request::new("POST", "/").query("Action", "GetCallerIdentity");
        let ask = ask.tamper(Tamper { service: Some("sts".into()), ..Tamper::default() });
        let told = fetch(&root.with_credentials(Credentials::new(&self.reader.0, &self.reader.1)), &ask, 200);
        assert!(String::from_utf8_lossy(&told).contains(">AIDA000000000001reader<"));
    }

    fn assert_settings(&self, root: &Client) {
        let setting = |query| String::from_utf8(fetch(root, &Request::bucket("GET", BUCKET).query(query, ""), 200)).unwrap();
        assert_eq!(setting("policy"), self.settings["get_bucket_policy"]["Policy"]);
        for (method, query) in SETTINGS {
            let text = setting(query);
            let (mut got, mut want) = (xml_leaves(&Element::parse(text.as_bytes()).unwrap()), json_leaves("", &self.settings[method]));
            // A grantee's type is an attribute, which `Element` drops.
            for (_, kind) in want.extract_if(.., |(name, _)| name == "Type") {
                assert!(text.contains(&format!("type=\"{kind}\"")), "{text}");
            }
            got.sort();
            want.sort();
            assert_eq!(got, want, "{query}");
        }
    }
}

fn assert_decrypted(root: &Client) {
    for form in ["s3", "kms", "customer"] {
        for bytes in [100, 70_000] {
            let mut request = get(&format!("{form}/{bytes}"));
            if form == "customer" {
                request = request
                    .header("x-amz-server-side-encryption-customer-algorithm", "AES256")
                    .header("x-amz-server-side-encryption-customer-key", BASE64_STANDARD.encode(CUSTOMER_KEY))
                    .header("x-amz-server-side-encryption-customer-key-md5", CUSTOMER_KEY_MD5);
            }
            assert!(fetch(root, &request, 200).iter().eq(Sha256::digest(form).iter().cycle().take(bytes)), "{form}/{bytes} differs");
        }
    }
}

fn get(key: &str) -> Request {
    Request::object("GET", BUCKET, key)
}

/// The body of the reply, which must have this status.
#[track_caller]
pub(super) fn fetch(client: &Client, request: &Request, status: u16) -> Vec<u8> {
    let (got, body) = block_on(async {
        let reply = client.send(request).await.unwrap();
        (reply.status, reply.bytes(1 << 20).await.unwrap())
    });
    assert_eq!(got, status, "{request:?}: {:.300}", String::from_utf8_lossy(&body));
    body.to_vec()
}

/// The name and text of each element without children.
fn xml_leaves(element: &Element) -> Vec<(String, String)> {
    match &element.children[..] {
        [] => vec![(element.name.clone(), element.text.clone())],
        children => children.iter().flat_map(xml_leaves).collect(),
    }
}

/// The same for boto3's form of a document, which names lists in the plural and `Queue` as `QueueArn`.
pub(super) fn json_leaves(name: &str, value: &Value) -> Vec<(String, String)> {
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, field)| json_leaves(name.trim_end_matches("Arn"), field)).collect(),
        Value::Array(items) => items.iter().flat_map(|item| json_leaves(name.trim_end_matches('s'), item)).collect(),
        Value::String(text) => vec![(name.to_owned(), text.clone())],
        other => vec![(name.to_owned(), other.to_string())],
    }
}
