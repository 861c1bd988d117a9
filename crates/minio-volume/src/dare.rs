//! DARE is MinIO's format for encrypted bytes: a row of *packages*, each with a header, up to 64 KiB of ciphertext, and a tag.
//!
//! Always holds: a package opens only at its own place in its own row, and the last one only at the end.

use crate::error::Error;
use ring::aead::{AES_256_GCM, Aad, Algorithm, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use zeroize::Zeroizing;

pub(crate) const PAYLOAD_BYTES: u64 = 64 << 10;
const HEADER_BYTES: usize = 16;
const OVERHEAD_BYTES: u64 = 32;
pub(crate) const PACKAGE_BYTES: u64 = PAYLOAD_BYTES + OVERHEAD_BYTES;
const LAST_FLAG: u8 = 0x80;
const MALFORMED: Error = Error::Damaged("an encrypted package is malformed or out of place");

/// A key of 256 bits. It has no `Debug`, and is wiped when it is dropped.
#[derive(Clone)]
pub(crate) struct SecretKey(Zeroizing<[u8; 32]>);

/// Opens the packages of one row.
pub(crate) struct PackageOpener {
    key: SecretKey,
    /// Set by the first package that is opened. All others must have the same header, but for length and flag.
    row: Option<(u8, [u8; NONCE_LEN], LessSafeKey)>,
}

impl SecretKey {
    pub(crate) fn new(bytes: &[u8]) -> Option<SecretKey> {
        Some(SecretKey(Zeroizing::new(bytes.try_into().ok()?)))
    }

    /// HMAC-SHA256 of the joined `pieces`.
    pub(crate) fn derive(&self, pieces: &[&[u8]]) -> SecretKey {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*self.0), &pieces.concat());
        SecretKey::new(tag.as_ref()).expect("SHA-256 has 32 bytes")
    }

    pub(crate) fn cipher(&self, algorithm: &'static Algorithm) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(algorithm, &*self.0).expect("both ciphers take 32 bytes"))
    }
}

impl PackageOpener {
    pub(crate) fn new(key: SecretKey) -> PackageOpener {
        PackageOpener { key, row: None }
    }

    /// Returns the plain bytes. Packages are numbered from 0.
    pub(crate) fn open(&mut self, package: &[u8], number: u32, is_last: bool) -> Result<Vec<u8>, Error> {
        let (header, sealed) = package.split_first_chunk::<HEADER_BYTES>().ok_or(MALFORMED)?;
        let [version, cipher_id, low, high, mut nonce @ ..] = *header;
        let payload_bytes = u64::from(u16::from_le_bytes([low, high])) + 1;
        if version != 0x20 || payload_bytes + OVERHEAD_BYTES != package.len() as u64 || (nonce[0] & LAST_FLAG != 0) != is_last {
            return Err(MALFORMED);
        }
        let algorithm = *[&AES_256_GCM, &CHACHA20_POLY1305].get(usize::from(cipher_id)).ok_or(MALFORMED)?;
        let mut row_nonce = nonce;
        row_nonce[0] &= !LAST_FLAG;
        let (known_id, known_nonce, cipher) = self.row.get_or_insert_with(|| (cipher_id, row_nonce, self.key.cipher(algorithm)));
        if (*known_id, *known_nonce) != (cipher_id, row_nonce) {
            return Err(MALFORMED);
        }
        for (byte, digit) in nonce[8..].iter_mut().zip(number.to_le_bytes()) {
            *byte ^= digit;
        }
        decrypt(cipher, nonce, &header[..4], sealed).ok_or(Error::Damaged("its encrypted bytes fail their authentication"))
    }
}

/// Opens a row of a single package, in which MinIO seals keys, ETags and checksums.
pub(crate) fn open_field(key: SecretKey, field: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
    PackageOpener::new(key).open(field, 0, true).map(Zeroizing::new)
}

/// `sealed` ends with its tag.
pub(crate) fn decrypt(cipher: &LessSafeKey, nonce: [u8; NONCE_LEN], associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = sealed.to_vec();
    let plain_bytes = cipher.open_in_place(Nonce::assume_unique_for_key(nonce), Aad::from(associated), &mut bytes).ok()?.len();
    bytes.truncate(plain_bytes);
    Some(bytes)
}

/// How many plain bytes a row of `stored_bytes` holds.
pub(crate) fn plain_bytes(stored_bytes: u64) -> Result<u64, Error> {
    let packages = stored_bytes.div_ceil(PACKAGE_BYTES);
    if (1..=OVERHEAD_BYTES).contains(&(stored_bytes % PACKAGE_BYTES)) || u32::try_from(packages).is_err() {
        return Err(Error::Damaged("no encrypted part has its length"));
    }
    Ok(stored_bytes - packages * OVERHEAD_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No release that we can run writes packages in ChaCha20-Poly1305, so this seals them itself.
    fn seal(key: &SecretKey, first_nonce_byte: u8, number: u8) -> Vec<u8> {
        let header = [0x20, 1, 2, 0, first_nonce_byte, 1, 2, 3, 4, 5, 6, 7, 0, 0, 0, 0];
        let nonce = Nonce::assume_unique_for_key([first_nonce_byte, 1, 2, 3, 4, 5, 6, 7, number, 0, 0, 0]);
        let mut body = b"abc".to_vec();
        key.cipher(&CHACHA20_POLY1305).seal_in_place_append_tag(nonce, Aad::from(&header[..4]), &mut body).unwrap();
        [&header[..], &body].concat()
    }

    #[test]
    fn a_package_opens_only_at_its_own_place() {
        let key = SecretKey::new(&[7; 32]).unwrap();
        let mut opener = PackageOpener::new(key.clone());
        assert_eq!(opener.open(&seal(&key, 0, 0), 0, false).unwrap(), b"abc");
        assert_eq!(opener.open(&seal(&key, 0x80, 1), 1, true).unwrap(), b"abc");
        assert!(opener.open(&seal(&key, 0, 1), 2, false).is_err(), "another number");
        assert!(opener.open(&seal(&key, 0, 1), 1, true).is_err(), "a row that was cut");
        assert!(opener.open(&seal(&key, 1, 1), 1, false).is_err(), "another row");
    }
}
