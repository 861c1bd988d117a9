//! Listings: pages of keys, or of versions, with common prefixes.

use super::super::ask::{After, List, Listing};
use super::super::date;
use super::super::right::{Body, Document, ExpectedReply, Row, Text};
use super::{Bucket, Learning, Version};
use crate::s3::{Element, iso_date};

/// Entries of a page at most.
const ENTRIES_MAX: u32 = 1000;

/// A line of a page.
enum Line<'a> {
    Prefix(String),
    /// A version of a key, and whether it is the newest.
    Version(&'a str, &'a Version, bool),
}

impl Line<'_> {
    fn entry(&self) -> &str {
        match self {
            Line::Prefix(prefix) => prefix,
            Line::Version(key, ..) => key,
        }
    }
}

impl List {
    /// The key or common prefix that `key` is shown as, if it is.
    fn entry_of(&self, key: &str) -> Option<String> {
        let rest = key.strip_prefix(&self.prefix)?;
        let folder = if self.delimiter.is_empty() { None } else { rest.find(&self.delimiter) };
        Some(folder.map_or(key.to_owned(), |at| format!("{}{}", self.prefix, &rest[..at + self.delimiter.len()])))
    }

    /// Whether a version of a key, shown as `entry`, comes on this page or a later one.
    fn is_behind(&self, key: &str, entry: &str, number: u64) -> bool {
        match &self.after {
            After::Version { key: last, number: last_number, .. } if entry == key => {
                key > last.as_str() || (key == last && number < *last_number)
            }
            after => entry > after.entry(),
        }
    }

    /// The next page, as the server says that it is asked for.
    pub(super) fn with_markers_of(mut self, root: &Element) -> List {
        let token = root.text_of("NextContinuationToken").to_owned();
        let next_id = root.text_of("NextVersionIdMarker").to_owned();
        self.after = match self.after {
            After::Entry(entry) if self.listing == Listing::Second => After::Token { token, entry },
            After::Version { key, number, .. } => After::Version { key, id: next_id, number },
            other => other,
        };
        self
    }
}

impl Bucket {
    fn lines(&self, list: &List) -> Vec<Line<'_>> {
        let mut lines: Vec<Line> = Vec::new();
        for (key, versions) in &self.keys {
            let Some(entry) = list.entry_of(key) else { continue };
            let newest = versions.last().map(|version| version.number);
            for version in versions.iter().rev() {
                let is_newest = Some(version.number) == newest;
                let shown = list.listing == Listing::Versions || (is_newest && version.object.is_some());
                if !shown || !list.is_behind(key, &entry, version.number) {
                    continue;
                }
                if entry == *key && (list.delimiter.is_empty() || !key[list.prefix.len()..].contains(&list.delimiter)) {
                    lines.push(Line::Version(key, version, is_newest));
                } else if lines.last().is_none_or(|last| last.entry() != entry || matches!(last, Line::Version(..))) {
                    lines.push(Line::Prefix(entry.clone()));
                }
            }
        }
        // Keys may sort between a folder and what lies in it.
        lines.sort_by(|one, other| one.entry().cmp(other.entry()));
        lines
    }

    pub(super) fn list(&mut self, list: &List) -> ExpectedReply {
        let lines = self.lines(list);
        let max = list.max.unwrap_or(ENTRIES_MAX).min(ENTRIES_MAX);
        let limit = usize::try_from(max).expect("64 bits");
        let truncated = limit > 0 && lines.len() > limit;
        let page = &lines[..lines.len().min(limit)];
        let (mut objects, mut markers, mut prefixes): (Vec<Row>, Vec<Row>, Vec<Row>) = Default::default();
        for line in page {
            match line {
                Line::Prefix(prefix) => prefixes.push(vec![("Prefix", Text::is(prefix))]),
                Line::Version(key, version, newest) => {
                    let mut row = vec![("Key", Text::is(key))];
                    if list.listing == Listing::Versions {
                        row.extend([("VersionId", self.id_text(key, version)), ("IsLatest", Text::is(newest))]);
                    }
                    if let Some(modified) = date(&version.modified).and_then(|date| u64::try_from(date.unix_timestamp()).ok()) {
                        row.push(("LastModified", Text::is(iso_date(modified * 1000).replace('Z', ".000Z"))));
                    }
                    match &version.object {
                        Some(object) => {
                            row.extend([("ETag", Text::is(&object.etag)), ("Size", Text::is(object.bytes()))]);
                            row.push(("ChecksumAlgorithm", Text::is(object.sum.kind.name())));
                            row.extend([("ChecksumType", Text::is(object.sum.type_name())), ("StorageClass", Text::is("STANDARD"))]);
                            objects.push(row);
                        }
                        None => markers.push(row),
                    }
                }
            }
        }
        let mut texts = vec![
            ("Name", Text::is(&self.name)),
            ("Prefix", Text::is(&list.prefix)),
            ("Delimiter", Text::is(&list.delimiter)),
            ("MaxKeys", Text::is(max)),
            ("IsTruncated", Text::is(truncated)),
            ("EncodingType", Text::is(if list.escaped { "url" } else { "" })),
        ];
        let last = page.last();
        match (list.listing, &list.after) {
            (Listing::First, after) => texts.push(("Marker", Text::is(after.entry()))),
            (Listing::Second, after) => {
                texts.push(("KeyCount", Text::is(page.len())));
                if let After::Entry(entry) = after {
                    texts.push(("StartAfter", Text::is(entry)));
                }
            }
            (Listing::Versions, after) => texts.push(("KeyMarker", Text::is(after.entry()))),
        }
        if let Some(last) = last.filter(|_| truncated) {
            match list.listing {
                Listing::First if !list.delimiter.is_empty() => texts.push(("NextMarker", Text::is(last.entry()))),
                Listing::Versions => texts.push(("NextKeyMarker", Text::is(last.entry()))),
                _ => {}
            }
            let after = match last {
                Line::Version(key, version, _) if list.listing == Listing::Versions => {
                    After::Version { key: (*key).to_owned(), id: String::new(), number: version.number }
                }
                _ => After::Entry(last.entry().to_owned()),
            };
            let next = Learning::NextPage(List { after, ..list.clone() });
            self.learning.push(next);
        }
        let rows = match list.listing {
            Listing::Versions => vec![("Version", objects), ("DeleteMarker", markers), ("CommonPrefixes", prefixes)],
            _ => vec![("Contents", objects), ("CommonPrefixes", prefixes)],
        };
        ExpectedReply {
            body: Body::Document(Document { texts, rows, escaped: list.escaped, ..Document::default() }),
            ..ExpectedReply::good(200)
        }
    }
}
