//! The IAM user, group, policies and role, the operator and the tiered object that `people.py` stored, checked as `people.py check` does.

use super::rights::fetch;
use jepsen_like::s3::{Client, Credentials, Request, Tamper};
use percent_encoding::percent_decode_str;
use runtime::process::block_on;
use serde_json::Value;

const BUCKET: &str = "people";
const USER: (&str, &str) = ("UserName", "iam-app");

/// Panics at the first difference. `operators` is what `keepstone operator list` prints.
pub(super) fn assert_kept(want: &Value, root: &Client, operators: &str) {
    let document = |text: String| percent_decode_str(&text).decode_utf8().unwrap().parse::<Value>().unwrap();
    assert_eq!(ask_iam(root, "GetUser", &[USER], "UserId"), want["user"]);
    assert_eq!(ask_iam(root, "ListGroupsForUser", &[USER], "GroupName"), want["groups"][0]);
    assert_eq!(document(ask_iam(root, "GetUserPolicy", &[USER, ("PolicyName", "list")], "PolicyDocument")), want["inline"]);
    assert_eq!(document(ask_iam(root, "GetRole", &[("RoleName", "iam-role")], "AssumeRolePolicyDocument")), want["role"]);
    assert!(operators.contains("auditor"), "{operators}");

    // The user reads by its group's policy, and lists by its own.
    let user = root.with_credentials(Credentials::new(want["key"][0].as_str().unwrap(), want["key"][1].as_str().unwrap()));
    let (headers, body) = block_on(user.call_whole(&Request::object("GET", BUCKET, "tiered"))).unwrap();
    assert!(body == Vec::from_iter(0..=u8::MAX).repeat(800), "the tiered object differs");
    assert_eq!(headers["x-amz-storage-class"].to_str().ok(), want["class"].as_str());
    let listing = Request::bucket("GET", BUCKET).query("list-type", "2");
    assert_eq!(fetch_element(&user, &listing, "KeyCount").parse::<u64>().ok(), want["lists"].as_u64());
    fetch(&user, &Request::object("PUT", BUCKET, "refused").source("x"), 403);
}

fn ask_iam(root: &Client, action: &str, parameters: &[(&str, &str)], element: &str) -> String {
    let call = Request::new("POST", "/").query("Action", action).tamper(Tamper { service: Some("iam".into()), ..Tamper::default() });
    fetch_element(root, &parameters.iter().fold(call, |call, &(name, value)| call.query(name, value)), element)
}

/// The text of the reply's first element of this name.
fn fetch_element(client: &Client, request: &Request, name: &str) -> String {
    let reply = String::from_utf8(fetch(client, request, 200)).unwrap();
    let (_, rest) = reply.split_once(&format!("<{name}>")).unwrap_or_else(|| panic!("no {name} in {reply}"));
    rest.split_once('<').unwrap().0.to_owned()
}
