//! The encrypted bodies of MinIO's admin API. Their password is the caller's secret key.
//!
//! ```text
//! body     = salt (32 bytes) | algorithm (1) | nonce (8) | fragment ...
//! fragment = up to 16 KiB of text, sealed under the nonce and the fragment's number (from 1, 4 bytes, little-endian)
//! ```
//!
//! A fragment's associated data is a flag, which is 0x80 in the last one, and then the tag of an empty text under the number 0.
//!
//! | algorithm | cipher | key |
//! |---|---|---|
//! | 0 | AES-256-GCM | Argon2id |
//! | 1 | ChaCha20-Poly1305 | Argon2id |
//! | 2 | AES-256-GCM | PBKDF2-SHA256 |
//!
//! Always holds: a body that was cut, extended or changed is refused whole. [`seal`] and [`open`] block while they derive the key.

use argon2::{Algorithm, Argon2, Params, Version};
use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2;
use std::num::NonZeroU32;

const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 8;
const FRAGMENT_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
/// The simulator has the least that four lanes allow.
const ARGON2_KIB: u32 = if runtime::IS_SIMULATED { 32 } else { 64 << 10 };
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(8192).expect("it is not zero");
const DAMAGED: &str = "The body cannot be decrypted with the secret key that has signed the call.";

/// The salt and the nonce of a new body.
pub type SealingRandom = ([u8; SALT_BYTES], [u8; NONCE_BYTES]);

/// The key and the nonce of one body.
struct BodyCipher {
    key: LessSafeKey,
    nonce: [u8; NONCE_BYTES],
}

/// New random values for [`seal`].
pub fn draw() -> SealingRandom {
    let mut salt = [0; SALT_BYTES];
    runtime::entropy::fill(&mut salt);
    (salt, runtime::entropy::u64().to_le_bytes())
}

/// Encrypts with algorithm 0, which all clients read.
pub fn seal(password: &str, (salt, nonce): SealingRandom, text: &[u8]) -> Vec<u8> {
    let cipher = BodyCipher::derive(password, &salt, 0, nonce).expect("only a lack of memory fails this algorithm");
    [&salt[..], &[0], &nonce, &cipher.seal(text)].concat()
}

/// The text of a body, or why it has none.
pub fn open(password: &str, body: &[u8]) -> Result<Vec<u8>, &'static str> {
    let (salt, rest) = body.split_first_chunk::<SALT_BYTES>().ok_or(DAMAGED)?;
    let (algorithm, rest) = rest.split_first().ok_or(DAMAGED)?;
    let (nonce, fragments) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(DAMAGED)?;
    BodyCipher::derive(password, salt, *algorithm, *nonce)?.open(fragments).ok_or(DAMAGED)
}

impl BodyCipher {
    fn derive(password: &str, salt: &[u8], algorithm: u8, nonce: [u8; NONCE_BYTES]) -> Result<BodyCipher, &'static str> {
        let mut key = [0; 32];
        match algorithm {
            0 | 1 => {
                let cost = Params::new(ARGON2_KIB, 1, 4, Some(key.len())).expect("these are valid");
                let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, cost);
                argon2
                    .hash_password_into(password.as_bytes(), salt, &mut key)
                    .map_err(|_| "The node lacks the memory to derive the key.")?;
            }
            2 => pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, PBKDF2_ROUNDS, salt, password.as_bytes(), &mut key),
            _ => return Err("The body is encrypted with an unknown algorithm."),
        }
        let cipher = if algorithm == 1 { &aead::CHACHA20_POLY1305 } else { &aead::AES_256_GCM };
        Ok(BodyCipher { key: LessSafeKey::new(UnboundKey::new(cipher, &key).expect("it has 32 bytes")), nonce })
    }

    fn seal(&self, text: &[u8]) -> Vec<u8> {
        // An empty text has one empty fragment.
        let count = text.len().div_ceil(FRAGMENT_BYTES).max(1);
        let mut fragments = text.chunks(FRAGMENT_BYTES);
        let mut sealed = Vec::new();
        for number in 1..=count {
            let mut fragment = fragments.next().unwrap_or_default().to_vec();
            self.key.seal_in_place_append_tag(self.nonce(number), self.associated(number == count), &mut fragment).expect("it is short");
            sealed.append(&mut fragment);
        }
        sealed
    }

    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let fragments = sealed.chunks(FRAGMENT_BYTES + TAG_BYTES);
        let count = fragments.len();
        let mut text = Vec::new();
        for (fragment, number) in fragments.zip(1..) {
            let mut fragment = fragment.to_vec();
            text.extend_from_slice(self.key.open_in_place(self.nonce(number), self.associated(number == count), &mut fragment).ok()?);
        }
        (count > 0).then_some(text)
    }

    fn nonce(&self, number: usize) -> Nonce {
        let number = u32::try_from(number).expect("a body in memory has fewer fragments");
        Nonce::try_assume_unique_for_key(&[&self.nonce[..], &number.to_le_bytes()].concat()).expect("it has 12 bytes")
    }

    fn associated(&self, is_last: bool) -> Aad<Vec<u8>> {
        let tag = self.key.seal_in_place_separate_tag(self.nonce(0), Aad::empty(), &mut []).expect("it is empty");
        let mut data = vec![if is_last { 0x80 } else { 0 }];
        data.extend_from_slice(tag.as_ref());
        Aad::from(data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha2::{Digest, Sha256};

    const PASSWORD: &str = "a-long-root-secret";

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }

    #[test]
    fn bodies_of_other_programs_open() {
        // What `mc admin user add` has sent.
        let of_mc = bytes(
            "15eb38e98ab17572052b7c882d5dd79759e1baebc9c812fc3881aff57b1c811d00fc4e363415f148114685266d2547b57620fa421eff64b5be6b248fbd9c8d\
             984fbe0bd32f2b27d07d5ea06a092cf17fee58aad9733b3fb27006e0ab604a57e1bf83bed676f3d82b",
        );
        assert_eq!(open(PASSWORD, &of_mc).unwrap(), br#"{"secretKey":"app-secret-1","status":"enabled"}"#);
        assert_eq!(open("another-secret", &of_mc), Err(DAMAGED));
        // Made with Python's ciphers.
        for (algorithm, fragment) in [(1, "d8c7776fca7c951348c50c8fd07d46f9711b"), (2, "5057d45c146f9adaf70633c69a8662d7b1d8")] {
            let body = [vec![7; SALT_BYTES], vec![algorithm], vec![7; NONCE_BYTES], bytes(fragment)].concat();
            assert_eq!(open(PASSWORD, &body).unwrap(), b"{}");
        }
        assert!(open(PASSWORD, &[3; 60]).unwrap_err().contains("unknown algorithm"));
        assert!((0..=40).all(|length| open(PASSWORD, &of_mc[..length]).is_err()));
    }

    #[test]
    fn long_texts_are_sealed_as_minio_py_seals_them() {
        for (length, digest) in [
            (16_385, "ed97c6ba02c4be04152de0f63ead7cf2496bd6ddbbeb2f071e8829c022a084b9"),
            (32_768, "41f146077b586e765ae2f7acf06ba22ade4f0169e18003851d01e2447499c0a1"),
        ] {
            let body = seal(PASSWORD, ([7; SALT_BYTES], [7; NONCE_BYTES]), &vec![b'x'; length]);
            assert_eq!(Sha256::digest(&body).to_vec(), bytes(digest));
        }
    }

    #[test]
    fn every_drawn_damage_is_refused() {
        let cipher = BodyCipher::derive(PASSWORD, b"a salt", 2, [1; NONCE_BYTES]).unwrap();
        let whole = FRAGMENT_BYTES + TAG_BYTES;
        for seed in 0..400_usize {
            let drawn = Sha256::digest(seed.to_le_bytes());
            let number = |at: usize| usize::from(drawn[at]) * 256 + usize::from(drawn[at + 1]);
            let text = vec![drawn[0]; [0, FRAGMENT_BYTES, 2 * FRAGMENT_BYTES + 1, number(1)][seed % 4]];
            let mut body = cipher.seal(&text);
            assert_eq!(cipher.open(&body), Some(text));
            let at = number(3) % body.len();
            match seed % 5 {
                0 => body[at] ^= 1 << (drawn[5] % 8),
                1 => body.truncate(at),
                2 => body.truncate(at / whole * whole),
                3 if body.len() > 2 * whole => body[..2 * whole].rotate_left(whole),
                _ => body.extend_from_within(..=at),
            }
            assert_eq!(cipher.open(&body), None, "seed {seed}");
        }
    }
}
