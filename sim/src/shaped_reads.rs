//! Requests of many shapes for a few objects that never change. Repair soon mends a damaged shard, so the rarer ways of reading seldom meet
//! one by chance. The nemesis therefore sends these right after it has damaged a drive.
//!
//! Always holds: each key only ever gets one content, copies included. So no lost, late or repeated write changes a right answer.

use jepsen_like::s3::{Client, Content, Error, List, ListKind, Request, part_bytes_min};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;

const PREFIX: &str = "shaped/";
/// In the order of a listing. The last three are written, and the first two are copied from those.
const KEYS: [&str; 5] = ["shaped/copies/range", "shaped/copies/whole", "shaped/large", "shaped/parts", "shaped/small"];
const RANGE_COPY: usize = 0;
const WHOLE_COPY: usize = 1;
const LARGE: usize = 2;
const PARTS: usize = 3;
const SMALL: usize = 4;
/// Larger blobs and parts would make a run much dearer, so an object then has only one.
const PIECE_BYTES_MAX: u64 = 256 << 10;
const TAIL_BYTES: u64 = 21_000;
/// Ranges begin and end near the multiples of this. Blocks of shards, blobs and parts all end at one.
const BORDER_BYTES: u64 = 32 << 10;
/// A listing of these few keys that takes more pages never ends.
const PAGES_MAX: usize = 100;

/// The objects. The large one has two blobs, and the uploaded one two parts, unless those are large.
#[derive(Clone, Copy, Debug)]
pub struct ShapedObjects {
    blob_bytes: u64,
}

/// One request, or the few that belong together. Objects are named by their place in [`KEYS`].
#[derive(Clone, Copy, Debug)]
pub enum RequestShape {
    Whole(usize),
    Range {
        object: usize,
        from: u64,
        length: u64,
    },
    Suffix {
        object: usize,
        length: u64,
    },
    /// The last part of the uploaded object, or its first.
    Part {
        is_last: bool,
    },
    /// HEAD, and then GETs under conditions that hold and that do not.
    Conditions(usize),
    CopyWhole,
    CopyRange,
    List {
        kind: ListKind,
        keys_max: u32,
        has_delimiter: bool,
    },
}

/// Why a request did not succeed.
#[derive(Debug)]
pub enum RequestFailure {
    /// A fault may excuse it.
    Unserved(Error),
    /// No fault does.
    Wrong(String),
}

impl std::fmt::Display for RequestFailure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RequestFailure::Unserved(error) => write!(formatter, "{error}"),
            RequestFailure::Wrong(text) => formatter.write_str(text),
        }
    }
}

impl From<Error> for RequestFailure {
    fn from(error: Error) -> RequestFailure {
        // A metadata restore may take a new upload away.
        let is_refused = matches!(error.status(), Some(404 | 412 | 416)) && error.code() != Some("NoSuchUpload");
        match is_refused || matches!(error, Error::WrongBytes(_)) {
            true => RequestFailure::Wrong(error.to_string()),
            false => RequestFailure::Unserved(error),
        }
    }
}

impl RequestShape {
    pub fn writes(self) -> bool {
        matches!(self, RequestShape::CopyWhole | RequestShape::CopyRange)
    }
}

impl ShapedObjects {
    /// For a store whose blobs have at most `blob_bytes`.
    pub fn new(blob_bytes: usize) -> ShapedObjects {
        ShapedObjects { blob_bytes: blob_bytes as u64 }
    }

    /// Writes them all to `bucket`. It may be repeated after a failure.
    pub async fn store(self, client: &Client, bucket: &str) -> Result<(), Error> {
        for object in [LARGE, SMALL] {
            client.put(bucket, KEYS[object], self.content(object)).await?;
        }
        let upload = client.create_upload(bucket, KEYS[PARTS]).await?;
        let mut etags = Vec::new();
        for (number, part) in (1..).zip(self.parts()) {
            etags.push((number, client.upload_part(bucket, KEYS[PARTS], &upload, number, part).await?));
        }
        client.complete_upload(bucket, KEYS[PARTS], &upload, &etags).await?;
        client.copy(bucket, KEYS[SMALL], bucket, KEYS[WHOLE_COPY]).await?;
        self.copy_range(client, bucket).await
    }

    pub fn draw(self, random: &mut ChaCha12Rng) -> RequestShape {
        let object = [LARGE, LARGE, PARTS, PARTS, SMALL, RANGE_COPY, WHOLE_COPY][random.random_range(0..7)];
        let bytes = self.content(object).length;
        let [one, other] = [(); 2].map(|()| offset_below(bytes, random));
        match random.random_range(0..12) {
            0 => RequestShape::Whole(object),
            1..=4 => RequestShape::Range { object, from: one.min(other), length: one.abs_diff(other) + 1 },
            5 => RequestShape::Suffix { object, length: bytes - one },
            6 | 7 => RequestShape::Part { is_last: random.random() },
            8 => RequestShape::Conditions(object),
            9 => RequestShape::CopyWhole,
            10 => RequestShape::CopyRange,
            _ => {
                let kind = if random.random() { ListKind::V1 } else { ListKind::V2 };
                RequestShape::List { kind, keys_max: random.random_range(1..=4), has_delimiter: random.random() }
            }
        }
    }

    /// Sends `shape`, and checks every answer.
    pub async fn ask(self, client: &Client, bucket: &str, shape: RequestShape) -> Result<(), RequestFailure> {
        let get = |object: usize| Request::object("GET", bucket, KEYS[object]).uncached();
        let (request, expected) = match shape {
            RequestShape::Whole(object) => (get(object), self.content(object)),
            RequestShape::Range { object, from, length } => {
                (get(object).header("range", format!("bytes={from}-{}", from + length - 1)), self.content(object).slice(from, length))
            }
            RequestShape::Suffix { object, length } => {
                let content = self.content(object);
                (get(object).header("range", format!("bytes=-{length}")), content.slice(content.length - length, length))
            }
            RequestShape::Part { is_last } => {
                let parts = self.parts();
                let number = if is_last { parts.len() } else { 1 };
                (get(PARTS).query("partNumber", number.to_string()), parts[number - 1])
            }
            RequestShape::Conditions(object) => {
                let etag = client.head(bucket, KEYS[object]).await?.etag;
                expect_status(client, &get(object).header("if-none-match", &etag), 304).await?;
                expect_status(client, &get(object).header("if-match", "\"another\""), 412).await?;
                (get(object).header("if-match", etag), self.content(object))
            }
            RequestShape::CopyWhole => {
                client.copy(bucket, KEYS[SMALL], bucket, KEYS[WHOLE_COPY]).await?;
                (get(WHOLE_COPY), self.content(WHOLE_COPY))
            }
            RequestShape::CopyRange => {
                self.copy_range(client, bucket).await?;
                (get(RANGE_COPY), self.content(RANGE_COPY))
            }
            RequestShape::List { kind, keys_max, has_delimiter } => return list(client, bucket, kind, keys_max, has_delimiter).await,
        };
        Ok(client.call(&request).await?.verify(expected).await?)
    }

    fn content(self, object: usize) -> Content {
        let first_piece = |bytes: u64| if bytes <= PIECE_BYTES_MAX { bytes } else { 2 * BORDER_BYTES };
        match object {
            LARGE => Content::new(1001, first_piece(self.blob_bytes) + TAIL_BYTES),
            PARTS => Content::new(1002, first_piece(part_bytes_min()) + TAIL_BYTES),
            // It crosses the border between the two blobs.
            RANGE_COPY => self.content(LARGE).slice(first_piece(self.blob_bytes) - 9_000, 20_000),
            _ => Content::new(1003, 30_000),
        }
    }

    fn parts(self) -> Vec<Content> {
        let (whole, first) = (self.content(PARTS), part_bytes_min());
        if first < whole.length { vec![whole.slice(0, first), whole.slice(first, TAIL_BYTES)] } else { vec![whole] }
    }

    async fn copy_range(self, client: &Client, bucket: &str) -> Result<(), Error> {
        let (key, content) = (KEYS[RANGE_COPY], self.content(RANGE_COPY));
        let range = format!("bytes={}-{}", content.start, content.start + content.length - 1);
        let upload = client.create_upload(bucket, key).await?;
        let etag = client.upload_part_copy(bucket, key, &upload, 1, (bucket, KEYS[LARGE]), Some(&range)).await?;
        client.complete_upload(bucket, key, &upload, &[(1, etag)]).await.map(drop)
    }
}

/// Half of the time at a border, or one byte beside it.
fn offset_below(bytes: u64, random: &mut ChaCha12Rng) -> u64 {
    let any = random.random_range(0..bytes);
    let near_border = (any / BORDER_BYTES * BORDER_BYTES + random.random_range(0..3)).saturating_sub(1);
    if random.random() { any } else { near_border.min(bytes - 1) }
}

async fn expect_status(client: &Client, request: &Request, status: u16) -> Result<(), RequestFailure> {
    let reply = client.send(request).await?;
    match reply.status {
        got if got == status => Ok(()),
        got @ ..400 => Err(RequestFailure::Wrong(format!("status {got} in place of {status}"))),
        _ => Err(reply.into_refusal().await?.into()),
    }
}

async fn list(client: &Client, bucket: &str, kind: ListKind, keys_max: u32, has_delimiter: bool) -> Result<(), RequestFailure> {
    let delimiter = if has_delimiter { "/" } else { "" }.to_owned();
    let mut list = List { prefix: PREFIX.to_owned(), delimiter, keys_max: Some(keys_max), ..List::default() };
    let expected = if has_delimiter { [&["shaped/copies/"][..], &KEYS[LARGE..]].concat() } else { KEYS.to_vec() };
    let mut listed: Vec<String> = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = client.list(bucket, kind, &list).await?;
        // The only common prefix precedes all keys that are listed beside it.
        listed.extend(page.prefixes.into_iter().chain(page.objects.into_iter().map(|row| row.key)));
        match (page.truncated, page.next, kind) {
            (true, Some(next), ListKind::V1) => list.after = next,
            (true, Some(next), ListKind::V2) => list.token = Some(next),
            (false, ..) if listed == expected => return Ok(()),
            _ => break,
        }
    }
    Err(RequestFailure::Wrong(format!("the listing has {listed:?}, or does not end")))
}
