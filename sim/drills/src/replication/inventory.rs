//! Reads all that a cluster serves of the bucket, through S3, and verifies every byte.

use super::journal::{EXPIRING, VALUE, content_of};
use super::site::{BUCKET, Finding, JudgedSite, header, require, unserved};
use jepsen_like::s3::{Element, Request};
use std::collections::BTreeMap;

pub(super) const STATUS: &str = "x-amz-replication-status";
pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(super) const HOLD: &str = "x-amz-object-lock-legal-hold";
pub(super) const RETAINED_UNTIL: &str = "x-amz-object-lock-retain-until-date";
/// Small, so that pages end between the versions of a key.
const PAGE_KEYS: &str = "7";

/// By key, the newest first.
pub(super) type Inventory = BTreeMap<String, Vec<ServedVersion>>;

/// An object or a delete marker. What it lacks is empty.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct ServedVersion {
    /// See [`super::journal::AcknowledgedWrite::name`].
    pub name: String,
    pub id: String,
    pub modified: String,
    /// Without quotes.
    pub etag: String,
    pub content_type: String,
    pub encryption: String,
    pub tag: String,
    pub is_held: bool,
    pub retained_until: String,
    pub status: String,
}

impl ServedVersion {
    pub(super) fn is_marker(&self) -> bool {
        self.etag.is_empty()
    }

    /// Its tag and its lock.
    pub(super) fn amendments(&self) -> (&str, bool, Option<u64>) {
        (&self.tag, self.is_held, remote::parse_time(&self.retained_until))
    }
}

/// If the site `has_lifecycle`, the keys that it may expire meanwhile are left out.
pub(super) async fn fetch(site: &JudgedSite, has_lifecycle: bool) -> Finding<Inventory> {
    fetch_pages(site, has_lifecycle, true).await
}

/// Unless the site `is_calm`, a replica may arrive between the listing and a GET, so all versions are read by their ids.
pub(super) async fn fetch_pages(site: &JudgedSite, has_lifecycle: bool, is_calm: bool) -> Finding<Inventory> {
    let first = Request::bucket("GET", BUCKET).query("versions", "").query("max-keys", PAGE_KEYS);
    let (mut inventory, mut request) = (Inventory::new(), first.clone());
    loop {
        let page = Element::parse(&site.ask(&request).await?.1).map_err(|error| unserved("a listing", error))?;
        for row in page.children.iter().filter(|row| matches!(row.name.as_str(), "Version" | "DeleteMarker")) {
            if !(has_lifecycle && row.text_of("Key").starts_with(EXPIRING)) {
                inventory.entry(row.text_of("Key").to_owned()).or_default().push(fetch_version(site, row, is_calm).await?);
            }
        }
        if page.text_of("IsTruncated") != "true" {
            return Ok(inventory);
        }
        request = first
            .clone()
            .query("key-marker", page.text_of("NextKeyMarker"))
            .query("version-id-marker", page.text_of("NextVersionIdMarker"));
    }
}

async fn fetch_version(site: &JudgedSite, row: &Element, is_calm: bool) -> Finding<ServedVersion> {
    let [key, id, modified] = ["Key", "VersionId", "LastModified"].map(|name| row.text_of(name).to_owned());
    if row.name == "DeleteMarker" {
        return Ok(ServedVersion { name: id.clone(), id, modified, ..ServedVersion::default() });
    }
    let by_id = Request::object("GET", BUCKET, &key).query("versionId", &id);
    // The listing's first version must be the one that a plain GET serves.
    let (headers, bytes) =
        site.ask(&if is_calm && row.text_of("IsLatest") == "true" { Request::object("GET", BUCKET, &key) } else { by_id.clone() }).await?;
    let [name, served_id, etag, content_type, encryption, hold, retained_until, status] =
        [VALUE, "x-amz-version-id", "etag", "content-type", ENCRYPTION, HOLD, RETAINED_UNTIL, STATUS].map(|name| header(&headers, name));
    let is_right = served_id == id && content_of(&name).is_some_and(|content| content.bytes() == bytes);
    require("sides-agree", is_right, || format!("version {id} of {key} is served as {served_id}, or without the bytes of {name:?}"))?;
    let (etag, tag) = (etag.replace('"', ""), tag_in(&site.ask(&by_id.query("tagging", "")).await?.1));
    Ok(ServedVersion { name, id, modified, etag, content_type, encryption, tag, is_held: hold == "ON", retained_until, status })
}

/// The value of the first tag in a document; empty if it has none.
pub(super) fn tag_in(document: &[u8]) -> String {
    let root = Element::parse(document).unwrap_or_default();
    root.child("TagSet").and_then(|set| set.child("Tag")).map(|tag| tag.text_of("Value").to_owned()).unwrap_or_default()
}
