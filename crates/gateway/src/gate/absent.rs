//! Reads of configurations that no bucket or object can have here. Tools read them all, and stop at a 501. They have no action of their
//! own in policies, and s3s does not know `default-storage-class`, so none of them is an operation.
//!
//! Always holds: such a read runs as another that finds the same bucket or version, under that one's permission. Only its success is
//! replaced, by S3's answer for a configuration that was never set.

use http::{Method, StatusCode};
use s3s::{Body, HttpResponse, S3ErrorCode};

use super::operation::Level;
use super::parameter::is_subresource;
use super::query::Query;
use super::refusal::{Refusal, push_element};

/// What is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AbsentConfiguration {
    Abac,
    DefaultStorageClass,
    Metadata,
    MetadataTable,
    Annotations,
    Annotation,
}

use AbsentConfiguration::*;

impl AbsentConfiguration {
    /// `None` for any other request.
    pub(crate) fn of(method: &Method, level: Level, query: &Query) -> Option<AbsentConfiguration> {
        let candidates: &[AbsentConfiguration] = match level {
            _ if method != Method::GET => &[],
            Level::Service => &[],
            Level::Bucket => &[Abac, DefaultStorageClass, Metadata, MetadataTable],
            Level::Object if query.has("annotationName") => &[Annotation],
            Level::Object => &[Annotations],
        };
        let absent = candidates.iter().copied().find(|absent| query.has(absent.selectors().0))?;
        let is_other = |name: &str| is_subresource(name) && name != absent.selectors().0 && name != "versionId";
        (!query.iter().any(|(name, _)| is_other(name))).then_some(absent)
    }

    /// Its own subresource, and that of the read which runs in its place.
    pub(crate) fn selectors(self) -> (&'static str, &'static str) {
        match self {
            Abac => ("abac", "location"),
            DefaultStorageClass => ("default-storage-class", "location"),
            Metadata => ("metadataConfiguration", "location"),
            MetadataTable => ("metadataTable", "location"),
            Annotations | Annotation => ("annotation", "tagging"),
        }
    }

    /// The answer in place of `found`, the success of the other read. `key` is empty for a bucket.
    pub(crate) fn answer(self, bucket: &str, key: &str, found: &HttpResponse) -> HttpResponse {
        let missing = |code: &'static str, what: &str| {
            let mut response = Refusal::new(S3ErrorCode::Custom(code.into()), format!("The {what} was not found"))
                .detail("BucketName", bucket)
                .into_response();
            *response.status_mut() = StatusCode::NOT_FOUND;
            response
        };
        let (root, elements) = match self {
            Abac => ("AbacStatus", vec![("Status", "Disabled")]),
            DefaultStorageClass => ("DefaultStorageClassConfiguration", vec![("DefaultStorageClass", "STANDARD")]),
            Annotations => {
                ("ListObjectAnnotationsOutput", vec![("Annotations", ""), ("Bucket", bucket), ("Key", key), ("AnnotationCount", "0")])
            }
            Metadata => return missing("MetadataConfigurationNotFound", "metadata configuration"),
            MetadataTable => return missing("MetadataTableConfigurationNotFound", "metadata table configuration"),
            Annotation => return missing("NoSuchAnnotation", "annotation"),
        };
        let mut xml = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?><{root}>");
        elements.iter().for_each(|(name, value)| push_element(&mut xml, name, value));
        let mut response = HttpResponse::new(Body::from(format!("{xml}</{root}>")));
        for (theirs, ours) in [("content-type", "content-type"), ("x-amz-version-id", "x-amz-object-version-id")] {
            if let Some(value) = found.headers().get(theirs) {
                response.headers_mut().insert(ours, value.clone());
            }
        }
        response
    }
}
