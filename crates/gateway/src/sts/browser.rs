//! What the ID token of a sign-on gives its user in the console.
//!
//! Always holds: a role is given exactly if AssumeRoleWithWebIdentity would give it for these claims, with the role's longest duration.

use access::{Action, Caller, Resource, Session, WebIdentity};
use control::directory::roles::Role;
use control::{Client, Directory};
use http::HeaderMap;

use super::Sts;
use super::call::Terms;
use super::trust::{Application, Circumstances};
use crate::auth::sessions::{AssumedRole, Origin, SessionGrant};
use keys::oidc::{Jwt, Provider, Rejection, SignOn, SignOnError};

/// A user is offered the first roles by name.
const ROLES_MAX: usize = 100;

impl Sts {
    /// Fails unless `provider` signed the token and it is valid now. Keys that are not known are fetched.
    pub(crate) async fn verify_id_token(
        &self,
        control: &Client,
        directory: &Directory,
        (sign_on, provider): (&SignOn, &Provider),
        token: &Jwt<'_>,
    ) -> Result<(), SignOnError> {
        let now_s = runtime::time::wall_ms() / 1000;
        let verified = match token.verify(provider, now_s) {
            Err(Rejection::Signature) if provider.source.is_some() => {
                let refreshed = self.refresher.refreshed(control, directory, &Provider::row_name(sign_on.account, &sign_on.issuer)).await;
                let unknown = || SignOnError::Unavailable("No known key verifies the ID token, and no keys can be fetched.".to_owned());
                token.verify(&*refreshed.ok_or_else(unknown)?, now_s)
            }
            verified => verified,
        };
        verified.map(drop).map_err(|rejection| SignOnError::Refused(rejection.to_string()))
    }

    /// A session of each role that trusts the verified token.
    pub(crate) fn trusting_roles(
        directory: &Directory,
        (sign_on, provider): (&SignOn, &Provider),
        token: &Jwt<'_>,
        session_name: &str,
        headers: &HeaderMap,
        circumstances: Circumstances<'_>,
    ) -> Vec<SessionGrant> {
        let (account, now_ms) = (sign_on.account, runtime::time::wall_ms());
        let terms = Terms { session_name: session_name.to_owned(), ..Terms::default() };
        let identities = token.identities(provider);
        let Some(web) = identities.iter().find(|web| web.audience == sign_on.client_id) else { return Vec::new() };
        let bearer =
            |web: &WebIdentity| Caller { session: Some(Session { web: Some(web.clone()), ..Session::default() }), ..Caller::anonymous() };
        // The client's own audience comes first, so that it is the one that is admitted. A Deny on any other counts too.
        let callers: Vec<Caller> = std::iter::once(web).chain(&identities).map(bearer).collect();
        let (prefix, mut grants) = (Role::row_name(account, ""), Vec::new());
        for (row, role) in directory.all::<Role>() {
            let Some(name) = row.strip_prefix(&prefix).filter(|_| grants.len() < ROLES_MAX) else { continue };
            let (action, duration_s) = (Action::AssumeRoleWithWebIdentity, role.duration_s_max);
            let application = Application { action, terms: &terms, duration_s, token: Some(token), headers, circumstances, now_ms };
            let admitted = application.admitted(&role, directory.trust_bound(account, name), Resource::Role(account, name), &callers);
            let Some(web) = admitted.and_then(|caller| caller.session.as_ref()?.web.clone()) else { continue };
            let assumed = AssumedRole { account, name: name.to_owned(), mark: role.mark, session_name: terms.session_name.clone() };
            let (origin, issued_s) = (Origin::Web(web, provider.mark, assumed), now_ms / 1000);
            grants.push(SessionGrant { origin, issued_s, expires_s: issued_s + u64::from(duration_s), policy: None });
        }
        grants
    }
}
