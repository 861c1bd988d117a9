//! Encrypts the secret keys of imported identities.
//!
//! ```text
//! key        = HMAC(HMAC(store secret, "keepstone imported keys 1" | cluster id), salt | access key)
//! ciphertext = AES-256-GCM(key, nonce of zeros, secret key)
//! ```
//!
//! Always holds: each salt is drawn anew, so no key encrypts twice. A row decrypts only under its own access key.

use crate::secret_keys::{SecretKeys, is_temporary, mac};
use control::directory::imported_keys::{ACCESS_KEY_RULE, ImportedSecret, is_access_key};
use control::{Directory, Error, Identity, SALT_BYTES};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use runtime::time::Instant;

/// Fails with the rule that a key pair breaks. The text quotes neither key.
pub fn check(access_key: &str, secret_key: &str) -> Result<(), &'static str> {
    if !is_access_key(access_key) {
        return Err(ACCESS_KEY_RULE);
    }
    if is_temporary(access_key) {
        return Err("access keys of 18 characters that begin with KT are reserved for temporary credentials");
    }
    if !(8..=128).contains(&secret_key.len()) || !secret_key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("a secret key must have 8 to 128 printable ASCII characters, without spaces");
    }
    Ok(())
}

/// The row for a key pair, under a new salt.
pub fn encrypt(keys: &SecretKeys, access_key: &str, secret_key: &str) -> ImportedSecret {
    let (mut salt, mut ciphertext) = ([0; SALT_BYTES], secret_key.as_bytes().to_vec());
    runtime::entropy::fill(&mut salt);
    key(keys, access_key, &salt).seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut ciphertext).expect("it is short");
    ImportedSecret { salt, ciphertext }
}

/// The secret key; `None` if the row was written under another store secret or access key.
pub fn decrypt(keys: &SecretKeys, access_key: &str, row: &ImportedSecret) -> Option<String> {
    let mut bytes = row.ciphertext.clone();
    let plain = key(keys, access_key, &row.salt).open_in_place(only_nonce(), Aad::empty(), &mut bytes).ok()?;
    String::from_utf8(plain.to_vec()).ok()
}

/// The secret key of an imported identity; `None` if it was rotated or removed meanwhile.
pub async fn fetch(control: &control::Client, keys: &SecretKeys, identity: &Identity, deadline: Instant) -> Result<Option<String>, Error> {
    let find = |directory: &Directory| directory.get::<ImportedSecret>(&identity.access_key).filter(|row| row.salt == identity.salt);
    // The identity is fresh and its salt names one row, so a copy of any age will do.
    let row = match control.last_directory().and_then(|directory| find(&directory)) {
        Some(row) => Some(row),
        None => find(&*Box::pin(control.directory_now(deadline)).await?),
    };
    let wrong_secret = || Error::Unavailable("the key was imported under another store secret".into());
    row.map(|row| decrypt(keys, &identity.access_key, &row).ok_or_else(wrong_secret)).transpose()
}

fn key(keys: &SecretKeys, access_key: &str, salt: &[u8; SALT_BYTES]) -> LessSafeKey {
    let bytes = mac(&keys.derive(b"keepstone imported keys 1"), &[salt, access_key.as_bytes()]);
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &bytes).expect("32 bytes"))
}

fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{ClusterId, wire};
    use runtime::rpc::Secret;

    #[test]
    fn a_stored_row_decrypts_only_for_its_own_cluster_and_access_key() {
        let keys = |cluster| SecretKeys::new(&Secret(b"secret"[..].into()), ClusterId(cluster));
        // Made by another implementation of the lines at the head of this file.
        let stored = hex::decode("010707070707070707070707070707070718dcdd2c9e5b196a1a6b27d073a2ac50a12acee7f260549619").unwrap();
        let row: ImportedSecret = wire::decode(&stored).unwrap();
        assert_eq!(decrypt(&keys(7), "ann", &row).as_deref(), Some("hunter22"));
        assert_eq!((decrypt(&keys(8), "ann", &row), decrypt(&keys(7), "bob", &row)), (None, None));
    }
}
