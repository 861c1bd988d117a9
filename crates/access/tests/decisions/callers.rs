//! Reads `callers.txt`, and asks each of its cases as seven callers.

use crate::{document, rows};
use access::*;
use serde_json::{Value, json};
use std::sync::Arc;

const OWNER: AccountId = AccountId::FIRST;

#[derive(Default)]
struct Setting {
    bucket: Vec<Value>,
    identity: Vec<Value>,
    bucket_acl: Acl,
    object_acl: Acl,
    ownership: Ownership,
    block: PublicAccessBlock,
}

impl Setting {
    fn parse(text: &str) -> Setting {
        let mut setting = Setting::default();
        let acl = |owner, name| Acl::new(owner, CannedAcl::parse(name).expect("a canned ACL").grants(owner, OWNER), OWNER);
        for part in text.split_terminator(';') {
            match part.split_whitespace().collect::<Vec<_>>()[..] {
                ["acls"] => setting.ownership = Ownership::ObjectWriter,
                ["block"] => (setting.block.ignore_public_acls, setting.block.restrict_public_buckets) = (true, true),
                ["bucket-acl", name] => setting.bucket_acl = acl(OWNER, name),
                ["object-acl", owner, name] => setting.object_acl = acl(AccountId(owner.parse().expect("a number")), name),
                ["identity", effect, action, resource] => setting.identity.push(statement(effect, None, action, resource)),
                ["bucket", effect, principal, action, resource] => {
                    setting.bucket.push(statement(effect, Some(principal), action, resource))
                }
                _ => panic!("{part}"),
            }
        }
        setting
    }

    fn callers(&self) -> Vec<Caller> {
        let text = if self.identity.is_empty() { ready_made("full").expect("it exists") } else { document(&self.identity) };
        let policy = Arc::new(Policy::parse(Kind::Identity, &text).expect(&text));
        let of_account = |account| {
            let user = |name: &str, policies| Caller::new(Principal::User { account, name: name.into() }, &[0; 16], policies);
            [Caller::new(Principal::Root { account }, &[0; 16], Vec::new()), user("app", vec![policy.clone()]), user("job", Vec::new())]
        };
        [OWNER, AccountId(2)].into_iter().flat_map(of_account).chain([Caller::anonymous()]).collect()
    }
}

fn statement(effect: &str, principal: Option<&str>, action: &str, resource: &str) -> Value {
    let mut statement = json!({ "Effect": effect });
    let principal = principal.map(|text| ("Principal", if text == "*" { "" } else { "arn:aws:iam::00000000000" }, text));
    for (name, prefix, text) in [("Action", "s3:", action), ("Resource", "arn:aws:s3:::", resource)].into_iter().chain(principal) {
        let (not, text) = text.strip_prefix('!').map_or(("", text), |text| ("Not", text));
        let value = json!([prefix, text].concat());
        statement[[not, name].concat()] = if name == "Principal" { json!({ "AWS": value }) } else { value };
    }
    statement
}

#[test]
fn callers_are_judged_as_the_table_says() {
    for row in rows(include_str!("callers.txt")) {
        let (setting, (action, path)) = (Setting::parse(row[0]), row[1].split_once(' ').unwrap());
        let policy = (!setting.bucket.is_empty()).then(|| Policy::parse(Kind::Bucket("b"), &document(&setting.bucket)).unwrap());
        let Setting { ownership, block, .. } = setting;
        let bucket = Some(BucketFacts { owner: OWNER, policy: policy.as_ref(), acl: &setting.bucket_acl, ownership, block });
        let (arn, action) = (format!("arn:aws:s3:::{path}"), Action::parse(&format!("s3:{action}")).unwrap());
        let ask = Ask { action, resource: Resource::parse(&arn).unwrap(), values: &GivenValues::default() };
        let verdict = |caller: &Caller| {
            let allowed =
                decide(caller, &ask, &Facts { bucket, object: Some(ObjectFacts { acl: &setting.object_acl, tags: &[] }) }).allowed;
            let early = decide(caller, &ask, &Facts { bucket, object: None });
            assert!(early.looked_at_object || early.allowed == allowed, "{row:?}: the object counts, and the gateway is not told");
            if allowed { 'y' } else { 'n' }
        };
        assert_eq!(setting.callers().iter().map(verdict).collect::<String>(), row[2].replace(' ', ""), "{row:?}");
    }
}
