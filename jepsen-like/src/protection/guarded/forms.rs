//! The forms of encryption: what a request asks for, what a bucket's default makes of that, and what answers must tell.

use super::ask::Answer;
use super::{ACCOUNT, Guarded, REGION};
use crate::protection::customer_key::with_key;
use crate::s3::Request;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use runtime::time;
use std::collections::BTreeMap;

/// A key of the ring that only this workload uses.
pub const RING_KEY: &str = "guarded";

pub(super) const SSE: &str = "x-amz-server-side-encryption";
pub(super) const SOURCE_SSE: &str = "x-amz-copy-source-server-side-encryption";
pub(super) const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub(super) const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// Ways to name a key, and the key.
const KEY_IDS: [(&str, &str); 7] = [
    ("", "s3"),
    ("alias/aws/s3", "s3"),
    ("guarded", RING_KEY),
    ("guarded", RING_KEY),
    ("alias/guarded", RING_KEY),
    ("arn:aws:kms:us-east-1:000000000001:key/guarded", RING_KEY),
    ("arn:aws:kms:us-east-1:000000000001:alias/guarded", RING_KEY),
];

/// How a version is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Form {
    Plain,
    S3,
    Kms {
        key: &'static str,
        bucket_key: bool,
    },
    /// With a key of this byte.
    Customer(u8),
}

/// What a write asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wish {
    Nothing,
    S3,
    Kms { id: (&'static str, &'static str), has_context: bool, bucket_key: Option<bool> },
    Customer(u8),
}

/// A bucket's default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DefaultForm {
    /// `None` for SSE-S3.
    kms: Option<(&'static str, &'static str)>,
    bucket_key: bool,
}

impl Form {
    /// Adds the customer's key, if there is one, in headers that begin with `prefix`.
    pub(super) fn opening(self, request: Request, prefix: &str) -> Request {
        if let Form::Customer(byte) = self { with_key(request, prefix, byte) } else { request }
    }

    /// All headers about encryption in an answer to `request`.
    pub(super) fn told(self, request: &Request) -> BTreeMap<String, String> {
        let mut told = Vec::new();
        match self {
            Form::Plain => {}
            Form::S3 => told.push((SSE.to_owned(), "AES256".to_owned())),
            Form::Kms { key, bucket_key } => {
                told.push((SSE.to_owned(), "aws:kms".to_owned()));
                told.push((KEY_ID.to_owned(), format!("arn:aws:kms:{REGION}:{ACCOUNT}:key/{key}")));
                told.extend(bucket_key.then(|| (BUCKET_KEY.to_owned(), "true".to_owned())));
                told.extend(request.headers.iter().find(|(name, _)| name == CONTEXT).cloned());
            }
            Form::Customer(_) => {
                told.push((format!("{SSE}-customer-algorithm"), "AES256".to_owned()));
                told.extend(request.headers.iter().find(|(name, _)| *name == format!("{SSE}-customer-key-md5")).cloned());
            }
        }
        told.into_iter().collect()
    }

    /// Whether ETags are MD5s.
    pub(super) fn shows_md5(self) -> bool {
        matches!(self, Form::Plain | Form::S3)
    }
}

impl Wish {
    pub(super) fn asking(self, mut request: Request) -> Request {
        match self {
            Wish::Nothing => request,
            Wish::S3 => request.header(SSE, "AES256"),
            Wish::Kms { id: (id, _), has_context, bucket_key } => {
                request.headers.extend((!id.is_empty()).then(|| (KEY_ID.to_owned(), id.to_owned())));
                request.headers.extend(has_context.then(|| (CONTEXT.to_owned(), STANDARD.encode(r#"{"team":"blue","a":"b"}"#))));
                request.headers.extend(bucket_key.map(|is_on| (BUCKET_KEY.to_owned(), is_on.to_string())));
                request.header(SSE, "aws:kms")
            }
            Wish::Customer(byte) => Form::Customer(byte).opening(request, SSE),
        }
    }

    fn under(self, default: Option<DefaultForm>) -> Form {
        let by_default = default.is_some_and(|default| default.bucket_key);
        match (self, default) {
            (Wish::Nothing, None) => Form::Plain,
            (Wish::Nothing, Some(DefaultForm { kms: None, .. })) | (Wish::S3, _) => Form::S3,
            (Wish::Nothing, Some(DefaultForm { kms: Some((_, key)), bucket_key })) => Form::Kms { key, bucket_key },
            (Wish::Kms { id: (_, key), bucket_key, .. }, _) => Form::Kms { key, bucket_key: bucket_key.unwrap_or(by_default) },
            (Wish::Customer(byte), _) => Form::Customer(byte),
        }
    }
}

impl DefaultForm {
    pub(super) fn document(self) -> String {
        let applied = match self.kms {
            None => "<SSEAlgorithm>AES256</SSEAlgorithm>".to_owned(),
            Some(("", _)) => "<SSEAlgorithm>aws:kms</SSEAlgorithm>".to_owned(),
            Some((id, _)) => format!("<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{id}</KMSMasterKeyID>"),
        };
        default_document(&applied, self.bucket_key)
    }
}

/// The document of PutBucketEncryption.
pub(super) fn default_document(applied: &str, bucket_key: bool) -> String {
    format!(
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>{applied}</ApplyServerSideEncryptionByDefault>\
         <BucketKeyEnabled>{bucket_key}</BucketKeyEnabled></Rule></ServerSideEncryptionConfiguration>"
    )
}

impl Guarded {
    pub(super) fn draw_wish(&mut self) -> Wish {
        match self.draws.below(8) {
            0..3 => Wish::Nothing,
            3 => Wish::S3,
            4 | 5 => {
                let (id, has_context) = (self.pick(&KEY_IDS), self.draws.once_in(2));
                Wish::Kms { id, has_context, bucket_key: self.pick(&[None, None, Some(true), Some(false)]) }
            }
            _ => Wish::Customer(self.pick(&[1, 2])),
        }
    }

    pub(super) fn draw_default_form(&mut self) -> DefaultForm {
        let id = self.pick(&KEY_IDS);
        DefaultForm { kms: self.pick(&[None, Some(id), Some(id)]), bucket_key: self.draws.once_in(2) }
    }

    /// The forms that a write may get which begins now. A gateway may go by a former default for a moment, and then asks for plain text
    /// in vain.
    pub(super) fn possible_forms(&self, bucket: usize, wish: Wish) -> Vec<Form> {
        let bucket = &self.buckets[bucket];
        let cached = bucket.cached.iter().filter(|(until, _)| time::now() < *until).map(|(_, default)| *default);
        [bucket.encryption].into_iter().chain(cached).map(|default| wish.under(default)).collect()
    }

    /// The one of `possible` that `answer` tells.
    pub(super) fn told_form(&mut self, request: &Request, answer: &Answer, possible: &[Form]) -> Form {
        let told = answer.headers_of(SSE);
        let is_told = |form: &&Form| form.told(request) == told && (**form != Form::Plain || possible[0] == Form::Plain);
        let form = *possible.iter().find(is_told).unwrap_or(&possible[0]);
        self.same(answer, "the encryption", told, form.told(request));
        form
    }
}
