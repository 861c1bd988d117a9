//! Decisions against two tables, and what must hold for any policy.
//!
//! The tables are model-labelled. Each group names the page of AWS's documentation that has its rule; none was recorded from AWS.

mod attributes;
mod callers;
mod iam;
mod issuers;
mod keys;

use access::*;
use quickcheck::quickcheck;
use serde_json::{Value, json};
use std::sync::Arc;

/// The cells of each line that is no comment.
fn rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| line.split('|').map(str::trim).collect())
}

fn document(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// Whether a user with this policy may read an object, and whether a Deny applies.
fn judge(policy: Policy, given: &GivenValues) -> (bool, bool) {
    let caller = Caller::new(Principal::User { account: AccountId::FIRST, name: "app".into() }, &[0; 16], vec![Arc::new(policy)]);
    let (ask, acl) = (Ask { action: Action::GetObject, resource: Resource::Object("b", "k"), values: given }, Acl::default());
    let decision = decide(&caller, &ask, &Facts { bucket: None, object: Some(ObjectFacts { acl: &acl, tags: given.tags() }) });
    (decision.allowed, decision.is_explicit_deny())
}

/// Whether an Allow with this condition applies, and whether a Deny does.
fn applies(condition: &Value, values: &[(&str, &str)]) -> (bool, bool) {
    let mut given = GivenValues::default();
    values.iter().for_each(|(key, value)| given.add(key, value).expect("a key of requests"));
    let [allow, deny] = ["Allow", "Deny"].map(|effect| {
        let text = document(&[json!({ "Effect": effect, "Action": "s3:*", "Resource": "*", "Condition": condition })]);
        judge(Policy::parse(Kind::Identity, &text).expect(&text), &given)
    });
    (allow.0, deny.1)
}

/// A public bucket policy with more fields in its statement.
fn public_with(more: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"{more}}}}}"#
    )
}

#[test]
fn conditions_hold_as_the_table_says() {
    for row in rows(include_str!("conditions.txt")) {
        let [operator, key, operands, fitting, others] = row[..] else { panic!("{row:?}") };
        let condition = json!({ operator: { key: operands.parse::<Value>().unwrap() } });
        for (requests, holds) in [(fitting, true), (others, false)] {
            for request in requests.split_whitespace() {
                let values: Vec<_> = request.split(',').filter(|value| *value != "-").map(|value| (key, value)).collect();
                assert_eq!(applies(&condition, &values), (holds, holds), "{condition} for {request}");
            }
        }
    }
}

#[test]
fn what_cannot_be_judged_denies_and_never_allows() {
    assert_eq!(applies(&json!({ "NumericNotEquals": { "s3:max-keys": 1 } }), &[("s3:max-keys", "many")]), (false, true));
    assert_eq!(applies(&json!({ "StringEquals": { "s3:prefix": "a" } }), &[("s3:prefix", "a"), ("s3:prefix", "b")]), (false, true));
    let costly = json!({ "StringNotLike": { "s3:prefix": format!("*{}b*", "a?".repeat(1000)) } });
    assert_eq!(applies(&costly, &[("s3:prefix", &"a".repeat(8000))]), (false, true));
}

#[test]
fn thousands_of_patterns_are_judged_on_the_longest_key_and_too_much_work_is_named() {
    let key = format!("2026/project-49-99/{}", (0..335).map(|number| format!("{number:03}")).collect::<String>());
    for (middle, reason) in [("/project-@/", "allows it"), ("?~?", "limit on the work")] {
        let policy = |team| {
            let arn = |nth| format!("arn:aws:s3:::lake/*{}*", middle.replace('@', &format!("{team}-{nth}")));
            let text = document(&[json!({ "Effect": "Allow", "Action": "s3:*", "Resource": (0..100).map(arn).collect::<Vec<_>>() })]);
            Arc::new(Policy::parse(Kind::Identity, &text).unwrap())
        };
        let caller =
            Caller::new(Principal::User { account: AccountId::FIRST, name: "app".into() }, &[0; 16], (0..50).map(policy).collect());
        let ask = Ask { action: Action::PutObject, resource: Resource::Object("lake", &key), values: &GivenValues::default() };
        let told = decide(&caller, &ask, &Facts::default()).reason.to_string();
        assert!(told.contains(reason), "{told}");
    }
}

#[test]
fn a_name_without_effect_is_stored_unless_it_may_be_a_slip_in_a_deny() {
    for (effect, actions, resource, is_stored) in [
        ("Allow", "s3:HeadBucket s3:DescribeMultiRegionAccessPointOperation", "*", true),
        ("Deny", "ec2:* kms:Decrypt s3express:* iam:UploadSSHPublicKey sts:AssumeRoot", "*", true),
        ("Deny", "ec2:* s3:GetObject", "arn:aws:ec2:*:*:instance/*", true),
        ("Deny", "s3:CreateAccessPoint", "arn:aws:s3:us-east-1:*:accesspoint/*", true),
        ("Deny", "ec2:* s3:GetObject", "arn:aws:s3:us-east-1::b/*", false),
        ("Deny", "s3:HeadBucket", "*", false),
        ("Deny", "sqs:* sns:* ses:* ssm:* ram:* oam:* ts:* s3-object-lambda:GetObject s3-outposts:* s3tables:* aws-portal:*", "*", true),
        ("Deny", "aim:CreateAccessKey", "*", false),
        ("Deny", "sst:AssumeRole", "*", false),
        ("Deny", "s3object:DeleteObject", "*", false),
        ("Deny", "aws-s3:*", "*", false),
        ("Deny", "s4:GetObject", "*", false),
        ("Deny", "s3api:GetObject", "*", false),
        ("Deny", "iam:CreateUsr", "*", false),
        ("Deny", "ec2:", "*", false),
        ("Deny", "*:GetObject", "*", false),
    ] {
        let text = document(&[json!({ "Effect": effect, "Action": actions.split(' ').collect::<Vec<_>>(), "Resource": resource })]);
        for policy in [Policy::parse(Kind::Identity, &text), Policy::parse(Kind::Session, &text), Policy::parse_with_iam(&text)] {
            assert_eq!(policy.ok().map(|policy| judge(policy, &GivenValues::default())), is_stored.then_some((false, false)), "{text}");
        }
    }
}

#[test]
fn a_bucket_policy_takes_a_name_without_effect_beside_an_action_of_s3() {
    for (effect, name, actions, is_stored) in [
        ("Allow", "Action", "s3:PutObject s3:HeadBucket kms:Decrypt", true),
        ("Deny", "Action", "s3:PutObject ec2:*", true),
        ("Deny", "Action", "s3:PutObject s3:HeadBucket", false),
        ("Deny", "Action", "s3:PutObject iam:*", false),
        ("Allow", "NotAction", "s3:PutObject s4:DeleteObject", false),
        ("Allow", "NotAction", "ec2:*", false),
    ] {
        let text = document(&[json!({ "Effect": effect, "Principal": "*", name: Vec::from_iter(actions.split(' ')), "Resource": "*" })]);
        let policy = Policy::parse(Kind::Bucket("b"), &text).ok();
        assert_eq!(policy.map(|policy| judge(policy, &GivenValues::default())), is_stored.then_some((false, false)), "{text}");
    }
}

#[test]
fn the_value_of_a_variable_is_no_wildcard() {
    let condition = json!({ "StringLike": { "s3:prefix": "${aws:Referer}" } });
    assert_eq!(applies(&condition, &[("aws:Referer", "*"), ("s3:prefix", "a")]), (false, false));
    assert_eq!(applies(&condition, &[("aws:Referer", "*"), ("s3:prefix", "*")]), (true, true));
}

#[test]
fn only_a_fixed_caller_or_network_makes_a_policy_private() {
    for (condition, is_public) in [
        (r#"{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}"#, false),
        (r#"{"IpAddress":{"aws:SourceIp":["192.0.2.0/24","0.0.0.0/1"]}}"#, true),
        (r#"{"NotIpAddress":{"aws:SourceIp":"192.0.2.0/24"}}"#, true),
        (r#"{"StringEquals":{"aws:SourceVpc":"vpc-1"}}"#, false),
        (r#"{"StringEqualsIfExists":{"aws:SourceVpc":"vpc-1"}}"#, true),
        (r#"{"StringLike":{"aws:SourceVpc":"vpc-*"}}"#, true),
        (r#"{"StringEquals":{"aws:Referer":"a"}}"#, true),
    ] {
        let policy = Policy::parse(Kind::Bucket("b"), &public_with(&format!(r#","Condition":{condition}"#))).unwrap();
        assert_eq!(policy.is_public(), is_public, "{condition}");
    }
}

#[test]
fn a_mistake_is_refused_by_name() {
    for (text, named) in [
        (public_with(r#","Effect":"Deny""#), "duplicate"),
        (public_with(r#","Conditions":{}"#), "Conditions"),
        (public_with(r#","Condition":{"StringEqual":{"s3:prefix":"a"}}"#), "StringEqual"),
        (public_with(r#","Condition":{"Bool":{"aws:Secure":true}}"#), "aws:Secure"),
        (public_with(r#","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/33"}}"#), "/33"),
        (public_with("").replace("GetObject", "GetObjekt"), "GetObjekt"),
        (public_with("").replace(":b/", ":other/"), "other"),
        (public_with("").replace("Principal", "NotPrincipal"), "NotPrincipal"),
        (public_with(&format!(r#","Sid":"{}""#, " ".repeat(BUCKET_POLICY_BYTES_MAX))), "size"),
        (public_with(&format!(r#","Sid":1{}2"#, " ".repeat(BUCKET_POLICY_BYTES_MAX))), "JSON"),
        (public_with(r#","Sid":"Look""#).replace("GetObject", "HeadBucket"), r#"s3:ListBucket? (statement 1, Sid "Look")"#),
        (public_with("").replace("GetObject", "GetObjcet"), "s3:GetObject?"),
        (public_with("").replace("s3:GetObject", "GetObject"), "s3:GetObject?"),
        (public_with(r#","Sid":"@","@":1"#).replace('@', &"\u{e0001}".repeat(2000)), "statement 1"),
        ("[".repeat(BUCKET_POLICY_BYTES_MAX), "JSON"),
    ] {
        let error = Policy::parse(Kind::Bucket("b"), &text).unwrap_err().to_string();
        assert!(error.contains(named) && error.len() < 1024, "{error}");
    }
}

#[test]
fn layout_counts_against_no_limit_and_is_not_stored_beyond_it() {
    let of_resource = json!({ "Sid": "a \" b \\", "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
    let of_trust = json!({ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": "000000000001" } });
    for (kind, statement) in [(Kind::Identity, of_resource.clone()), (Kind::Session, of_resource), (Kind::Trust, of_trust)] {
        let plain = document(&[statement]);
        let indented = |width: usize| plain.replace(',', &format!(",\r\n\t{:width$}", ""));
        for (width, stored) in [(4, indented(4)), (9000, plain.clone())] {
            let text = format!("\u{feff}{}", indented(width));
            Policy::parse(kind, &text).unwrap();
            assert_eq!(kind.stored_form(&text), stored);
        }
    }
}

#[test]
fn statements_about_resource_tags_stay_valid_and_allow_nothing_that_cannot_be_judged() {
    let text = public_with(r#","Condition":{"Bool":{"aws:Unknown":true}}"#).replace("GetObject", "TagResource");
    Policy::parse(Kind::Bucket("b"), &text).unwrap();
    for effect in ["Allow", "Deny"] {
        let policy = Policy::parse(Kind::Identity, &text.replace(r#""Principal":"*","#, "").replace("/*", "").replace("Allow", effect));
        let caller =
            Caller::new(Principal::User { account: AccountId::FIRST, name: "app".into() }, &[0; 16], vec![Arc::new(policy.unwrap())]);
        let ask = Ask { action: Action::TagResource, resource: Resource::Bucket("b"), values: &GivenValues::default() };
        let decision = decide(&caller, &ask, &Facts::default());
        assert_eq!((decision.allowed, decision.is_explicit_deny()), (false, effect == "Deny"));
    }
}

#[test]
fn no_single_edit_of_a_policy_panics() {
    let text = public_with(
        r#","Condition":{"DateLessThan":{"aws:EpochTime":"2030-01-01T00:00Z"},"ArnLike":{"aws:PrincipalArn":"arn:*:${s3:prefix, 'a'}"}}"#,
    );
    let mut given = GivenValues::default();
    given.add("aws:EpochTime", "1").unwrap();
    let edits = (0..text.len())
        .flat_map(|at| ["", "é", "*", "?", ":", "${", "}", "'", "."].map(|new| [&text[..at], new, &text[at + 1..]].concat()));
    let verdicts: Vec<_> = edits.filter_map(|edited| Some(judge(Policy::parse(Kind::Bucket("b"), &edited).ok()?, &given))).collect();
    assert!(verdicts.len() > 50, "only {} edits reach a decision", verdicts.len());
}

fn fits_by_backtracking(pattern: &[char], text: &[char]) -> bool {
    match (pattern, text) {
        (['*', '*', ..], _) => fits_by_backtracking(&pattern[1..], text),
        (['*', rest @ ..], _) => (0..=text.len()).any(|skipped| fits_by_backtracking(rest, &text[skipped..])),
        ([wanted, rest @ ..], [found, left @ ..]) => (*wanted == '?' || wanted == found) && fits_by_backtracking(rest, left),
        _ => pattern.is_empty() && text.is_empty(),
    }
}

quickcheck! {
    fn wildcards_match_as_by_backtracking(pairs: Vec<(u32, u32)>) -> bool {
        let spell = |bits: u32, letters: [char; 4]| (0..bits % 8).map(|at| letters[(bits >> (3 + 2 * at)) as usize % 4]).collect::<Vec<_>>();
        pairs.into_iter().all(|(pattern, text)| {
            let (pattern, text) = (spell(pattern, ['a', 'é', '*', '?']), spell(text, ['a', 'é', 'a', '*']));
            // A long text is indexed before it is searched.
            let text = text.repeat(if pattern.len() > 4 && text.len() > 5 { 11 } else { 1 });
            let condition = json!({ "StringLike": { "s3:prefix": String::from_iter(&pattern) } });
            applies(&condition, &[("s3:prefix", &String::from_iter(&text))]).0 == fits_by_backtracking(&pattern, &text)
        })
    }
}
