//! Rules of versions, copies, uploads and listings, without a cluster: answers are as the model says, ids are made up.

use super::super::ask::{Complete, Conditions, Copy, Digest, Listing, NamedPart, Put, Read, Source, Tags};
use super::super::right::{Body, Document};
use super::*;
use crate::s3::{Payload, part_bytes_min};

const NO_DIGEST: Digest = Digest { kind: None, md5: false, spoilt: false };

struct Buckets {
    model: Model,
    told: u64,
}

impl Buckets {
    fn new(versioning: Versioning) -> Buckets {
        Buckets { model: Model { buckets: vec![Bucket { versioning, ..Bucket::new("b") }] }, told: 0 }
    }

    /// The right answer, after which a new id is told.
    fn ask(&mut self, key: &str, what: RequestKind) -> ExpectedReply {
        let ask = Ask { bucket: "b".to_owned(), key: key.to_owned(), what };
        let right = self.model.answer(&ask).expect("S3 settles it");
        self.told += 1;
        let id = format!("{:032x}", self.told);
        let headers = [("x-amz-version-id", id.as_str()), ("last-modified", "then")];
        let headers = headers.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let root = Element::parse(format!("<R><UploadId>{id}</UploadId></R>").as_bytes()).unwrap();
        self.model.learn(&ask, &headers, &root).unwrap();
        right
    }

    fn put(&mut self, key: &str, seed: u64, dress: ObjectHeaders) -> ExpectedReply {
        let (payload, conditions) = (Payload::Signed, Conditions::default());
        self.ask(key, RequestKind::Put(Put { content: Content::repeating(seed, 10), dress, payload, digest: NO_DIGEST, conditions }))
    }

    fn get(&mut self, key: &str, version: Option<&str>) -> ExpectedReply {
        self.ask(key, RequestKind::Read(Read { version: version.map(str::to_owned), ..Read::default() }))
    }

    fn delete(&mut self, key: &str, version: Option<&str>) -> ExpectedReply {
        self.ask(key, RequestKind::Delete { version: version.map(str::to_owned), conditions: Conditions::default() })
    }
}

fn end(right: &ExpectedReply) -> (u16, &'static str) {
    right.ends[0]
}

fn tagged(tag: &str) -> ObjectHeaders {
    ObjectHeaders { headers: [("x-amz-meta-of".to_owned(), tag.to_owned())].into(), tags: vec![(tag.to_owned(), String::new())] }
}

#[test]
fn while_versioning_is_suspended_only_the_null_version_is_replaced() {
    let mut buckets = Buckets::new(Versioning::Enabled);
    buckets.put("k", 1, ObjectHeaders::default());
    buckets.ask("", RequestKind::Versioning(Versioning::Suspended));
    let numbered = buckets.model.buckets[0].id("k", &buckets.model.buckets[0].keys["k"][0]);
    buckets.put("k", 2, ObjectHeaders::default());
    buckets.put("k", 3, ObjectHeaders::default());
    assert_eq!(buckets.model.buckets[0].keys["k"].len(), 2);
    let deleted = buckets.delete("k", None);
    assert_eq!(deleted.headers["x-amz-version-id"], Text::is("null"));
    assert_eq!((end(&buckets.get("k", None)), end(&buckets.get("k", Some("null")))), ((404, "NoSuchKey"), (405, "MethodNotAllowed")));
    assert_eq!(end(&buckets.get("k", Some(&numbered))), (200, ""));
    // Without its marker the older version is there again.
    assert_eq!(buckets.delete("k", Some("null")).headers["x-amz-delete-marker"], Text::is("true"));
    assert_eq!(buckets.get("k", None).headers["x-amz-version-id"], Text::is(numbered));
}

#[test]
fn a_bucket_without_versions_names_none() {
    let mut buckets = Buckets::new(Versioning::Never);
    buckets.put("k", 1, ObjectHeaders::default());
    assert!(!buckets.get("k", Some("null")).headers.contains_key("x-amz-version-id"));
    assert_eq!(end(&buckets.get("k", Some("nonsense"))), (400, "InvalidArgument"));
    assert!(buckets.delete("k", None).headers.is_empty());
    assert_eq!(end(&buckets.get("k", None)), (404, "NoSuchKey"));
}

#[test]
fn metadata_and_tags_of_a_copy_go_apart() {
    for (metadata, tagging) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut buckets = Buckets::new(Versioning::Never);
        buckets.put("from", 1, tagged("source"));
        let source = Source { bucket: "b".to_owned(), key: "from".to_owned(), version: None, conditions: Conditions::default() };
        let (metadata, tagging, dress) = (Some(metadata), Some(tagging), tagged("request"));
        buckets.ask("to", RequestKind::Copy(Copy { source, conditions: Conditions::default(), metadata, tagging, dress, kind: None }));
        let of = |replaced: Option<bool>| tagged(if replaced == Some(true) { "request" } else { "source" });
        let expected = ObjectHeaders { headers: of(metadata).headers, tags: of(tagging).tags };
        assert_eq!(buckets.model.buckets[0].current("to").unwrap().dress, expected);
    }
}

#[test]
fn an_upload_is_completed_by_what_its_parts_are_now() {
    let mut buckets = Buckets::new(Versioning::Never);
    buckets.ask("k", RequestKind::Begin { dress: ObjectHeaders::default(), kind: None, whole: None });
    let upload = buckets.model.buckets[0].uploads[0].id.clone();
    let contents = [Content::repeating(1, part_bytes_min()), Content::repeating(2, 7), Content::repeating(3, part_bytes_min())];
    for (number, content) in [(3, contents[1]), (1, contents[0]), (1, contents[2])] {
        buckets.ask("k", RequestKind::Part { upload: upload.clone(), number, content, digest: NO_DIGEST });
    }
    let named = |number: u16, content: usize| NamedPart { number, etag: etag(&[contents[content]]), sum: None };
    let mut complete = |parts: Vec<NamedPart>| {
        buckets.ask(
            "k",
            RequestKind::Complete(Complete { upload: upload.clone(), parts, bytes: None, sum: None, conditions: Conditions::default() }),
        )
    };
    assert_eq!(end(&complete(vec![named(1, 0), named(3, 1)])), (400, "InvalidPart"));
    assert_eq!(end(&complete(vec![named(3, 1), named(1, 2)])), (400, "InvalidPartOrder"));
    assert_eq!(end(&complete(vec![])), (400, "MalformedXML"));
    assert_eq!(end(&complete(vec![named(1, 2), named(3, 1)])), (200, ""));
    let second = buckets.ask("k", RequestKind::Read(Read { part: Some(2), ..Read::default() }));
    assert_eq!(
        second.headers["content-range"],
        Text::is(format!("bytes {}-{}/{}", part_bytes_min(), part_bytes_min() + 6, part_bytes_min() + 7))
    );
    assert_eq!(end(&buckets.ask("k", RequestKind::Parts { upload, after: None, max: None })), (404, "NoSuchUpload"));
}

#[test]
fn tags_belong_to_the_version_that_is_named() {
    let mut buckets = Buckets::new(Versioning::Enabled);
    buckets.put("k", 1, ObjectHeaders::default());
    let oldest = buckets.model.buckets[0].id("k", &buckets.model.buckets[0].keys["k"][0]);
    buckets.put("k", 2, ObjectHeaders::default());
    buckets.ask("k", RequestKind::Tags { change: Tags::Put(tagged("a").tags), version: Some(oldest.clone()) });
    assert_eq!(buckets.get("k", Some(&oldest)).headers["x-amz-tagging-count"], Text::is(1));
    assert!(!buckets.get("k", None).headers.contains_key("x-amz-tagging-count"));
}

#[test]
fn pages_go_on_where_the_last_one_ended() {
    let mut buckets = Buckets::new(Versioning::Enabled);
    for key in ["a/1", "a/2", "a0", "a0", "b"] {
        buckets.put(key, 1, ObjectHeaders::default());
    }
    let mut shown = |listing: Listing, delimiter: &str| {
        let mut list =
            List { listing, prefix: String::new(), delimiter: delimiter.to_owned(), after: After::Nothing, max: Some(1), escaped: false };
        let mut pages = 0;
        loop {
            let right = buckets.ask("", RequestKind::List(list.clone()));
            let Body::Document(Document { texts, .. }) = right.body else { panic!("a listing is a document") };
            pages += 1;
            if texts.contains(&("IsTruncated", Text::is(false))) {
                return pages;
            }
            list = buckets.model.buckets[0].next_page.clone().unwrap();
        }
    };
    assert_eq!((shown(Listing::Second, ""), shown(Listing::First, "/")), (4, 3));
    assert_eq!((shown(Listing::Versions, ""), shown(Listing::Versions, "/")), (5, 4));
}
