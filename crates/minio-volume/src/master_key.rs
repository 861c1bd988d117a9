//! MinIO encrypts each object and each file of settings under a *data key* of its own. It stores that key beside them, sealed under the
//! [`MasterKey`] and bound to their path.
//!
//! Always holds: no error and no `Debug` output shows a key or a plain byte.

use crate::dare::{self, SecretKey};
use crate::drives::SYSTEM_BUCKET;
use crate::error::Error;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, NONCE_LEN, Nonce};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use zeroize::Zeroizing;

const IV_BYTES: usize = 16;
/// 16 KiB and a tag.
const FRAGMENT_BYTES: usize = (16 << 10) + 16;
const MALFORMED: Error = Error::Damaged("its sealed key is malformed");

/// The value of `MINIO_KMS_SECRET_KEY`.
#[derive(Clone)]
pub struct MasterKey {
    name: String,
    key: SecretKey,
}

/// A data key as MinIO has stored it.
pub(crate) struct SealedKey<'a> {
    pub master_key_name: &'a str,
    pub bytes: &'a [u8],
    /// What it is bound to.
    pub binding: BTreeMap<String, String>,
}

/// A sealed key of 2023 and before. Later releases only join ciphertext, IV and nonce.
#[derive(Deserialize)]
struct SealedKeyJson {
    aead: String,
    iv: String,
    nonce: String,
    bytes: String,
}

#[derive(Deserialize)]
struct SealedFileHeader {
    keyid: String,
    kmskey: String,
    algorithm: String,
    nonce: String,
}

impl MasterKey {
    /// `text` is `NAME:BASE64`.
    pub fn parse(text: &str) -> Result<MasterKey, Error> {
        let (name, encoded) = text.split_once(':').ok_or(Error::MalformedMasterKey)?;
        let bytes = Zeroizing::new(BASE64_STANDARD.decode(encoded.trim_end()).map_err(|_| Error::MalformedMasterKey)?);
        Ok(MasterKey { name: name.to_owned(), key: SecretKey::new(&bytes).ok_or(Error::MalformedMasterKey)? })
    }

    /// The name by which clients ask for it with SSE-KMS.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl SealedKey<'_> {
    pub(crate) fn open(&self, master_key: Option<&MasterKey>) -> Result<SecretKey, Error> {
        let name = || self.master_key_name.chars().take(256).collect();
        let master_key = master_key.ok_or_else(|| Error::NeedsMasterKey(name()))?;
        let joined = match serde_json::from_slice::<SealedKeyJson>(self.bytes) {
            Ok(json) if json.aead != "AES-256-GCM-HMAC-SHA-256" => return Err(Error::unknown_format(&format!("a key in {}", json.aead))),
            Ok(json) => [decode_base64(json.bytes)?, decode_base64(json.iv)?, decode_base64(json.nonce)?].concat(),
            Err(_) => self.bytes.to_vec(),
        };
        let open = || {
            let (rest, nonce) = joined.split_last_chunk::<NONCE_LEN>()?;
            let (sealed, iv) = rest.split_last_chunk::<IV_BYTES>()?;
            let cipher = master_key.key.derive(&[iv]).cipher(&AES_256_GCM);
            SecretKey::new(&Zeroizing::new(dare::decrypt(&cipher, *nonce, encode_binding(&self.binding).as_bytes(), sealed)?))
        };
        open().ok_or_else(|| Error::WrongMasterKey(name()))
    }
}

/// Returns the JSON in a file of settings or users, whether or not it is sealed. `path` begins with the system bucket.
pub(crate) fn open_file(master_key: Option<&MasterKey>, path: &str, bytes: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>, Error> {
    if serde_json::from_slice::<IgnoredAny>(&bytes).is_ok() {
        return Ok(bytes);
    }
    let (header, body) = split_sealed_file(&bytes).ok_or(Error::SealedUnderPassword)?;
    let binding = BTreeMap::from([(SYSTEM_BUCKET.to_owned(), path.to_owned())]);
    let key = SealedKey { master_key_name: &header.keyid, bytes: &decode_base64(&header.kmskey)?, binding }.open(master_key)?;
    let cipher = match header.algorithm.as_str() {
        "AES-256-GCM" => key.cipher(&AES_256_GCM),
        "ChaCha20-Poly1305" => key.cipher(&CHACHA20_POLY1305),
        other => return Err(Error::unknown_format(other)),
    };
    let nonce_start = decode_base64(&header.nonce)?;
    let nonce = |number: u32| <[u8; NONCE_LEN]>::try_from([&nonce_start[..], &number.to_le_bytes()].concat()).map_err(|_| MALFORMED);
    let first_tag =
        cipher.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce(0)?), Aad::empty(), &mut []).map_err(|_| MALFORMED)?;
    let count = body.len().div_ceil(FRAGMENT_BYTES);
    // With its full capacity, the vector never moves and leaves no copy behind.
    let mut plain = Zeroizing::new(Vec::with_capacity(body.len()));
    for (fragment, number) in body.chunks(FRAGMENT_BYTES).zip(1..) {
        let flag = if number as usize == count { 0x80 } else { 0 };
        let opened = dare::decrypt(&cipher, nonce(number)?, &[&[flag], first_tag.as_ref()].concat(), fragment);
        plain.extend_from_slice(&Zeroizing::new(opened.ok_or(Error::Damaged("its encrypted bytes fail their authentication"))?));
    }
    Ok(plain)
}

fn split_sealed_file(bytes: &[u8]) -> Option<(SealedFileHeader, &[u8])> {
    let (length, rest) = bytes.strip_prefix(&[1])?.split_first_chunk()?;
    let (header, body) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).filter(|(_, body)| !body.is_empty())?;
    Some((serde_json::from_slice(header).ok()?, body))
}

pub(crate) fn decode_base64(text: impl AsRef<[u8]>) -> Result<Vec<u8>, Error> {
    BASE64_STANDARD.decode(text).map_err(|_| MALFORMED)
}

/// The cipher authenticates this JSON, so each byte must be as MinIO wrote it. It escapes more than `serde_json` does, and differently.
fn encode_binding(binding: &BTreeMap<String, String>) -> String {
    let escape = |letter: char| match letter {
        '"' | '\\' => format!("\\{letter}"),
        '\n' => "\\n".to_owned(),
        '\r' => "\\r".to_owned(),
        '\t' => "\\t".to_owned(),
        '\0'..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => format!("\\u{:04x}", u32::from(letter)),
        _ => letter.to_string(),
    };
    let quote = |text: &str| format!("\"{}\"", String::from_iter(text.chars().map(escape)));
    let pairs = Vec::from_iter(binding.iter().map(|(name, value)| format!("{}:{}", quote(name), quote(value))));
    format!("{{{}}}", pairs.join(","))
}
