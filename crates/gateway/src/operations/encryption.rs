//! Gives the operations on objects their keys: new ones for writes, stored ones for reads and parts.
//!
//! Always holds: nothing of an SSE-C object's content or headers is returned before the customer's key has unwrapped its key, and
//! nothing of an SSE-KMS object's to an anonymous caller.

use super::{Operations, REPLY_TIMEOUT};
use crate::encryption::blocked;
use crate::encryption::headers::{self, CONTEXT, CUSTOMER, KEY_ID, METHOD, SOURCE_CUSTOMER, Wish};
use crate::error::details::invalid_argument;
use crate::error::{self, SERVER_SIDE_ENCRYPTION};
use control::RingKey;
use http::HeaderMap;
use keys::cipher::Encryptor;
use keys::object_keys::{Error, EtagKey, ObjectKey, ObjectName};
use keys::transit;
use metadata::{Extra, Upload};
use protocol::encryption::{DEFAULT_KEY, Form, MasterKey};
use runtime::time::now;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

/// How one body or part is written. The default writes plain text.
#[derive(Default)]
pub(super) struct Encryption {
    pub encryptor: Option<Encryptor>,
    pub etags: EtagKey,
    /// Tell the client how the body is encrypted.
    pub response_headers: HeaderMap,
}

impl Operations {
    /// Draws the key of a new version or upload, as the request or the bucket's default asks, and puts its envelope into `extra`.
    pub(super) async fn encrypt_object(&self, name: ObjectName<'_>, request: &HeaderMap, extra: &mut Extra) -> S3Result<Encryption> {
        let view = self.bucket_access(name.bucket, now() + REPLY_TIMEOUT).await?;
        self.check_transport(request, CUSTOMER)?;
        let default = view.access.encryption.as_ref().map(|stored| blocked::split(stored).0);
        let Some(wish) = headers::wish(request, default.as_ref())? else { return Ok(Encryption::default()) };
        let (form, customer) = match wish {
            Wish::S3 => (Form::S3 { master: self.master_key(DEFAULT_KEY).await? }, None),
            Wish::Kms { name, context, bucket_key } => (Form::Kms { master: self.master_key(&name).await?, context, bucket_key }, None),
            Wish::Customer(key) => {
                blocked::check_customer_write(view.access.encryption.as_ref())?;
                (Form::Customer, Some(key))
            }
        };
        let (envelope, key) = self.master_keys.draw(form, name, customer.as_ref()).await.map_err(of_keys)?;
        extra.encryption = Some(Box::new(envelope));
        let (encryptor, etags) = key.encrypt_body();
        Ok(Encryption { encryptor: Some(encryptor), etags, response_headers: self.encryption_headers(extra, request) })
    }

    /// Wraps the key in `extra` under the current generation, if the Transit engine wraps that or the one which it replaced.
    ///
    /// A body may take hours. Meanwhile an operator may retire its generation, and then delete the engine's key. The caller has fixed
    /// the deadline of its commit before this call, so a retirement need only wait for that long.
    pub(super) async fn follow_key_ring(&self, name: ObjectName<'_>, extra: &mut Extra) -> S3Result<()> {
        let Some(envelope) = extra.encryption.as_deref_mut() else { return Ok(()) };
        let Some(master) = envelope.form.master() else { return Ok(()) };
        let key = self.cluster.control.last_directory().and_then(|directory| directory.get::<RingKey>(master.key_name()));
        if let Some(key) = key.filter(|key| key.current != *master && key.current.transit_key().or(master.transit_key()).is_some()) {
            let rewrapped = Box::pin(self.master_keys.rewrap(envelope, name, &key.current)).await.map_err(of_keys)?;
            *envelope = rewrapped;
        }
        Ok(())
    }

    /// The encryption of one attempt at the part `number` of an upload, and the extra facts of that part.
    pub(super) async fn encrypt_part(
        &self,
        name: ObjectName<'_>,
        request: &HeaderMap,
        upload: &Extra,
        number: u16,
    ) -> S3Result<(Encryption, Extra)> {
        let Some(key) = self.upload_key(name, request, upload).await? else { return Ok(Default::default()) };
        if let Some(view) = self.permit.held(name.bucket).filter(|_| headers::has_any(request, &CUSTOMER)) {
            blocked::check_customer_write(view.access.encryption.as_ref())?;
        }
        let (salt, encryptor) = key.encrypt_part(number);
        let encryption =
            Encryption { encryptor: Some(encryptor), etags: key.etags, response_headers: self.encryption_headers(upload, request) };
        Ok((encryption, Extra { salt: Some(salt), ..Extra::default() }))
    }

    /// Refuses a ListParts that could not read the parts. Their checksums would confirm a guess at the content.
    pub(super) async fn check_listing_of_parts(&self, name: ObjectName<'_>, request: &HeaderMap, upload: &Upload) -> S3Result<()> {
        self.check_reader(&upload.extra)?;
        if upload.checksum.is_some() && upload.extra.encryption.as_ref().is_some_and(|envelope| envelope.form == Form::Customer) {
            return self.upload_key(name, request, &upload.extra).await.map(drop);
        }
        self.check_upload_encryption(name, request, &upload.extra).await
    }

    /// For a request that needs no key. What it says about encryption must be true of the upload.
    pub(super) async fn check_upload_encryption(&self, name: ObjectName<'_>, request: &HeaderMap, upload: &Extra) -> S3Result<()> {
        if headers::has_any(request, &CUSTOMER) || headers::has_any(request, &[METHOD, KEY_ID, CONTEXT]) {
            self.upload_key(name, request, upload).await?;
        }
        Ok(())
    }

    /// The key of a version that the request reads. `None`: it is not encrypted.
    pub(super) async fn object_key(&self, name: ObjectName<'_>, request: &HeaderMap, extra: &Extra) -> S3Result<Option<ObjectKey>> {
        if let Some(header) = [METHOD, KEY_ID, CONTEXT].into_iter().find(|header| headers::has_any(request, &[header])) {
            return Err(headers::invalid(header, &format!("{header} header is not supported for this operation.")));
        }
        self.check_reader(extra)?;
        self.stored_key(name, request, CUSTOMER, extra).await
    }

    /// The same for the source of a copy.
    pub(super) async fn source_key(&self, name: ObjectName<'_>, request: &HeaderMap, extra: &Extra) -> S3Result<Option<ObjectKey>> {
        self.check_reader(extra)?;
        self.stored_key(name, request, SOURCE_CUSTOMER, extra).await
    }

    /// The headers that say how a version or upload is encrypted.
    pub(super) fn encryption_headers(&self, extra: &Extra, request: &HeaderMap) -> HeaderMap {
        extra.encryption.as_ref().map(|envelope| headers::told(&envelope.form, request, &self.region)).unwrap_or_default()
    }

    /// Some clients repeat the headers of CreateMultipartUpload with each part.
    pub(super) async fn upload_key(&self, name: ObjectName<'_>, request: &HeaderMap, upload: &Extra) -> S3Result<Option<ObjectKey>> {
        let differs = || s3_error!(InvalidRequest, "The provided encryption parameters did not match the ones used originally.");
        let agrees = match (headers::wish(request, None)?, upload.encryption.as_ref().map(|envelope| &envelope.form)) {
            (None | Some(Wish::Customer(_)), _) | (Some(Wish::S3), Some(Form::S3 { .. })) => true,
            (Some(Wish::Kms { name, context, .. }), Some(Form::Kms { master, context: stored, .. })) => {
                (name == master.key_name() || !headers::has_any(request, &[KEY_ID])) && (context.is_empty() || context == *stored)
            }
            _ => false,
        };
        if !agrees {
            return Err(differs());
        }
        self.stored_key(name, request, CUSTOMER, upload)
            .await
            .map_err(|error| if *error.code() == S3ErrorCode::AccessDenied { differs() } else { error })
    }

    async fn stored_key(&self, name: ObjectName<'_>, request: &HeaderMap, names: [&str; 3], extra: &Extra) -> S3Result<Option<ObjectKey>> {
        self.check_transport(request, names)?;
        let (customer, envelope) = (headers::customer_key(request, names)?, extra.encryption.as_deref());
        if customer.is_some() && envelope.is_none_or(|envelope| envelope.form != Form::Customer) {
            return Err(s3_error!(InvalidRequest, "The encryption parameters are not applicable to this object."));
        }
        let Some(envelope) = envelope else { return Ok(None) };
        self.master_keys.open(envelope, name, customer.as_ref()).await.map(Some).map_err(of_keys)
    }

    /// In S3 a reader of SSE-KMS needs a right to the key, which no anonymous caller has. Public policies rely on that.
    fn check_reader(&self, extra: &Extra) -> S3Result<()> {
        if self.permit.account().is_none() && extra.encryption.as_ref().is_some_and(|envelope| matches!(envelope.form, Form::Kms { .. })) {
            let message =
                format!("Requests specifying {SERVER_SIDE_ENCRYPTION} with AWS KMS managed keys require AWS Signature Version 4.");
            return Err(invalid_argument("Authorization", "null", &message));
        }
        Ok(())
    }

    /// Refuses a customer's key that has crossed a network in the clear.
    fn check_transport(&self, request: &HeaderMap, names: [&str; 3]) -> S3Result<()> {
        let is_exposed = self.permit.facts().is_some_and(|facts| !facts.is_secure && !facts.source.to_canonical().is_loopback());
        if is_exposed && headers::has_any(request, &names) {
            let message = "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.";
            return Err(headers::invalid(METHOD, message));
        }
        Ok(())
    }

    /// The current generation of a key of the ring. The default key is created on first use.
    async fn master_key(&self, name: &str) -> S3Result<MasterKey> {
        let control = &self.cluster.control;
        // Any generation stays readable, so writes go on under the last known one while the root group is away.
        let known = control.directory(now() + REPLY_TIMEOUT).await.ok().or_else(|| control.last_directory());
        if let Some(key) = known.and_then(|directory| directory.get::<RingKey>(name)) {
            return Ok(key.current.clone());
        }
        match control.directory_now(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?.get::<RingKey>(name) {
            Some(key) => Ok(key.current.clone()),
            None if name == DEFAULT_KEY => {
                let drawn = self.store_key.draw_master(name);
                let stored = control.create_ring_key(&drawn, now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
                // Many requests may get here at once, but the key of only one is stored.
                if stored == drawn {
                    tracing::warn!("encryption is now in use: back up the store secret, which `keepstone encryption-key export` prints");
                }
                Ok(stored)
            }
            None => Err(headers::no_such_key(name)),
        }
    }
}

fn of_keys(error: transit::Error) -> S3Error {
    // The cause names hosts and files, so it goes only to the log and the status.
    let transit::Error::Key(error) = error else {
        let refusal =
            s3_error!(ServiceUnavailable, "The key service does not unwrap the object's key. `keepstone status` names the cause.");
        return error::fault::store_fault_because(refusal, error.to_string());
    };
    match error {
        Error::NoCustomerKey => s3_error!(
            InvalidRequest,
            "The object was stored using a form of {SERVER_SIDE_ENCRYPTION}. \
             The correct parameters must be provided to retrieve the object."
        ),
        Error::OtherCustomerKey => {
            s3_error!(
                AccessDenied,
                "Requests specifying Server Side Encryption with Customer provided keys must provide the correct secret key."
            )
        }
        Error::OtherStoreSecret { .. } => {
            tracing::error!(%error, "cannot unwrap a key: restore the store secret");
            error::fault::store_fault(s3_error!(
                ServiceUnavailable,
                "This node lacks the store secret that the object's key needs. See the node's log."
            ))
        }
        Error::Damaged => {
            tracing::error!("a wrapped key fails its authentication");
            s3_error!(InternalError, "The object is damaged: its key cannot be unwrapped.")
        }
    }
}
