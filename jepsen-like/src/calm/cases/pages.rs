//! Drawn keys from few letters, with versions, delete markers and uploads. All four listings are followed from page to page under drawn
//! prefixes, delimiters and starting points.

use std::collections::BTreeMap;

use super::super::ask::Calm;
use super::super::object::decoded;
use super::case::{KEY, Place, good};
use crate::s3::{Element, Request};
use crate::workload::Draws;

/// The delimiter, its neighbours, a letter that is escaped, and the smallest and greatest that a key can hold.
const LETTERS: [&str; 10] = ["a", "a", "/", "/", "/", ".", "0", "+", "\u{1}", "\u{10ffff}"];
const WRITES: usize = 22;
const LISTINGS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    First,
    Second,
    Versions,
    Uploads,
}

/// A key or common prefix, and what else its row says.
pub(super) type Line = (String, String);

pub(super) struct Listing {
    pub kind: Kind,
    pub prefix: String,
    pub delimiter: String,
    pub after: String,
    pub max: usize,
}

/// What the bucket holds.
#[derive(Default)]
struct Contents {
    /// By key, the newest first: the id, and whether it is a delete marker.
    versions: BTreeMap<String, Vec<(String, bool)>>,
    uploads: BTreeMap<String, Vec<String>>,
}

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "pages").await;
    calm.set_versioning(&place.name, "Enabled").await;
    let mut contents = Contents::default();
    contents.versions.insert(KEY.to_owned(), vec![("null".to_owned(), false)]);
    let mut keys = vec![KEY.to_owned()];
    for _ in 0..WRITES {
        let key = if calm.draws.once_in(3) { keys[calm.draws.one_of(keys.len())].clone() } else { word(&mut calm.draws, 1, 4) };
        let is_marker = calm.draws.once_in(3);
        let answer = calm.good(if is_marker { place.object("DELETE", &key) } else { place.put(&key, "") }).await;
        contents.versions.entry(key.clone()).or_default().insert(0, (answer.header("x-amz-version-id").to_owned(), is_marker));
        if calm.draws.once_in(2) {
            let id = place.begin(calm, &key).await;
            contents.uploads.entry(key.clone()).or_default().push(id);
        }
        keys.push(key);
    }
    for number in 0..LISTINGS {
        let draws = &mut calm.draws;
        let listing = Listing {
            kind: [Kind::First, Kind::Second, Kind::Versions, Kind::Uploads][number % 4],
            prefix: if draws.once_in(2) { word(draws, 1, 1) } else { String::new() },
            delimiter: ["", "/", "/", "a", "//", "\u{10ffff}"][draws.one_of(6)].to_owned(),
            after: if draws.once_in(3) { keys[draws.one_of(keys.len())].clone() } else { String::new() },
            max: 1 + draws.one_of(5),
        };
        listing.follow(calm, &place, contents.lines(&listing)).await;
    }
}

fn word(draws: &mut Draws, least: u64, most: u64) -> String {
    (0..draws.between(least, most)).map(|_| LETTERS[draws.one_of(LETTERS.len())]).collect()
}

impl Contents {
    /// What all pages show together.
    fn lines(&self, listing: &Listing) -> Vec<Line> {
        let mut all: Vec<Line> = Vec::new();
        for (key, versions) in &self.versions {
            let rows = match listing.kind {
                Kind::First | Kind::Second => versions[..1].iter().filter(|(_, is_marker)| !is_marker).map(|_| String::new()).collect(),
                Kind::Versions => versions.iter().enumerate().map(|(age, (id, is_marker))| version(id, *is_marker, age == 0)).collect(),
                Kind::Uploads => self.uploads.get(key).cloned().unwrap_or_default(),
            };
            let Some(rest) = key.strip_prefix(&listing.prefix) else { continue };
            let end = rest.find(&listing.delimiter).filter(|_| !listing.delimiter.is_empty());
            let folder = end.map(|at| (key[..listing.prefix.len() + at + listing.delimiter.len()].to_owned(), FOLDER.to_owned()));
            all.extend(rows.into_iter().map(|row| folder.clone().unwrap_or((key.clone(), row))));
        }
        all.dedup();
        all.retain(|(name, _)| *name > listing.after);
        all
    }
}

/// What the line of a common prefix says.
pub(super) const FOLDER: &str = "folder";

/// What the line of a version says.
pub(super) fn version(id: &str, is_marker: bool, is_latest: bool) -> String {
    format!("{id}{}{}", if is_marker { " marker" } else { "" }, if is_latest { " latest" } else { "" })
}

impl Listing {
    /// Ask for all pages, as a paginator does.
    pub(super) async fn follow(&self, calm: &mut Calm, place: &Place, mut expected: Vec<Line>) {
        let (mut found, mut next) = (Vec::new(), self.beginning());
        // A page may be short or empty, but not for ever.
        for pages_left in (0..expected.len() + 20).rev() {
            let request = next.iter().fold(self.request(place), |request, (name, value)| request.query(name, value));
            let answer = calm.case(good(request)).await;
            let root = answer.xml();
            let page = lines(&root);
            let repeated = (decoded(root.text_of("Prefix")), decoded(root.text_of("Delimiter")), page.len() <= self.max.min(1000));
            calm.same(
                &answer,
                "prefix, delimiter, and whether the page fits",
                repeated,
                (self.prefix.clone(), self.delimiter.clone(), true),
            );
            next = self.next(&root, page.last());
            found.extend(page);
            if root.text_of("IsTruncated") != "true" || pages_left == 0 {
                if self.kind == Kind::Uploads {
                    calm.same(&answer, "whether keys are in order", found.is_sorted_by_key(|(name, _)| name.clone()), true);
                    // The order within a key is left open.
                    found.sort();
                    expected.sort();
                }
                let equal = found.iter().zip(&expected).take_while(|(one, other)| one == other).count();
                calm.same(&answer, &format!("what all pages show after {equal} right lines"), &found[equal..], &expected[equal..]);
                return calm.same(&answer, "whether there is more", root.text_of("IsTruncated"), "false");
            }
        }
    }

    fn request(&self, place: &Place) -> Request {
        let (request, max) = match self.kind {
            Kind::First => (place.bucket("GET"), "max-keys"),
            Kind::Second => (place.bucket("GET").query("list-type", "2"), "max-keys"),
            Kind::Versions => (place.setting("GET", "versions"), "max-keys"),
            Kind::Uploads => (place.setting("GET", "uploads"), "max-uploads"),
        };
        let request = request.query(max, self.max.to_string()).query("encoding-type", "url");
        request.query("prefix", &self.prefix).query("delimiter", &self.delimiter)
    }

    fn beginning(&self) -> Vec<(&'static str, String)> {
        let name = match self.kind {
            Kind::First => "marker",
            Kind::Second => "start-after",
            Kind::Versions | Kind::Uploads => "key-marker",
        };
        vec![(name, self.after.clone())]
    }

    /// The parameters of the page after `root`.
    fn next(&self, root: &Element, last: Option<&Line>) -> Vec<(&'static str, String)> {
        let (text, name) = (|element: &str| root.text_of(element).to_owned(), |element: &str| decoded(root.text_of(element)));
        match (self.kind, last) {
            (Kind::First, Some((key, _))) if self.delimiter.is_empty() => vec![("marker", key.clone())],
            (Kind::First, _) => vec![("marker", name("NextMarker"))],
            // The paginators of SDKs repeat the first request, and add the token.
            (Kind::Second, _) => [self.beginning(), vec![("continuation-token", text("NextContinuationToken"))]].concat(),
            (Kind::Versions, _) => vec![("key-marker", name("NextKeyMarker")), ("version-id-marker", text("NextVersionIdMarker"))],
            (Kind::Uploads, _) => vec![("key-marker", name("NextKeyMarker")), ("upload-id-marker", text("NextUploadIdMarker"))],
        }
    }
}

/// The lines of a page. Common prefixes stand apart in the document, and are put between the others, whose order stays.
fn lines(root: &Element) -> Vec<Line> {
    let line = |row: &Element| {
        let says = match row.name.as_str() {
            "Contents" => String::new(),
            "Version" | "DeleteMarker" => version(row.text_of("VersionId"), row.name == "DeleteMarker", row.text_of("IsLatest") == "true"),
            "Upload" => row.text_of("UploadId").to_owned(),
            _ => return None,
        };
        Some((decoded(row.text_of("Key")), says))
    };
    let mut lines: Vec<Line> = root.children.iter().filter_map(line).collect();
    for folder in root.all("CommonPrefixes").map(|row| decoded(row.text_of("Prefix"))) {
        lines.insert(lines.partition_point(|(name, _)| *name < folder), (folder, FOLDER.to_owned()));
    }
    lines
}
