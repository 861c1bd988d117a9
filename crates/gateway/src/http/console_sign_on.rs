//! The console's users that a provider has identified.
//!
//! Always holds: the proof of a role holds no rights. The role, the provider and the sign-on are looked up at each use.

use std::sync::Arc;

use access::Caller;
use control::Directory;
use http::HeaderMap;
use runtime::time::{now, wall_ms};
use s3s::S3Result;

use super::admin_port::AdminClient;
use super::console::{ConsoleEntry, KeyProof, Proof, RoleProof};
use crate::auth::identity::rights_unknown;
use crate::auth::sessions::{Origin, SessionGrant};
use crate::buckets::REPLY_TIMEOUT;
use crate::request::proxies;
use crate::sts::{Circumstances, Sts};
use keys::admin_token::AdminScope;
use keys::oidc::{CodeRequest, Jwt, ProviderTokens, SessionNames, SignOn, SignOnError};
use keys::operators::is_vouched;

/// A user whose ID token was verified.
pub struct SignedOnUser {
    /// For people. It proves nothing.
    pub name: String,
    /// The provider's lasting id of the user.
    pub subject: String,
    /// See [`is_vouched`].
    pub voucher: String,
    /// Set if a rule of the sign-on makes the user an operator.
    pub scope: Option<AdminScope>,
    /// One for each role that trusts the user, by name; at most 100.
    pub roles: Vec<KeyProof>,
    /// Which claims have arrived, for people. It has none of their values.
    pub claim_names: String,
}

impl ConsoleEntry {
    /// Verifies the ID token that the sign-on `name` of `directory` has fetched for `request`.
    /// With an access token, the claims at the provider's UserInfo endpoint count too.
    #[runtime::boxed]
    pub async fn sign_on(
        &self,
        directory: &Directory,
        name: &str,
        request: &CodeRequest,
        tokens: &ProviderTokens,
        client: &AdminClient,
        headers: &HeaderMap,
    ) -> Result<SignedOnUser, SignOnError> {
        let refused = |why: &str| SignOnError::Refused(why.to_owned());
        let found = directory.get::<SignOn>(name).and_then(|row| Some((row.provider(directory)?, row.voucher(name, directory)?, row)));
        let (provider, voucher, sign_on) = found.ok_or_else(|| refused("The sign-on or its provider was removed."))?;
        let mut token = Jwt::parse(&tokens.id_token).map_err(|rejection| refused(&rejection.to_string()))?;
        self.0.sts.verify_id_token(self.control(), directory, (&sign_on, &provider), &token).await?;
        sign_on.check_claims(token.claims(), &request.nonce).map_err(refused)?;
        // The session name is part of `aws:userid`, so it must not depend on whether UserInfo answers.
        let [user, session] = [SessionNames::UserName, SessionNames::of(directory, name)].map(|rule| rule.name(token.claims()));
        if let Some(answer) = tokens.fetch_user_info(&provider).await.transpose()
            && let Err(error) = token.add_user_info(answer)
        {
            tracing::warn!(issuer = sign_on.issuer, %error, "cannot read UserInfo of an OIDC provider, so only the ID token counts");
        }
        let source = proxies::source(&self.0.rules().behaviour.trusted_proxies, client.peer.ip(), client.tls_version.is_some(), headers);
        let circumstances = Circumstances { source, tls_version: client.tls_version, region: &self.0.gate.region };
        let prove = |grant: SessionGrant| {
            let Origin::Web(_, _, role) = &grant.origin else { unreachable!("a provider's token began it") };
            let name = format!("{}/{}", role.name, role.session_name);
            KeyProof(Proof::Role(Box::new(RoleProof { name, grant, voucher: voucher.clone() })))
        };
        let roles = Sts::trusting_roles(directory, (&sign_on, &provider), &token, &session, headers, circumstances)
            .into_iter()
            .map(prove)
            .collect();
        let subject = token.claims()["sub"].as_str().unwrap_or_default().to_owned();
        let (scope, claim_names) = (sign_on.operator_scope(token.claims()), token.claim_names());
        Ok(SignedOnUser { name: user, subject, voucher, scope, roles, claim_names })
    }

    /// `None` once the session has expired, or its role, provider or sign-on has ended it.
    pub(super) async fn role_holder(&self, proof: &RoleProof) -> S3Result<Option<Arc<Caller>>> {
        let sessions = self.0.gate.identities.sessions().expect("a started gateway has a root group");
        if proof.grant.check_expiry(wall_ms()).is_err() {
            return Ok(None);
        }
        let find = |directory: Result<Arc<Directory>, control::Error>| -> S3Result<Option<Arc<Caller>>> {
            let directory = directory.and_then(|directory| directory.trusted().map(|()| directory)).map_err(rights_unknown)?;
            Ok(sessions.caller(&proof.grant, &directory, |_| false).filter(|_| is_vouched(&directory, &proof.voucher)).map(Arc::new))
        };
        match find(self.control().directory(now() + REPLY_TIMEOUT).await)? {
            // The node that began the session may have had a newer copy.
            None => find(self.control().directory_now(now() + REPLY_TIMEOUT).await),
            found => Ok(found),
        }
    }
}
