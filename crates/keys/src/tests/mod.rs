//! The format against `vectors.txt`, which `vectors.py` computes, and what must not decrypt.

use crate::cipher::{CHUNK_BYTES, Cipher, Decryptor, Encryptor, NotAuthentic};
use crate::object_keys::{Error, Key, ObjectName, StoreKey};
use crate::secret_keys::SecretKeys;
use bytes::Bytes;
use protocol::ClusterId;
use protocol::encryption::{CHUNK_PLAIN_BYTES as PLAIN, Envelope, Form, encrypted_bytes};
use runtime::rpc::Secret;
use sha2::{Digest, Sha256};
use std::ops::Range;

const NAME: ObjectName<'_> = ObjectName { bucket: "bucket", key: "key" };

fn vector(name: &str) -> &'static str {
    include_str!("vectors.txt").lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap()
}

fn envelope(name: &str) -> Envelope {
    postcard::from_bytes(&hex::decode(vector(name)).unwrap()).unwrap()
}

fn store(secret: &[u8]) -> StoreKey {
    StoreKey::new(&SecretKeys::new(&Secret(secret.into()), ClusterId(7)))
}

fn plain(bytes: usize) -> Vec<u8> {
    (0..=250).cycle().take(bytes).collect()
}

/// Blobs that end as soon as they have `blob_bytes`, wherever in a chunk that is.
fn encrypt(mut encryptor: Encryptor, mut plain: &[u8], blob_bytes: usize) -> Vec<Vec<u8>> {
    let (mut blobs, mut blob) = (Vec::new(), Vec::new());
    while !plain.is_empty() {
        let piece = plain.split_off(..plain.len().min(encryptor.room()).min(9000)).unwrap();
        encryptor.append(&mut blob, piece, plain.is_empty());
        if blob.len() >= blob_bytes || plain.is_empty() {
            encryptor.end_blob(&mut blob);
            blobs.push(std::mem::take(&mut blob));
        }
    }
    blobs
}

fn cipher() -> Cipher {
    Cipher::new(&[9; 32])
}

fn decrypt(decryptor: &Decryptor, blob: &[u8], range: Range<usize>) -> Result<Vec<u8>, NotAuthentic> {
    let pieces = blob[decryptor.stored(&range)].chunks(50_000).map(Bytes::copy_from_slice).collect();
    Ok(decryptor.decrypt(&range, pieces)?.concat())
}

fn decrypt_all(blobs: &[Vec<u8>]) -> Result<Vec<u8>, NotAuthentic> {
    let decryptors = Decryptor::of_blobs(cipher(), &blobs.iter().map(Vec::len).collect::<Vec<_>>());
    let plain: Result<Vec<_>, _> = decryptors.iter().zip(blobs).map(|(each, blob)| decrypt(each, blob, 0..each.plain_bytes())).collect();
    Ok(plain?.concat())
}

fn digest(cipher: Cipher) -> String {
    hex::encode(Sha256::digest(encrypt(Encryptor::new(cipher), &plain(2 * PLAIN + 5), usize::MAX).concat()))
}

#[test]
fn envelopes_bodies_and_etags_are_those_of_the_second_implementation() {
    for form in ["s3", "kms", "customer"] {
        assert_eq!(hex::encode(&protocol::wire::encode(&envelope(form))[1..]), vector(form));
        let key = store(b"secret").open(&envelope(form), NAME, Key::of(&[2; 32]).as_ref()).unwrap();
        assert_eq!(digest(key.cipher(0, &[0; 16])), vector("body-sha256"));
        assert_eq!(digest(key.cipher(3, &[4; 16])), vector("part-sha256"));
        assert_eq!(key.etags.etag(vector("s3-etag").into()), vector(&format!("{form}-etag")));
    }
}

#[test]
fn an_envelope_opens_only_for_its_object_context_and_key() {
    let own = store(b"secret");
    for (bucket, key) in [("bucket", "other"), ("other", "key"), ("bucke", "tkey")] {
        assert_eq!(own.open(&envelope("s3"), ObjectName { bucket, key }, None).err(), Some(Error::Damaged));
    }
    let mut changed = envelope("kms");
    changed.form = Form::Kms { master: changed.form.master().unwrap().clone(), context: Vec::new(), bucket_key: true };
    assert_eq!(own.open(&changed, NAME, None).err(), Some(Error::Damaged));
    assert!(matches!(store(b"edited").open(&envelope("s3"), NAME, None), Err(Error::OtherStoreSecret { .. })));
    assert_eq!(own.open(&envelope("customer"), NAME, None).err(), Some(Error::NoCustomerKey));
    assert_eq!(own.open(&envelope("customer"), NAME, Key::of(&[1; 32]).as_ref()).err(), Some(Error::OtherCustomerKey));
}

#[test]
fn a_rewrapped_envelope_holds_the_same_key() {
    let store = store(b"secret");
    let next = store.draw_master("s3");
    let rewrapped = store.rewrap(&envelope("kms"), NAME, &next).unwrap();
    assert_eq!(rewrapped.form.master(), Some(&next));
    assert_eq!(digest(store.open(&rewrapped, NAME, None).unwrap().cipher(0, &[0; 16])), vector("body-sha256"));
    assert_eq!(store.rewrap(&envelope("customer"), NAME, &next), Err(Error::NoCustomerKey));
}

#[test]
fn the_same_part_or_body_is_never_encrypted_alike_but_keeps_its_etag() {
    let store = store(b"secret");
    let key = store.open(&envelope("s3"), NAME, None).unwrap();
    assert_ne!(encrypt(key.encrypt_part(3).1, b"same", 1), encrypt(key.encrypt_part(3).1, b"same", 1));
    let [first, second] = [(); 2].map(|()| store.draw(Form::Customer, NAME, Key::of(&[2; 32]).as_ref()).unwrap().1.encrypt_body());
    assert_ne!(encrypt(first.0, b"same", 1), encrypt(second.0, b"same", 1));
    assert_eq!(first.1.etag("md5".into()), second.1.etag("md5".into()));
}

#[test]
fn blobs_that_end_early_hold_the_same_ciphertext() {
    for bytes in [0, 1, PLAIN - 1, PLAIN, PLAIN + 1, 4 * PLAIN, 4 * PLAIN + 7] {
        let [whole, early] = [usize::MAX, CHUNK_BYTES + 100].map(|blob| encrypt(Encryptor::new(cipher()), &plain(bytes), blob));
        assert_eq!(whole.concat().len() as u64, encrypted_bytes(bytes as u64));
        assert!(whole.concat() == early.concat() && decrypt_all(&early) == Ok(plain(bytes)), "{bytes}");
    }
}

#[test]
fn ranges_around_the_ends_of_chunks_decrypt_alone() {
    let plain = plain(2 * PLAIN + 5);
    let blob = encrypt(Encryptor::new(cipher()), &plain, usize::MAX).concat();
    let decryptor = &Decryptor::of_blobs(cipher(), &[blob.len()])[0];
    let places = [0, 1, PLAIN - 1, PLAIN, PLAIN + 1, 2 * PLAIN, plain.len()];
    for (start, end) in places.into_iter().flat_map(|start| places.map(|end| (start, end))).filter(|(start, end)| start < end) {
        assert!(decrypt(decryptor, &blob, start..end).unwrap() == plain[start..end], "{start}..{end}");
    }
    assert_eq!(decryptor.stored(&(PLAIN..PLAIN + 1)), CHUNK_BYTES..2 * CHUNK_BYTES);
}

#[test]
fn swapped_cut_doubled_and_changed_chunks_fail() {
    let mut chunks = encrypt(Encryptor::new(cipher()), &plain(3 * PLAIN), CHUNK_BYTES);
    assert!(chunks.len() == 3 && decrypt_all(&chunks).is_ok());
    for order in [&[1, 0, 2][..], &[0, 1], &[1, 2], &[0, 0, 2], &[0, 1, 2, 2]] {
        assert!(decrypt_all(&order.iter().map(|index| chunks[*index].clone()).collect::<Vec<_>>()).is_err(), "{order:?}");
    }
    chunks[1][77] ^= 1;
    assert!(decrypt_all(&chunks).is_err());
}
