//! Listings of keys that are known: both versions, with prefixes and delimiters, in small pages with pauses between them, each page from
//! another gateway.

use std::collections::{BTreeMap, BTreeSet};

use super::ask::{Answer, Calm};
use super::object::Object;
use super::objects::{delete_objects, entry};
use crate::s3::{Element, Request};

/// Keys with folders, neighbours of the delimiter, and letters that must be escaped.
const KEYS: [&str; 24] = [
    "0", "a", "a b+c", "a&amp;", "a-", "a/", "a/1", "a/b/1", "a/b/2", "a/b/c/1", "a//", "a//x", "a0", "b/1", "b/2", "b/3", "b0", "c%2Fd",
    "d", "ä/1", "ö", "z/1", "z/2", "zz",
];

/// A listing: what is asked, and what it must show.
struct Listing {
    prefix: &'static str,
    delimiter: &'static str,
    after: &'static str,
}

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("listings").await;
    let mut objects = BTreeMap::new();
    for (number, key) in KEYS.into_iter().enumerate() {
        let mut object = calm.object(&bucket, key, 10 + 37 * number as u64);
        calm.put(&mut object).await;
        objects.insert(key.to_owned(), object);
    }
    all(calm, &bucket, &objects).await;
    // Every third key goes: what listings show goes with it.
    let gone: Vec<String> = objects.keys().step_by(3).cloned().collect();
    let entries: Vec<String> = gone.iter().map(|key| entry(&key.replace('&', "&amp;"), "")).collect();
    calm.good(delete_objects(&bucket, &entries, true)).await;
    gone.iter().for_each(|key| _ = objects.remove(key));
    all(calm, &bucket, &objects).await;
    for request in [Request::bucket("GET", &bucket), Request::bucket("GET", &bucket).query("list-type", "2").query("delimiter", "/")] {
        calm.lasts(request);
    }
}

async fn all(calm: &mut Calm, bucket: &str, objects: &BTreeMap<String, Object>) {
    let listings = [
        Listing { prefix: "", delimiter: "", after: "" },
        Listing { prefix: "", delimiter: "/", after: "" },
        Listing { prefix: "a", delimiter: "/", after: "" },
        Listing { prefix: "a/", delimiter: "/", after: "" },
        Listing { prefix: "a/b/", delimiter: "/", after: "a/b/1" },
        Listing { prefix: "", delimiter: "", after: "a/b/2" },
        Listing { prefix: "", delimiter: "b/", after: "" },
        Listing { prefix: "b", delimiter: "", after: "a" },
        Listing { prefix: "nothing", delimiter: "/", after: "" },
    ];
    for listing in listings {
        let expected = listing.expected(objects);
        for second in [false, true] {
            let step = [1000, 7, 3, 2, 1][calm.draws.one_of(5)];
            pages(calm, bucket, &listing, second, step, &expected, objects).await;
        }
    }
    let nothing = calm.good(Request::bucket("GET", bucket).query("list-type", "2").query("max-keys", "0")).await;
    calm.same(&nothing, "whether there is more", nothing.xml().text_of("IsTruncated"), "false");
    calm.same(&nothing, "the number of keys", nothing.xml().text_of("KeyCount"), "0");
}

impl Listing {
    /// Keys and folders, in the order of their bytes.
    fn expected(&self, objects: &BTreeMap<String, Object>) -> Vec<String> {
        let mut shown = BTreeSet::new();
        for key in objects.keys().filter(|key| key.as_str() > self.after) {
            let Some(rest) = key.strip_prefix(self.prefix) else { continue };
            let folder = if self.delimiter.is_empty() { None } else { rest.find(self.delimiter) };
            shown.insert(match folder {
                Some(at) => format!("{}{}", self.prefix, &rest[..at + self.delimiter.len()]),
                None => key.clone(),
            });
        }
        shown.into_iter().collect()
    }
}

/// All pages of `step` entries.
async fn pages(
    calm: &mut Calm,
    bucket: &str,
    listing: &Listing,
    second: bool,
    step: usize,
    expected: &[String],
    objects: &BTreeMap<String, Object>,
) {
    let (mut next, mut found) = (None::<String>, Vec::new());
    for _ in 0..=expected.len() + 1 {
        let mut request = Request::bucket("GET", bucket).query("max-keys", step.to_string()).query("encoding-type", "url");
        if second {
            request = request.query("list-type", "2");
        }
        for (name, value) in [("prefix", listing.prefix), ("delimiter", listing.delimiter)] {
            request = if value.is_empty() { request } else { request.query(name, value) };
        }
        request = match (&next, second) {
            (Some(token), true) if listing.after.is_empty() => request.query("continuation-token", token),
            // The paginators of SDKs repeat the first request, and add the token.
            (Some(token), true) => request.query("continuation-token", token).query("start-after", listing.after),
            (Some(marker), false) => request.query("marker", marker),
            (None, _) if listing.after.is_empty() => request,
            (None, true) => request.query("start-after", listing.after),
            (None, false) => request.query("marker", listing.after),
        };
        let answer = calm.good(request).await;
        let root = answer.xml();
        let page = entries(calm, &answer, &root, objects);
        calm.same(&answer, "the page's length at most", page.len() <= step, true);
        if second {
            calm.same(&answer, "the number of keys", root.text_of("KeyCount"), &page.len().to_string());
        }
        let last = page.last().cloned();
        found.extend(page);
        if root.text_of("IsTruncated") != "true" {
            calm.same(&answer, "what all pages show", found.as_slice(), expected);
            return;
        }
        next = if second {
            Some(root.text_of("NextContinuationToken").to_owned())
        } else {
            Some(decoded(root.text_of("NextMarker"))).filter(|marker| !marker.is_empty()).or(last)
        };
        calm.pause(12).await;
    }
}

/// A name as `encoding-type=url` shows it.
pub(super) fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

/// Keys and folders of a page; each key with the ETag and length of its object.
fn entries(calm: &mut Calm, answer: &Answer, root: &Element, objects: &BTreeMap<String, Object>) -> Vec<String> {
    let mut shown: Vec<String> = root.all("CommonPrefixes").map(|row| decoded(row.text_of("Prefix"))).collect();
    for row in root.all("Contents") {
        let key = decoded(row.text_of("Key"));
        if let Some(object) = objects.get(&key) {
            let (etag, size) = (row.text_of("ETag"), row.text_of("Size"));
            calm.same(answer, &format!("ETag and length of {key}"), (etag, size), (&object.etag, &object.bytes().to_string()));
        }
        shown.push(key);
    }
    shown.sort();
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::Content;

    #[test]
    fn folders_are_shown_once_and_where_they_begin() {
        let object = Object {
            bucket: String::new(),
            key: String::new(),
            contents: vec![Content::new(1, 1)],
            etag: String::new(),
            headers: BTreeMap::new(),
            tags: Vec::new(),
            version: None,
        };
        let objects: BTreeMap<String, Object> =
            ["a", "a/1", "a/2", "a0", "b"].into_iter().map(|key| (key.to_owned(), object.clone())).collect();
        let shown = |prefix, delimiter, after| Listing { prefix, delimiter, after }.expected(&objects);
        assert_eq!(shown("", "/", ""), ["a", "a/", "a0", "b"]);
        assert_eq!(shown("a/", "/", "a/1"), ["a/2"]);
        assert_eq!(shown("", "", "a/2"), ["a0", "b"]);
    }
}
