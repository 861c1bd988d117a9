//! Uploads of one small part, under every algorithm and type of checksum: what each answer tells of them, and what a copy keeps.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::super::ask::Calm;
use super::case::{DIGITS, ETAG, KEY, Place, answered, bad_document, bad_request, good, refused};
use crate::s3::{Checksum, complete_upload};

const NAME: &str = "a part";
const TYPE: &str = "x-amz-checksum-type";
const COMPOSITE: &str = "COMPOSITE";
const FULL: &str = "FULL_OBJECT";

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "small-uploads").await;
    for kind in Checksum::ALL {
        // The first is the default.
        let types: &[&str] = match kind {
            Checksum::Crc64Nvme => &[FULL],
            Checksum::Sha1 | Checksum::Sha256 => &[COMPOSITE],
            _ => &[COMPOSITE, FULL],
        };
        let begin = || place.object("POST", NAME).query("uploads", "").header("x-amz-checksum-algorithm", kind.name());
        for impossible in [COMPOSITE, FULL].into_iter().filter(|name| !types.contains(name)) {
            calm.case(bad_request(begin().header(TYPE, impossible))).await;
        }
        let (request, type_name) = match types.get(calm.draws.one_of(types.len() + 1)) {
            Some(name) => (begin().header(TYPE, *name), *name),
            None => (begin(), types[0]),
        };
        let begun = good(request).header("x-amz-checksum-algorithm", kind.name()).header(TYPE, type_name);
        let begun = calm.case(begun.text("Bucket", &place.name).text("Key", NAME)).await.xml();
        copied_part(calm, &place, begun.text_of("UploadId"), kind, type_name).await;
    }
    empty_part(calm, &place).await;
}

async fn copied_part(calm: &mut Calm, place: &Place, upload: &str, kind: Checksum, type_name: &str) {
    let (element, of_part) = (format!("Checksum{}", kind.name()), kind.of(DIGITS.as_bytes()));
    let composite = format!("{}-1", kind.of(&BASE64.decode(&of_part).unwrap_or_default()));
    let of_object = if type_name == COMPOSITE { &composite } else { &of_part };
    let of_upload = |method: &str| place.object(method, NAME).query("uploadId", upload);
    let complete = || of_upload("POST").source(complete_upload(&[(3, ETAG.to_owned())]));
    let other = if kind == Checksum::Sha1 { Checksum::Crc32 } else { Checksum::Sha1 };
    let counted = complete_upload(&[(3, ETAG.to_owned())]).replace("</Part>", &format!("<{element}>{composite}</{element}></Part>"));
    let read = |key: &str| good(place.get(key).header("x-amz-checksum-mode", "ENABLED")).body(DIGITS);
    let cases = vec![
        good(place.copy_to(NAME).query("uploadId", upload).query("partNumber", "3")).text("ETag", ETAG).text(&element, &of_part),
        good(of_upload("GET"))
            .text("Bucket", &place.name)
            .text("Key", NAME)
            .text("UploadId", upload)
            .text(&format!("Part/{element}"), &of_part),
        bad_request(complete().header(kind.header(), of_object).header(other.header(), other.of(b""))),
        // Only the checksum of an object counts parts.
        bad_request(of_upload("POST").source(counted)),
        bad_request(complete().header("x-amz-mp-object-size", "11")),
        good(complete()).text("Bucket", &place.name).text("Key", NAME).text(&element, of_object).text("ChecksumType", type_name),
        read(NAME).header(kind.header(), of_object).header(TYPE, type_name),
        // A copy is one piece, with a checksum of its source's algorithm.
        good(place.object("PUT", "copy").header("x-amz-copy-source", place.get(NAME).path))
            .text("ETag", ETAG)
            .text(&element, &of_part)
            .text("ChecksumType", FULL),
        read("copy").header(kind.header(), &of_part).header(TYPE, FULL),
    ];
    calm.cases(cases).await;
}

/// The last part may have no bytes. Only the ids that were given out name an upload.
async fn empty_part(calm: &mut Calm, place: &Place) {
    let upload = place.begin(calm, "empty").await;
    let of_upload = |method: &str| place.object(method, "empty").query("uploadId", &upload);
    let etag = calm.case(good(of_upload("PUT").query("partNumber", "1"))).await.header("etag").to_owned();
    let mut cases = vec![bad_document(of_upload("POST").source(complete_upload(&[])))];
    let others = [format!("0{upload}"), format!("+{upload}"), upload.chars().skip(1).collect()];
    cases.extend(others.map(|id| refused(place.object("DELETE", "empty").query("uploadId", id), 404, "NoSuchUpload")));
    cases.extend([
        good(of_upload("POST").source(complete_upload(&[(1, etag)]))).text("ChecksumCRC64NVME", Checksum::Crc64Nvme.of(b"")),
        good(place.get("empty")).body("").header("content-length", 0),
        good(place.get("empty").query("partNumber", "1")).body("").header("x-amz-mp-parts-count", 1),
        good(place.object("PUT", "copy").header("x-amz-copy-source", place.get("empty").path)),
        good(place.get("copy")).body(""),
        answered(place.get(KEY).query("partNumber", "1"), 206).body(DIGITS).header("x-amz-mp-parts-count", ""),
    ]);
    calm.cases(cases).await;
}
