//! Temporary credentials: how they begin, what they may do, and how they end.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use control::directory::roles::{Role, SessionMark};
use hmac::{Hmac, KeyInit, Mac};
use jepsen_like::s3::Tamper;
use keys::oidc::{KeySet, KeySource, Provider};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use runtime::io::{AsyncReadExt, AsyncWriteExt};
use runtime::process::block_on;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};

const KEYS: &str = include_str!("../../../../keys/tests/oidc/keys.json");
const RS256: &str = include_str!("../../../../keys/tests/oidc/rs256.jwt");
const ES256: &str = include_str!("../../../../keys/tests/oidc/es256.jwt");
const SUBJECT: &str = "system:serviceaccount:shop:backup";
const GET: &str = "GET /bucket/key";

pub(super) struct Session {
    access_key: String,
    secret_key: String,
    token: String,
    /// Sends no token by itself.
    bare: Person,
    pub holder: Person,
}

/// A call with these parameters in its form.
pub(super) fn call(parameters: &[(&str, &str)]) -> Request {
    let pairs = parameters.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    let request = Request::new("POST", "/").header("content-type", "application/x-www-form-urlencoded;  charset=utf-8");
    let tamper = Tamper { service: Some("sts".into()), region: Some("elsewhere".into()), ..Tamper::default() };
    request.source(pairs.collect::<Vec<_>>().join("&")).tamper(tamper)
}

pub(super) fn assume(account: AccountId, role: &str, more: &[(&str, &str)]) -> Request {
    let action = if more.iter().any(|(name, _)| *name == "WebIdentityToken") { "AssumeRoleWithWebIdentity" } else { "AssumeRole" };
    let arn = format!("arn:aws:iam::{account}:role/{role}");
    call(&[&[("Action", action), ("Version", "2011-06-15"), ("RoleArn", &arn), ("RoleSessionName", "job")], more].concat())
}

impl Site {
    /// A role of ann's account.
    pub(super) async fn role(&self, name: &str, policy: &str, principal: Value, condition: Value) {
        let trust = json!({"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole*", "Principal": principal, "Condition": condition}});
        let role = Role { trust: trust.to_string(), policies: vec![policy.into()], duration_s_max: 3600, mark: SessionMark::default() };
        self.control.put_role(self.ann.account, name, &role, later()).await.unwrap();
    }

    pub(super) async fn provider(&self, audience: &str, keys: &str, source: Option<KeySource>) {
        let (issuer, keys) = ("https://cluster.test".into(), KeySet::parse(keys.as_bytes()).unwrap());
        let provider = Provider { issuer, audiences: vec![audience.into()], keys, source, mark: SessionMark::default() };
        provider.put(None, &self.control, self.ann.account, later()).await.unwrap();
    }
}

impl Person {
    pub(super) async fn session(&self, request: Request) -> Session {
        let answer = self.may(request).await;
        let [access_key, secret_key, token] =
            ["<AccessKeyId>", "<SecretAccessKey>", "<SessionToken>"].map(|element| between(&answer, element, "<").to_owned());
        let person = |client| Person { client, auth: Auth::Header, account: self.account, canonical_id: String::new() };
        let client = self.client.with_credentials(Credentials::new(&access_key, &secret_key));
        Session { holder: person(client.with_header("x-amz-security-token", &token)), bare: person(client), access_key, secret_key, token }
    }
}

impl Session {
    /// Changes of identities reach a gateway by its watch.
    async fn ends(&self) {
        let deadline = later();
        while self.holder.send(&ask(GET)).await.0 == 200 {
            assert!(now() < deadline);
            runtime::time::sleep(Duration::from_millis(10)).await;
        }
        self.holder.gets(ask(GET), 403, "has been ended").await;
    }

    fn form(&self, token: &str) -> Request {
        self.form_with(token, "x-amz-meta-a", "b")
    }

    /// With one more field, which the signature covers.
    fn form_with(&self, token: &str, name: &str, value: &str) -> Request {
        let conditions = json!([{"bucket": "bucket"}, {"key": "form"}, {"x-amz-security-token": token}, {name: value}]);
        let policy = STANDARD.encode(json!({"expiration": "2200-01-01T00:00:00Z", "conditions": conditions}).to_string());
        let mac = Hmac::<sha1::Sha1>::new_from_slice(self.secret_key.as_bytes()).unwrap().chain_update(&policy).finalize().into_bytes();
        let signed = [("AWSAccessKeyId", &*self.access_key), ("policy", &policy), ("signature", &STANDARD.encode(mac))];
        let fields = [&signed[..], &[("key", "form"), ("x-amz-security-token", token), (name, value), ("file", "bytes")]].concat();
        let parts = fields.iter().map(|(name, value)| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n"));
        ask("POST /bucket").header("content-type", "multipart/form-data; boundary=b").source(parts.collect::<String>() + "--b--\r\n")
    }
}

#[test]
fn a_session_has_the_present_rights_of_its_parent_or_role_and_ends_with_them() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("bucket", "BucketOwnerEnforced").await;
        a_token_counts_only_beside_its_own_key(&site).await;
        an_expired_token_is_refused(&site).await;
        a_call_needs_a_signature_over_all_of_it(&site).await;
        a_session_follows_its_parent(&site).await;
        a_session_without_a_role_only_narrows(&site).await;
        a_role_is_assumed_as_its_trust_policy_says(&site).await;
        a_removed_account_leaves_no_session(&site).await;
        a_providers_token_begins_a_session(&site).await;
        a_new_key_of_a_provider_is_fetched_once(&site).await;
        a_trust_policy_sees_every_claim(&site).await;
        an_open_trust_policy_stays_but_no_new_one_is_taken(&site).await;
    });
}

async fn a_token_counts_only_beside_its_own_key(site: &Site) {
    let begin = || site.ann.session(call(&[("Action", "GetSessionToken")]));
    let (session, other) = (begin().await, begin().await);
    session.holder.gets(ask(GET), 200, "the bytes").await;
    session.holder.may(tagging("/bucket/key", "red")).await;
    for (auth, name) in [(Auth::Query { expires_s: 60 }, "X-Amz-Security-Token"), (Auth::QueryV2 { expires_s: 60 }, "x-amz-security-token")]
    {
        for (token, status) in [(&session.token, 200), (&other.token, 403)] {
            // Version 2 signs it as a header, but a link can have none.
            let request = ask(GET).query(name, token).auth(auth.clone());
            let request = if matches!(auth, Auth::QueryV2 { .. }) { request.header(name, token) } else { request };
            let url = session.bare.client.presigned_url(&request);
            site.nobody.gets(Request::new("GET", &url[url.find("/bucket").unwrap()..]), status, "").await;
        }
    }
    site.nobody.may(session.form(&session.token)).await;
    // A form writes no replica: the field is refused, and the unsigned header has no effect.
    site.nobody.gets(session.form_with(&session.token, remote::replica::HEADER, "any"), 403, "in its Authorization header").await;
    site.nobody.may(session.form(&session.token).header(remote::replica::HEADER, "any")).await;
    site.nobody.gets(session.form(&other.token), 403, ">InvalidAccessKeyId<").await;
    session.bare.gets(ask(GET), 403, ">InvalidAccessKeyId<").await;
    let borrowed = || ask(GET).header("x-amz-security-token", &other.token);
    assert!(!session.bare.gets(borrowed(), 403, ">InvalidAccessKeyId<").await.contains(&other.token));
    site.ann.gets(borrowed(), 400, ">InvalidToken<").await;
    site.nobody.gets(borrowed(), 400, ">InvalidToken<").await;
    session.holder.gets(call(&[("Action", "GetSessionToken")]), 403, ">AccessDenied<").await;
}

/// The shortest session lasts 15 minutes, so this one is sealed here, as the format says.
async fn an_expired_token_is_refused(site: &Site) {
    let session = site.ann.session(call(&[("Action", "GetSessionToken"), ("DurationSeconds", "900")])).await;
    let mut bytes = URL_SAFE_NO_PAD.decode(&session.token).unwrap();
    let (front, sealed) = bytes.split_at_mut(17);
    let mac = Hmac::<sha2::Sha256>::new_from_slice(&secret_keys().derive(b"keepstone sessions 1")).unwrap();
    let key = mac.chain_update("token").chain_update(&front[1..]).chain_update(&session.access_key).finalize().into_bytes();
    let (key, nonce) = (LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap()), || Nonce::assume_unique_for_key([0; 12]));
    type Grant = (u8, (String, [u8; 16], SessionMark), u64, u64, Option<String>);
    let mut grant: Grant = protocol::wire::decode(key.open_in_place(nonce(), Aad::empty(), sealed).unwrap()).unwrap();
    assert_eq!(grant.3, grant.2 + 900);
    grant.3 = grant.2;
    let mut sealed = protocol::wire::encode(&grant);
    key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed).unwrap();
    let token = URL_SAFE_NO_PAD.encode([front, &mut sealed].concat());
    for (request, status) in [(ask(GET), 400), (call(&[("Action", "GetCallerIdentity")]), 403)] {
        session.bare.gets(request.header("x-amz-security-token", &token), status, ">ExpiredToken<").await;
    }
}

async fn a_call_needs_a_signature_over_all_of_it(site: &Site) {
    let who = || call(&[("Action", "GetCallerIdentity")]);
    site.ann.gets(who(), 200, &format!("<Arn>arn:aws:iam::{}:root</Arn>", site.ann.account)).await;
    site.ann.may(call(&[]).query("Version", "2011-06-15").query("Action", "GetCallerIdentity")).await;
    site.nobody.gets(who(), 403, "<Type>Sender</Type><Code>MissingAuthenticationToken<").await;
    let sts = who().tamper;
    for tamper in [
        Tamper { signature: true, ..sts.clone() },
        Tamper { at_ms: Some(runtime::time::wall_ms() - 3_600_000), ..sts.clone() },
        Tamper { payload_hash: Some("UNSIGNED-PAYLOAD".into()), ..sts.clone() },
        Tamper { unsigned_query: "Version=2011-06-15".into(), ..sts },
        Tamper::default(),
    ] {
        site.ann.gets(who().tamper(tamper), 403, ">SignatureDoesNotMatch<").await;
    }
    site.nobody.gets(call(&[("Action", &"x".repeat(33 << 10))]), 400, "more than 32768 bytes").await;
    let session = site.ann.session(call(&[("Action", "GetSessionToken")])).await;
    let spoilt = || who().tamper(Tamper { signature: true, ..who().tamper });
    let shown = session.holder.gets(spoilt(), 403, "should have been\n'POST\n/\n\n").await;
    assert!(shown.contains("/sts/aws4_request\n") && !shown.contains(&session.token), "{shown}");
    assert!(site.ann.gets(spoilt().header("x-amz-long", "z".repeat(4000)), 403, "zzz").await.matches('z').count() < 1024);
}

async fn a_session_follows_its_parent(site: &Site) {
    let user = site.user("parent", &[allow("", "GetObject", "bucket/*")]).await;
    let (key, begin) = (format!("{:0>20}", "parent"), || user.session(call(&[("Action", "GetSessionToken")])));
    let session = begin().await;
    session.holder.may(ask(GET)).await;
    session.holder.may_not(ask("PUT /bucket/new")).await;
    site.control.set_attached(user.account, "parent", "read-write", true, later()).await.unwrap();
    session.holder.may(ask("PUT /bucket/new")).await;

    site.control.end_key_sessions(&key, false, later()).await.unwrap();
    session.ends().await;
    let session = begin().await;
    session.holder.may(ask(GET)).await;
    site.control.rotate_identity(&key, [9; 16], later()).await.unwrap();
    session.ends().await;
    site.control.remove_identity(&key, later()).await.unwrap();
    assert_eq!(site.control.directory_now(later()).await.unwrap().key_mark(&key), SessionMark::default());
}

async fn a_session_without_a_role_only_narrows(site: &Site) {
    let own = |more: &[(&str, &str)]| call(&[&[("Action", "AssumeRole")], more].concat());
    let (account, policy) = (site.ann.account, document(&[allow("", "PutObject", "bucket/in/*")]));
    let narrowed = |arn: &str| own(&[("Policy", &policy), ("RoleArn", arn), ("RoleSessionName", "any")]);
    site.role("next", "full", json!({"AWS": account.to_string()}), json!({})).await;
    for arn in ["", "arn:xxx:xxx:xxx:xxxx", "arn:minio:iam:::role/dummy", "arn:aws:iam::123456789012:role/dummy"] {
        let session = site.ann.session(narrowed(arn)).await.holder;
        session.may(ask("PUT /bucket/in/a")).await;
        for request in [ask("PUT /bucket/out/a"), ask("DELETE /bucket?policy"), own(&[]), assume(account, "next", &[])] {
            session.gets(request, 403, ">AccessDenied<").await;
        }
    }
    site.ann.gets(assume(account, "absent", &[("Policy", &policy)]), 403, ">AccessDenied<").await;
    site.ann.gets(assume(AccountId(123_456_789_012), "dummy", &[]), 403, ">AccessDenied<").await;
    site.ann.gets(narrowed("arn:aws:iam:::role/next"), 400, ">ValidationError<").await;
    let reader = site.user("narrow", &[allow("", "GetObject", "bucket/*")]).await;
    reader.session(narrowed("")).await.holder.may_not(ask("PUT /bucket/in/a")).await;
    let barred = site.user("barred", &[r#"{"Effect":"Deny","Action":"sts:AssumeRole","Resource":"*"}"#.to_owned()]).await;
    barred.gets(own(&[]), 403, "denies sts:AssumeRole").await;

    let brief = || call(&[("Action", "GetSessionToken"), ("DurationSeconds", "900")]);
    let (first, limit) = (site.ann.session(brief()).await.holder, site.ann.may(brief()).await);
    for request in [own(&[]), assume(account, "next", &[])] {
        assert!(between(&first.may(request).await, "<Expiration>", "<") <= between(&limit, "<Expiration>", "<"));
    }
    let first = reader.session(brief()).await;
    let second = first.bare.session(own(&[]).header("x-amz-security-token", &first.token)).await;
    second.holder.may(ask(GET)).await;
    site.control.end_key_sessions(&format!("{:0>20}", "narrow"), false, later()).await.unwrap();
    second.ends().await;
}

async fn a_role_is_assumed_as_its_trust_policy_says(site: &Site) {
    let (account, known) = (site.ann.account, ("ExternalId", "known"));
    let condition = json!({"StringEquals": {"sts:ExternalId": "known", "sts:RoleSessionName": "job"}});
    let create = || site.role("reader", "read-only", json!({"AWS": site.bob.account.to_string()}), condition.clone());
    create().await;
    for (person, role, id) in [(&site.bob, "reader", "other"), (&site.bob, "absent", "known"), (&site.ann, "reader", "known")] {
        person.gets(assume(account, role, &[("ExternalId", id)]), 403, ">AccessDenied<").await;
    }
    site.bob.gets(assume(account, "reader", &[known, ("DurationSeconds", "3601")]), 400, ">ValidationError<").await;

    // A session policy takes away, and never adds.
    let policy = document(&[allow("", "*", "bucket/*")]);
    let with_layout = format!("\u{feff}{policy:9000}");
    let session = site.bob.session(assume(account, "reader", &[known, ("Policy", &with_layout)])).await;
    session.holder.may(ask(GET)).await;
    session.holder.may_not(ask("PUT /bucket/key")).await;
    session.holder.may_not(ask("GET /bucket")).await;
    session.holder.gets(call(&[("Action", "GetCallerIdentity")]), 200, &format!("sts::{account}:assumed-role/reader/job<")).await;
    session.holder.gets(assume(account, "reader", &[known]), 403, "Temporary credentials").await;

    create().await;
    session.holder.may(ask(GET)).await;
    site.control.remove_role(account, "reader", later()).await.unwrap();
    create().await;
    session.ends().await;
    let begin = || site.bob.session(assume(account, "reader", &[known]));
    let session = begin().await;
    site.control.end_role_sessions(account, "reader", later()).await.unwrap();
    session.ends().await;
    let session = begin().await;
    session.holder.may(ask("GET /bucket")).await;
    site.control.set_identity_enabled(&format!("{:0>20}", "bob"), false, later()).await.unwrap();
    session.ends().await;
}

async fn a_removed_account_leaves_no_session(site: &Site) {
    let account = site.control.create_account("brief", None, later()).await.unwrap().id;
    let root = Person::new(&site.control, &site.ann.client, "brief", account, Holder::Root(account)).await;
    site.set_policy("bucket", &[allow(&account.to_string(), "GetObject", "bucket/*")]).await;
    let session = root.session(call(&[("Action", "GetSessionToken")])).await;
    session.holder.may(ask(GET)).await;
    site.control.remove_identity(&format!("{:0>20}", "brief"), later()).await.unwrap();
    site.control.remove_account(account, later()).await.unwrap();
    session.ends().await;
}

async fn a_providers_token_begins_a_session(site: &Site) {
    let (account, federated) = (site.ann.account, json!({"Federated": "cluster.test"}));
    let web = |role: &str, token: &str| assume(account, role, &[("WebIdentityToken", token)]);
    let condition = |subject: &str| json!({"StringEquals": {"cluster.test:sub": subject, "cluster.test:aud": "keepstone"}});
    site.role("pod", "read-only", federated.clone(), condition(SUBJECT)).await;
    site.role("other-pod", "full", federated, condition("system:serviceaccount:shop:web")).await;
    site.nobody.gets(web("pod", RS256), 400, ">InvalidIdentityToken<").await;
    site.provider("keepstone", KEYS, None).await;
    site.nobody.gets(web("pod", ES256), 200, &format!("<SubjectFromWebIdentityToken>{SUBJECT}<")).await;
    site.nobody.gets(web("other-pod", RS256), 403, ">AccessDenied<").await;
    site.nobody.gets(assume(site.bob.account, "pod", &[("WebIdentityToken", RS256)]), 400, ">InvalidIdentityToken<").await;
    for algorithm in ["none", "HS256"] {
        let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(json!({"alg": algorithm}).to_string()), RS256.split('.').nth(1).unwrap());
        let mac = Hmac::<sha2::Sha256>::new_from_slice(KEYS.as_bytes()).unwrap().chain_update(&signed).finalize().into_bytes();
        let signature = if algorithm == "none" { String::new() } else { URL_SAFE_NO_PAD.encode(mac) };
        site.nobody.gets(web("pod", &format!("{signed}.{signature}")), 400, ">InvalidIdentityToken<").await;
    }

    let by_query = format!("GET /?Action=AssumeRoleWithWebIdentity&RoleArn=arn:aws:iam::{account}:role/pod&RoleSessionName=job");
    let session = site.nobody.session(ask(&by_query).query("WebIdentityToken", RS256)).await;
    session.holder.may(ask(GET)).await;
    session.holder.may_not(ask("PUT /bucket/key")).await;
    site.provider("another", KEYS, None).await;
    session.ends().await;
    let row = Provider::row_name(account, "cluster.test");
    let removed = site.control.edit(later(), |_, edit| {
        edit.remove::<Provider>(&row);
        Ok(())
    });
    removed.await.unwrap();
    site.provider("keepstone", KEYS, None).await;
    session.ends().await;
}

async fn a_new_key_of_a_provider_is_fetched_once(site: &Site) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let (url, fetches) = (format!("http://{}/keys", listener.local_addr().unwrap()), Arc::new(AtomicUsize::new(0)));
    let counted = fetches.clone();
    let _provider = runtime::task::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            counted.fetch_add(1, Ordering::SeqCst);
            stream.write_all(format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{KEYS}", KEYS.len()).as_bytes()).await.unwrap();
        }
    });
    let only_rsa = json!({"keys": [serde_json::from_str::<Value>(KEYS).unwrap()["keys"][0]]}).to_string();
    site.provider("keepstone", &only_rsa, Some(KeySource { url, trusted: None })).await;
    let web = |token: &str| assume(site.ann.account, "pod", &[("WebIdentityToken", token)]);
    site.nobody.may(web(RS256)).await;
    assert_eq!(fetches.load(Ordering::SeqCst), 0);
    let unsigned = format!("{}.", ES256.rsplit_once('.').unwrap().0);
    futures::join!(site.nobody.may(web(ES256)), site.nobody.may(web(ES256)), site.nobody.gets(web(&unsigned), 400, "No key"));
    assert_eq!(fetches.load(Ordering::SeqCst), 1);
}

async fn a_trust_policy_sees_every_claim(site: &Site) {
    site.provider("keepstone", include_str!("../../../../keys/tests/oidc/sizes.json"), None).await;
    let token = include_str!("../../../../keys/tests/oidc/sizes.txt").lines().nth(1).unwrap();
    let web = |token: &str| assume(site.ann.account, "claims", &[("WebIdentityToken", token)]);
    for (operator, claim, value, status) in [
        ("StringEquals", "aud", "keepstone", 200),
        ("StringEquals", "oaud", "account", 200),
        ("StringEquals", "AZP", "keepstone", 200),
        ("StringEquals", "azp", "other", 403),
        ("ForAnyValue:StringEquals", "cognito:groups", "ops", 200),
        ("ForAllValues:StringEquals", "cognito:groups", "ops", 403),
        ("Bool", "verified", "true", 200),
        ("NumericEquals", "k8s.io.pod.number", "7", 200),
        ("StringLike", "email", "*", 403),
    ] {
        let condition = json!({operator: {format!("cluster.test:{claim}"): value}});
        site.role("claims", "read-only", json!({"Federated": "cluster.test"}), condition).await;
        site.nobody.gets(web(token), status, "").await;
    }
    site.nobody.gets(web(&"x".repeat(20_000)), 400, "not a JWT").await;
    site.nobody.gets(web(&"x".repeat(20_001)), 400, "at most 20000").await;
}

async fn an_open_trust_policy_stays_but_no_new_one_is_taken(site: &Site) {
    let trust = json!({"Statement": {"Effect": "Allow", "Action": "sts:*", "Principal": {"Federated": "gitlab.com"}}}).to_string();
    let role = Role { trust, policies: Vec::new(), duration_s_max: 3600, mark: SessionMark::default() };
    let stored = site.control.edit(later(), |_, edit| {
        edit.put(&Role::row_name(site.ann.account, "old"), &role);
        Ok(())
    });
    stored.await.unwrap();
    let put = |name| site.control.put_role(site.ann.account, name, &role, later());
    put("old").await.unwrap();
    for name in ["new", "pod"] {
        assert!(put(name).await.unwrap_err().to_string().contains("condition on gitlab.com:sub"));
    }
}
