//! Paths and tags take rights away, and give some only by a marked policy. So an upgrade widens no policy of an earlier release.

use super::*;

const IAM: &str = "arn:aws:iam::000000000001";

/// Unless it `is_put_today`, the policy is stored as level 8 stored it: as its bare text.
fn guest(statement: Value, is_put_today: bool) -> Caller {
    let text = document(&[statement]);
    let stored = if is_put_today { Policy::parse(Kind::Identity, &text).expect("it is valid").text_to_store(&text) } else { text };
    let policy = Policy::parse(Kind::Identity, &stored).expect("it is still valid").stored_as(&stored);
    let caller = Caller::new(Principal::User { account: AccountId::FIRST, name: "ann".into() }, &[0; 16], vec![Arc::new(policy)]);
    caller.with_attributes("/guests/new/", &[("Team".to_owned(), "red".to_owned())].into())
}

#[test]
fn only_an_older_policy_allows_what_both_readings_allow_and_denies_what_either_denies() {
    let on_arn = |operator: &str, user: &str| ("Condition", json!({ operator: { "aws:PrincipalArn": format!("{IAM}:user/{user}") } }));
    let on_tag = |operator: &str, value: &str| ("Condition", json!({ operator: { "aws:PrincipalTag/TEAM": value } }));
    let on_role = |name, role: &str| (name, json!(format!("{IAM}:role/{role}")));
    for ((name, element), allows, denies, applies) in [
        (on_arn("ArnEquals", "ann"), true, true, true),
        (on_arn("ArnNotEquals", "ann"), false, false, false),
        (on_arn("ArnLike", "guests/*"), false, true, true),
        (on_arn("StringEquals", "guests/new/ann"), false, true, true),
        (on_arn("ForAllValues:StringLike", "*/new/*"), false, true, true),
        (on_arn("ArnNotLike", "guests/*"), false, true, false),
        (on_arn("ArnLike", "staff/*"), false, false, false),
        (on_arn("ArnNotLike", "staff/*"), true, true, true),
        (on_tag("StringEquals", "red"), false, true, true),
        (on_tag("StringEquals", "Red"), false, false, false),
        (on_tag("StringNotEquals", "red"), false, true, false),
        (on_tag("StringNotEquals", "blue"), true, true, true),
        (on_tag("StringEqualsIfExists", "red"), true, true, true),
        (on_tag("Null", "true"), false, true, false),
        (on_role("Resource", "boss"), true, true, true),
        (on_role("Resource", "red/*"), false, true, true),
        (on_role("Resource", "${aws:PrincipalTag/team}/boss"), false, true, true),
        (on_role("Resource", "blue/*"), false, false, false),
        (on_role("NotResource", "boss"), false, false, false),
        (on_role("NotResource", "red/*"), false, true, false),
        (on_role("NotResource", "blue/*"), true, true, true),
    ] {
        let holder = |effect: &str, is_put_today| {
            let mut statement = json!({ "Effect": effect, "Action": "sts:AssumeRole", name: element });
            if name == "Condition" {
                statement["Resource"] = json!("*");
            }
            guest(statement, is_put_today)
        };
        let trust = document(&[json!({ "Effect": "Allow", "Action": "sts:*", "Principal": { "AWS": format!("{IAM}:root") } })]);
        let trust = Policy::parse(Kind::Trust, &trust).unwrap();
        let ask =
            Ask { action: Action::AssumeRole, resource: Resource::Role(AccountId::FIRST, "red/boss"), values: &GivenValues::default() };
        for (is_put_today, expected) in [(false, (allows, denies)), (true, (applies, applies))] {
            let (allowed, denied) = (holder("Allow", is_put_today), holder("Deny", is_put_today));
            let seen = (decide_trust(&allowed, &ask, &trust).allowed, decide_trust(&denied, &ask, &trust).is_explicit_deny());
            assert_eq!(seen, expected, "{name} {element}, put today: {is_put_today}");
        }
    }
}

#[test]
fn the_folders_of_a_bucket_named_user_are_no_path() {
    let caller = guest(json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::user/k" }), true);
    let ask = Ask { action: Action::GetObject, resource: Resource::Object("user", "private/k"), values: &GivenValues::default() };
    assert!(!decide(&caller, &ask, &Facts::default()).allowed);
}

#[test]
fn a_principal_with_a_path_is_favoured_only_there_and_denied_anywhere() {
    let caller = guest(json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" }), true);
    let ask = Ask { action: Action::AssumeRole, resource: Resource::Role(AccountId::FIRST, "boss"), values: &GivenValues::default() };
    for (effect, name, user, applies) in [
        ("Deny", "Principal", "a/ann", Some(true)),
        ("Deny", "Principal", "*/ann", None),
        ("Deny", "NotPrincipal", "a/ann", Some(true)),
        ("Deny", "NotPrincipal", "guests/new/ann", Some(false)),
        ("Allow", "Principal", "guests/ann", Some(false)),
        ("Allow", "Principal", "guests/new/bob", Some(false)),
        ("Allow", "Principal", "guests/new/ann", Some(true)),
    ] {
        let text = document(&[json!({ "Effect": effect, "Action": "sts:*", name: { "AWS": format!("{IAM}:user/{user}") } })]);
        let trust = Policy::parse(Kind::Trust, &text).ok();
        let decision = trust.as_ref().map(|trust| decide_trust(&caller, &ask, trust));
        assert_eq!(decision.map(|decision| decision.allowed || decision.is_explicit_deny()), applies, "{text}");
        assert!(trust.is_none_or(|trust| trust.named_principals().count() == 1), "{text}");
    }
}

#[test]
fn the_mark_has_its_documented_bytes_and_outlasts_edits_and_no_client_can_set_it() {
    let (principal, condition) = (json!({ "AWS": format!("{IAM}:user/ann") }), json!({ "Null": { "aws:PrincipalTag/a": true } }));
    let statement = |effect| json!({ "Effect": effect, "Action": "sts:*", "Principal": principal, "Condition": condition });
    let text = document(&["Allow", "Deny"].map(statement));
    let policy = Policy::parse(Kind::Trust, &text).unwrap();
    let stored = policy.text_to_store(&text);
    assert_eq!(stored.as_bytes(), [&[0xef, 0xbb, 0xbf], text.as_bytes()].concat());
    let plain = document(&[json!({ "Effect": "Allow", "Action": "sts:*", "Principal": principal })]);
    assert_eq!(Policy::parse(Kind::Trust, &plain).unwrap().text_to_store(&access::marked_if(true, &plain)), plain);
    for edited in [access::only_denials(&stored).unwrap(), access::mark_removed(&stored, |_| true)] {
        assert!(access::is_marked(&edited) && edited != stored, "{edited}");
    }
}
