//! The encryption of a backup's files. `docs/internals/formats/backup.md` has the layout.
//!
//! Always holds: each file has a key of its own, from a new salt, so its one nonce never repeats. Its name is authenticated, so no file can
//! stand in for another. The checksum tells damage from a wrong secret.

use super::Error;
use super::name::FileName;
use bytes::Bytes;
use keys::object_keys::StoreKey;
use keys::secret_keys::SecretKeys;
use protocol::encryption::Fingerprint;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

const MAGIC: &[u8] = b"KSBACKUP";
const FORMAT_VERSION: u8 = 1;
const LABEL: &[u8] = b"keepstone backup 1";
const FINGERPRINT_AT: usize = 9;
const SALT_AT: usize = 17;
const HEADER_BYTES: usize = 49;

pub(crate) fn seal(keys: &SecretKeys, name: FileName, plain: &[u8]) -> Bytes {
    let mut salt = [0; HEADER_BYTES - SALT_AT];
    runtime::entropy::fill(&mut salt);
    let mut file = [MAGIC, &[FORMAT_VERSION], &StoreKey::new(keys).fingerprint().0, &salt, plain].concat();
    let (header, text) = file.split_at_mut(HEADER_BYTES);
    let (key, nonce, name) = cipher(keys, header, name);
    let tag = key.seal_in_place_separate_tag(nonce, name, text).expect("GCM takes far more than a segment");
    file.extend_from_slice(tag.as_ref());
    file.extend(checksum(&file));
    file.into()
}

pub(crate) fn open(keys: &SecretKeys, name: FileName, file: &[u8]) -> Result<Bytes, Error> {
    let damaged = |fault| Error::Damaged { file: name.to_string(), fault };
    match file.strip_prefix(MAGIC).and_then(<[u8]>::first) {
        Some(&FORMAT_VERSION) => {}
        Some(_) => return Err(damaged("has an unknown format: use the release that wrote it")),
        None => return Err(damaged("is damaged: it has no header")),
    }
    let checked = file.split_last_chunk::<4>().filter(|(rest, sum)| **sum == checksum(rest));
    let (header, text) =
        checked.and_then(|(rest, _)| rest.split_at_checked(HEADER_BYTES)).ok_or_else(|| damaged("is damaged or cut short"))?;
    let (needed, given) = (Fingerprint(header[FINGERPRINT_AT..SALT_AT].try_into().expect("8 bytes")), StoreKey::new(keys).fingerprint());
    if needed != given {
        return Err(Error::WrongSecret { needed, given });
    }
    let ((key, nonce, name), mut text) = (cipher(keys, header, name), text.to_vec());
    let length = key.open_in_place(nonce, name, &mut text).map_err(|_| damaged("was altered or renamed"))?.len();
    Ok(Bytes::from(text).slice(..length))
}

/// That of the store secret under which `file` was sealed. `None` if the file is damaged.
pub(crate) fn fingerprint(file: &[u8]) -> Option<Fingerprint> {
    let (checked, _) = file.split_last_chunk::<4>().filter(|(rest, sum)| **sum == checksum(rest))?;
    checked.strip_prefix(MAGIC)?.strip_prefix(&[FORMAT_VERSION])?.first_chunk().copied().map(Fingerprint)
}

fn cipher(keys: &SecretKeys, header: &[u8], name: FileName) -> (LessSafeKey, Nonce, Aad<String>) {
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &keys.derive(LABEL)), header);
    let key = UnboundKey::new(&AES_256_GCM, key.as_ref()).expect("AES-256 takes 32 bytes");
    (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12]), Aad::from(name.to_string()))
}

pub(crate) fn checksum(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes)).expect("32 bits").to_le_bytes()
}
