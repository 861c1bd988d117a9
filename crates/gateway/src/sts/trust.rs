//! Whether a caller may assume a role.
//!
//! Always holds: an unverified address gives no role that a token without it would not get, and a Deny of it still holds. A claim that
//! could not be read is not taken for absent.

use std::borrow::Cow;

use access::{Action, Ask, Caller, Facts, Kind, Policy, RequestKey, Resource, Values};
use control::directory::roles::Role;
use http::HeaderMap;

use super::call::Terms;
use crate::request::proxies::Source;
use keys::oidc::Jwt;

/// How a call arrived.
#[derive(Clone, Copy)]
pub(crate) struct Circumstances<'a> {
    pub source: Source,
    pub tls_version: Option<&'static str>,
    pub region: &'a str,
}

impl<'a> Circumstances<'a> {
    /// The value of a condition key that every call has.
    pub(crate) fn value(self, key: &RequestKey, headers: &'a HeaderMap, now_ms: u64) -> Option<Cow<'a, str>> {
        match key {
            RequestKey::SourceIp => Some(self.source.address.to_string().into()),
            RequestKey::SecureTransport => Some(self.source.is_secure.to_string().into()),
            RequestKey::TlsVersion => self.tls_version.map(Cow::from),
            RequestKey::EpochTime => Some((now_ms / 1000).to_string().into()),
            RequestKey::Region => Some(self.region.into()),
            RequestKey::Header(name @ ("referer" | "user-agent")) => {
                headers.get(*name).and_then(|value| value.to_str().ok()).map(Cow::from)
            }
            _ => None,
        }
    }
}

/// A wish for a session, as conditions see it.
pub(super) struct Application<'a> {
    pub action: Action,
    pub terms: &'a Terms,
    /// As asked for, or the default.
    pub duration_s: u32,
    /// Verified.
    pub token: Option<&'a Jwt<'a>>,
    pub headers: &'a HeaderMap,
    pub circumstances: Circumstances<'a>,
    /// By this node's clock.
    pub now_ms: u64,
}

/// The same without unverified addresses.
struct ProvenApplication<'a> {
    whole: &'a Application<'a>,
}

impl Application<'_> {
    /// The first of `callers` that may assume the role. `None` if none may, or a Deny applies to any: they are the audiences of one token.
    /// `bound` is the revision that the trust policy is bound at.
    pub(super) fn admitted<'c>(&self, role: &Role, bound: u64, arn: Resource<'_>, callers: &'c [Caller]) -> Option<&'c Caller> {
        let trust = Policy::parse(Kind::Trust, &role.trust).ok()?.stored_as(&role.trust).bound_at(bound);
        let ask = Ask { action: self.action, resource: arn, values: self };
        let proven = ProvenApplication { whole: self };
        let mut admitted = None;
        for caller in callers {
            let mut decision = access::decide_trust(caller, &ask, &trust);
            if self.token.is_some() {
                let second = access::decide_trust(caller, &Ask { values: &proven, ..ask }, &trust);
                if decision.allowed || second.is_explicit_deny() {
                    decision = second;
                }
            }
            tracing::debug!(role = %ask.resource, allowed = decision.allowed, reason = ?decision.reason.to_string(), "trust");
            if decision.is_explicit_deny() {
                return None;
            }
            admitted = admitted.or(decision.allowed.then_some(caller));
        }
        admitted
    }

    /// Whether a policy of `caller` denies it the action whatever the role. A session without a role needs no Allow, as it adds no right.
    pub(super) fn is_denied_to(&self, caller: &Caller) -> bool {
        access::decide(caller, &Ask { action: self.action, resource: Resource::All, values: self }, &Facts::default()).is_explicit_deny()
    }
}

impl Values for Application<'_> {
    fn get(&self, key: &RequestKey) -> Vec<Cow<'_, str>> {
        let value: Option<Cow<'_, str>> = match key {
            RequestKey::Sts(name) if name == "ExternalId" => self.terms.external_id.as_deref().map(Cow::from),
            RequestKey::Sts(name) if name == "RoleSessionName" => Some(self.terms.session_name.as_str().into()),
            RequestKey::Sts(name) if name == "DurationSeconds" => Some(self.duration_s.to_string().into()),
            _ => self.circumstances.value(key, self.headers, self.now_ms),
        };
        value.into_iter().collect()
    }

    fn claim(&self, name: &str) -> Vec<Cow<'_, str>> {
        self.token.map(|token| token.claim(name)).unwrap_or_default()
    }

    fn is_claim_unknown(&self, name: &str) -> bool {
        self.token.is_some_and(|token| token.is_unknown(name))
    }
}

impl Values for ProvenApplication<'_> {
    fn get(&self, key: &RequestKey) -> Vec<Cow<'_, str>> {
        self.whole.get(key)
    }

    fn claim(&self, name: &str) -> Vec<Cow<'_, str>> {
        self.whole.token.filter(|token| !token.is_unverified(name)).map(|token| token.claim(name)).unwrap_or_default()
    }

    fn is_claim_unknown(&self, name: &str) -> bool {
        self.whole.is_claim_unknown(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use access::{AccountId, Session, WebIdentity};
    use base64::Engine;
    use serde_json::{Value, json};

    /// Whether a role with this condition admits a token with `claims`. A Deny stands beside an Allow for all.
    fn admits(condition: (&str, &str, &str), claims: Value, is_partial: bool) -> bool {
        admits_by(&[condition], claims, is_partial)
    }

    /// The same with one statement for each condition.
    fn admits_by(conditions: &[(&str, &str, &str)], mut claims: Value, is_partial: bool) -> bool {
        let principal = json!({ "Federated": "arn:aws:iam::000000000001:oidc-provider/id.test" });
        let open = json!({ "Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRoleWithWebIdentity" });
        let mut statements = Vec::new();
        for &(effect, operator, claim) in conditions {
            let mut tested = open.clone();
            (tested["Effect"], tested["Condition"]) = (json!(effect), json!({ operator: { format!("id.test:{claim}"): "a" } }));
            statements.extend((effect == "Deny").then(|| open.clone()));
            statements.push(tested);
        }
        let trust = json!({ "Statement": statements }).to_string();
        Policy::parse(Kind::Trust, &trust).unwrap();
        (claims["iss"], claims["sub"], claims["exp"]) = (json!("id.test"), json!("1"), json!(1));
        let parts = [json!({ "alg": "RS256" }), claims].map(|part| base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let text = parts.join(".") + ".";
        let mut token = Jwt::parse(&text).unwrap();
        if is_partial {
            token.add_user_info(Ok(Value::Null)).unwrap_err();
        }
        let web = WebIdentity { provider: "id.test".into(), subject: "1".into(), audience: "a".into() };
        let callers = [Caller { session: Some(Session { web: Some(web), ..Session::default() }), ..Caller::anonymous() }];
        let role = Role { trust, policies: Vec::new(), duration_s_max: 3600, mark: Default::default() };
        let (action, terms, headers) = (Action::AssumeRoleWithWebIdentity, &Terms::default(), &HeaderMap::new());
        let circumstances = Circumstances { source: Source { address: [0; 4].into(), is_secure: true }, tls_version: None, region: "r" };
        let application = Application { action, terms, duration_s: 3600, token: Some(&token), headers, circumstances, now_ms: 0 };
        application.admitted(&role, 0, Resource::Role(AccountId::FIRST, "r"), &callers).is_some()
    }

    #[test]
    fn an_unverified_address_earns_no_allow_and_escapes_no_deny() {
        for (flag, counts) in
            [(json!(true), true), (json!("true"), true), (Value::Null, true), (json!(false), false), (json!("false"), false)]
        {
            let claims = json!({ "email": "a", "email_verified": flag, "phone_number": "a", "phone_number_verified": flag, "team": "a" });
            for (condition, expected) in [
                (("Allow", "StringEquals", "email"), counts),
                (("Allow", "StringLike", "EMail"), counts),
                (("Allow", "StringEquals", "phone_number"), counts),
                (("Deny", "StringNotEquals", "email"), counts),
                (("Deny", "StringEquals", "email"), false),
                (("Allow", "StringNotEquals", "email"), false),
                (("Allow", "StringEquals", "team"), true),
            ] {
                assert_eq!(admits(condition, claims.clone(), false), expected, "{condition:?} {flag}");
            }
        }
    }

    #[test]
    fn a_failure_of_user_info_lifts_no_deny() {
        let deny = ("Deny", "StringEquals", "team");
        assert!(admits(deny, json!({}), false) && !admits(deny, json!({}), true) && admits(deny, json!({ "team": "b" }), true));
    }

    #[test]
    fn a_claim_that_is_only_pointed_to_lifts_no_deny() {
        for claims in [json!({ "_claim_names": { "Groups": "source" } }), json!({ "hasgroups": true })] {
            assert!(!admits(("Deny", "ForAnyValue:StringEquals", "groups"), claims.clone(), false));
            assert!(admits(("Deny", "StringEquals", "team"), claims, false));
        }
    }

    #[test]
    fn an_unread_claim_fails_only_the_allow_that_tests_it() {
        let (unread, known) = (("Allow", "StringEquals", "groups"), ("Allow", "StringEquals", "team"));
        for conditions in [[unread, known], [known, unread]] {
            assert!(admits_by(&conditions, json!({ "team": "a" }), true));
        }
        assert!(!admits(("Allow", "StringNotEquals", "groups"), json!({}), true));
    }

    #[test]
    fn one_allowed_audience_admits_a_token_unless_another_is_denied() {
        let statement = |effect: &str, condition: &str| {
            let principal = r#""Principal":{"Federated":"arn:aws:iam::000000000001:oidc-provider/k8s.test:6443/id"}"#;
            format!(r#"{{"Effect":"{effect}",{principal},"Action":"sts:AssumeRoleWithWebIdentity","Condition":{{{condition}}}}}"#)
        };
        let audience = |effect, name: &str| statement(effect, &format!(r#""StringEquals":{{"k8s.test:6443/id:aud":"{name}"}}"#));
        let callers = ["a", "b"].map(|audience| {
            let web = WebIdentity { provider: "k8s.test:6443/id".into(), subject: "shop:backup".into(), audience: audience.into() };
            Caller { session: Some(Session { web: Some(web), ..Session::default() }), ..Caller::anonymous() }
        });
        for (statements, expected) in [
            (vec![audience("Allow", "b")], Some("b")),
            (vec![audience("Allow", "c")], None),
            (vec![audience("Allow", "a"), audience("Deny", "b")], None),
            (vec![statement("Allow", r#""StringLike":{"k8s.test:6443/id:sub":"shop:*","sts:RoleSessionName":"job"}"#)], Some("a")),
            (vec![statement("Allow", r#""StringLike":{"k8s.test:6443/id:sub":"bank:*"}"#)], None),
            (vec![statement("Allow", r#""NumericLessThan":{"sts:DurationSeconds":"3600"}"#)], None),
            (vec![statement("Allow", r#""IpAddress":{"aws:SourceIp":"10.0.0.0/8"},"Bool":{"aws:SecureTransport":true}"#)], Some("a")),
            (vec![r#"{"Effect":"Allow","Principal":"*","Action":"sts:*"}"#.to_owned()], None),
        ] {
            let trust = format!(r#"{{"Statement":[{}]}}"#, statements.join(","));
            Policy::parse(Kind::Trust, &trust).unwrap();
            let role = Role { trust, policies: Vec::new(), duration_s_max: 7200, mark: Default::default() };
            let (action, terms) = (Action::AssumeRoleWithWebIdentity, Terms { session_name: "job".into(), ..Terms::default() });
            let source = Source { address: [10, 0, 0, 7].into(), is_secure: true };
            let circumstances = Circumstances { source, tls_version: None, region: "r" };
            let application =
                Application { action, terms: &terms, duration_s: 3600, token: None, headers: &HeaderMap::new(), circumstances, now_ms: 0 };
            let admitted = application.admitted(&role, 0, Resource::Role(AccountId::FIRST, "r"), &callers);
            assert_eq!(
                admitted.and_then(|caller| Some(caller.session.as_ref()?.web.as_ref()?.audience.as_str())),
                expected,
                "{}",
                role.trust
            );
        }
    }
}
