//! Paths and tags take rights away, and give none.

use super::*;

const IAM: &str = "arn:aws:iam::000000000001";

fn guest(statement: Value) -> Caller {
    let policy = Policy::parse(Kind::Identity, &document(&[statement])).expect("it is valid");
    let caller = Caller::new(Principal::User { account: AccountId::FIRST, name: "ann".into() }, &[0; 16], vec![Arc::new(policy)]);
    caller.with_attributes("/guests/new/", &[("Team".to_owned(), "red".to_owned())].into())
}

#[test]
fn a_policy_allows_what_both_readings_allow_and_denies_what_either_denies() {
    let on_arn = |operator: &str, user: &str| ("Condition", json!({ operator: { "aws:PrincipalArn": format!("{IAM}:user/{user}") } }));
    let on_tag = |operator: &str, value: &str| ("Condition", json!({ operator: { "aws:PrincipalTag/TEAM": value } }));
    let on_role = |name, role: &str| (name, json!(format!("{IAM}:role/{role}")));
    for ((name, element), allows, denies) in [
        (on_arn("ArnEquals", "ann"), true, true),
        (on_arn("ArnNotEquals", "ann"), false, false),
        (on_arn("ArnLike", "guests/*"), false, true),
        (on_arn("StringEquals", "guests/new/ann"), false, true),
        (on_arn("ForAllValues:StringLike", "*/new/*"), false, true),
        (on_arn("ArnNotLike", "guests/*"), false, true),
        (on_arn("ArnLike", "staff/*"), false, false),
        (on_arn("ArnNotLike", "staff/*"), true, true),
        (on_tag("StringEquals", "red"), false, true),
        (on_tag("StringEquals", "Red"), false, false),
        (on_tag("StringNotEquals", "red"), false, true),
        (on_tag("StringNotEquals", "blue"), true, true),
        (on_tag("StringEqualsIfExists", "red"), true, true),
        (on_tag("Null", "true"), false, true),
        (on_role("Resource", "boss"), true, true),
        (on_role("Resource", "red/*"), false, true),
        (on_role("Resource", "${aws:PrincipalTag/team}/boss"), false, true),
        (on_role("Resource", "blue/*"), false, false),
        (on_role("NotResource", "boss"), false, false),
        (on_role("NotResource", "red/*"), false, true),
        (on_role("NotResource", "blue/*"), true, true),
    ] {
        let [allowed, denied] = ["Allow", "Deny"].map(|effect| {
            let mut statement = json!({ "Effect": effect, "Action": "sts:AssumeRole", name: element });
            if name == "Condition" {
                statement["Resource"] = json!("*");
            }
            guest(statement)
        });
        let trust = document(&[json!({ "Effect": "Allow", "Action": "sts:*", "Principal": { "AWS": format!("{IAM}:root") } })]);
        let trust = Policy::parse(Kind::Trust, &trust).unwrap();
        let ask =
            Ask { action: Action::AssumeRole, resource: Resource::Role(AccountId::FIRST, "red/boss"), values: &GivenValues::default() };
        let seen = (decide_trust(&allowed, &ask, &trust).allowed, decide_trust(&denied, &ask, &trust).is_explicit_deny());
        assert_eq!(seen, (allows, denies), "{name} {element}");
    }
}

#[test]
fn the_folders_of_a_bucket_named_user_are_no_path() {
    let caller = guest(json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::user/k" }));
    let ask = Ask { action: Action::GetObject, resource: Resource::Object("user", "private/k"), values: &GivenValues::default() };
    assert!(!decide(&caller, &ask, &Facts::default()).allowed);
}

#[test]
fn a_principal_may_have_a_path_only_where_it_is_denied() {
    for (effect, name, user, is_valid) in [
        ("Deny", "Principal", "a/ann", true),
        ("Deny", "Principal", "*/ann", false),
        ("Deny", "NotPrincipal", "a/ann", false),
        ("Allow", "Principal", "a/ann", false),
    ] {
        let text = document(&[json!({ "Effect": effect, "Action": "sts:*", name: { "AWS": format!("{IAM}:user/{user}") } })]);
        assert_eq!(Policy::parse(Kind::Trust, &text).is_ok(), is_valid, "{text}");
    }
}
