//! [`Operation`]: the requests that the drill disturbs, and those that overtake them.

use jepsen_like::s3::{Checksum, Content, Payload, Request};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;

pub(super) const BLOB_BYTES: usize = 128 << 10;
/// The key that requests are about, and the one that is copied to it.
pub(super) const KEY: &str = "key";
pub(super) const SOURCE: &str = "key-source";
pub(super) const INLINE_BYTES: u64 = 300;
pub(super) const BLOBS_BYTES: u64 = BLOB_BYTES as u64 + 20_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Get,
    GetRange,
    GetPart,
    GetVersion,
    Head,
    Attributes,
    GetTags,
    GetAcl,
    GetHold,
    List,
    ListVersions,
    ListUploads,
    ListParts,
    PutInline,
    PutBlobs,
    PutIfAbsent,
    PutIfUnchanged,
    Delete,
    DeleteIfUnchanged,
    DeleteVersion,
    DeleteMany,
    PutTags,
    DeleteTags,
    PutAcl,
    PutHold,
    PutRetention,
    Copy,
    CopyIfAbsent,
    PutSource,
    DeleteSource,
    BeginUpload,
    PutPart,
    CopyPart,
    Complete,
    CompleteIfAbsent,
    Abort,
    CreateBucket,
    CreateLockedBucket,
    DeleteBucket,
    HeadBucket,
    Suspend,
    Set(Setting),
    Unset(Setting),
    Show(Setting),
}

/// A document of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Setting {
    Versioning,
    Encryption,
    Lock,
    Lifecycle,
    Tags,
}

/// What requests name in their bucket.
pub(super) struct Target {
    pub bucket: String,
    /// Of the last object that was stored under [`KEY`], if there was one.
    pub etag: String,
    pub version: String,
    /// The upload that is under way, if there is one, and the document that completes it.
    pub upload: String,
    pub parts: String,
}

use Operation::*;

const READS: [Operation; 13] =
    [Get, GetRange, GetPart, GetVersion, Head, Attributes, GetTags, GetAcl, GetHold, List, ListVersions, ListUploads, ListParts];
const OF_KEY: [Operation; 15] = [
    PutInline,
    PutBlobs,
    PutIfAbsent,
    PutIfUnchanged,
    Delete,
    DeleteIfUnchanged,
    DeleteVersion,
    DeleteMany,
    PutTags,
    DeleteTags,
    PutAcl,
    PutHold,
    PutRetention,
    Copy,
    CopyIfAbsent,
];
const OF_UPLOAD: [Operation; 6] = [BeginUpload, PutPart, CopyPart, Complete, CompleteIfAbsent, Abort];
const OF_BUCKET: [Operation; 18] = [
    CreateBucket,
    CreateLockedBucket,
    DeleteBucket,
    DeleteBucket,
    DeleteBucket,
    HeadBucket,
    Suspend,
    Set(Setting::Versioning),
    Set(Setting::Encryption),
    Set(Setting::Lock),
    Set(Setting::Lifecycle),
    Set(Setting::Tags),
    Unset(Setting::Encryption),
    Unset(Setting::Lifecycle),
    Unset(Setting::Tags),
    Show(Setting::Versioning),
    Show(Setting::Encryption),
    Show(Setting::Lifecycle),
];

impl Operation {
    pub(super) fn draw(random: &mut ChaCha12Rng) -> Operation {
        one_of(&[&READS, &OF_KEY, &OF_KEY, &OF_UPLOAD, &OF_BUCKET], random)
    }

    /// Requests that overtake this one, in their order. Mostly they change what it is about.
    ///
    /// S3 reads the source of a copy at one time and writes its target at another. So no rivals change both.
    pub(super) fn rivals(self, random: &mut ChaCha12Rng) -> Vec<Operation> {
        let near: &[Operation] = match self {
            Copy | CopyIfAbsent | CopyPart => &[PutSource, DeleteSource, Abort],
            ListUploads | ListParts | PutPart | Complete | CompleteIfAbsent | Abort => &OF_UPLOAD,
            _ if self.is_of_bucket() => &OF_BUCKET,
            _ => &[PutBlobs, PutInline, Delete, DeleteVersion, Complete],
        };
        match one_of(&[near, near, near, &OF_KEY, &OF_KEY, &OF_BUCKET], random) {
            DeleteBucket if random.random() => {
                vec![DeleteBucket, *[CreateBucket, CreateLockedBucket].choose(random).expect("there are two")]
            }
            rival => vec![rival; random.random_range(1..=if matches!(rival, PutBlobs | PutInline | PutSource) { 3 } else { 1 })],
        }
    }

    pub(super) fn is_of_bucket(self) -> bool {
        OF_BUCKET.contains(&self)
    }

    pub(super) fn is_read(self) -> bool {
        READS.contains(&self) || matches!(self, HeadBucket | Show(_))
    }

    /// Requests with different `number`s write different bytes and tags.
    pub(super) fn request(self, target: &Target, number: usize) -> Request {
        let name = target.bucket.as_str();
        let object = |method| Request::object(method, name, KEY);
        let of_upload = |method| object(method).query("uploadId", &target.upload);
        let content = |bytes| Content::repeating(100 + number as u64, bytes);
        let put = |key, bytes| Request::object("PUT", name, key).source(content(bytes)).payload(Payload::Unsigned);
        let from_source = |request: Request| request.header("x-amz-copy-source", format!("{name}/{SOURCE}"));
        let complete = || of_upload("POST").source(target.parts.clone());
        match self {
            Get => object("GET"),
            GetRange => object("GET").header("range", "bytes=100-").header("if-match", &target.etag),
            GetPart => object("GET").query("partNumber", "1").header("x-amz-checksum-mode", "ENABLED"),
            GetVersion => object("GET").query("versionId", &target.version),
            Head => object("HEAD").header("x-amz-checksum-mode", "ENABLED"),
            Attributes => object("GET").query("attributes", "").header("x-amz-object-attributes", "ETag,Checksum,ObjectParts,ObjectSize"),
            GetTags => object("GET").query("tagging", ""),
            GetAcl => object("GET").query("acl", ""),
            GetHold => object("GET").query("legal-hold", ""),
            List => Request::bucket("GET", name).query("list-type", "2"),
            ListVersions => Request::bucket("GET", name).query("versions", "").query("prefix", KEY),
            ListUploads => Request::bucket("GET", name).query("uploads", ""),
            ListParts => of_upload("GET"),
            PutInline => summed(put(KEY, INLINE_BYTES), content(INLINE_BYTES)),
            PutBlobs => summed(put(KEY, BLOBS_BYTES), content(BLOBS_BYTES)),
            PutIfAbsent => PutBlobs.request(target, number).header("if-none-match", "*"),
            PutIfUnchanged => PutBlobs.request(target, number).header("if-match", &target.etag),
            Delete => object("DELETE"),
            DeleteIfUnchanged => object("DELETE").header("if-match", &target.etag),
            DeleteVersion => object("DELETE").query("versionId", &target.version),
            DeleteMany => {
                document(Request::bucket("POST", name).query("delete", ""), format!("<Delete><Object><Key>{KEY}</Key></Object></Delete>"))
            }
            PutTags => document(object("PUT").query("tagging", ""), tags(number)),
            DeleteTags => object("DELETE").query("tagging", ""),
            PutAcl => object("PUT").query("acl", "").header("x-amz-acl", "authenticated-read"),
            PutHold => document(object("PUT").query("legal-hold", ""), "<LegalHold><Status>ON</Status></LegalHold>".to_owned()),
            PutRetention => {
                let body = "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>";
                document(object("PUT").query("retention", ""), body.to_owned())
            }
            Copy => from_source(object("PUT")),
            CopyIfAbsent => from_source(object("PUT")).header("if-none-match", "*"),
            PutSource => summed(put(SOURCE, BLOBS_BYTES), content(BLOBS_BYTES)),
            DeleteSource => Request::object("DELETE", name, SOURCE),
            BeginUpload => object("POST").query("uploads", "").header("x-amz-checksum-algorithm", SUM.name()),
            PutPart => PutBlobs.request(target, number).query("uploadId", &target.upload).query("partNumber", "1"),
            CopyPart => from_source(of_upload("PUT")).query("partNumber", "1"),
            Complete => complete(),
            CompleteIfAbsent => complete().header("if-none-match", "*"),
            Abort => of_upload("DELETE"),
            CreateBucket => Request::bucket("PUT", name).header("x-amz-object-ownership", "ObjectWriter"),
            CreateLockedBucket => CreateBucket.request(target, number).header("x-amz-bucket-object-lock-enabled", "true"),
            DeleteBucket => Request::bucket("DELETE", name),
            HeadBucket => Request::bucket("HEAD", name),
            Suspend => document(Setting::Versioning.request("PUT", name), versioning("Suspended")),
            Set(setting) => document(setting.request("PUT", name), setting.body(number)),
            Unset(setting) => setting.request("DELETE", name),
            Show(setting) => setting.request("GET", name),
        }
    }
}

impl Setting {
    pub(super) const ALL: [Setting; 5] = [Setting::Versioning, Setting::Encryption, Setting::Lock, Setting::Lifecycle, Setting::Tags];

    fn request(self, method: &str, bucket: &str) -> Request {
        let name = match self {
            Setting::Versioning => "versioning",
            Setting::Encryption => "encryption",
            Setting::Lock => "object-lock",
            Setting::Lifecycle => "lifecycle",
            Setting::Tags => "tagging",
        };
        Request::bucket(method, bucket).query(name, "")
    }

    fn body(self, number: usize) -> String {
        let days = 10 + number;
        match self {
            Setting::Encryption => "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
                <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
                .to_owned(),
            Setting::Lock => format!(
                "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode>\
                <Days>{days}</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
            ),
            Setting::Lifecycle => format!(
                "<LifecycleConfiguration><Rule><ID>all</ID><Filter></Filter><Status>Enabled</Status><Expiration><Days>{days}</Days>\
                </Expiration></Rule></LifecycleConfiguration>"
            ),
            Setting::Versioning => versioning("Enabled"),
            Setting::Tags => tags(number),
        }
    }
}

/// The checksum of uploads and writes. That of an upload is composite, so its parts' rows are read to show it.
pub(super) const SUM: Checksum = Checksum::Crc32;

fn summed(request: Request, content: Content) -> Request {
    request.header(SUM.header(), SUM.of(&content.bytes()))
}

fn document(request: Request, body: String) -> Request {
    request.header(SUM.header(), SUM.of(body.as_bytes())).source(body)
}

fn versioning(status: &str) -> String {
    format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")
}

fn tags(number: usize) -> String {
    format!("<Tagging><TagSet><Tag><Key>request</Key><Value>{number}</Value></Tag></TagSet></Tagging>")
}

/// One of a drawn one of `groups`.
fn one_of(groups: &[&[Operation]], random: &mut ChaCha12Rng) -> Operation {
    *groups.choose(random).and_then(|group| group.choose(random)).expect("no group is empty")
}
