//! Service accounts: they follow their parent, stay within their own policy, and cannot get other credentials.

use super::*;
use control::directory::imported_keys::{ImportedKey, KeyDetails};
use control::directory::key_terms::{KeyTerms, OwnPolicy};

const SECRET: &str = "the-first-secret";
const PUT: &str = "PUT /bucket/new";

impl Site {
    fn signing_with(&self, access_key: &str, secret_key: &str) -> Person {
        let client = self.ann.client.with_credentials(Credentials::new(access_key, secret_key));
        Person { client, auth: Auth::Header, account: self.ann.account, canonical_id: String::new() }
    }

    /// A service account of `holder`, with this policy if it has one.
    async fn service_account(&self, access_key: &str, holder: Holder, policy: Option<&str>) -> Person {
        let policy = policy.map(|text| OwnPolicy { original: String::new(), parts: vec![text.to_owned()] });
        let details = KeyDetails { terms: Some(KeyTerms { name: String::new(), policy }), ..KeyDetails::default() };
        self.imported(access_key, holder, details).await
    }

    /// The key can read when this returns.
    async fn imported(&self, access_key: &str, holder: Holder, details: KeyDetails) -> Person {
        let secret = keys::imported_keys::encrypt(&secret_keys(), access_key, SECRET);
        let key = ImportedKey { access_key: access_key.to_owned(), label: String::new(), enabled: true, secret, holder, details };
        self.control.import_key(&key, later()).await.unwrap();
        let person = self.signing_with(access_key, SECRET);
        person.comes_to(ask(GET), 200, "the bytes").await;
        person
    }
}

#[test]
fn a_service_account_never_exceeds_its_parent_or_its_own_policy() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("bucket", "BucketOwnerEnforced").await;
        let (control, account) = (&site.control, site.ann.account);
        let eve = Holder::User { account, name: "eve".into(), policies: None };
        let parent = site.imported("eve", eve.clone(), KeyDetails::default()).await;
        let inheriting = site.service_account("inheriting", eve.clone(), None).await;
        let reader = site.service_account("reader", eve, Some(READ)).await;
        let of_root = site.service_account("of-root", Holder::Root(account), None).await;
        let reader_of_root = site.service_account("reader-of-root", Holder::Root(account), Some(READ)).await;

        inheriting.may(ask(PUT)).await;
        of_root.may(ask(PUT)).await;
        let upload = parent.begin(ask("POST /bucket/large")).await;
        for limited in [&reader, &reader_of_root] {
            for line in [PUT, "GET /bucket", "DELETE /bucket?policy", &format!("DELETE {upload}")] {
                limited.may_not(ask(line)).await;
            }
        }
        for key in [&inheriting, &reader, &of_root, &reader_of_root] {
            key.fails("CreateAccessKey UserName=eve", 403, "AccessDenied").await;
            key.gets(call(&[("Action", "GetSessionToken")]), 403, "AccessDenied").await;
        }

        // Another secret for the parent ends the former one, and leaves its service accounts.
        let secret = keys::imported_keys::encrypt(&secret_keys(), "eve", "the-second-secret");
        control.update_key("eve", Some(&secret), None, later(), |_, _| Ok(())).await.unwrap();
        parent.comes_to(ask(GET), 403, "SignatureDoesNotMatch").await;
        site.signing_with("eve", "the-second-secret").comes_to(ask(GET), 200, "").await;
        reader.may(ask(GET)).await;

        let follows = async |status: u16| {
            inheriting.comes_to(ask(GET), status, "").await;
            reader.comes_to(ask(GET), status, "").await;
        };
        for (is_on, status) in [(false, 403), (true, 200)] {
            control.set_identity_enabled("eve", is_on, later()).await.unwrap();
            follows(status).await;
        }
        for (is_on, status) in [(false, 403), (true, 200)] {
            control.set_attached(account, "eve", "full", is_on, later()).await.unwrap();
            follows(status).await;
        }
        // The Deny of a disabled user holds even if only its key is enabled again.
        control.switch_user(account, "eve", false, later()).await.unwrap();
        control.set_identity_enabled("eve", true, later()).await.unwrap();
        site.signing_with("eve", "the-second-secret").comes_to(ask(GET), 403, "AccessDenied").await;
        follows(403).await;
        control.switch_user(account, "eve", true, later()).await.unwrap();
        follows(200).await;
        control.remove_identity("eve", later()).await.unwrap();
        follows(403).await;
    });
}

#[test]
fn one_update_changes_both_the_secret_and_the_status() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("bucket", "BucketOwnerEnforced").await;
        site.service_account("of-root", Holder::Root(site.ann.account), None).await;
        for (secret_key, enabled) in [("the-second-secret", false), ("the-third-secret", true)] {
            let secret = keys::imported_keys::encrypt(&secret_keys(), "of-root", secret_key);
            site.control.update_key("of-root", Some(&secret), Some(enabled), later(), |_, _| Ok(())).await.unwrap();
            let identities = site.control.identities(later()).await.unwrap();
            assert_eq!(identities.iter().find(|identity| identity.access_key == "of-root").unwrap().enabled, enabled);
        }
        site.signing_with("of-root", "the-third-secret").comes_to(ask(GET), 200, "the bytes").await;
    });
}
