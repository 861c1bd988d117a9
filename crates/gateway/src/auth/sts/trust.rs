//! Whether a caller may assume a role.

use std::borrow::Cow;

use access::{Action, Ask, Caller, Facts, Kind, Policy, RequestKey, Resource, Values};
use http::HeaderMap;
use placement::roles::Role;

use super::call::Terms;
use crate::auth::oidc::Jwt;
use crate::http::proxies::Source;

/// How a call arrived.
#[derive(Clone, Copy)]
pub(crate) struct Circumstances<'a> {
    pub source: Source,
    pub tls_version: Option<&'static str>,
    pub region: &'a str,
}

impl<'a> Circumstances<'a> {
    /// The value of a condition key that every call has.
    pub fn value(self, key: &RequestKey, headers: &'a HeaderMap, now_ms: u64) -> Option<Cow<'a, str>> {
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

impl Application<'_> {
    /// The first of `callers` that may assume the role. `None` if none may, or a Deny applies to any: they are the audiences of one token.
    /// `bound` is the revision that the trust policy is bound at.
    pub fn admitted<'c>(&self, role: &Role, bound: u64, arn: Resource<'_>, callers: &'c [Caller]) -> Option<&'c Caller> {
        let trust = Policy::parse(Kind::Trust, &role.trust).ok()?.bound_at(bound);
        let ask = Ask { action: self.action, resource: arn, values: self };
        let mut admitted = None;
        for caller in callers {
            let decision = access::decide_trust(caller, &ask, &trust);
            tracing::debug!(role = %ask.resource, allowed = decision.allowed, reason = ?decision.reason.to_string(), "trust");
            if decision.is_explicit_deny() {
                return None;
            }
            admitted = admitted.or(decision.allowed.then_some(caller));
        }
        admitted
    }

    /// Whether a policy of `caller` denies it the action whatever the role. A session without a role needs no Allow, as it adds no right.
    pub fn is_denied_to(&self, caller: &Caller) -> bool {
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use access::{AccountId, Session, WebIdentity};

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
