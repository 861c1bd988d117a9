//! A sign-on: the console as a client of one provider. It is a row of the root group's directory.
//!
//! Always holds: a user becomes an operator only by a rule of this row. A row has none unless an operator has given it one.

use control::directory::roles::SessionMark;
use control::{Directory, Row};
use protocol::wire;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

use super::claims::is_verified;
use super::provider::Provider;
use crate::admin_token::AdminScope;
use crate::secret_keys::SecretKeys;

/// How the console sends users to a provider, and which of them are operators.
#[derive(Clone, Serialize, Deserialize)]
pub struct SignOn {
    pub account: access::AccountId,
    /// That of a [`Provider`] of the account, whose keys and certificates apply.
    pub issuer: String,
    /// The audience of its ID tokens.
    pub client_id: String,
    /// The URLs of the consoles that may use it, without a final slash.
    pub consoles: Vec<String>,
    /// The OAuth scopes that it asks for besides `openid`.
    pub scopes: Vec<String>,
    pub operators: Vec<OperatorRule>,
    pub(super) endpoints: ProviderEndpoints,
    /// The nonce, and the client secret under AES-256-GCM.
    secret: Option<([u8; 12], Vec<u8>)>,
    /// Drawn anew whenever the row is written.
    mark: SessionMark,
}

/// What a provider's discovery document says.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProviderEndpoints {
    pub(super) authorization: String,
    pub(super) token: String,
    /// It takes the client secret only in the form, not as `Authorization: Basic`.
    pub(super) wants_secret_in_form: bool,
    /// It names itself in each redirect (RFC 9207).
    pub(super) names_issuer: bool,
}

/// Makes an operator of each user that has `value` as, or among, the values of `claim`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OperatorRule {
    pub scope: AdminScope,
    /// Case matters. A dot may lead into an object.
    pub claim: String,
    pub value: String,
}

impl Row for SignOn {
    const TABLE: &'static str = "sign-on";
    const ROWS_MAX: usize = 100;
}

impl SignOn {
    /// One that no console may use yet, and that makes no operator.
    pub fn new(account: access::AccountId, issuer: &str, client_id: &str, endpoints: ProviderEndpoints) -> SignOn {
        let (issuer, client_id, mark) = (issuer.to_owned(), client_id.to_owned(), SessionMark::draw());
        SignOn {
            account,
            issuer,
            client_id,
            consoles: Vec::new(),
            scopes: Vec::new(),
            operators: Vec::new(),
            endpoints,
            secret: None,
            mark,
        }
    }

    /// Where the provider sends the browser back to. Each sign-on has its own address, so no provider can obtain another one's code.
    pub fn redirect_url(name: &str, console: &str) -> String {
        format!("{console}/sign-on/{name}")
    }

    /// Its provider, if that exists and accepts the client's tokens.
    pub fn provider(&self, directory: &Directory) -> Option<Arc<Provider>> {
        let provider = directory.get::<Provider>(&Provider::row_name(self.account, &self.issuer));
        provider.filter(|provider| provider.issuer == self.issuer && provider.audiences.contains(&self.client_id))
    }

    /// What a session through the sign-on `name` carries: see [`is_vouched`](crate::operators::is_vouched). `None` without its provider.
    pub fn voucher(&self, name: &str, directory: &Directory) -> Option<String> {
        Some(format!("{}/{name}/{}", SignOn::TABLE, hex::encode(wire::encode(&(self.mark, self.provider(directory)?.mark)))))
    }

    /// Stores the client secret, encrypted for this token endpoint.
    pub fn set_secret(&mut self, keys: &SecretKeys, secret: &str) {
        let (mut nonce, mut sealed) = ([0; 12], secret.as_bytes().to_vec());
        runtime::entropy::fill(&mut nonce);
        let bound = Aad::from(self.endpoints.token.as_bytes());
        key(keys).seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), bound, &mut sealed).expect("it is short");
        self.secret = Some((nonce, sealed));
    }

    /// `None` for a public client. Fails under another store secret.
    pub(super) fn secret(&self, keys: &SecretKeys) -> Result<Option<String>, &'static str> {
        let Some((nonce, mut sealed)) = self.secret.clone() else { return Ok(None) };
        let opened = key(keys).open_in_place(Nonce::assume_unique_for_key(nonce), Aad::from(self.endpoints.token.as_bytes()), &mut sealed);
        let opened = opened.map_err(|_| "the client secret was stored under another store secret: repeat `keepstone sign-on put`")?;
        Ok(Some(String::from_utf8_lossy(opened).into_owned()))
    }

    /// Fails unless an ID token with these claims was issued to this client, for the attempt with this nonce.
    pub fn check_claims(&self, claims: &Value, nonce: &str) -> Result<(), &'static str> {
        let (audiences, party) = (values(&claims["aud"]), &claims["azp"]);
        let is_for_client = if party.is_null() { audiences.len() == 1 } else { *party == self.client_id };
        if !is_for_client || !audiences.iter().any(|audience| *audience == self.client_id) {
            return Err("The ID token was issued to another client.");
        }
        if claims["nonce"] == nonce { Ok(()) } else { Err("The ID token belongs to another attempt to sign in.") }
    }

    /// The widest scope that the rules give to verified `claims`.
    pub fn operator_scope(&self, claims: &Value) -> Option<AdminScope> {
        let is_given = |scope: &AdminScope| self.operators.iter().any(|rule| rule.scope == *scope && rule.admits(claims));
        [AdminScope::Admin, AdminScope::View].into_iter().find(is_given)
    }
}

impl OperatorRule {
    /// From `CLAIM=VALUE`. Each has 1 to 255 bytes, and no control characters.
    pub fn parse(scope: AdminScope, text: &str) -> Result<OperatorRule, &'static str> {
        let is_part = |part: &str| (1..=super::CLAIM_BYTES_MAX).contains(&part.len()) && !part.contains(char::is_control);
        let parts = text.split_once('=').filter(|(claim, value)| is_part(claim) && is_part(value));
        let (claim, value) = parts.ok_or("expected CLAIM=VALUE, such as groups=storage-admins")?;
        Ok(OperatorRule { scope, claim: claim.to_owned(), value: value.to_owned() })
    }

    fn admits(&self, claims: &Value) -> bool {
        // Many providers let users enter any address.
        if !is_verified(claims, &self.claim).unwrap_or(self.claim != "email") {
            return false;
        }
        let claim = claims.get(&self.claim).unwrap_or_else(|| self.claim.split('.').fold(claims, |within, name| &within[name]));
        values(claim).iter().any(|value| *value == self.value || value.as_bool().is_some_and(|flag| flag.to_string() == self.value))
    }
}

fn values(claim: &Value) -> &[Value] {
    claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice)
}

fn key(keys: &SecretKeys) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &keys.derive(b"keepstone sign-ons 1")).expect("32 bytes"))
}

#[cfg(test)]
#[cfg(not(madsim))] // A new setting draws entropy, which needs a simulated node.
mod tests {
    use super::*;
    use serde_json::json;

    fn sign_on() -> SignOn {
        let endpoints = ProviderEndpoints { authorization: "a".into(), token: "t".into(), wants_secret_in_form: false, names_issuer: true };
        SignOn::new(access::AccountId::FIRST, "i", "console", endpoints)
    }

    #[test]
    fn an_id_token_must_be_for_this_client_and_this_attempt() {
        for (claims, is_accepted) in [
            (json!({ "aud": "console", "nonce": "n" }), true),
            (json!({ "aud": ["other", "console"], "azp": "console", "nonce": "n" }), true),
            (json!({ "aud": ["other", "console"], "nonce": "n" }), false),
            (json!({ "aud": "console", "azp": "other", "nonce": "n" }), false),
            (json!({ "aud": "other", "azp": "console", "nonce": "n" }), false),
            (json!({ "aud": "console", "nonce": "m" }), false),
            (json!({ "aud": "console" }), false),
            (json!({ "nonce": "n" }), false),
        ] {
            assert_eq!(sign_on().check_claims(&claims, "n").is_ok(), is_accepted, "{claims}");
        }
    }

    #[test]
    fn only_the_exact_value_of_a_named_claim_makes_an_operator() {
        use AdminScope::{Admin, View};
        let rules = [(View, "groups=staff"), (Admin, "realm.roles=ops"), (Admin, "email=ann@example.com"), (View, "x.test/watch=true")];
        let named = SignOn { operators: rules.map(|(scope, text)| OperatorRule::parse(scope, text).unwrap()).into(), ..sign_on() };
        for (claims, scope) in [
            (json!({ "groups": ["staff"], "realm": { "roles": ["dev", "ops"] } }), Some(Admin)),
            (json!({ "groups": "staff", "realm": "ops" }), Some(View)),
            (json!({ "Groups": "staff", "groups": ["Staff", "staff2"] }), None),
            (json!({ "email": "ann@example.com", "email_verified": true }), Some(Admin)),
            (json!({ "email": "ann@example.com" }), None),
            (json!({ "x.test/watch": true }), Some(View)),
        ] {
            assert_eq!((named.operator_scope(&claims), sign_on().operator_scope(&claims)), (scope, None), "{claims}");
        }
    }
}
