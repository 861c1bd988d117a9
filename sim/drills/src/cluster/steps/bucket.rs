//! [`Bucket`]: one of the twins that a [`Recipe`] makes, and all that a client can see of it.

use super::answer::Answer;
use super::operation::{KEY, Operation, SOURCE, SUM, Setting, Target};
use crate::cluster::{answered, served};
use crate::demand;
use jepsen_like::s3::{Client, Element, Request};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;

/// Keys that are written to see which settings the partitions obey.
const PROBES: [&str; 2] = ["probe-a", "probe-b"];
/// Requests that make a bucket have numbers from here on, apart from those of a case.
const FIRST_NUMBER: usize = 10;

/// The requests that make a bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recipe {
    /// `None`: the bucket does not exist.
    creation: Option<Operation>,
    settings: &'static [Operation],
    objects: &'static [Operation],
    has_upload: bool,
}

pub(super) struct Bucket {
    pub target: Target,
}

impl Recipe {
    /// One in which `first` has something to do, mostly.
    pub(super) fn draw(first: Operation, random: &mut ChaCha12Rng) -> Recipe {
        use Operation::*;
        let settings: [&[Operation]; 7] = [
            &[],
            &[],
            &[],
            &[Set(Setting::Versioning)],
            &[Suspend],
            &[Set(Setting::Encryption), Set(Setting::Lifecycle)],
            &[Set(Setting::Versioning), Set(Setting::Encryption), Set(Setting::Tags)],
        ];
        let objects: [&[Operation]; 6] = [
            &[],
            &[PutInline, PutTags],
            &[PutBlobs],
            &[PutBlobs, PutInline],
            &[BeginUpload, PutPart, Complete],
            &[BeginUpload, PutPart, Complete],
        ];
        let needs_lock = matches!(first, GetHold | PutHold | PutRetention | Set(Setting::Lock));
        let creation = if needs_lock || random.random_ratio(1, 8) { CreateLockedBucket } else { CreateBucket };
        let usual = Recipe {
            creation: Some(creation),
            settings: if creation == CreateBucket { settings.choose(random).expect("there are some") } else { &[] },
            objects: objects.choose(random).expect("there are some"),
            has_upload: random.random_ratio(1, 3),
        };
        match first {
            _ if random.random_ratio(1, 10) => usual,
            CreateBucket | CreateLockedBucket => Recipe { creation: None, settings: &[], objects: &[], has_upload: false },
            DeleteBucket | PutIfAbsent if random.random_ratio(2, 3) => Recipe { objects: &[], ..usual },
            CompleteIfAbsent if random.random_ratio(2, 3) => Recipe { objects: &[], has_upload: true, ..usual },
            Copy | CopyIfAbsent => Recipe { objects: if random.random() { &[PutSource] } else { &[PutSource, PutInline] }, ..usual },
            CopyPart => Recipe { objects: &[PutSource], has_upload: true, ..usual },
            GetPart | Attributes => Recipe { objects: &[BeginUpload, PutPart, Complete], ..usual },
            ListUploads | ListParts | PutPart | Complete | CompleteIfAbsent | Abort => Recipe { has_upload: true, ..usual },
            _ => usual,
        }
    }
}

impl Bucket {
    pub(super) async fn make(client: &Client, name: String, recipe: Recipe) -> Result<Bucket, String> {
        let (etag, version, upload) = ("\"none\"".to_owned(), "null".to_owned(), "0".repeat(32));
        let mut bucket = Bucket { target: Target { bucket: name, etag, version, upload, parts: completion("none", "AAAAAA==") } };
        let upload: &[Operation] = if recipe.has_upload { &[Operation::BeginUpload, Operation::PutPart] } else { &[] };
        for (nth, operation) in recipe.creation.iter().chain(recipe.settings).chain(recipe.objects).chain(upload).enumerate() {
            let request = operation.request(&bucket.target, FIRST_NUMBER + nth);
            let (headers, body) = served(&format!("{operation:?}"), || client.call_whole(&request)).await?;
            let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
            bucket.learn(*operation, header, &Element::parse(&body).unwrap_or_default());
        }
        Ok(bucket)
    }

    /// Takes the ids and ETags from the reply to `operation`.
    fn learn<'a>(&mut self, operation: Operation, header: impl Fn(&str) -> &'a str, root: &Element) {
        let version = header("x-amz-version-id");
        match operation {
            Operation::BeginUpload => self.target.upload = root.text_of("UploadId").to_owned(),
            Operation::PutPart => self.target.parts = completion(header("etag"), header(SUM.header())),
            Operation::PutInline | Operation::PutBlobs | Operation::Complete => {
                self.target.etag = [header("etag"), root.text_of("ETag")].concat();
                self.target.version = if version.is_empty() { "null" } else { version }.to_owned();
            }
            _ => {}
        }
    }

    /// Makes `operation` as the request with this `number` in its case.
    pub(super) async fn ask(&self, client: &Client, operation: Operation, number: usize) -> Answer {
        self.send(client, &operation.request(&self.target, number)).await
    }

    async fn send(&self, client: &Client, request: &Request) -> Answer {
        Answer::of(client.send(request).await, &self.target.bucket).await
    }

    /// Its settings, what becomes of new objects, and its objects.
    pub(super) async fn show(&self, client: &Client) -> Result<Vec<String>, String> {
        let probe = |key| Request::object("PUT", &self.target.bucket, key).source("a probe");
        let settings = Setting::ALL.map(|setting| Operation::Show(setting).request(&self.target, 0));
        let mut lines = Vec::new();
        for request in settings.into_iter().chain(PROBES.map(probe)) {
            lines.push(self.line(client, &request).await?);
        }
        lines.extend(self.objects(client).await?);
        Ok(lines)
    }

    /// All versions with their bytes, tags and grants, and all uploads with their parts.
    pub(super) async fn objects(&self, client: &Client) -> Result<Vec<String>, String> {
        let mut requests = [Operation::ListVersions, Operation::ListUploads].map(|listing| listing.request(&self.target, 0)).to_vec();
        for listing in requests.clone() {
            let Ok((_, body)) = answered(|| client.call_whole(&listing)).await else { continue };
            for row in Element::parse(&body)?.children.iter().filter(|row| [KEY, SOURCE].contains(&row.text_of("Key"))) {
                let get = Request::object("GET", &self.target.bucket, row.text_of("Key"));
                let of_version = get.clone().query("versionId", row.text_of("VersionId"));
                match row.name.as_str() {
                    "Version" => {
                        requests.extend(["tagging", "acl"].map(|what| of_version.clone().query(what, "")).into_iter().chain([of_version]))
                    }
                    "Upload" => requests.push(get.query("uploadId", row.text_of("UploadId"))),
                    _ => {}
                }
            }
        }
        let mut lines = Vec::new();
        for request in requests {
            lines.push(self.line(client, &request).await?);
        }
        Ok(lines)
    }

    async fn line(&self, client: &Client, request: &Request) -> Result<String, String> {
        let answer = self.send(client, request).await;
        let asked: Vec<&str> = request.query.iter().map(|(name, _)| name.as_str()).collect();
        let line = format!("{} {} {}: {answer}", request.method, request.path.replace(&self.target.bucket, "BUCKET"), asked.join("&"));
        demand(answer.is_final(), || format!("afterwards, {line}")).map(|()| line)
    }
}

/// The document that completes an upload of one part.
fn completion(etag: &str, sum: &str) -> String {
    let part = format!("<PartNumber>1</PartNumber><ETag>{etag}</ETag><ChecksumCRC32>{sum}</ChecksumCRC32>");
    format!("<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>")
}
