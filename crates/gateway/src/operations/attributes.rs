//! GetObjectAttributes: the ETag, checksum, size, storage class and parts of a version, as far as they are asked for.
//!
//! Always holds: all of an answer describes one version, even if the key is overwritten meanwhile.

use super::list::page_size;
use super::{Operations, ResolvedVersion, check_key, etag, partition_deadline, set_checksums, signed, timestamp};
use crate::body::digest;
use crate::error;
use crate::error::details::invalid_argument;
use crate::values::revision;
use crate::values::version;
use keys::object_keys::ObjectName;
use protocol::Body;
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

const NAMES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];
/// How often the record is read, if its version is gone each time before its parts are.
const TRIES: usize = 3;

/// The parts that are asked for: at most `max`, with numbers above `after`.
#[derive(Clone, Copy)]
struct PartPage {
    after: i32,
    max: u32,
}

/// The rows of the parts went with their version.
struct Gone;

impl Operations {
    pub(super) async fn get_object_attributes(
        &self,
        req: S3Request<GetObjectAttributesInput>,
    ) -> S3Result<S3Response<GetObjectAttributesOutput>> {
        let input = req.input;
        check_key(&input.key)?;
        let named = version::named(input.version_id.as_deref())?;
        // s3s gives the lines of the header, and each may be a list.
        let asked: Vec<&str> = input.object_attributes.iter().flat_map(|line| line.as_str().split(',')).map(str::trim).collect();
        if let Some(unknown) = asked.iter().find(|name| !NAMES.contains(name)) {
            return Err(invalid_argument("x-amz-object-attributes", unknown, format!("The attributes are {}.", NAMES.join(", "))));
        }
        let page = PartPage { after: input.part_number_marker.unwrap_or(0), max: page_size(input.max_parts, "x-amz-max-parts")? };
        if page.after < 0 {
            return Err(invalid_argument("x-amz-part-number-marker", &page.after.to_string(), "The marker must not be negative."));
        }
        for _ in 0..TRIES {
            let found = self.read_record(&input.bucket, &input.key, named).await?;
            self.object_key(ObjectName { bucket: &input.bucket, key: &input.key }, &req.headers, &found.extra).await?;
            let parts = if asked.contains(&"ObjectParts") { self.object_parts(&found, &input.key, page).await? } else { Ok(None) };
            let Ok(object_parts) = parts else { continue };
            let record = found.record;
            let output = GetObjectAttributesOutput {
                e_tag: asked.contains(&"ETag").then(|| etag(&record.etag)),
                checksum: record.checksum.filter(|_| asked.contains(&"Checksum")).map(without_count),
                object_parts,
                storage_class: asked.contains(&"StorageClass").then(|| StorageClass::from_static(found.extra.class.as_str())),
                object_size: asked.contains(&"ObjectSize").then(|| signed(record.bytes)),
                last_modified: Some(timestamp(record.modified_ms)),
                version_id: found.version,
                ..GetObjectAttributesOutput::default()
            };
            return Ok(S3Response::with_headers(output, revision::headers(found.seen)));
        }
        Err(replaced())
    }

    /// For GET and HEAD of the part that was uploaded as `number`. As in the list of parts, only a composite checksum shows those of parts.
    pub(super) async fn checksum_of_part(&self, found: &ResolvedVersion, key: &str, number: u16) -> S3Result<Checksum> {
        let (Body::Parts { upload, .. }, Some(protocol::Checksum { composite: true, .. })) = (&found.record.body, &found.record.checksum)
        else {
            return Ok(Checksum::default());
        };
        let rows = self
            .cluster
            .metadata
            .completed_parts(&found.bucket, key, *upload, number, 1, partition_deadline())
            .await
            .map_err(error::of_metadata)?;
        let row = rows.first().filter(|row| row.number == number).ok_or_else(replaced)?;
        Ok(Checksum { checksum_type: Some(digest::checksum_type(true)), ..digest::show(row.checksum.as_ref(), 1) })
    }

    /// `None` for an object that was not uploaded in parts. Single parts are listed only for a composite checksum, which is made of theirs.
    async fn object_parts(
        &self,
        found: &ResolvedVersion,
        key: &str,
        page: PartPage,
    ) -> S3Result<Result<Option<GetObjectAttributesParts>, Gone>> {
        let Body::Parts { upload, parts } = &found.record.body else { return Ok(Ok(None)) };
        let total_parts_count = i32::try_from(parts.len()).ok();
        if !found.record.checksum.as_ref().is_some_and(|checksum| checksum.composite) {
            return Ok(Ok(Some(GetObjectAttributesParts { total_parts_count, ..GetObjectAttributesParts::default() })));
        }
        let rest = &parts[parts.partition_point(|part| i32::from(part.number) <= page.after)..];
        let wanted = &rest[..rest.len().min(page.max as usize)];
        let mut rows = Vec::new();
        if let Some(first) = wanted.first() {
            let metadata = self.cluster.metadata.without_part_bodies();
            let fetched = metadata.completed_parts(&found.bucket, key, *upload, first.number, page.max, partition_deadline()).await;
            rows = fetched.map_err(error::of_metadata)?;
        }
        if !rows.iter().map(|row| row.number).eq(wanted.iter().map(|part| part.number)) {
            return Ok(Err(Gone));
        }
        Ok(Ok(Some(GetObjectAttributesParts {
            total_parts_count,
            part_number_marker: Some(page.after),
            next_part_number_marker: Some(wanted.last().map_or(0, |last| i32::from(last.number))),
            max_parts: i32::try_from(page.max).ok(),
            // As in ListParts: a page of no parts has no next one.
            is_truncated: Some(page.max > 0 && wanted.len() < rest.len()),
            parts: Some(rows.iter().map(object_part).collect()),
        })))
    }
}

fn replaced() -> S3Error {
    s3_error!(ServiceUnavailable, "The object was replaced while its parts were read. Try again.")
}

fn object_part(row: &metadata::Part) -> ObjectPart {
    let mut part = ObjectPart { part_number: Some(i32::from(row.number)), size: Some(signed(row.bytes)), ..ObjectPart::default() };
    let _ = set_checksums!(part, digest::show(row.checksum.as_ref(), 1));
    part
}

/// In this operation alone, S3 shows a composite checksum without `-N`.
fn without_count(checksum: protocol::Checksum) -> Checksum {
    let checksum_type = Some(digest::checksum_type(checksum.composite));
    Checksum { checksum_type, ..digest::show(Some(&protocol::Checksum { composite: false, ..checksum }), 1) }
}
