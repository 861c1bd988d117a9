//! The identities that may sign requests: the root key, and those in the root group.
//! The root key is a root of the first account. Temporary credentials stem from one of them, or from a provider's token.
//!
//! Always holds:
//! - The root key takes precedence. It follows the node's settings, and so needs no other node once the gateway serves.
//! - Any other identity is accepted only on information at most [`control::IDENTITY_AGE_MAX`] old. Without that, the answer is 503.
//! - A disabled identity gets the same answer as an unknown one. An expired one is refused by [`Identities::caller`].
//! - Every temporary access key has a secret key, issued or not. It is [`Identities::caller`] that demands its token.

use super::sessions::{self, SessionGrant, Sessions};
use crate::audit::VerifiedKey;
use access::{AccountId, Caller, Principal};
use async_trait::async_trait;
use control::settings::{LiveSettings, RootPair};
use control::{Directory, KeyUse, SignedApi};
use keys::imported_keys;
use keys::root_key::RootKey;
use keys::secret_keys::SecretKeys;
use runtime::time::{now, wall_ms};
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// How the label of the root key begins that `keepstone import` makes for one pass.
pub const IMPORT_KEY_LABEL: &str = "keepstone import (temporary)";
/// The longest that a request waits for the root group to look up its access key.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// S3's message for an unknown access key.
pub(crate) const UNKNOWN: &str = "The AWS Access Key Id you provided does not exist in our records.";

/// An access key and its secret; the secret is never printed.
#[derive(Clone)]
pub struct Identity {
    access_key: Arc<str>,
    secret_key: SecretKey,
}

impl Identity {
    pub fn new(access_key: &str, secret_key: &str) -> Identity {
        Identity { access_key: access_key.into(), secret_key: secret_key.into() }
    }

    pub fn access_key(&self) -> &str {
        &self.access_key
    }

    pub(crate) fn secret_key(&self) -> &str {
        self.secret_key.expose()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// All identities that a gateway accepts; cheap to clone.
#[derive(Clone, Debug)]
pub struct Identities {
    own: OwnIdentity,
    own_caller: Arc<Caller>,
    of_the_root: Option<RootIdentities>,
}

#[derive(Clone, Debug)]
enum OwnIdentity {
    /// For a gateway without a node.
    Fixed(Identity),
    Live(RootKey),
}

#[derive(Clone)]
struct RootIdentities {
    control: control::Client,
    secret_keys: SecretKeys,
    sessions: Arc<Sessions>,
}

impl fmt::Debug for RootIdentities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RootIdentities(..)")
    }
}

impl From<Identity> for Identities {
    /// This one and no other.
    fn from(own: Identity) -> Identities {
        Identities { own: OwnIdentity::Fixed(own), own_caller: first_root(&[0; 16]), of_the_root: None }
    }
}

impl Identities {
    /// `own`, and those that the root group has.
    pub fn new(own: Identity, control: control::Client, secret_keys: SecretKeys) -> Identities {
        Identities {
            own: OwnIdentity::Fixed(own),
            own_caller: first_root(&secret_keys.cluster().0.to_be_bytes()),
            of_the_root: Some(RootIdentities { control, sessions: Arc::new(Sessions::new(&secret_keys)), secret_keys }),
        }
    }

    /// The root key that `live` has in force for a node that started with `own`, and the identities that the root group has.
    pub(crate) fn following(own: RootPair, live: LiveSettings, control: control::Client, secret_keys: SecretKeys) -> Identities {
        let fixed = Identity::new(&own.access_key, &own.secret_key);
        let own = OwnIdentity::Live(RootKey::new(own, live, secret_keys.clone()));
        Identities { own, ..Identities::new(fixed, control, secret_keys) }
    }

    /// The enabled identity with this access key, if there is one.
    async fn find(&self, access_key: &str) -> Result<Option<Identity>, control::Error> {
        match &self.own {
            OwnIdentity::Fixed(own) if own.access_key() == access_key => return Ok(Some(own.clone())),
            OwnIdentity::Live(root_key) if root_key.has_access_key(access_key) => {
                let pair = root_key.in_force().ok_or_else(|| control::Error::Unavailable("no root key is in force".into()))?;
                return Ok((pair.access_key == access_key).then(|| Identity::new(access_key, &pair.secret_key)));
            }
            _ => {}
        }
        let Some(RootIdentities { control, secret_keys, sessions }) = &self.of_the_root else { return Ok(None) };
        if keys::secret_keys::is_temporary(access_key) {
            return Ok(Some(Identity::new(access_key, &sessions.keys.secret_key(access_key))));
        }
        let row = control.identity_even_if_new(access_key, now() + REPLY_TIMEOUT).await?.filter(|row| row.enabled);
        if let Some(row) = row.as_ref().filter(|row| row.generation == control::directory::imported_keys::GENERATION) {
            let secret_key = imported_keys::fetch(control, secret_keys, row, now() + REPLY_TIMEOUT).await?;
            return Ok(secret_key.map(|secret_key| Identity::new(access_key, &secret_key)));
        }
        Ok(row.map(|row| Identity::new(&row.access_key, &secret_keys.of(&row))))
    }

    /// The root group, unless only the node's own identity is accepted.
    pub(crate) fn control(&self) -> Option<&control::Client> {
        self.of_the_root.as_ref().map(|root| &root.control)
    }

    /// `None` if only the node's own identity is accepted.
    pub(crate) fn sessions(&self) -> Option<&Sessions> {
        self.of_the_root.as_ref().map(|root| &*root.sessions)
    }

    /// `None` if only the node's own identity is accepted.
    pub(crate) fn secret_keys(&self) -> Option<&SecretKeys> {
        self.of_the_root.as_ref().map(|root| &root.secret_keys)
    }

    /// Whether `access_key` is that of the root key.
    pub(crate) fn is_root_key(&self, access_key: &str) -> bool {
        match &self.own {
            OwnIdentity::Fixed(own) => own.access_key() == access_key,
            OwnIdentity::Live(root_key) => root_key.has_access_key(access_key),
        }
    }

    /// Whether `access_key` counts only with a session token.
    pub(crate) fn is_temporary(&self, access_key: &str) -> bool {
        keys::secret_keys::is_temporary(access_key) && !self.is_root_key(access_key)
    }

    /// What the audit stream says of a verified signature, which came with `token`.
    pub(crate) fn verified_key(&self, access_key: &str, token: Option<&str>) -> VerifiedKey {
        let grant = token.and_then(|token| self.sessions()?.keys.open(access_key, token));
        let parent_key = grant.as_ref().and_then(SessionGrant::parent).map(|parent| parent.access_key.clone());
        VerifiedKey { access_key: access_key.to_owned(), parent_key: parent_key.unwrap_or_default() }
    }

    /// Whether these credentials of a root are [a command's](sessions::operator_credentials), or an import's. Only an operator makes either.
    pub(crate) async fn is_of_command(&self, access_key: &str, token: Option<&str>) -> S3Result<bool> {
        let Some(root) = self.of_the_root.as_ref().filter(|_| !self.is_root_key(access_key)) else { return Ok(false) };
        if let Some(token) = token {
            let grant = root.sessions.keys.open(access_key, token);
            return Ok(grant.is_some_and(|grant| matches!(grant.origin, sessions::Origin::Operator(_, None))));
        }
        let row = root.control.identity(access_key, now() + REPLY_TIMEOUT).await.map_err(rights_unknown)?;
        Ok(row.is_some_and(|row| row.name.starts_with(IMPORT_KEY_LABEL)))
    }

    /// Who holds the access key of a verified signature, which came with `token`. 403 if it is nobody's; 503 if that is not known.
    /// It counts as a use of a stored key for `api`.
    pub(crate) async fn caller(&self, access_key: &str, token: Option<&str>, api: SignedApi) -> S3Result<Arc<Caller>> {
        if let Some(root) = self.of_the_root.as_ref().filter(|_| self.is_temporary(access_key)) {
            let grant = token.and_then(|token| root.sessions.keys.open(access_key, token));
            let grant = grant.ok_or_else(|| s3_error!(InvalidAccessKeyId, "A temporary access key needs its own session token."))?;
            grant.check_expiry(wall_ms())?;
            // Boxed, to keep the future of every request small.
            return Box::pin(self.session_caller(root, &grant)).await.map(Arc::new);
        }
        if token.is_some() {
            return Err(stray_token());
        }
        if self.is_root_key(access_key) {
            return Ok(self.own_caller.clone());
        }
        let denied = || s3_error!(AccessDenied, "Access Denied");
        let control = self.control().ok_or_else(denied)?;
        let caller = control.caller(access_key, now() + REPLY_TIMEOUT).await.map_err(rights_unknown)?.ok_or_else(denied)?;
        let now_ms = wall_ms();
        // This copy is no older than the one that had the caller.
        if control.last_directory().is_some_and(|directory| directory.key_expiry(access_key).has_passed(now_ms)) {
            return Err(s3_error!(InvalidAccessKeyId, "The access key has expired."));
        }
        if caller.is_service_account() {
            Box::pin(check_service_account(control, &caller, api, now_ms)).await?;
        }
        control.note_key_use(access_key, KeyUse { at_ms: now_ms, api });
        Ok(caller)
    }

    async fn session_caller(&self, root: &RootIdentities, grant: &SessionGrant) -> S3Result<Caller> {
        let ended = || s3_error!(InvalidAccessKeyId, "The session of these temporary credentials has been ended.");
        if let Some(parent) = grant.parent() {
            let present = self.find(&parent.access_key).await.map_err(rights_unknown)?;
            present.filter(|present| root.sessions.keys.fingerprint(present.secret_key()) == parent.fingerprint).ok_or_else(ended)?;
        }
        let find = |directory: Result<Arc<Directory>, control::Error>| -> S3Result<Option<Caller>> {
            let directory = directory.and_then(|directory| directory.trusted().map(|()| directory)).map_err(rights_unknown)?;
            let has_expired = grant.parent().is_some_and(|parent| directory.key_expiry(&parent.access_key).has_passed(wall_ms()));
            Ok(root.sessions.caller(grant, &directory, |key| self.is_root_key(key)).filter(|_| !has_expired))
        };
        let deadline = now() + REPLY_TIMEOUT;
        match find(root.control.directory(deadline).await)? {
            Some(caller) => Ok(caller),
            // The gateway that issued the token may have had a newer copy.
            None => find(root.control.directory_now(deadline).await)?.ok_or_else(ended),
        }
    }

    /// The enabled identity that the request claims. An error becomes the response.
    pub(crate) async fn signer(&self, access_key: &str) -> S3Result<Identity> {
        // No details and no warning: the client is not authenticated yet.
        let found = self.find(access_key).await.map_err(|error| {
            tracing::debug!(%error, "identities are not known");
            s3_error!(ServiceUnavailable, "The access key cannot be looked up at this moment. Please try again.")
        })?;
        found.ok_or_else(|| S3Error::with_message(S3ErrorCode::InvalidAccessKeyId, UNKNOWN))
    }
}

/// 403 outside S3, and while the key of the parent user is disabled or has expired, whichever API has made it so.
async fn check_service_account(control: &control::Client, caller: &Caller, api: SignedApi, now_ms: u64) -> S3Result<()> {
    if !matches!(api, SignedApi::S3) {
        return Err(s3_error!(AccessDenied, "A service account can only use S3."));
    }
    let Principal::User { name, .. } = &caller.principal else { return Ok(()) };
    let parent = control.identity_even_if_new(name, now() + REPLY_TIMEOUT).await.map_err(rights_unknown)?;
    let has_expired = control.last_directory().is_some_and(|directory| directory.key_expiry(name).has_passed(now_ms));
    if has_expired || !parent.is_some_and(|parent| parent.enabled) {
        return Err(s3_error!(AccessDenied, "The parent of this service account is disabled, has expired or was removed."));
    }
    Ok(())
}

/// 400 for a session token beside an access key that is not temporary, or beside none.
pub(crate) fn stray_token() -> S3Error {
    s3_error!(InvalidToken, "The request has a session token, but is not signed with a temporary access key.")
}

/// 503 while the root group cannot say what a caller may do.
pub(crate) fn rights_unknown(error: control::Error) -> S3Error {
    tracing::debug!(%error, "the holders of access keys are not known");
    s3_error!(ServiceUnavailable, "The rights of the access key cannot be looked up at this moment. Please try again.")
}

fn first_root(cluster: &[u8; 16]) -> Arc<Caller> {
    Arc::new(Caller::new(Principal::Root { account: AccountId::FIRST }, cluster, Vec::new()))
}

#[async_trait]
impl S3Auth for Identities {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        self.signer(access_key).await.map(|identity| identity.secret_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let shown = format!("{:?}", Identities::from(Identity::new("ann", "hunter22")));
        assert!(shown.contains("ann") && !shown.contains("hunter22"), "{shown}");
    }
}
