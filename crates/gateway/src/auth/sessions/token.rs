//! Temporary credentials. They are stored nowhere: the secret key follows from the access key, and the token carries the rest.
//!
//! ```text
//! session key = HMAC(store secret, "keepstone sessions 1" | cluster id)
//! access key  = "KT" | base32 of 10 random bytes
//! secret key  = base32 of the first 25 bytes of HMAC(session key, "secret" | access key)
//! token key   = HMAC(session key, "token" | salt | access key)
//! token       = base64url of: format version 1 | salt, 16 random bytes | the grant, under AES-256-GCM with the token key and nonce 0
//! ```
//!
//! Always holds: a token opens only beside its own access key. A token key seals once, because each token has a new salt.

use std::fmt;

use access::{AccountId, WebIdentity};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use control::directory::roles::SessionMark;
use protocol::wire;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use keys::secret_keys::{ACCESS_KEY_BYTES, SECRET_BYTES, SecretKeys, TEMPORARY_PREFIX, letters, mac};

const FORMAT_VERSION: u8 = 1;
const SALT_BYTES: usize = 16;
/// Above the longest token that is issued.
const TOKEN_BYTES_MAX: usize = 6 << 10;

/// What a token says. Its encoding is a format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SessionGrant {
    pub origin: Origin,
    /// Seconds since 1970, by the clock of the node that issued it.
    pub issued_s: u64,
    pub expires_s: u64,
    /// The text of the session policy.
    pub policy: Option<String>,
}

/// How a session began.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// By GetSessionToken, or by AssumeRole without a role.
    Key(Parent),
    /// By AssumeRole.
    Role(Parent, AssumedRole),
    /// By AssumeRoleWithWebIdentity. The mark is the provider's.
    Web(WebIdentity, SessionMark, AssumedRole),
    /// By an operator in the console, as the account's root. It ends with the token or login of this voucher, if there is one.
    Operator(AccountId, Option<String>),
}

/// The identity that asked for a session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Parent {
    pub access_key: String,
    /// See [`SessionKeys::fingerprint`].
    pub fingerprint: [u8; 16],
    pub mark: SessionMark,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct AssumedRole {
    pub account: AccountId,
    pub name: String,
    pub mark: SessionMark,
    pub session_name: String,
}

/// What a client signs with. It has no `Debug`.
pub(crate) struct TemporaryCredentials {
    pub access_key: String,
    pub secret_key: String,
    pub token: String,
}

/// Issues and opens the temporary credentials of one cluster.
#[derive(Clone)]
pub(crate) struct SessionKeys([u8; 32]);

impl fmt::Debug for SessionKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionKeys(..)")
    }
}

impl SessionKeys {
    pub(crate) fn new(keys: &SecretKeys) -> SessionKeys {
        SessionKeys(keys.derive(b"keepstone sessions 1"))
    }

    /// New credentials for `grant`.
    pub(crate) fn issue(&self, grant: &SessionGrant) -> TemporaryCredentials {
        let (mut random, mut salt) = ([0; ACCESS_KEY_BYTES], [0; SALT_BYTES]);
        runtime::entropy::fill(&mut random);
        runtime::entropy::fill(&mut salt);
        self.seal(grant, random, salt)
    }

    fn seal(&self, grant: &SessionGrant, random: [u8; ACCESS_KEY_BYTES], salt: [u8; SALT_BYTES]) -> TemporaryCredentials {
        let (access_key, mut sealed) = (format!("{TEMPORARY_PREFIX}{}", letters(&random)), wire::encode(grant));
        self.token_key(&salt, &access_key).seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut sealed).expect("it is short");
        let token = URL_SAFE_NO_PAD.encode([&[FORMAT_VERSION], &salt[..], &sealed].concat());
        TemporaryCredentials { secret_key: self.secret_key(&access_key), access_key, token }
    }

    /// `None` unless this cluster issued `token` together with `access_key`. Says nothing on whether the session still lasts.
    pub(crate) fn open(&self, access_key: &str, token: &str) -> Option<SessionGrant> {
        let mut bytes = URL_SAFE_NO_PAD.decode(Some(token).filter(|token| token.len() <= TOKEN_BYTES_MAX)?).ok()?;
        let ([FORMAT_VERSION, salt @ ..], sealed) = bytes.split_at_mut_checked(1 + SALT_BYTES)? else { return None };
        wire::decode(self.token_key(salt, access_key).open_in_place(only_nonce(), Aad::empty(), sealed).ok()?).ok()
    }

    /// The secret key of a temporary access key.
    pub(crate) fn secret_key(&self, access_key: &str) -> String {
        letters(&mac(&self.0, &[b"secret", access_key.as_bytes()])[..SECRET_BYTES])
    }

    /// Stands for a parent's secret key, so that its sessions end when that changes, in the root group or in a node's file.
    pub(crate) fn fingerprint(&self, secret_key: &str) -> [u8; 16] {
        *mac(&self.0, &[b"parent", secret_key.as_bytes()]).first_chunk().expect("32 bytes")
    }

    fn token_key(&self, salt: &[u8], access_key: &str) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &mac(&self.0, &[b"token", salt, access_key.as_bytes()])).expect("32 bytes"))
    }
}

fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;
    use keys::secret_keys::is_temporary;
    use protocol::ClusterId;
    use runtime::rpc::Secret;

    fn keys(cluster: u128) -> SessionKeys {
        SessionKeys::new(&SecretKeys::new(&Secret(b"secret".as_slice().into()), ClusterId(cluster)))
    }

    fn role(name: &str) -> AssumedRole {
        AssumedRole { account: AccountId(2), name: name.into(), mark: SessionMark::default(), session_name: name.into() }
    }

    fn grant() -> SessionGrant {
        let parent = Parent { access_key: "k".into(), fingerprint: [3; 16], mark: SessionMark::default() };
        SessionGrant { origin: Origin::Role(parent, role("r")), issued_s: 4, expires_s: 5, policy: Some("p".into()) }
    }

    #[test]
    fn credentials_stay_as_documented() {
        // Of another implementation of the header's lines.
        let issued = keys(7).seal(&grant(), [1; 10], [2; 16]);
        assert_eq!(
            (issued.access_key.as_str(), issued.secret_key.as_str()),
            ("KTAEAQCAIBAEAQCAIB", "VTKQEVTNYS4EBJ63FCYLR6STSC5TWKAQFUPMYAWR")
        );
        assert_eq!(
            issued.token,
            "AQICAgICAgICAgICAgICAgKy31a715ueK6kuMXlaKBdWUriW_8uk-X_C4jFoD_Edu-nTlzdYpvuI06NG0gqFalYCOEcvP5qf0-tl_OdrtQ"
        );
        assert!(is_temporary(&issued.access_key) && !is_temporary("KSAEAQCAIBAEAQCAIB") && !is_temporary("KT"));
    }

    #[test]
    fn a_token_opens_only_unchanged_beside_its_own_key_in_its_own_cluster() {
        let (TemporaryCredentials { access_key, token, .. }, other) = (keys(7).seal(&grant(), [1; 10], [2; 16]), "KTAAAAAAAAAAAAAAAA");
        assert_eq!(keys(7).open(&access_key, &token), Some(grant()));
        assert_eq!((keys(7).open(other, &token), keys(8).open(&access_key, &token)), (None, None));
        let bytes = URL_SAFE_NO_PAD.decode(&token).unwrap();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            for wrong in [&changed, &bytes[..at]] {
                assert_eq!(keys(7).open(&access_key, &URL_SAFE_NO_PAD.encode(wrong)), None, "{at}");
            }
        }
    }

    #[test]
    fn the_longest_token_opens() {
        let long = "x".repeat(keys::oidc::CLAIM_BYTES_MAX);
        let web = WebIdentity { provider: long.clone(), subject: long.clone(), audience: long };
        let origin = Origin::Web(web, SessionMark::default(), role(&"x".repeat(64)));
        let policy = Some("x".repeat(access::SESSION_POLICY_BYTES_MAX));
        let grant = SessionGrant { origin, issued_s: u64::MAX, expires_s: u64::MAX, policy };
        let issued = keys(7).seal(&grant, [1; 10], [2; 16]);
        assert_eq!(keys(7).open(&issued.access_key, &issued.token), Some(grant));
    }
}
