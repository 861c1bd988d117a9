//! Listings: ListObjects, ListObjectsV2.
//!
//! Keys are ordered by their UTF-8 bytes. A page goes only as far as all partitions have been read. After a long scan over hidden keys it
//! ends early, possibly empty, and the next page continues there. A token holds only a key and how to continue from it.
//!
//! Always holds: only the root of the bucket's account reads or chooses a position that is no entry. Such a position names a deleted key,
//! or lies inside a common prefix, where a choice of positions would find the keys by bisection. Other callers get it sealed. The root
//! keeps the plain form because older releases know no other, and serve no other caller.

use super::listed_metadata::{ListedKey, ListedMetadata};
use super::{Operations, etag, partition_deadline, signed, timestamp};
use crate::body::digest;
use crate::documents::xml_text;
use crate::error::details::invalid_argument;
use access::Acl;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use keys::object_keys::StoreKey;
use metadata::{BucketRef, ListEntry, ListPage, ListQuery};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::limits::{KEY_BYTES_MAX, LIST_KEYS_MAX};
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

/// First byte of a continuation token: go on behind this entry,
const BEHIND_ENTRY: u8 = 1;
/// or behind this key, up to which there is no entry,
const BEHIND_KEY: u8 = 2;
/// or behind such a key that is sealed.
const BEHIND_SEALED_KEY: u8 = 3;
/// What `encoding-type=url` leaves as it is.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// The token that continues after the entry `key`.
pub(super) fn token(key: &str) -> String {
    token_of(BEHIND_ENTRY, key.as_bytes())
}

/// The entry that a token continues after.
pub(super) fn token_key(token: Option<&str>) -> S3Result<Option<String>> {
    token
        .map(|token| decoded(token).filter(|(kind, _)| *kind == BEHIND_ENTRY).map(|(_, key)| key).ok_or_else(|| no_token(token)))
        .transpose()
}

fn token_of(kind: u8, position: &[u8]) -> String {
    let mut bytes = vec![kind];
    bytes.extend_from_slice(position);
    URL_SAFE_NO_PAD.encode(bytes)
}

fn decoded(token: &str) -> Option<(u8, String)> {
    let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
    let (kind, key) = bytes.split_first()?;
    let key = String::from_utf8(key.to_vec()).ok().filter(|key| key.len() <= KEY_BYTES_MAX)?;
    Some((*kind, key))
}

fn no_token(text: &str) -> S3Error {
    invalid_argument("continuation-token", text, "The continuation token provided is incorrect")
}

/// Where a listing goes on.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Continuation {
    /// After the last entry shown, or the one that the client gives. If that is inside a common prefix, the rest of the prefix is skipped.
    Entry(String),
    /// After this key, up to which there is no further entry. If it is inside a common prefix, later keys may still yield that prefix.
    Key(String),
    /// A [`Continuation::Key`] that the caller can neither read nor make.
    Sealed(Vec<u8>),
}

impl Continuation {
    fn token(&self) -> String {
        match self {
            Continuation::Entry(entry) => token_of(BEHIND_ENTRY, entry.as_bytes()),
            Continuation::Key(key) => token_of(BEHIND_KEY, key.as_bytes()),
            Continuation::Sealed(sealed) => token_of(BEHIND_SEALED_KEY, sealed),
        }
    }

    fn of_token(token: &str) -> S3Result<Continuation> {
        match decoded(token) {
            Some((BEHIND_ENTRY, entry)) => Ok(Continuation::Entry(entry)),
            Some((BEHIND_KEY, key)) => Ok(Continuation::Key(key)),
            _ => Continuation::of_sealed(token).ok_or_else(|| no_token(token)),
        }
    }

    /// A sealed position is one text as token and as marker. It is too long for a key.
    fn of_sealed(text: &str) -> Option<Continuation> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let sealed = bytes.strip_prefix(&[BEHIND_SEALED_KEY]).filter(|sealed| sealed.len() > KEY_BYTES_MAX)?;
        Some(Continuation::Sealed(sealed.to_vec()))
    }

    /// As a marker of ListObjects version 1, where a marker means an entry. A position inside a common prefix is not an entry. It is
    /// written as a text too long for a key: the key, dots, and its length in the last [`DIGITS`] bytes.
    fn marker(&self, prefix: &str, delimiter: Option<&str>) -> String {
        match self {
            Continuation::Key(key) if is_rolled_up(key, prefix, delimiter) => {
                let dots = KEY_BYTES_MAX + 1 - key.len();
                format!("{key}{}{:0DIGITS$}", ".".repeat(dots), key.len())
            }
            Continuation::Entry(name) | Continuation::Key(name) => name.clone(),
            Continuation::Sealed(_) => self.token(),
        }
    }

    fn of_marker(marker: String) -> Continuation {
        match key_of_marker(&marker) {
            Some(key) => Continuation::Key(key.to_string()),
            None => Continuation::of_sealed(&marker).unwrap_or(Continuation::Entry(marker)),
        }
    }
}

/// What all pages of one listing share. A sealed position is valid for no other.
#[derive(Clone, Copy)]
struct Listing<'a> {
    bucket: &'a str,
    prefix: &'a str,
    delimiter: Option<&'a str>,
}

/// Fills a key to the greatest length, so that a sealed one does not tell its own. UTF-8 never has this byte.
const PADDING: u8 = 0xff;

impl<'a> Listing<'a> {
    /// `next` as the caller may see it.
    fn conceal(self, store_key: &StoreKey, next: Continuation, is_root: bool) -> Continuation {
        match next {
            Continuation::Key(key) if !is_root => {
                let mut text = key.into_bytes();
                text.resize(text.len().max(KEY_BYTES_MAX), PADDING);
                Continuation::Sealed(store_key.seal(&self.fields(), text))
            }
            other => other,
        }
    }

    /// The query of the page that begins at `begin`, if the caller may begin there.
    fn query(self, store_key: &StoreKey, begin: Option<Continuation>, is_root: bool, max: u32) -> S3Result<ListQuery> {
        let foreign =
            || s3_error!(InvalidArgument, "The continuation token or marker does not belong to this listing. Start the listing again.");
        let (after, passed) = match begin {
            Some(Continuation::Entry(entry)) => (Some(entry), None),
            Some(Continuation::Key(key)) if is_root => (None, Some(key)),
            Some(Continuation::Key(_)) => return Err(foreign()),
            Some(Continuation::Sealed(sealed)) => {
                let mut text = store_key.unseal(&self.fields(), &sealed).map_err(|_| foreign())?;
                text.retain(|byte| *byte != PADDING);
                (None, Some(String::from_utf8(text).map_err(|_| foreign())?))
            }
            None => (None, None),
        };
        Ok(ListQuery { prefix: self.prefix.to_string(), delimiter: self.delimiter.map(str::to_string), after, max, passed })
    }

    fn fields(self) -> [&'a [u8]; 4] {
        ["listing", self.bucket, self.prefix, self.delimiter.unwrap_or_default()].map(str::as_bytes)
    }
}

/// Digits of the length of a key in a marker.
const DIGITS: usize = 4;

/// The key of a marker that is no entry.
fn key_of_marker(marker: &str) -> Option<&str> {
    if marker.len() != KEY_BYTES_MAX + 1 + DIGITS {
        return None;
    }
    let (padded, length) = marker.split_at_checked(KEY_BYTES_MAX + 1)?;
    let (key, dots) = padded.split_at_checked(length.parse().ok()?)?;
    (!dots.is_empty() && dots.bytes().all(|byte| byte == b'.')).then_some(key)
}

/// Whether a key of the listing is shown as a common prefix.
fn is_rolled_up(key: &str, prefix: &str, delimiter: Option<&str>) -> bool {
    delimiter.is_some_and(|delimiter| key.strip_prefix(prefix).is_some_and(|rest| rest.contains(delimiter)))
}

/// Most entries of one page: what was asked for, at most a thousand.
pub(super) fn page_size(asked: Option<i32>, name: &str) -> S3Result<u32> {
    let most = u32::try_from(LIST_KEYS_MAX).unwrap_or(u32::MAX);
    let Some(asked) = asked else { return Ok(most) };
    let message = || format!("Argument {name} must be an integer between 0 and 2147483647");
    let asked = u32::try_from(asked).map_err(|_| invalid_argument(name, &asked.to_string(), message()))?;
    Ok(asked.min(most))
}

/// Whether names are to be percent-encoded.
pub(super) fn escaping(encoding: Option<&EncodingType>) -> S3Result<bool> {
    match encoding.map(EncodingType::as_str) {
        None => Ok(false),
        Some(EncodingType::URL) => Ok(true),
        Some(other) => Err(invalid_argument("encoding-type", other, "Invalid Encoding Method specified in Request")),
    }
}

/// A name as the answer shows it.
pub(super) fn shown(name: &str, escape: bool) -> String {
    if escape { utf8_percent_encode(name, ESCAPED).to_string() } else { xml_text::fit(name) }
}

/// A prefix that no key can have lists nothing.
pub(super) fn possible_prefix(prefix: &str) -> bool {
    prefix.len() <= KEY_BYTES_MAX
}

/// A page as both versions of the listing show it.
struct Page {
    contents: Vec<Object>,
    prefixes: Vec<CommonPrefix>,
    /// Where to go on, if it is truncated.
    next: Option<Continuation>,
    metadata: Option<ListedMetadata>,
}

impl Operations {
    pub(super) async fn list_objects(&self, req: S3Request<ListObjectsInput>) -> S3Result<S3Response<ListObjectsOutput>> {
        let input = req.input;
        let escape = escaping(input.encoding_type.as_ref())?;
        let max = page_size(input.max_keys, "max-keys")?;
        let prefix = input.prefix.unwrap_or_default();
        let delimiter = input.delimiter.filter(|delimiter| !delimiter.is_empty());
        let marker = input.marker.unwrap_or_default();
        let begin = Some(marker.clone()).filter(|marker| !marker.is_empty()).map(Continuation::of_marker);
        let listing = Listing { bucket: &input.bucket, prefix: &prefix, delimiter: delimiter.as_deref() };
        let mut page = self.page(listing, begin, max, escape, true).await?;
        if input.optional_object_attributes.is_none() {
            page.contents.iter_mut().for_each(|entry| entry.restore_status = None);
        }
        // Without a delimiter the last key, if there is one, is the marker, and S3 does not repeat it.
        let told = delimiter.is_some() || page.contents.is_empty();
        let next = page.next.as_ref().filter(|_| told).map(|next| next.marker(&prefix, delimiter.as_deref()));
        Ok(S3Response::new(ListObjectsOutput {
            name: Some(input.bucket),
            prefix: Some(shown(&prefix, escape)),
            marker: Some(shown(&marker, escape)),
            max_keys: Some(i32::try_from(max).unwrap_or(i32::MAX)),
            is_truncated: Some(page.next.is_some()),
            contents: Some(page.contents),
            common_prefixes: Some(page.prefixes),
            delimiter: delimiter.map(|delimiter| shown(&delimiter, escape)),
            next_marker: next.map(|next| shown(&next, escape)),
            encoding_type: input.encoding_type,
            ..ListObjectsOutput::default()
        }))
    }

    pub(super) async fn list_objects_v2(&self, req: S3Request<ListObjectsV2Input>) -> S3Result<S3Response<ListObjectsV2Output>> {
        let input = req.input;
        let escape = escaping(input.encoding_type.as_ref())?;
        let max = page_size(input.max_keys, "max-keys")?;
        let prefix = input.prefix.unwrap_or_default();
        let delimiter = input.delimiter.filter(|delimiter| !delimiter.is_empty());
        // A token outweighs where the listing once started.
        let begin = match input.continuation_token.as_deref() {
            Some(token) => Some(Continuation::of_token(token)?),
            None => input.start_after.clone().filter(|start| !start.is_empty()).map(Continuation::Entry),
        };
        let listing = Listing { bucket: &input.bucket, prefix: &prefix, delimiter: delimiter.as_deref() };
        let mut page = self.page(listing, begin, max, escape, input.fetch_owner == Some(true)).await?;
        if input.optional_object_attributes.is_none() {
            page.contents.iter_mut().for_each(|entry| entry.restore_status = None);
        }
        let mut response = S3Response::new(ListObjectsV2Output {
            name: Some(input.bucket),
            prefix: Some(shown(&prefix, escape)),
            max_keys: Some(i32::try_from(max).unwrap_or(i32::MAX)),
            key_count: Some(i32::try_from(page.contents.len() + page.prefixes.len()).unwrap_or(i32::MAX)),
            continuation_token: input.continuation_token,
            is_truncated: Some(page.next.is_some()),
            next_continuation_token: page.next.as_ref().map(Continuation::token),
            contents: Some(page.contents),
            common_prefixes: Some(page.prefixes),
            delimiter: delimiter.map(|delimiter| shown(&delimiter, escape)),
            encoding_type: input.encoding_type,
            start_after: input.start_after.map(|start| shown(&start, escape)),
            ..ListObjectsV2Output::default()
        });
        if let Some(metadata) = page.metadata {
            response.extensions.insert(metadata);
        }
        Ok(response)
    }

    async fn page(&self, listing: Listing<'_>, begin: Option<Continuation>, max: u32, escape: bool, owner: bool) -> S3Result<Page> {
        let deadline = partition_deadline();
        let view = self.bucket_access(listing.bucket, deadline).await?;
        if matches!(begin, Some(Continuation::Key(_))) {
            // The next incarnation may be another account's.
            self.permit.rely_on(&view);
        }
        let query = listing.query(&self.store_key, begin, self.permit.is_root_of(view.owner()), max)?;
        let metadata = &self.cluster.metadata;
        // Even a page of nothing must prove that the bucket exists.
        let nothing = query.max == 0 || !possible_prefix(&query.prefix);
        let asked = if nothing { ListQuery { max: 1, ..ListQuery::default() } } else { query };
        let list = |bucket: BucketRef| {
            let asked = asked.clone();
            async move { metadata.list(&bucket, asked, deadline).await }
        };
        let (view, page) = self.in_view(listing.bucket, deadline, list).await?;
        let owners = if owner { self.listed_owners().await? } else { None };
        let owner = |acl: &Acl| owners.as_ref().map(|owners| owners.of_object(&view, acl));
        let page = if nothing { ListPage::default() } else { page };
        let keys = self.permit.lists_metadata().then(|| page.entries.iter().filter_map(listed_key).collect());
        let mut page = show(page, escape, owner);
        if let Some(keys) = keys {
            page.metadata = Some(self.fetch_listed_metadata(&view, keys).await?);
        }
        let next = page.next.map(|next| listing.conceal(&self.store_key, next, self.permit.is_root_of(view.owner())));
        Ok(Page { next, ..page })
    }
}

fn listed_key(entry: &ListEntry) -> Option<ListedKey> {
    match entry {
        ListEntry::Object { key, .. } => Some(ListedKey { key: key.clone(), version: None }),
        ListEntry::Prefix(_) => None,
    }
}

fn show(page: ListPage, escape: bool, owner: impl Fn(&Acl) -> Option<Owner>) -> Page {
    let last = page.entries.last().map(|entry| match entry {
        ListEntry::Object { key, .. } => key.clone(),
        ListEntry::Prefix(prefix) => prefix.clone(),
    });
    let next = last.map(Continuation::Entry).or(page.passed.map(Continuation::Key)).filter(|_| page.truncated);
    let mut contents = Vec::new();
    let mut prefixes = Vec::new();
    for entry in page.entries {
        match entry {
            ListEntry::Prefix(prefix) => prefixes.push(CommonPrefix { prefix: Some(shown(&prefix, escape)) }),
            ListEntry::Object { key, bytes, etag: tag, modified_ms, checksum, extra } => contents.push(Object {
                key: Some(shown(&key, escape)),
                size: Some(signed(bytes)),
                e_tag: Some(etag(&tag)),
                last_modified: Some(timestamp(modified_ms)),
                checksum_algorithm: checksum.map(|(kind, _)| vec![ChecksumAlgorithm::from_static(digest::name(kind))]),
                checksum_type: checksum.map(|(_, composite)| digest::checksum_type(composite)),
                owner: owner(&extra.acl),
                storage_class: Some(ObjectStorageClass::from_static(extra.class.as_str())),
                restore_status: super::class::restore_status(&extra),
            }),
        }
    }
    Page { contents, prefixes, next, metadata: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keys::secret_keys::SecretKeys;
    use quickcheck::quickcheck;

    const HOME: Listing<'static> = Listing { bucket: "bucket", prefix: "home/", delimiter: Some("/") };

    fn store_key(secret: &[u8]) -> StoreKey {
        StoreKey::new(&SecretKeys::new(&runtime::rpc::Secret(secret.into()), protocol::ClusterId(7)))
    }

    fn sealed(key: &str) -> Continuation {
        HOME.conceal(&store_key(b"secret"), Continuation::Key(key.into()), false)
    }

    #[test]
    fn only_the_root_reads_a_position_that_is_no_entry() {
        let store_key = store_key(b"secret");
        for key in ["home/bob/diary".to_owned(), format!("home/bob/diary{}", "é".repeat(505))] {
            let (token, marker) = (sealed(&key).token(), sealed(&key).marker("home/", Some("/")));
            assert_eq!((&token, token.len()), (&marker, 1410), "the same each time, and of one length");
            assert!(!URL_SAFE_NO_PAD.decode(&token).unwrap().windows(5).any(|bytes| bytes == b"diary"));
            for begin in [Continuation::of_token(&token).unwrap(), Continuation::of_marker(marker)] {
                let query = HOME.query(&store_key, Some(begin), false, 10).unwrap();
                assert_eq!((query.after, query.passed.as_ref()), (None, Some(&key)));
            }
        }
        assert_eq!(HOME.conceal(&store_key, Continuation::Key("k".into()), true).token(), "Ams", "as older releases read it");
        assert_eq!(HOME.conceal(&store_key, Continuation::Entry("k".into()), false).token(), "AWs");
    }

    #[test]
    fn a_sealed_position_is_valid_only_unchanged_and_in_its_listing() {
        let is_taken = |listing: Listing<'_>, secret: &[u8], begin| listing.query(&store_key(secret), Some(begin), false, 10).is_ok();
        let begin = sealed("home/bob/diary");
        assert!(is_taken(HOME, b"secret", begin.clone()) && !is_taken(HOME, b"other", begin.clone()));
        for other in [Listing { bucket: "other", ..HOME }, Listing { prefix: "", ..HOME }, Listing { delimiter: None, ..HOME }] {
            assert!(!is_taken(other, b"secret", begin.clone()));
        }
        let Continuation::Sealed(bytes) = begin else { panic!("not sealed") };
        for at in [0, 16, 25, bytes.len() - 1] {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(!is_taken(HOME, b"secret", Continuation::Sealed(changed)));
            assert!(!is_taken(HOME, b"secret", Continuation::Sealed(bytes[..at].to_vec())));
        }
    }

    #[test]
    fn a_page_has_at_most_a_thousand_entries_and_no_less_than_none() {
        assert_eq!(page_size(None, "max-keys").unwrap(), 1000);
        assert_eq!(page_size(Some(0), "max-keys").unwrap(), 0);
        assert_eq!(page_size(Some(1_000_000), "max-keys").unwrap(), 1000);
        assert!(page_size(Some(-1), "max-keys").is_err());
    }

    #[test]
    fn names_are_escaped_as_clients_unescape_them() {
        assert_eq!(shown("a/b c+d&é", true), "a/b%20c%2Bd%26%C3%A9");
        assert_eq!(shown("a/b c+d", false), "a/b c+d");
    }

    #[test]
    fn a_token_that_we_did_not_make_is_refused() {
        for text in ["", "!", "AA", "not a token"] {
            assert!(token_key(Some(text)).is_err(), "{text}");
            assert!(Continuation::of_token(text).is_err(), "{text}");
        }
        assert!(token_key(Some(&Continuation::Key("k".into()).token())).is_err(), "of objects, not of buckets");
    }

    #[test]
    fn a_page_without_entries_says_where_to_go_on() {
        let page = |passed: Option<&str>| {
            let page = ListPage { truncated: passed.is_some(), passed: passed.map(str::to_string), ..ListPage::default() };
            show(page, false, |_| None).next
        };
        assert_eq!(page(None), None);
        let next = page(Some("deep/0700")).unwrap();
        assert_eq!(next.marker("", None), "deep/0700", "without a delimiter any key is a marker");
        assert_eq!(next.marker("deep/", Some("/")), "deep/0700");
        let query = |begin: Continuation| Listing { prefix: "", ..HOME }.query(&store_key(b"secret"), Some(begin), true, 10).unwrap();
        // A marker within a common prefix cuts off the rest of it; this one must not.
        for begin in [Continuation::of_marker(next.marker("", Some("/"))), Continuation::of_token(&next.token()).unwrap()] {
            assert_eq!((query(begin.clone()).after, query(begin).passed.as_deref()), (None, Some("deep/0700")));
        }
        assert_eq!(query(Continuation::of_marker("deep/0700".into())).after.as_deref(), Some("deep/0700"));
    }

    #[test]
    fn keys_and_prefixes_are_shown_apart_and_the_last_of_both_is_known() {
        let object =
            ListEntry::Object { key: "a b".into(), bytes: 3, etag: "e".into(), modified_ms: 0, checksum: None, extra: Default::default() };
        let page = ListPage { entries: vec![object, ListEntry::Prefix("b/".into())], truncated: true, passed: None, read: 2 };
        let page = show(page, true, |_| None);
        assert_eq!(page.contents[0].key.as_deref(), Some("a%20b"));
        assert!(page.contents[0].owner.is_none());
        assert_eq!(page.prefixes[0].prefix.as_deref(), Some("b/"));
        assert_eq!(page.next, Some(Continuation::Entry("b/".into())));
    }

    quickcheck! {
        fn tokens_come_back(key: String) -> bool {
            key.len() > KEY_BYTES_MAX || token_key(Some(&token(&key))).unwrap() == Some(key)
        }

        fn any_token_or_marker_is_decoded_without_panic(text: String, length: u16) -> bool {
            let _ = (token_key(Some(&text)), Continuation::of_token(&text));
            let long = format!("{}{length:04}", text.repeat(KEY_BYTES_MAX + 1).chars().take(KEY_BYTES_MAX + 1).collect::<String>());
            let _ = (Continuation::of_marker(text), Continuation::of_marker(long));
            true
        }

        fn where_a_page_ended_comes_back(key: String, rolled: bool) -> bool {
            let key: String = key.chars().take(100).collect();
            let next = if rolled { Continuation::Key(format!("{key}/")) } else { Continuation::Entry(key) };
            Continuation::of_token(&next.token()).unwrap() == next && Continuation::of_marker(next.marker("", Some("/"))) == next
        }

        fn escaped_names_come_back(name: String) -> bool {
            percent_encoding::percent_decode_str(&shown(&name, true)).decode_utf8().unwrap() == name
        }
    }
}
