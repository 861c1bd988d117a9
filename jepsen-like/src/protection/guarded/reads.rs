//! Reads of versions, with the right key and with wrong ones, and the listing of all versions.

use super::ask::{DENIED, INVALID_ARGUMENT, INVALID_REQUEST, OK};
use super::forms::{Form, SOURCE_SSE, SSE};
use super::writes::CHUNK;
use super::{Guarded, Object, Place, Version};
use crate::s3::{Auth, Checksum, Request};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::BTreeMap;
use std::ops::Range;

/// Id and ETag of versions, the oldest first. A delete marker has no ETag.
type Rows = Vec<(String, String)>;

impl Guarded {
    pub(super) async fn read_any(&mut self) {
        let Some((place, version, is_current)) = self.any_version(|_, version| version.object.is_some()) else { return };
        match self.draws.below(8) {
            0 | 1 => self.read_lock(&place, &version, is_current).await,
            2 | 3 => self.read_with_wrong_key(&place, &version, is_current).await,
            _ => self.read(&place, &version, is_current).await,
        }
    }

    /// Reads a version that has just changed.
    pub(super) async fn read_back(&mut self, place: &Place, id: &str) {
        let versions = self.versions(place);
        let is_current = versions.last().is_some_and(|version| version.id == id);
        if let Some(version) = versions.iter().find(|version| version.id == id).cloned() {
            self.read(place, &version, is_current).await;
        }
    }

    /// Some of `bytes`, which is not 0. Its ends often lie at the border of a chunk.
    pub(super) fn draw_range(&mut self, bytes: usize) -> Range<usize> {
        let mut ends = [0, 0].map(|_| {
            let near_border = (CHUNK * (1 + self.draws.one_of(bytes / CHUNK + 1)) + self.draws.one_of(3) - 1).min(bytes - 1);
            if self.draws.once_in(2) { near_border } else { self.draws.one_of(bytes) }
        });
        ends.sort_unstable();
        ends[0]..ends[1] + 1
    }

    /// GET or HEAD: all of it, a range or a part.
    async fn read(&mut self, place: &Place, version: &Version, is_current: bool) {
        let Some(Object { body, etag, parts, form, .. }) = &version.object else { return };
        let method = self.pick(&["GET", "GET", "GET", "HEAD"]);
        let mut request = form.opening(self.request_of(method, place, version, is_current), SSE);
        let (mut range, mut verdict) = (0..body.len(), OK);
        match self.draws.below(6) {
            0 | 1 if !body.is_empty() => {
                (range, verdict) = (self.draw_range(body.len()), (206, ""));
                request = request.header("range", format!("bytes={}-{}", range.start, range.end - 1));
            }
            2 | 3 if parts.last().is_some_and(|bytes| *bytes > 0) => {
                let at = self.draws.one_of(parts.len());
                let start: usize = parts[..at].iter().sum();
                (range, verdict) = (start..start + parts[at], (206, ""));
                request = request.query("partNumber", (at + 1).to_string());
            }
            4 => request = request.auth(Auth::Query { expires_s: 3600 }),
            _ => request = request.header("x-amz-checksum-mode", "ENABLED"),
        }
        let request = request.header("user-agent", "a \"guarded\" reader").header("referer", "http://pages.test/a?Signature=secret&b");
        let answer = self.ask(&request).await;
        if !self.is(&answer, verdict) {
            return;
        }
        self.note_object_bytes(&answer, body.len());
        self.told_form(&request, &answer, &[*form]);
        self.shows_lock(&answer, place, version);
        self.same(&answer, "the ETag", answer.header("etag").trim_matches('"'), etag);
        self.same(&answer, "the length", answer.header("content-length"), &range.len().to_string());
        for kind in Checksum::ALL.into_iter().filter(|kind| parts.is_empty() && answer.headers.contains_key(kind.header())) {
            self.same(&answer, kind.header(), answer.header(kind.header()), &kind.of(body));
        }
        if method == "GET" && answer.body != body[range.clone()] {
            self.violated("decrypts-as-written", format!("{}: bytes {range:?} of {form:?} differ", answer.asked));
        }
    }

    /// Nothing of a version is served with a wrong key, without its key, or with a key that it does not have.
    async fn read_with_wrong_key(&mut self, place: &Place, version: &Version, is_current: bool) {
        let Some(Object { form, .. }) = version.object else { return };
        let (shown, mut verdict) = match form {
            Form::Customer(_) => self.pick(&[(Form::Customer(9), DENIED), (Form::Plain, INVALID_REQUEST)]),
            _ => (Form::Customer(1), INVALID_REQUEST),
        };
        let request = self.request_of("GET", place, version, is_current);
        let request = match self.draws.below(6) {
            0 => shown.opening(Request { method: "HEAD".to_owned(), ..request }, SSE),
            1 => shown.opening(request, SSE).query("attributes", "").header("x-amz-object-attributes", "ETag,Checksum"),
            2 => {
                let (bucket, key) = (self.buckets[place.bucket].name, utf8_percent_encode(&place.key, NON_ALPHANUMERIC));
                let id = if is_current { String::new() } else { format!("?versionId={}", version.id) };
                shown
                    .opening(Request::object("PUT", bucket, "never"), SOURCE_SSE)
                    .header("x-amz-copy-source", format!("{bucket}/{key}{id}"))
            }
            3 => {
                // Its own key, but in the clear; or a header that only writes have.
                verdict = INVALID_ARGUMENT;
                let mut request = form.opening(request, SSE);
                request.headers.retain(|(name, _)| name != "x-forwarded-proto");
                if matches!(form, Form::Customer(_)) { request } else { request.header(SSE, "AES256") }
            }
            _ => shown.opening(request, SSE),
        };
        let answer = self.ask(&request).await;
        self.allow_other_lines(&answer);
        self.is(&answer, verdict);
    }

    /// The versions that a bucket lists, by key. `None` without an answer.
    pub(super) async fn listed(&mut self, bucket: &str) -> Option<BTreeMap<String, Rows>> {
        let (mut all, mut marker) = (BTreeMap::<String, Rows>::new(), Vec::new());
        loop {
            let mut request = Request::bucket("GET", bucket).query("versions", "");
            request.query.append(&mut marker);
            let answer = self.demand(request, OK).await;
            let root = (answer.status == 200).then(|| answer.xml())?;
            for row in root.children.iter().filter(|row| matches!(&*row.name, "Version" | "DeleteMarker")) {
                let rows = all.entry(row.text_of("Key").to_owned()).or_default();
                rows.insert(0, (row.text_of("VersionId").to_owned(), row.text_of("ETag").replace('"', "")));
            }
            if root.text_of("IsTruncated") != "true" {
                return Some(all);
            }
            let next = [("key-marker", "NextKeyMarker"), ("version-id-marker", "NextVersionIdMarker")];
            marker.extend(next.map(|(name, told)| (name.to_owned(), root.text_of(told).to_owned())));
        }
    }

    /// The bucket lists the model's versions. A change in doubt that shows there must have its event.
    pub(super) async fn shows_versions(&mut self, bucket: usize) {
        let name = self.buckets[bucket].name;
        let Some(mut listed) = self.listed(name).await else { return };
        let rows = |versions: &[Version]| -> Rows {
            versions
                .iter()
                .map(|version| (version.id.clone(), version.object.as_ref().map(|it| it.etag.clone()).unwrap_or_default()))
                .collect()
        };
        let mut wrong = Vec::new();
        for (key, doubt) in &self.buckets[bucket].doubts {
            let has_happened = listed.remove(key).unwrap_or_default() != rows(&doubt.before);
            if has_happened && doubt.is_told {
                self.events.expect_one_more(name, key);
            }
        }
        for (key, versions) in &self.buckets[bucket].keys {
            let (got, expected) = (listed.remove(key).unwrap_or_default(), rows(versions));
            wrong.extend((got != expected).then(|| format!("{name} lists {got:?} of {key}, not {expected:?}")));
        }
        wrong.extend(listed.keys().map(|key| format!("{name} lists {key}, which no write made")));
        wrong.into_iter().for_each(|text| self.violated("guarded-answer", text));
    }
}
