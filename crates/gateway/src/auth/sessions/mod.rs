//! Sessions: the caller that temporary credentials stand for at this moment.
//!
//! Always holds: a token holds no rights. They are those that its parent or role has now, cut by the session policy.

mod token;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use access::{AccountId, Caller, Kind, Policy, Principal, Session};
use control::Directory;
use s3s::{S3Result, s3_error};

use keys::oidc::Provider;
use keys::operators::is_vouched;
use keys::secret_keys::SecretKeys;
pub(crate) use token::{AssumedRole, Origin, Parent, SessionGrant, SessionKeys};

/// The header, and in any case of letters the parameter and form field, that carries a token.
pub(crate) const TOKEN_HEADER: &str = "x-amz-security-token";
/// Most session policies that are kept compiled.
const COMPILED_MAX: usize = 256;

/// What a gateway needs for sessions.
pub(crate) struct Sessions {
    pub keys: SessionKeys,
    /// By text. Compiling takes longer than the rest of a decision.
    compiled: Mutex<BTreeMap<String, Arc<Policy>>>,
}

impl Sessions {
    pub(crate) fn new(keys: &SecretKeys) -> Sessions {
        Sessions { keys: SessionKeys::new(keys), compiled: Mutex::default() }
    }

    /// The caller of a session; `None` if the directory says that it has ended. Expiry, and the parent's secret key, are
    /// not judged here.
    pub(crate) fn caller(&self, grant: &SessionGrant, directory: &Directory, is_root_key: impl Fn(&str) -> bool) -> Option<Caller> {
        if grant.parent().is_some_and(|parent| directory.key_mark(&parent.access_key) != parent.mark) {
            return None;
        }
        let of_role = |role: &AssumedRole| directory.role_caller(role.account, &role.name, role.mark, &role.session_name);
        let (caller, web) = match &grant.origin {
            Origin::Key(parent) if is_root_key(&parent.access_key) => {
                (Caller::new(Principal::Root { account: AccountId::FIRST }, directory.cluster(), Vec::new()), None)
            }
            Origin::Key(parent) => (Caller::clone(&*directory.caller(&parent.access_key)?), None),
            Origin::Operator(_, Some(voucher)) if !is_vouched(directory, voucher) => return None,
            Origin::Operator(account, _) => (Caller::new(Principal::Root { account: *account }, directory.cluster(), Vec::new()), None),
            Origin::Role(_, role) => (of_role(role)?, None),
            Origin::Web(web, mark, role) => {
                let provider = directory.get::<Provider>(&Provider::row_name(role.account, &web.provider))?;
                (of_role(role).filter(|_| provider.mark == *mark && provider.audiences.contains(&web.audience))?, Some(web.clone()))
            }
        };
        let policy = grant.policy.as_deref().map(|text| self.compile(text));
        Some(Caller { session: Some(Session { policy, issued_s: grant.issued_s, web }), ..caller })
    }

    fn compile(&self, text: &str) -> Arc<Policy> {
        let lock = || self.compiled.lock().expect("nothing panics under this lock");
        if let Some(policy) = lock().get(text) {
            return policy.clone();
        }
        let policy = Arc::new(Policy::parse(Kind::Session, text).unwrap_or_else(|_| Policy::deny_all()).stored_as(text));
        let mut compiled = lock();
        if compiled.len() >= runtime::shrinkable("session-policies", COMPILED_MAX, 1) {
            compiled.clear();
        }
        compiled.insert(text.to_owned(), policy.clone());
        policy
    }
}

impl SessionGrant {
    /// 400 unless the session still lasts at `now_ms`.
    pub(crate) fn check_expiry(&self, now_ms: u64) -> S3Result<()> {
        if now_ms / 1000 < self.expires_s { Ok(()) } else { Err(s3_error!(ExpiredToken, "The provided token has expired.")) }
    }

    /// `None`: a provider's token or an operator began the session.
    pub(crate) fn parent(&self) -> Option<&Parent> {
        match &self.origin {
            Origin::Key(parent) | Origin::Role(parent, _) => Some(parent),
            Origin::Web(..) | Origin::Operator(..) => None,
        }
    }
}

/// Credentials of the root of `account`, for a command that has the store secret. They are stored nowhere, so a killed command leaves
/// nothing behind. Nothing ends them before `lasts_s` seconds have passed: they must not leave the process.
pub fn operator_credentials(keys: &SecretKeys, account: AccountId, lasts_s: u64) -> remote::Credentials {
    let issued_s = runtime::time::wall_ms() / 1000;
    let grant = SessionGrant { origin: Origin::Operator(account, None), issued_s, expires_s: issued_s + lasts_s, policy: None };
    let issued = SessionKeys::new(keys).issue(&grant);
    remote::Credentials { access_key: issued.access_key, secret_key: issued.secret_key, session_token: Some(issued.token) }
}

/// The token of a request. An empty one asks for nothing.
pub(crate) fn token_of(headers: &http::HeaderMap) -> Option<&str> {
    headers.get(TOKEN_HEADER).filter(|value| !value.is_empty()).map(|value| value.to_str().unwrap_or("?"))
}
