//! What outlasts a release: encrypted objects, session tokens and uploaded parts. A slip that writer and reader share passes every round
//! trip. So these are read by `docs/internals/formats/` alone.

use super::bench::{ACCESS_KEY, Bench, SECRET_KEY, content, text};
use crate::{Verdict, demand, same};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use gateway::inspect::{UploadedPart, object_checksum};
use hmac::{Hmac, KeyInit, Mac};
use jepsen_like::s3::{Request, Tamper};
use metadata::NamedPart;
use protocol::encryption::WrappedKey;
use protocol::{Body, Checksum, ChecksumKind};
use rand::seq::IndexedRandom;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use sha2::Sha256;

/// More than two chunks.
pub(super) const INLINE_BYTES: usize = 140_000;
const METHOD: &str = "x-amz-server-side-encryption";
const CUSTOMER_KEY: [u8; 32] = [b'k'; 32];
const CUSTOMER_MD5: &str = "mT2HRsMGJ5IX5C+0rreZ8Q==";

pub(super) async fn are_kept(mut bench: Bench) -> Verdict {
    let bytes = *[1, 65_520, 65_521, 131_041].choose(&mut bench.random).expect("there are some");
    objects(&bench, bytes).await?;
    session(&bench).await?;
    former_parts()
}

async fn objects(bench: &Bench, bytes: usize) -> Verdict {
    let (store, put) = (bench.operator.secret_keys().derive(b"keepstone key ring 1").to_vec(), |key| bench.put(key, bytes));
    let kms = put("kms").header(METHOD, "aws:kms").header(&format!("{METHOD}-context"), STANDARD.encode(r#"{"b":"2","a":"1"}"#));
    let customer = [("algorithm", "AES256".to_owned()), ("key", STANDARD.encode(CUSTOMER_KEY)), ("key-md5", CUSTOMER_MD5.to_owned())]
        .into_iter()
        .fold(put("customer"), |request, (name, value)| request.header(&format!("{METHOD}-customer-{name}"), value))
        .header("x-forwarded-proto", "https");
    let md5 = bench.expect(put("plain"), "200").await?.header("etag").replace('"', "");
    for (form, request, context) in [("s3", put("s3").header(METHOD, "AES256"), ""), ("kms", kms, "a 1 b 2"), ("customer", customer, "")] {
        bench.expect(request, "200").await?;
        let (record, extra) = bench.record(form).await?;
        let (Body::Inline(stored), Some(envelope)) = (&record.body, extra.encryption) else { return Err(format!("{form} is {record:?}")) };
        let (under, for_etags) = match envelope.form.master() {
            Some(master) => {
                same("the fingerprint", &master.fingerprint.0[..], &derive(&store, &["keepstone fingerprint 1"], &[])[..8])?;
                (unwrapped(&store, &master.wrapped, &["keepstone master 1", &master.name])?, &store[..])
            }
            None => (CUSTOMER_KEY.to_vec(), &CUSTOMER_KEY[..]),
        };
        let fields: Vec<&str> = ["keepstone wrap 1", form, &bench.bucket, form].into_iter().chain(context.split_whitespace()).collect();
        let key = derive(&unwrapped(&under, &envelope.object_key, &fields)?, &["keepstone body 1"], &[&[0; 2], &[0; 16]]);
        demand(decrypted(&key, &stored.0)? == content(bytes).bytes(), || format!("{form} decrypts to other bytes"))?;
        let etag = hex::encode(&derive(&derive(for_etags, &["keepstone etag 1", &bench.bucket, form], &[]), &[&md5], &[])[..16]);
        same(&format!("the ETag of {form}"), &record.etag, if form == "s3" { &md5 } else { &etag })?;
    }
    Ok(())
}

async fn session(bench: &Bench) -> Verdict {
    let call = Request::new("GET", "/").query("Action", "GetSessionToken");
    let answer = bench.expect(call.tamper(Tamper { service: Some("sts".to_owned()), ..Tamper::default() }), "200").await?.xml();
    let issued = answer.child("GetSessionTokenResult").and_then(|result| result.child("Credentials")).ok_or("no credentials are issued")?;
    let (key, access_key) = (bench.operator.secret_keys().derive(b"keepstone sessions 1"), issued.text_of("AccessKeyId").as_bytes());
    same("a temporary secret key", issued.text_of("SecretAccessKey"), &base32(&mac(&key, &[b"secret", access_key].concat())[..25]))?;
    let token = URL_SAFE_NO_PAD.decode(issued.text_of("SessionToken")).map_err(text)?;
    let Some(([1, salt @ ..], sealed)) = token.split_at_checked(17) else { return Err(format!("{token:?} is no session token")) };
    let grant = opened(&mac(&key, &[b"token", salt, access_key].concat()), 0, sealed)?;
    let parent = mac(&key, format!("parent{SECRET_KEY}").as_bytes());
    let begins = [&[1, 0, ACCESS_KEY.len() as u8], ACCESS_KEY.as_bytes(), &parent[..16]].concat();
    demand(grant.starts_with(&begins) && salt != [0; 16], || format!("a token with the salt {salt:?} grants {grant:?}"))
}

/// Parts of the first release have the checksum that came with them, or none. What Complete states is verified by those, or refused.
fn former_parts() -> Verdict {
    let sum = |bytes: &[u8], composite| {
        let value = STANDARD.decode(jepsen_like::s3::Checksum::Crc32.of(bytes)).expect("it is base64");
        Some(Checksum { kind: ChecksumKind::Crc32, value, composite })
    };
    let of_sums = sum(&[b"ab", b"cd"].into_iter().filter_map(|part| sum(part, false)).flat_map(|sum| sum.value).collect::<Vec<_>>(), true);
    let named = [1, 2].map(|number| NamedPart { number, etag: String::new(), checksum: None });
    for (second, stated, refusal) in [
        (sum(b"cd", false), sum(b"abcd", false), ""),
        (sum(b"cd", false), of_sums, ""),
        (sum(b"cd", false), sum(b"cdab", false), "BadDigest"),
        (None, sum(b"abcd", false), "InvalidRequest"),
        (None, None, ""),
    ] {
        let parts =
            [(1, sum(b"ab", false)), (2, second)].map(|(number, checksum)| (number, UploadedPart { bytes: 2, checksum, sent: None }));
        let kept = object_checksum(None, &named, &parts.into(), stated.as_ref()).map_err(|error| error.code().as_str().to_owned());
        same("the checksum of former parts", kept, if refusal.is_empty() { Ok(stated) } else { Err(refusal.to_owned()) })?;
    }
    Ok(())
}

pub(super) fn mac(key: &[u8], message: &[u8]) -> Vec<u8> {
    Hmac::<Sha256>::new_from_slice(key).expect("any key will do").chain_update(message).finalize().into_bytes().to_vec()
}

pub(super) fn base32(bytes: &[u8]) -> String {
    let bits: Vec<u8> = bytes.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1)).collect();
    let numbers = bits.chunks(5).map(|bits| bits.iter().fold(0, |number, bit| 2 * number + bit));
    numbers.map(|number| char::from(if number < 26 { b'A' + number } else { b'2' + number - 26 })).collect()
}

fn derive(key: &[u8], texts: &[&str], then: &[&[u8]]) -> Vec<u8> {
    let fields = texts.iter().map(|text| text.as_bytes()).chain(then.iter().copied());
    mac(key, &fields.flat_map(|field| [&(field.len() as u64).to_be_bytes(), field].concat()).collect::<Vec<_>>())
}

fn unwrapped(under: &[u8], wrapped: &WrappedKey, fields: &[&str]) -> Result<Vec<u8>, String> {
    demand(wrapped.salt != [0; 16], || format!("the key for {fields:?} has no salt"))?;
    decrypted(&derive(under, fields, &[&wrapped.salt]), &[&wrapped.encrypted[..], &wrapped.tag].concat())
}

fn decrypted(key: &[u8], stored: &[u8]) -> Result<Vec<u8>, String> {
    let last = stored.len().div_ceil(64 << 10) as u128 - 1;
    let chunks = (0..).zip(stored.chunks(64 << 10)).map(|(number, chunk)| opened(key, number | u128::from(number == last) << 95, chunk));
    Ok(chunks.collect::<Result<Vec<_>, _>>()?.concat())
}

fn opened(key: &[u8], nonce: u128, sealed: &[u8]) -> Result<Vec<u8>, String> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).map_err(text)?);
    let (nonce, mut bytes) = (Nonce::try_assume_unique_for_key(&nonce.to_be_bytes()[4..]).map_err(text)?, sealed.to_vec());
    Ok(key.open_in_place(nonce, Aad::empty(), &mut bytes).map_err(|_| "a text is not encrypted as its format says")?.to_vec())
}
