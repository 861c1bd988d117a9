//! Uploads in parts: out of order, replaced, copied from elsewhere, listed meanwhile, completed and completed again, given up.

use super::ask::{Answer, Calm};
use super::object::{Object, source, sum};
use crate::s3::{Content, Request, complete_upload, part_bytes_min};

/// An upload under way.
struct Upload {
    bucket: String,
    key: String,
    id: String,
    /// By number, as they were sent last.
    parts: Vec<(u16, Vec<Content>)>,
}

impl Upload {
    fn request(&self, method: &str) -> Request {
        Request::object(method, &self.bucket, &self.key).query("uploadId", &self.id)
    }

    fn etags(&self) -> Vec<(u16, String)> {
        self.parts.iter().map(|(number, contents)| (*number, format!("\"{}\"", hex::encode(sum(contents))))).collect()
    }

    fn complete(&self, etags: &[(u16, String)]) -> Request {
        self.request("POST").source(complete_upload(etags))
    }

    /// What all its parts make, dressed as `object`.
    fn made(&self, object: &Object) -> Object {
        let sums: Vec<u8> = self.parts.iter().flat_map(|(_, contents)| sum(contents)).collect();
        let etag = format!("\"{}-{}\"", hex::encode(<md5::Md5 as md5::Digest>::digest(&sums)), self.parts.len());
        let contents = self.parts.iter().flat_map(|(_, contents)| contents.clone()).collect();
        Object { contents, etag, ..object.clone() }
    }
}

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("uploads").await;
    let object = calm.object(&bucket, "in parts", 0);
    let object = object.with("content-type", "video/mp4").with("x-amz-meta-film", "1").tagged(&[("kind", "film")]);
    let mut upload = begin(calm, &object).await;
    in_parts(calm, &mut upload).await;
    listed(calm, &upload).await;
    badly_completed(calm, &upload).await;
    let object = completed(calm, &upload, &upload.made(&object)).await;
    numbered(calm, &object, &upload).await;
    given_up(calm, &bucket).await;
    under_way(calm, &bucket).await;
}

async fn begin(calm: &mut Calm, object: &Object) -> Upload {
    let request = object.dress(Request::object("POST", &object.bucket, &object.key).query("uploads", ""));
    let answer = calm.good(request).await;
    let id = answer.xml().text_of("UploadId").to_owned();
    Upload { bucket: object.bucket.clone(), key: object.key.clone(), id, parts: Vec::new() }
}

async fn send(calm: &mut Calm, upload: &mut Upload, number: u16, bytes: u64) {
    let content = Content::repeating(calm.content_number(), bytes);
    let request = upload.request("PUT").query("partNumber", number.to_string()).source(content).payload(crate::s3::Payload::Unsigned);
    if calm.draws.once_in(2) {
        // As by a client that lost the first answer.
        calm.good(request.clone()).await;
    }
    let answer = calm.good(request).await;
    upload.parts.retain(|(there, _)| *there != number);
    upload.parts.push((number, vec![content]));
    upload.parts.sort_by_key(|(number, _)| *number);
    let etag = format!("\"{}\"", hex::encode(sum(&[content])));
    calm.same(&answer, "the ETag", answer.header("etag"), &etag);
}

/// The last part first, the first one twice, and one from an object, by its range.
async fn in_parts(calm: &mut Calm, upload: &mut Upload) {
    send(calm, upload, 9, 777).await;
    send(calm, upload, 2, 30).await;
    send(calm, upload, 2, part_bytes_min() + 1).await;
    let bucket = upload.bucket.clone();
    let mut from = calm.object(&bucket, "source of a part", part_bytes_min() + 70_000);
    calm.put(&mut from).await;
    let (first, bytes) = (60_001, part_bytes_min());
    let range = format!("bytes={first}-{}", first + bytes - 1);
    let request =
        upload.request("PUT").query("partNumber", "5").header("x-amz-copy-source", source(&from)).header("x-amz-copy-source-range", range);
    let answer = calm.good(request).await;
    let slice = from.slice(first, bytes);
    calm.same(&answer, "the ETag", answer.xml().text_of("ETag"), &format!("\"{}\"", hex::encode(sum(&slice))));
    upload.parts.insert(1, (5, slice));
    calm.good(Request::object("DELETE", &bucket, &from.key)).await;
}

/// Rows of ListParts: number, ETag and length.
fn rows(answer: &Answer) -> Vec<(String, String, String)> {
    let root = answer.xml();
    let text = |row: &crate::s3::Element, name: &str| row.text_of(name).to_owned();
    root.all("Part").map(|row| (text(row, "PartNumber"), text(row, "ETag"), text(row, "Size"))).collect()
}

async fn listed(calm: &mut Calm, upload: &Upload) {
    let length = |contents: &[Content]| contents.iter().map(|content| content.length).sum::<u64>();
    let expected: Vec<(String, String, String)> = upload
        .etags()
        .into_iter()
        .zip(&upload.parts)
        .map(|((number, etag), (_, contents))| (number.to_string(), etag, length(contents).to_string()))
        .collect();
    for step in [1000, 2, 1] {
        let (mut after, mut found) = ("0".to_owned(), Vec::new());
        for _ in 0..=expected.len() {
            let request = upload.request("GET").query("max-parts", step.to_string()).query("part-number-marker", &after);
            let answer = calm.good(request).await;
            let page = rows(&answer);
            calm.same(&answer, "the page's length at most", page.len() <= step, true);
            found.extend(page);
            after = answer.xml().text_of("NextPartNumberMarker").to_owned();
            if answer.xml().text_of("IsTruncated") != "true" {
                calm.same(&answer, "what all pages show", found.clone(), expected.clone());
                break;
            }
            calm.pause(8).await;
        }
    }
}

/// Completes that must be refused, and leave the upload as it is.
async fn badly_completed(calm: &mut Calm, upload: &Upload) {
    let good = upload.etags();
    let mut strange = good.clone();
    strange[1].1 = "\"00000000000000000000000000000000\"".to_owned();
    calm.refused(upload.complete(&strange), 400, "InvalidPart").await;
    let mut missing = good.clone();
    missing.push((10, good[0].1.clone()));
    calm.refused(upload.complete(&missing), 400, "InvalidPart").await;
    let backwards: Vec<(u16, String)> = good.iter().rev().cloned().collect();
    calm.refused(upload.complete(&backwards), 400, "InvalidPartOrder").await;
    calm.shows_nothing_yet(&upload.bucket, &upload.key).await;
    // One that is too small before the last.
    let bucket = upload.bucket.clone();
    let object = calm.object(&bucket, "too small", 0);
    let mut small = begin(calm, &object).await;
    send(calm, &mut small, 1, 40).await;
    send(calm, &mut small, 2, 40).await;
    calm.refused(small.complete(&small.etags()), 400, "EntityTooSmall").await;
    calm.good(small.request("DELETE")).await;
}

/// Completed, and once more by a client that lost the answer.
async fn completed(calm: &mut Calm, upload: &Upload, object: &Object) -> Object {
    let first = calm.good(upload.complete(&upload.etags())).await;
    for answer in [&first, &calm.good(upload.complete(&upload.etags())).await] {
        let root = answer.xml();
        calm.same(answer, "the ETag", root.text_of("ETag"), &object.etag);
        calm.same(answer, "the key", root.text_of("Key"), &object.key);
    }
    calm.shows_for_good(object).await;
    calm.refused(upload.request("GET"), 404, "NoSuchUpload").await;
    object.clone()
}

/// Reads by the number of a part, counted from 1, whatever numbers the parts had.
async fn numbered(calm: &mut Calm, object: &Object, upload: &Upload) {
    let mut first = 0;
    for (number, (_, contents)) in upload.parts.iter().enumerate() {
        let bytes: u64 = contents.iter().map(|content| content.length).sum();
        let number = (number + 1).to_string();
        for method in ["GET", "HEAD"] {
            let answer = calm.good(object.request(method).query("partNumber", &number)).await;
            let range = format!("bytes {first}-{}/{}", first + bytes - 1, object.bytes());
            calm.same(&answer, "the status and range", (answer.status, answer.header("content-range")), (206, &range));
            calm.same(&answer, "the number of parts", answer.header("x-amz-mp-parts-count"), &upload.parts.len().to_string());
            calm.same(&answer, "the length", answer.header("content-length"), &bytes.to_string());
            if method == "GET" {
                calm.holds(&answer, contents.clone());
            }
        }
        first += bytes;
    }
    // Across the borders of parts.
    for border in [part_bytes_min() + 1, object.bytes() - 777] {
        let answer = calm.good(object.request("GET").header("range", format!("bytes={}-{}", border - 3, border + 4))).await;
        calm.holds(&answer, object.slice(border - 3, 8));
    }
}

async fn given_up(calm: &mut Calm, bucket: &str) {
    let object = calm.object(bucket, "given up", 0);
    let mut upload = begin(calm, &object).await;
    send(calm, &mut upload, 1, 50_000).await;
    let answer = calm.good(upload.request("DELETE")).await;
    calm.same(&answer, "the status", answer.status, 204);
    for request in [upload.request("GET"), upload.complete(&upload.etags()), upload.request("PUT").query("partNumber", "1")] {
        calm.refused(request, 404, "NoSuchUpload").await;
    }
    calm.shows_nothing(bucket, "given up").await;
}

/// Several uploads at once, two of one key, are listed in pages, and stay.
async fn under_way(calm: &mut Calm, bucket: &str) {
    let mut expected = Vec::new();
    for key in ["way/a", "way/a", "way/b/1", "way/b/2", "way/c"] {
        let object = calm.object(bucket, key, 0);
        let mut upload = begin(calm, &object).await;
        send(calm, &mut upload, 3, 12).await;
        calm.lasts(upload.request("GET"));
        expected.push((key.to_owned(), upload.id));
    }
    expected[..2].sort();
    for step in [1000, 2, 1] {
        let (mut key, mut id, mut found) = (String::new(), String::new(), Vec::new());
        for _ in 0..=expected.len() {
            let mut request =
                Request::bucket("GET", bucket).query("uploads", "").query("prefix", "way/").query("max-uploads", step.to_string());
            if !key.is_empty() {
                request = request.query("key-marker", &key).query("upload-id-marker", &id);
            }
            let answer = calm.good(request).await;
            let root = answer.xml();
            found.extend(root.all("Upload").map(|row| (row.text_of("Key").to_owned(), row.text_of("UploadId").to_owned())));
            (key, id) = (root.text_of("NextKeyMarker").to_owned(), root.text_of("NextUploadIdMarker").to_owned());
            if root.text_of("IsTruncated") != "true" {
                // In which order those of one key stand, S3 leaves open; their pages must not lose any.
                let of_one_key = found.len().min(2);
                found[..of_one_key].sort();
                calm.same(&answer, "what all pages show", found.clone(), expected.clone());
                break;
            }
        }
    }
    let folders = Request::bucket("GET", bucket).query("uploads", "").query("prefix", "way/").query("delimiter", "/");
    let answer = calm.good(folders.clone()).await;
    let root = answer.xml();
    let prefixes: Vec<String> = root.all("CommonPrefixes").map(|row| row.text_of("Prefix").to_owned()).collect();
    calm.same(&answer, "the folders and the rest", (prefixes, root.all("Upload").count()), (vec!["way/b/".to_owned()], 3));
    calm.lasts(folders);
}

impl Calm {
    /// The key has no object, for now.
    async fn shows_nothing_yet(&mut self, bucket: &str, key: &str) {
        self.refused(Request::object("GET", bucket, key), 404, "NoSuchKey").await;
    }
}
