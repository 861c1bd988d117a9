//! Digests that clients send with what they write: the right ones are kept and shown, wrong ones refuse the write.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::ask::Calm;
use super::object::sum;
use crate::s3::{Checksum, Content, Payload, Request, complete_upload, part_bytes_min};

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("digests").await;
    for (number, kind) in Checksum::ALL.into_iter().enumerate() {
        let bytes = [calm.borders.inline_bytes, calm.borders.blob_bytes + 11][number % 2];
        let mut object = calm.object(&bucket, kind.name(), bytes);
        let value = object.checksum(kind);
        let request = Request::object("PUT", &bucket, &object.key).source(object.contents[0]).payload(Payload::Unsigned);
        let answer = calm.good(request.clone().header(kind.header(), &value)).await;
        calm.same(&answer, kind.header(), answer.header(kind.header()), &value);
        let wrong = kind.of(b"other bytes");
        calm.refused(request.header(kind.header(), wrong), 400, "BadDigest").await;
        let head = calm.good(object.request("HEAD").header("x-amz-checksum-mode", "ENABLED")).await;
        calm.same(&head, kind.header(), head.header(kind.header()), &value);
        object.version = None;
        calm.shows_for_good(&object).await;
        copied(calm, &bucket, kind).await;
    }
    let object = calm.object(&bucket, "md5", 4000);
    let request = Request::object("PUT", &bucket, "md5").source(object.contents[0]);
    calm.good(request.clone().header("content-md5", BASE64.encode(sum(&object.contents)))).await;
    calm.refused(request.header("content-md5", BASE64.encode(sum(&[Content::new(1, 1)]))), 400, "BadDigest").await;
    calm.shows_for_good(&object).await;
    let kind = Checksum::ALL[calm.draws.one_of(5)];
    in_parts(calm, &bucket, kind).await;
}

/// A copy has a checksum of the kind that is asked for.
async fn copied(calm: &mut Calm, bucket: &str, kind: Checksum) {
    let other = Checksum::ALL[calm.draws.one_of(5)];
    let mut from = calm.object(bucket, "source", 50_000);
    calm.put(&mut from).await;
    let to = format!("copy with {}", kind.name());
    let request = Request::object("PUT", bucket, &to).header("x-amz-copy-source", format!("/{bucket}/source"));
    let answer = calm.good(request.header("x-amz-checksum-algorithm", other.name())).await;
    let name = format!("Checksum{}", other.name());
    calm.same(&answer, &name, answer.xml().text_of(&name), &from.checksum(other));
    from.key = to;
    calm.shows_for_good(&from).await;
}

/// An upload with checksums of `kind`: that of the whole is made of those of its parts.
async fn in_parts(calm: &mut Calm, bucket: &str, kind: Checksum) {
    let mut object = calm.object(bucket, "in parts", part_bytes_min() + 999);
    let (first, last) = (object.contents[0].slice(0, part_bytes_min()), object.contents[0].slice(part_bytes_min(), 999));
    // A CRC64 is always that of the whole object, a hash never.
    let composite = kind != Checksum::Crc64Nvme;
    let begin = Request::object("POST", bucket, &object.key).query("uploads", "").header("x-amz-checksum-algorithm", kind.name());
    let answer = calm.good(begin.header("x-amz-checksum-type", if composite { "COMPOSITE" } else { "FULL_OBJECT" })).await;
    let id = answer.xml().text_of("UploadId").to_owned();
    let (mut etags, mut values, mut sums) = (Vec::new(), Vec::new(), Vec::new());
    for (number, content) in [(1, first), (2, last)] {
        let mut whole = kind.start();
        crate::s3::Source::from(content).walk(|piece| whole.update(piece));
        let value = whole.finish();
        let part = Request::object("PUT", bucket, &object.key).query("partNumber", number.to_string()).query("uploadId", &id);
        let answer = calm.good(part.source(content).payload(Payload::Unsigned).header(kind.header(), &value)).await;
        calm.same(&answer, kind.header(), answer.header(kind.header()), &value);
        values.extend(BASE64.decode(&value).unwrap_or_default());
        sums.extend(sum(&[content]));
        etags.push((number, answer.header("etag").to_owned()));
    }
    let complete = Request::object("POST", bucket, &object.key).query("uploadId", &id).source(complete_upload(&etags));
    let wrong_size = complete.clone().header("x-amz-mp-object-size", "5");
    calm.refused(wrong_size, 400, "InvalidRequest").await;
    let answer = calm.good(complete.header("x-amz-mp-object-size", object.bytes().to_string())).await;
    let value = if composite { format!("{}-2", kind.of(&values)) } else { object.checksum(kind) };
    let name = format!("Checksum{}", kind.name());
    calm.same(&answer, &name, answer.xml().text_of(&name), &value);
    object.etag = format!("\"{}-2\"", hex::encode(<md5::Md5 as md5::Digest>::digest(&sums)));
    let head = calm.good(object.request("HEAD").header("x-amz-checksum-mode", "ENABLED")).await;
    calm.same(&head, kind.header(), head.header(kind.header()), &value);
    calm.shows_for_good(&object).await;
    calm.good(Request::object("PUT", bucket, "copy of parts").header("x-amz-copy-source", super::object::source(&object))).await;
    let copy = calm.good(Request::object("GET", bucket, "copy of parts")).await;
    calm.holds(&copy, object.contents);
}
