//! A provider's public keys, read from a JSON Web Key Set (RFC 7517).
//!
//! Always holds: a key verifies only with the algorithms of its type and curve. If it names one, it verifies with no other.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use p521::ecdsa::signature::Verifier;
use ring::signature::{self as schemes, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::CLAIM_BYTES_MAX;

/// The longest document. Providers add certificates, which are not kept.
pub const KEY_SET_BYTES_MAX: usize = 256 << 10;
const KEYS_MAX: usize = 32;
pub(super) const ALGORITHMS: [&str; 6] = ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512"];

/// At least one key. Its encoding is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeySet(Vec<PublicKey>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct PublicKey {
    id: Option<String>,
    numbers: KeyNumbers,
}

/// Big-endian. A point is 4, x and y.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
enum KeyNumbers {
    /// For RS256 alone.
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    P256 {
        x: [u8; 32],
        y: [u8; 32],
    },
    /// Without an algorithm, for all three.
    RsaFor {
        algorithm: Option<String>,
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    P384 {
        point: Vec<u8>,
    },
    P521 {
        point: Vec<u8>,
    },
}

impl KeySet {
    /// Skips keys of other types, uses and sizes. Fails if none is left, or too many.
    pub fn parse(document: &[u8]) -> io::Result<KeySet> {
        let document: Value = serde_json::from_slice(document).unwrap_or_default();
        if document["keys"].is_null() && document["jwks_uri"].is_string() {
            return Err(io::Error::other("this is a discovery document: the key set is at its `jwks_uri`"));
        }
        let listed = document["keys"].as_array().ok_or_else(|| io::Error::other(r#"a key set is JSON of the form {"keys": [...]}"#))?;
        let mut keys: Vec<PublicKey> = listed.iter().filter_map(PublicKey::parse).collect();
        // Some providers shuffle their keys, which is no change.
        keys.sort();
        match keys.len() {
            0 => Err(io::Error::other("the key set has no signing key for RS256, RS384, RS512 (2048 to 8192 bits), ES256, ES384 or ES512")),
            1..=KEYS_MAX => Ok(KeySet(keys)),
            _ => Err(io::Error::other(format!("the key set has more than {KEYS_MAX} keys"))),
        }
    }

    /// The number of keys.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The keys that may have signed a token with this key id.
    pub(super) fn candidates(&self, id: Option<&str>) -> impl Iterator<Item = &PublicKey> {
        self.0.iter().filter(move |key| id.is_none() || key.id.is_none() || key.id.as_deref() == id)
    }
}

impl PublicKey {
    fn parse(key: &Value) -> Option<PublicKey> {
        let number = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        // Some encoders put a zero byte first, for the sign.
        let trimmed = |name: &str| Some(number(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        // Others drop the first byte if it is zero, as it is for half of the coordinates on P-521.
        let coordinate = |name: &str, bytes: usize| {
            let digits = trimmed(name).filter(|digits| (bytes - 4..=bytes).contains(&digits.len()))?;
            Some([vec![0; bytes - digits.len()], digits].concat())
        };
        let point = |bytes: usize| Some([vec![4], coordinate("x", bytes)?, coordinate("y", bytes)?].concat());
        let algorithm = if key["alg"].is_null() { None } else { Some(key["alg"].as_str()?) };
        let numbers = match (key["kty"].as_str()?, key["crv"].as_str(), algorithm) {
            ("RSA", _, None | Some("RS256" | "RS384" | "RS512")) => {
                let modulus = trimmed("n").filter(|modulus| (256..=1024).contains(&modulus.len()))?;
                let exponent = trimmed("e").filter(|exponent| (1..=5).contains(&exponent.len()))?;
                match algorithm {
                    Some("RS256") => KeyNumbers::Rsa { modulus, exponent },
                    _ => KeyNumbers::RsaFor { algorithm: algorithm.map(str::to_owned), modulus, exponent },
                }
            }
            ("EC", Some("P-256"), None | Some("ES256")) => {
                KeyNumbers::P256 { x: number("x")?.try_into().ok()?, y: number("y")?.try_into().ok()? }
            }
            ("EC", Some("P-384"), None | Some("ES384")) => KeyNumbers::P384 { point: point(48)? },
            ("EC", Some("P-521"), None | Some("ES512")) => KeyNumbers::P521 { point: point(66)? },
            _ => return None,
        };
        let id = key["kid"].as_str().map(str::to_owned);
        let is_short = id.as_ref().is_none_or(|id| id.len() <= CLAIM_BYTES_MAX);
        (is_short && (key["use"].is_null() || key["use"] == "sig")).then_some(PublicKey { id, numbers })
    }

    /// False also if the key is not meant for `algorithm`.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let rsa = |n: &[u8], e: &[u8], scheme| RsaPublicKeyComponents { n, e }.verify(scheme, message, signature).is_ok();
        let curve = |point: &[u8], scheme: &'static schemes::EcdsaVerificationAlgorithm| {
            UnparsedPublicKey::new(scheme, point).verify(message, signature).is_ok()
        };
        match (&self.numbers, algorithm) {
            (KeyNumbers::RsaFor { algorithm: Some(own), .. }, _) if own != algorithm => false,
            (KeyNumbers::Rsa { modulus, exponent } | KeyNumbers::RsaFor { modulus, exponent, .. }, "RS256") => {
                rsa(modulus, exponent, &schemes::RSA_PKCS1_2048_8192_SHA256)
            }
            (KeyNumbers::RsaFor { modulus, exponent, .. }, "RS384") => rsa(modulus, exponent, &schemes::RSA_PKCS1_2048_8192_SHA384),
            (KeyNumbers::RsaFor { modulus, exponent, .. }, "RS512") => rsa(modulus, exponent, &schemes::RSA_PKCS1_2048_8192_SHA512),
            (KeyNumbers::P256 { x, y }, "ES256") => curve(&[&[4], &x[..], &y[..]].concat(), &schemes::ECDSA_P256_SHA256_FIXED),
            (KeyNumbers::P384 { point }, "ES384") => curve(point, &schemes::ECDSA_P384_SHA384_FIXED),
            (KeyNumbers::P521 { point }, "ES512") => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(point);
                key.and_then(|key| key.verify(message, &p521::ecdsa::Signature::from_slice(signature)?)).is_ok()
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_signing_keys_of_known_algorithms_are_kept() {
        let count = |keys: &[Value]| KeySet::parse(json!({ "keys": keys }).to_string().as_bytes()).ok().map(|set| set.count());
        let rsa = |bytes: usize| json!({ "kty": "RSA", "n": URL_SAFE_NO_PAD.encode(vec![255; bytes]), "e": "AQAB" });
        let with = |name: &str, value: &str| {
            let mut key = rsa(256);
            key[name] = json!(value);
            key
        };
        let others = [rsa(128), rsa(2048), with("use", "enc"), with("alg", "HS256"), with("kty", "oct"), with("e", "!"), json!(7)];
        assert_eq!(count(&others), None);
        assert_eq!(count(&[&others[..], &[with("alg", "RS256"), with("use", "sig")]].concat()), Some(2));
        assert_eq!(count(&vec![rsa(256); KEYS_MAX + 1]), None);
        assert!(KeySet::parse(b"<html>").is_err() && KeySet::parse(b"[]").is_err());
    }

    #[test]
    fn the_stored_bytes_do_not_change() {
        let rsa = PublicKey { id: Some("i".into()), numbers: KeyNumbers::Rsa { modulus: vec![8], exponent: vec![9] } };
        let curve = PublicKey { id: None, numbers: KeyNumbers::P256 { x: [5; 32], y: [6; 32] } };
        let expected = format!("010201016900010801090001{}{}", "05".repeat(32), "06".repeat(32));
        assert_eq!(hex::encode(protocol::wire::encode(&KeySet(vec![rsa, curve]))), expected);
        let rsa = KeyNumbers::RsaFor { algorithm: Some("a".into()), modulus: vec![8], exponent: vec![9] };
        let later = [rsa, KeyNumbers::P384 { point: vec![5] }, KeyNumbers::P521 { point: vec![6] }];
        assert_eq!(hex::encode(protocol::wire::encode(&later)), "010201016101080109030105040106");
    }
}
