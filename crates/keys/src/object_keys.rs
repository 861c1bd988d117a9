//! The keys of encryption. The store secret or the Transit engine wraps master keys. A master key, or a customer's, wraps object keys.
//! An object key gives the key of a body or part.
//!
//! Always holds:
//! - Each wrapping has a fresh salt, and so an AES key of its own.
//! - An object key unwraps only for the bucket, key, form and context that it was wrapped for.
//! - Keys have no `Debug`, and are overwritten when dropped.

use crate::cipher::{Cipher, Encryptor, NotAuthentic};
use protocol::encryption::{Envelope, Fingerprint, Form, MasterKey, Salt, WrappedKey};
use ring::hmac;
use zeroize::Zeroizing;

/// 32 secret bytes.
#[derive(Clone)]
pub struct Key(Zeroizing<[u8; 32]>);

impl Key {
    /// `None` unless there are exactly 32 bytes.
    pub fn of(bytes: &[u8]) -> Option<Key> {
        Some(Key(Zeroizing::new(bytes.try_into().ok()?)))
    }

    pub(crate) fn random() -> Key {
        Key(Zeroizing::new(random()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &*self.0
    }

    /// A new, random master key for the key `name`, wrapped under this one.
    pub(crate) fn draw_master(&self, name: &str) -> WrappedKey {
        self.wrap(&Key::random(), &[MASTER, name.as_bytes()])
    }

    pub(crate) fn unwrap_master(&self, master: &MasterKey) -> Result<Key, Error> {
        self.unwrap_key(&master.wrapped, &[MASTER, master.key_name().as_bytes()]).map_err(|_| Error::Damaged)
    }

    /// The object key in `envelope`, which is wrapped under this key. It decrypts, but makes no ETags.
    pub(crate) fn unwrap_object(&self, envelope: &Envelope, name: ObjectName<'_>) -> Result<ObjectKey, Error> {
        let failure = if envelope.form == Form::Customer { Error::OtherCustomerKey } else { Error::Damaged };
        let key = self.unwrap_key(&envelope.object_key, &name.fields(&envelope.form)).map_err(|_| failure)?;
        Ok(ObjectKey { key, etags: EtagKey::default(), part: None })
    }

    /// HMAC-SHA256 of `fields`, each behind its length, so that no two lists give the same text.
    fn derive(&self, fields: &[&[u8]]) -> Key {
        let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &*self.0));
        for field in fields {
            mac.update(&(field.len() as u64).to_be_bytes());
            mac.update(field);
        }
        Key::of(mac.sign().as_ref()).expect("SHA-256 gives 32 bytes")
    }

    fn cipher(&self, fields: &[&[u8]], salt: &Salt) -> Cipher {
        Cipher::new(&self.derive(&[fields, &[&salt[..]]].concat()).0)
    }

    fn wrap(&self, key: &Key, fields: &[&[u8]]) -> WrappedKey {
        let (salt, mut encrypted) = (random(), *key.0);
        let tag = self.cipher(fields, &salt).encrypt(0, true, &mut encrypted);
        WrappedKey { salt, encrypted, tag }
    }

    fn unwrap_key(&self, wrapped: &WrappedKey, fields: &[&[u8]]) -> Result<Key, NotAuthentic> {
        let mut chunk = Zeroizing::new([&wrapped.encrypted[..], &wrapped.tag].concat());
        Key::of(self.cipher(fields, &wrapped.salt).decrypt(0, true, &mut chunk)?).ok_or(NotAuthentic)
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    runtime::entropy::fill(&mut bytes);
    bytes
}

/// The object that a key belongs to. The bucket counts by name, because a commit may move an inline body to its next incarnation.
#[derive(Clone, Copy, Debug)]
pub struct ObjectName<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
}

impl<'a> ObjectName<'a> {
    /// What the wrapping of an object key is bound to.
    fn fields(self, form: &'a Form) -> Vec<&'a [u8]> {
        let (name, context) = match form {
            Form::S3 { .. } => ("s3", &[][..]),
            Form::Kms { context, .. } => ("kms", &context[..]),
            Form::Customer => ("customer", &[][..]),
        };
        let context = context.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
        ["keepstone wrap 1", name, self.bucket, self.key].into_iter().chain(context).map(str::as_bytes).collect()
    }
}

/// Why a key was not unwrapped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("the key is wrapped under the store secret with the fingerprint {needed}, but the secret in use has {held}")]
    OtherStoreSecret { needed: Fingerprint, held: Fingerprint },
    #[error("the customer's key is needed")]
    NoCustomerKey,
    #[error("the customer's key does not match")]
    OtherCustomerKey,
    #[error("the wrapped key is damaged")]
    Damaged,
}

/// The key that follows from the store secret and wraps master keys.
#[derive(Clone)]
pub struct StoreKey {
    key: Key,
    fingerprint: Fingerprint,
}

const MASTER: &[u8] = b"keepstone master 1";
const SEAL: &[u8] = b"keepstone seal 1";

impl StoreKey {
    pub(crate) fn of(derived: [u8; 32]) -> StoreKey {
        let key = Key(Zeroizing::new(derived));
        let fingerprint = Fingerprint(*key.derive(&[b"keepstone fingerprint 1"]).0.first_chunk().expect("8 of 32 bytes"));
        StoreKey { key, fingerprint }
    }

    /// What the root group and each master key know the store secret by.
    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// A new, random generation of the key `name`.
    pub fn draw_master(&self, name: &str) -> MasterKey {
        let wrapped = self.key.draw_master(name);
        MasterKey { name: name.to_owned(), fingerprint: self.fingerprint, wrapped }
    }

    /// The same object key, wrapped under `current`. Fails for a customer's key, and for one of the Transit engine.
    pub fn rewrap(&self, envelope: &Envelope, name: ObjectName<'_>, current: &MasterKey) -> Result<Envelope, Error> {
        self.wrap_again(&self.open(envelope, name, None)?, envelope, name, current, None)
    }

    /// Wraps `object`, the key in `envelope`, under `current`.
    pub(crate) fn wrap_again(
        &self,
        object: &ObjectKey,
        envelope: &Envelope,
        name: ObjectName<'_>,
        current: &MasterKey,
        given: Option<&Key>,
    ) -> Result<Envelope, Error> {
        let mut form = envelope.form.clone();
        if let Form::S3 { master } | Form::Kms { master, .. } = &mut form {
            master.clone_from(current);
        }
        let object_key = self.wrapping(&form, given)?.wrap(&object.key, &name.fields(&form));
        let rewrapped = Envelope { form, object_key };
        // It will replace the only copy of the key.
        if self.open(&rewrapped, name, given)?.key.0 == object.key.0 { Ok(rewrapped) } else { Err(Error::Damaged) }
    }

    /// Encrypts `text` for a client that brings it back. The salt follows from `fields` and `text`: equal ones give equal bytes on all
    /// gateways, and no AES key encrypts two texts.
    pub fn seal(&self, fields: &[&[u8]], mut text: Vec<u8>) -> Vec<u8> {
        let key = self.key.derive(&[&[SEAL], fields].concat());
        let salt: Salt = *key.derive(&[b"salt", &text]).0.first_chunk().expect("16 of 32 bytes");
        let tag = key.cipher(&[b"text"], &salt).encrypt(0, true, &mut text);
        [&salt[..], &text, &tag].concat()
    }

    /// The text that [`StoreKey::seal`] was given with these `fields`.
    pub fn unseal(&self, fields: &[&[u8]], sealed: &[u8]) -> Result<Vec<u8>, NotAuthentic> {
        let (salt, chunk) = sealed.split_first_chunk().ok_or(NotAuthentic)?;
        let key = self.key.derive(&[&[SEAL], fields].concat());
        Ok(key.cipher(&[b"text"], salt).decrypt(0, true, &mut chunk.to_vec())?.to_vec())
    }

    /// A new, random object key. `given` is the customer's key, or a master key that the Transit engine has unwrapped.
    pub(crate) fn draw(&self, form: Form, name: ObjectName<'_>, given: Option<&Key>) -> Result<(Envelope, FreshKey), Error> {
        let (wrapping, key) = (self.wrapping(&form, given)?, Key::random());
        let envelope = Envelope { object_key: wrapping.wrap(&key, &name.fields(&form)), form };
        let etags = self.etags(&envelope.form, &wrapping, name);
        Ok((envelope, FreshKey(ObjectKey { key, etags, part: None })))
    }

    /// The object key in `envelope`. Success proves that `given` is the right key, if the form needs one.
    pub(crate) fn open(&self, envelope: &Envelope, name: ObjectName<'_>, given: Option<&Key>) -> Result<ObjectKey, Error> {
        let wrapping = self.wrapping(&envelope.form, given)?;
        Ok(ObjectKey { etags: self.etags(&envelope.form, &wrapping, name), ..wrapping.unwrap_object(envelope, name)? })
    }

    /// The key that wraps object keys of `form`.
    fn wrapping(&self, form: &Form, given: Option<&Key>) -> Result<Key, Error> {
        let Some(master) = form.master() else { return given.cloned().ok_or(Error::NoCustomerKey) };
        if let Some(unwrapped) = given.filter(|_| master.transit_key().is_some()) {
            return Ok(unwrapped.clone());
        }
        if master.fingerprint != self.fingerprint {
            return Err(Error::OtherStoreSecret { needed: master.fingerprint, held: self.fingerprint });
        }
        self.key.unwrap_master(master)
    }

    /// ETags depend on neither object key nor generation: the retry of a conditional write is recognised by its ETag (see `repeats`).
    fn etags(&self, form: &Form, wrapping: &Key, name: ObjectName<'_>) -> EtagKey {
        let key = match form {
            Form::S3 { .. } => return EtagKey::default(),
            Form::Kms { .. } => &self.key,
            Form::Customer => wrapping,
        };
        EtagKey(Some(key.derive(&[b"keepstone etag 1", name.bucket.as_bytes(), name.key.as_bytes()])))
    }
}

/// Makes ETags of MD5s. The default leaves them as they are.
#[derive(Clone, Default)]
pub struct EtagKey(Option<Key>);

impl EtagKey {
    /// Whether an ETag is the MD5 itself.
    pub fn shows_md5(&self) -> bool {
        self.0.is_none()
    }

    /// The ETag of a body or part with this MD5, both as 32 hex digits.
    pub fn etag(&self, md5: String) -> String {
        match &self.0 {
            Some(key) => hex::encode(&key.derive(&[md5.as_bytes()]).0[..16]),
            None => md5,
        }
    }
}

/// The key of one version or upload.
#[derive(Clone)]
pub struct ObjectKey {
    key: Key,
    pub etags: EtagKey,
    /// Number and salt, if the body that it decrypts is a single part.
    part: Option<(u16, Salt)>,
}

impl ObjectKey {
    /// The key to read one part as a body of its own.
    pub fn of_part(self, number: u16, salt: Salt) -> ObjectKey {
        ObjectKey { part: Some((number, salt)), ..self }
    }

    /// Decrypts the part `number` with `salt`. Both are zero for a body without parts.
    pub fn cipher(&self, number: u16, salt: &Salt) -> Cipher {
        let (number, salt) = self.part.unwrap_or((number, *salt));
        Cipher::new(&self.body_key(number, &salt).0)
    }

    /// Encrypts one attempt at a part. The salt must be stored with it.
    pub fn encrypt_part(&self, number: u16) -> (Salt, Encryptor) {
        let salt = random();
        (salt, self.encryptor(number, &salt))
    }

    fn encryptor(&self, number: u16, salt: &Salt) -> Encryptor {
        let key = self.body_key(number, salt);
        runtime::probe::never_twice("body key", &[u64::from_be_bytes(*key.0.first_chunk().expect("8 of 32 bytes"))]);
        Encryptor::new(Cipher::new(&key.0))
    }

    fn body_key(&self, number: u16, salt: &Salt) -> Key {
        self.key.derive(&[b"keepstone body 1", &number.to_be_bytes(), salt])
    }
}

/// An object key that has encrypted nothing yet. Only such a key may do without a salt.
pub struct FreshKey(ObjectKey);

impl FreshKey {
    /// Encrypts a body without parts.
    pub fn encrypt_body(self) -> (Encryptor, EtagKey) {
        (self.0.encryptor(0, &Salt::default()), self.0.etags)
    }
}
