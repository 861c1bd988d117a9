//! Which policies and callers get IAM actions.

use crate::document;
use access::*;
use quickcheck::quickcheck;
use serde_json::{Value, json};
use std::sync::Arc;

const ANN: &str = "arn:aws:iam::000000000001:user/ann";

fn user(policies: Vec<Policy>) -> Caller {
    Caller::new(Principal::User { account: AccountId::FIRST, name: "ann".into() }, &[0; 16], policies.into_iter().map(Arc::new).collect())
}

fn admin() -> Policy {
    Policy::parse_with_iam(&ready_made("iam-admin").expect("it exists")).expect("it is valid")
}

/// How many actions `caller` has on `arn`.
fn allowed(caller: &Caller, arn: &str) -> usize {
    IamAction::ALL.iter().filter(|action| decide_iam(caller, &IamAsk::new(**action, arn, &GivenValues::default())).allowed).count()
}

fn statement((action, resource, flags): (u8, u8, u8)) -> Value {
    let pick = |number: u8, choices: &[&'static str]| choices[usize::from(number) % choices.len()];
    let name = |bit: u8, name: &str| format!("{}{name}", if flags & bit == 0 { "" } else { "Not" });
    let mut statement = json!({ "Effect": "Allow" });
    statement[name(1, "Action")] = json!(pick(action, &["*", "iam:*", "IAM:Create*", "iam:GetUser", "s3:*", "sts:AssumeRole", "ec2:*"]));
    statement[name(2, "Resource")] = json!(pick(resource, &["*", ANN, "arn:aws:iam::*:*", "arn:*", "arn:aws:s3:::b"]));
    if flags & 4 != 0 {
        statement["Condition"] = json!({ "StringEquals": { "aws:username": "ann" } });
    }
    statement
}

quickcheck! {
    fn no_policy_from_before_the_iam_api_allows_one_of_its_actions(drawn: Vec<(u8, u8, u8)>) -> bool {
        let compile = |one: &(u8, u8, u8)| Policy::parse(Kind::Identity, &document(&[statement(*one)])).expect("it is valid");
        allowed(&user(drawn.iter().take(8).map(compile).collect()), ANN) == 0
    }
}

#[test]
fn the_same_text_allows_them_only_if_it_came_through_the_api() {
    for text in [ready_made("full").unwrap(), document(&[statement((1, 1, 4))]), document(&[statement((4, 4, 3))])] {
        assert_eq!(allowed(&user(vec![Policy::parse(Kind::Identity, &text).unwrap()]), ANN), 0, "{text}");
        assert_eq!(allowed(&user(vec![Policy::parse_with_iam(&text).unwrap()]), ANN), IamAction::ALL.len(), "{text}");
    }
}

#[test]
fn a_deny_counts_in_every_policy() {
    let denial = |key: &str, action: &str| document(&[json!({ "Effect": "Deny", key: action, "Resource": "*" })]);
    for (policy, left) in [
        (Policy::deny_all(), 0),
        (Policy::parse(Kind::Identity, &denial("Action", "iam:*")).unwrap(), 0),
        (Policy::parse(Kind::Session, &denial("Action", "iam:CreateAccessKey")).unwrap(), IamAction::ALL.len() - 1),
        (Policy::parse(Kind::Identity, &denial("Action", "*")).unwrap(), 0),
        (Policy::parse(Kind::Identity, &denial("NotAction", "iam:GetUser")).unwrap(), 1),
        (Policy::parse(Kind::Identity, &denial("Action", "s3:*")).unwrap(), IamAction::ALL.len()),
        (Policy::parse_with_iam(&denial("Action", "iam:CreateUser")).unwrap(), IamAction::ALL.len() - 1),
    ] {
        assert_eq!(allowed(&user(vec![admin(), policy]), ANN), left);
    }
}

#[test]
fn a_root_has_its_own_account_and_of_sessions_only_a_roles_has_anything() {
    let root = Caller::new(Principal::Root { account: AccountId::FIRST }, &[0; 16], Vec::new());
    let of_role = Principal::Role { account: AccountId::FIRST, role: "r".into(), session: "s".into() };
    let role = Caller { principal: of_role, ..user(vec![admin()]) };
    let session = |caller: &Caller, policy| Caller { session: Some(Session { policy, ..Session::default() }), ..caller.clone() };
    let narrow = Some(Arc::new(Policy::parse(Kind::Session, &document(&[statement((3, 0, 0))])).unwrap()));
    let all = IamAction::ALL.len();
    for (caller, expected) in [
        (root.clone(), all),
        (user(vec![admin()]), all),
        (session(&role, None), all),
        (session(&role, narrow.clone()), 1),
        (session(&Caller { policies: Vec::new(), ..role }, narrow), 0),
        (session(&root, None), 0),
        (session(&user(vec![admin()]), None), 0),
        (Caller::anonymous(), 0),
    ] {
        assert_eq!((allowed(&caller, ANN), allowed(&caller, "arn:aws:iam::000000000002:user/ann")), (expected, 0), "{caller:?}");
    }
}

#[test]
fn a_restriction_that_would_not_apply_as_written_is_refused() {
    for (statement, named) in [
        (json!({ "Action": "iam:CreateUsr", "Resource": "*" }), "invalid action"),
        (json!({ "Action": "iam:*", "Resource": "*", "Condition": { "Null": { "aws:ResourceTag/a": false } } }), "condition key"),
    ] {
        let mut denial = statement;
        denial["Effect"] = json!("Deny");
        let error = Policy::parse_with_iam(&document(&[denial])).unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
    }
}
