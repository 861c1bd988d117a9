//! The life of a bucket: an object is put, read, copied, listed and deleted, with one request for each operation.

use super::ask::Calm;
use super::object::{Object, source};
use super::objects::{delete_objects, entry, named};
use crate::s3::Request;

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("round-trip").await;
    let answer = calm.good(Request::new("GET", "/").query("prefix", &bucket)).await;
    let root = answer.xml();
    let listed = root.child("Buckets").and_then(|rows| rows.child("Bucket")).map(|row| row.text_of("Name"));
    calm.same(&answer, "the bucket", listed, Some(bucket.as_str()));

    let mut object = calm.object(&bucket, "source", calm.borders.blob_bytes + 1);
    calm.put(&mut object).await;
    let copy = Object { key: "copy".to_owned(), ..object.clone() };
    calm.good(copy.request("PUT").header("x-amz-copy-source", source(&object))).await;
    let answer = calm.good(copy.request("GET").query("attributes", "").header("x-amz-object-attributes", "ObjectSize")).await;
    calm.same(&answer, "the size", answer.xml().text_of("ObjectSize"), &copy.bytes().to_string());

    let list = || Request::bucket("GET", &bucket);
    for (request, rows) in [(list(), "Contents"), (list().query("list-type", "2"), "Contents"), (list().query("versions", ""), "Version")] {
        let answer = calm.good(request).await;
        calm.same(&answer, "the keys", named(&answer.xml(), rows), vec![copy.key.clone(), object.key.clone()]);
    }

    calm.good(object.request("DELETE")).await;
    calm.shows(&copy).await;
    calm.refused(Request::bucket("DELETE", &bucket), 409, "BucketNotEmpty").await;
    calm.good(delete_objects(&bucket, &[entry(&copy.key, "")], true)).await;
    calm.good(Request::bucket("DELETE", &bucket)).await;
    calm.everywhere(&list(), 404, "NoSuchBucket").await;
    calm.lasts(list());
}
