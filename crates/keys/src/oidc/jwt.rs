//! A provider's token: a signed JSON Web Token (RFC 7519) in compact form.
//!
//! Always holds: before the signature is verified, only the issuer is told, to find the provider. No rejection quotes the token.

use std::borrow::Cow;
use std::io;

use access::WebIdentity;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::key_set::ALGORITHMS;
use super::provider::Provider;
use super::{CLAIM_BYTES_MAX, claims};

/// How far the provider's clock may be ahead of ours.
const SKEW_S: f64 = 60.0;

/// A token that is still to be verified. It has no `Debug`.
pub struct Jwt<'a> {
    header: JoseHeader,
    claims: Claims,
    /// All claims, those above too.
    payload: Value,
    /// The provider may have more claims, which could not be read.
    is_partial: bool,
    signed: &'a str,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct JoseHeader {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Claims {
    iss: String,
    sub: String,
    aud: Option<Audiences>,
    exp: f64,
    nbf: Option<f64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audiences {
    One(String),
    Several(Vec<String>),
}

/// Why a token is not accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Rejection {
    #[error("The token is not a JWT with the claims iss, sub and exp, or its subject is empty or too long.")]
    Malformed,
    #[error("The token must be signed with RS256, RS384, RS512, ES256, ES384 or ES512, without critical extensions.")]
    Algorithm,
    #[error("The role's account has no OpenID Connect provider for the token's issuer.")]
    Issuer,
    #[error("No key of the provider verifies the token's signature.")]
    Signature,
    #[error("Neither aud nor azp of the token is one of the provider's audiences.")]
    Audience,
    #[error("The token is not valid yet.")]
    Early,
    #[error("The token has expired.")]
    Expired,
}

impl<'a> Jwt<'a> {
    /// Files with tokens often end in a newline, which SDKs send along.
    pub fn parse(text: &'a str) -> Result<Jwt<'a>, Rejection> {
        let (signed, signature) = text.trim().rsplit_once('.').ok_or(Rejection::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(Rejection::Malformed)?;
        let (header, claims, payload): (JoseHeader, Claims, Value) = (decode_part(header)?, decode_part(claims)?, decode_part(claims)?);
        if !ALGORITHMS.contains(&header.alg.as_str()) || header.crit.is_some() {
            return Err(Rejection::Algorithm);
        }
        if !(1..=CLAIM_BYTES_MAX).contains(&claims.sub.len()) {
            return Err(Rejection::Malformed);
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| Rejection::Malformed)?;
        Ok(Jwt { header, claims, payload, is_partial: false, signed, signature })
    }

    /// As the token claims it.
    pub fn issuer(&self) -> &str {
        &self.claims.iss
    }

    /// What the token proves at `now_s`: one identity for each of its audiences that the provider lists, at least one. `azp` counts as one.
    pub fn verify(&self, provider: &Provider, now_s: u64) -> Result<Vec<WebIdentity>, Rejection> {
        let Claims { iss, exp, nbf, .. } = &self.claims;
        if *iss != provider.issuer {
            return Err(Rejection::Issuer);
        }
        let mut keys = provider.keys.candidates(self.header.kid.as_deref());
        if !keys.any(|key| key.verifies(&self.header.alg, self.signed.as_bytes(), &self.signature)) {
            return Err(Rejection::Signature);
        }
        if now_s as f64 >= *exp {
            return Err(Rejection::Expired);
        }
        if nbf.is_some_and(|nbf| now_s as f64 + SKEW_S < nbf) {
            return Err(Rejection::Early);
        }
        Some(self.identities(provider)).filter(|identities| !identities.is_empty()).ok_or(Rejection::Audience)
    }

    /// All claims. They count only once the token is verified.
    pub fn claims(&self) -> &Value {
        &self.payload
    }

    /// Adds what the provider's UserInfo endpoint has answered. After a failure, every claim that the token lacks is unknown.
    pub fn add_user_info(&mut self, answer: io::Result<Value>) -> io::Result<()> {
        let merged = answer.and_then(|answer| claims::merge(&self.payload, &answer).map_err(io::Error::other));
        self.is_partial = merged.is_err();
        self.payload = merged?;
        Ok(())
    }

    /// Whether the claim may have a value that could not be read.
    pub fn is_unknown(&self, name: &str) -> bool {
        (self.is_partial || claims::is_elsewhere(&self.payload, name)) && self.claim(name).is_empty()
    }

    /// Whether the claim is an address that the provider marks as unverified.
    pub fn is_unverified(&self, name: &str) -> bool {
        claims::is_verified(&self.payload, name) == Some(false)
    }

    /// Which claims have arrived, for people.
    pub fn claim_names(&self) -> String {
        claims::names(&self.payload) + if self.is_partial { "; UserInfo could not be read, and the node's log says why" } else { "" }
    }

    /// What [`Self::verify`] returns, for a token that has passed it.
    pub fn identities(&self, provider: &Provider) -> Vec<WebIdentity> {
        let Claims { iss, sub, aud, .. } = &self.claims;
        let named = match aud {
            Some(Audiences::One(audience)) => std::slice::from_ref(audience),
            Some(Audiences::Several(audiences)) => audiences,
            None => &[],
        };
        let is_named = |audience: &&String| named.contains(audience) || self.payload["azp"] == **audience;
        let identity =
            |audience: &String| WebIdentity { provider: Provider::name(iss).to_owned(), subject: sub.clone(), audience: audience.clone() };
        provider.audiences.iter().filter(is_named).map(identity).collect()
    }

    /// The values of a claim as conditions see them, once the token is verified. `oaud` is AWS's name for `aud` as the token has it.
    pub fn claim(&self, name: &str) -> Vec<Cow<'_, str>> {
        let values = match find_claim(&self.payload, if name.eq_ignore_ascii_case("oaud") { "aud" } else { name }) {
            Some(Value::Array(values)) => values,
            Some(value) => std::slice::from_ref(value),
            None => &[],
        };
        values
            .iter()
            .filter(|value| !value.is_null())
            .map(|value| value.as_str().map_or_else(|| value.to_string().into(), Cow::from))
            .collect()
    }
}

/// Condition keys have no case, but the exact name wins. A dot leads into an object, and may also be part of a name.
fn find_claim<'v>(within: &'v Value, path: &str) -> Option<&'v Value> {
    let fields = within.as_object()?;
    let field = |name: &str| fields.get(name).or_else(|| Some(fields.iter().find(|(own, _)| own.eq_ignore_ascii_case(name))?.1));
    field(path).or_else(|| path.match_indices('.').find_map(|(at, _)| find_claim(field(&path[..at])?, &path[at + 1..])))
}

/// A field that stands twice is refused.
fn decode_part<T: DeserializeOwned>(part: &str) -> Result<T, Rejection> {
    let json = URL_SAFE_NO_PAD.decode(part).map_err(|_| Rejection::Malformed)?;
    serde_json::from_slice(&json).map_err(|_| Rejection::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oidc::KeySet;

    /// Signed by another implementation: see `make.py` beside them.
    const KEYS: &str = include_str!("../../tests/oidc/keys.json");
    const TOKENS: [&str; 2] = [include_str!("../../tests/oidc/rs256.jwt"), include_str!("../../tests/oidc/es256.jwt")];
    const NOT_BEFORE_S: u64 = 1_700_000_000;
    const EXPIRES_S: u64 = 7_000_000_000;

    fn provider(issuer: &str, audiences: &[&str]) -> Provider {
        let (keys, audiences) = (KeySet::parse(KEYS.as_bytes()).unwrap(), audiences.iter().map(|text| (*text).to_owned()).collect());
        Provider { issuer: issuer.into(), audiences, keys, source: None, mark: Default::default() }
    }

    fn judge(token: &str, provider: &Provider, now_s: u64) -> Result<String, Rejection> {
        let identities = Jwt::parse(token)?.verify(provider, now_s)?;
        assert!(identities.iter().all(|web| web.provider == "cluster.test" && web.subject == "system:serviceaccount:shop:backup"));
        Ok(identities.into_iter().map(|web| web.audience).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_token_counts_for_its_issuer_its_audiences_and_its_time() {
        let issuer = "https://cluster.test";
        for (issuer, audiences, now_s, expected) in [
            (issuer, &["x", "keepstone"][..], NOT_BEFORE_S - 60, Ok("keepstone")),
            (issuer, &["keepstone", "vault"], EXPIRES_S - 1, Ok("keepstone vault")),
            (issuer, &["keepstone"], NOT_BEFORE_S - 61, Err(Rejection::Early)),
            (issuer, &["keepstone"], EXPIRES_S, Err(Rejection::Expired)),
            (issuer, &["keep"], NOT_BEFORE_S, Err(Rejection::Audience)),
            ("http://cluster.test", &["keepstone"], NOT_BEFORE_S, Err(Rejection::Issuer)),
        ] {
            for token in TOKENS {
                assert_eq!(judge(token, &provider(issuer, audiences), now_s), expected.map(str::to_owned), "{audiences:?} {now_s}");
            }
        }
    }

    #[test]
    fn every_size_of_signature_is_verified_by_a_key_that_is_meant_for_it() {
        let keys = KeySet::parse(include_bytes!("../../tests/oidc/sizes.json")).unwrap();
        let provider = Provider { keys, ..provider("https://cluster.test", &["keepstone"]) };
        let tokens = include_str!("../../tests/oidc/sizes.txt").lines();
        let verdicts: Vec<bool> = tokens.clone().map(|token| judge(token, &provider, NOT_BEFORE_S).is_ok()).collect();
        assert_eq!(verdicts, [true, true, true, true, true, true, false, false, false]);
        for token in tokens {
            let changed = token.replace(token.split('.').nth(1).unwrap(), TOKENS[0].split('.').nth(1).unwrap());
            assert_eq!(judge(&changed, &provider, NOT_BEFORE_S), Err(Rejection::Signature));
        }
    }

    #[test]
    fn a_token_that_was_changed_is_rejected() {
        let provider = provider("https://cluster.test", &["keepstone"]);
        let claims = |rest: &str| format!(r#"{{"iss":"https://cluster.test","aud":"keepstone",{rest}}}"#);
        for (part, json, expected) in [
            (0, r#"{"alg":"none"}"#.to_owned(), Rejection::Algorithm),
            (0, r#"{"alg":"HS256","kid":"rsa"}"#.to_owned(), Rejection::Algorithm),
            (0, r#"{"alg":"RS256","crit":["b64"]}"#.to_owned(), Rejection::Algorithm),
            (0, r#"{"alg":"ES256","kid":"rsa"}"#.to_owned(), Rejection::Signature),
            (0, r#"{"alg":"RS256"}"#.to_owned(), Rejection::Signature),
            (1, claims(r#""sub":"admin","exp":7e9"#), Rejection::Signature),
            (1, claims(r#""sub":"admin""#), Rejection::Malformed),
            (1, claims(r#""sub":"","exp":7e9"#), Rejection::Malformed),
            (1, claims(r#""sub":"a","sub":"b","exp":7e9"#), Rejection::Malformed),
            (2, String::new(), Rejection::Signature),
        ] {
            for token in TOKENS {
                let mut parts: Vec<String> = token.split('.').map(str::to_owned).collect();
                parts[part] = URL_SAFE_NO_PAD.encode(&json);
                assert_eq!(judge(&parts.join("."), &provider, NOT_BEFORE_S), Err(expected), "{json}");
            }
        }
        for text in ["", ".", "..", "a.b.c.d"] {
            assert_eq!(judge(text, &provider, NOT_BEFORE_S), Err(Rejection::Malformed));
        }
    }
}
