//! Every way to make a version, each with any encryption and lock: PUT, a form, a copy, an upload in parts. Also tags and ACLs.

use super::ask::{Answer, INVALID_REQUEST, NO_CONTENT, OK, Verdict, date_text, with_bytes, with_document};
use super::forms::{Form, SOURCE_SSE, SSE, Wish};
use super::locks::Lock;
use super::{Guarded, Object, Place, REGION, Version, Versioning, WITHOUT_ACLS};
use crate::s3::{Auth, Request, complete_upload, iso_date, part_bytes_min};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use md5::{Digest, Md5};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Plain bytes of one encrypted chunk.
pub(super) const CHUNK: usize = 65_520;
const SMALL: [usize; 6] = [0, 1, 17, 500, 513, 5000];
const LARGE: [usize; 6] = [CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, 2 * CHUNK + 7, 4 * CHUNK + 1];
const PUT: &str = "ObjectCreated:Put";
const POSTED: &str = "ObjectCreated:Post";
const COPIED: &str = "ObjectCreated:Copy";
const COMPLETED: &str = "ObjectCreated:CompleteMultipartUpload";

/// An upload that has all its parts.
pub(super) struct OpenUpload {
    pub place: Place,
    pub form: Form,
    id: String,
    lock: Lock,
    /// Number, ETag and bytes.
    parts: Vec<(u16, String, Bytes)>,
}

/// What a write asks for.
struct Write {
    place: Place,
    wish: Wish,
    lock: Lock,
}

/// The source of a copy.
struct CopySource {
    place: Place,
    named: Option<String>,
    object: Object,
}

impl Guarded {
    pub(super) async fn write(&mut self) {
        let bucket = self.pick(&[0, 0, 1, 2]);
        let known = self.any_version(|of, _| of == bucket).filter(|_| self.draws.once_in(2));
        let place = known.map_or_else(|| self.new_place(bucket), |(place, ..)| place);
        let asks_lock = self.buckets[bucket].lock.is_some() || self.draws.once_in(8);
        let write = Write { place, wish: self.draw_wish(), lock: if asks_lock { self.draw_lock() } else { Lock::default() } };
        match self.draws.below(12) {
            0..5 => self.put(write).await,
            5..8 => self.copy(write).await,
            8..11 => self.upload(write).await,
            _ => self.post(write.place).await,
        }
    }

    /// A write to a new key that asks for nothing, and so shows what its partition knows of the bucket.
    pub(super) async fn put_by_default(&mut self, bucket: usize) {
        let place = self.new_place(bucket);
        self.put(Write { place, wish: Wish::Nothing, lock: Lock::default() }).await;
    }

    fn draw_body(&mut self) -> Bytes {
        let bytes = if self.draws.once_in(7) { self.pick(&LARGE) } else { self.pick(&SMALL) };
        self.body_of(bytes)
    }

    fn body_of(&mut self, bytes: usize) -> Bytes {
        let mut body: Vec<u8> = (0..bytes.div_ceil(8)).flat_map(|_| self.draws.number().to_le_bytes()).collect();
        body.truncate(bytes);
        body.into()
    }

    /// Sends the request that fixes a write's encryption. `None`: it made nothing that the model knows.
    async fn begin_write(&mut self, write: &Write, request: Request, verdict: Verdict, event: &str) -> Option<(Answer, Form)> {
        let request = write.lock.asking(write.wish.asking(request));
        let lacks_lock = write.lock != Lock::default() && self.buckets[write.place.bucket].lock.is_none();
        let (possible, verdict) = (self.possible_forms(write.place.bucket, write.wish), if lacks_lock { INVALID_REQUEST } else { verdict });
        let answer = self.ask(&request).await;
        let may_be_stale = possible[0] != Form::Plain && possible.contains(&Form::Plain);
        if (may_be_stale && answer.is_trouble()) || !self.is(&answer, verdict) {
            self.allow_other_lines(&answer);
            self.doubt(&write.place, event);
            return None;
        }
        if verdict.0 >= 300 {
            self.allow_other_lines(&answer);
            return None;
        }
        let form = self.told_form(&request, &answer, &possible);
        Some((answer, form))
    }

    /// `answer` made a version. Its ETag is `md5` where the form shows that, and otherwise never.
    async fn made(&mut self, answer: &Answer, place: &Place, event: &'static str, mut object: Object, md5: String) {
        let what = format!("whether the ETag {} of {:?} is {md5}", object.etag, object.form);
        self.same(answer, &what, object.etag == md5, object.form.shows_md5());
        object.lock = self.with_default(place.bucket, object.lock, answer);
        let id = self.add(place, answer.header("x-amz-version-id"), Some(object));
        self.expect_event(answer, place, event, &id);
        self.read_back(place, &id).await;
    }

    /// [`Guarded::made`] for a version without parts.
    async fn made_whole(&mut self, (answer, form): (Answer, Form), write: Write, event: &'static str, body: Bytes) {
        let etag = if event == COPIED { answer.xml().text_of("ETag").to_owned() } else { answer.header("etag").to_owned() };
        let md5 = hex::encode(Md5::digest(&body));
        let object = Object { body, etag: etag.replace('"', ""), parts: Vec::new(), form, lock: write.lock };
        self.made(&answer, &write.place, event, object, md5).await;
    }

    async fn put(&mut self, write: Write) {
        let body = self.draw_body();
        let (mut request, mut verdict) = (with_bytes(self.request("PUT", &write.place), body.clone()), OK);
        if self.draws.once_in(6) {
            request = request.header("if-none-match", "*");
            if self.versions(&write.place).last().is_some_and(|version| version.object.is_some()) {
                verdict = (412, "PreconditionFailed");
            }
        }
        if let Some(begun) = self.begin_write(&write, request, verdict, PUT).await {
            self.made_whole(begun, write, PUT, body).await;
        }
    }

    /// A browser's form, signed by the member.
    async fn post(&mut self, place: Place) {
        let (bucket, body, member) = (self.buckets[place.bucket].name, self.draw_body(), self.stage.callers.member.clone());
        let now_ms = runtime::time::wall_ms() / 1000 * 1000;
        let date = iso_date(now_ms).replace(['-', ':'], "");
        let scope = format!("{}/{REGION}/s3/aws4_request", &date[..8]);
        let credential = format!("{}/{scope}", member.access_key);
        let signed =
            [("key", &*place.key), ("x-amz-algorithm", "AWS4-HMAC-SHA256"), ("x-amz-credential", &credential), ("x-amz-date", &date)];
        let conditions: Vec<_> =
            signed.iter().chain(&[("bucket", bucket)]).map(|(name, value)| serde_json::json!({ *name: value })).collect();
        let policy = serde_json::json!({ "expiration": date_text(now_ms + 3_600_000), "conditions": conditions });
        let policy = STANDARD.encode(policy.to_string());
        let first = format!("AWS4{}", member.secret_key).into_bytes();
        let signature = hex::encode(scope.split('/').chain([&*policy]).fold(first, |key, text| mac(&key, text)));
        let field = |name: &str| format!("--border\r\nContent-Disposition: form-data; name=\"{name}\"");
        let fields = signed.into_iter().chain([("policy", &*policy), ("x-amz-signature", &*signature)]);
        let head: String = fields.map(|(name, value)| format!("{}\r\n\r\n{value}\r\n", field(name))).collect();
        let head = format!("{head}{}; filename=\"file\"\r\n\r\n", field("file"));
        let request = Request::bucket("POST", bucket)
            .auth(Auth::Anonymous)
            .header("content-type", "multipart/form-data; boundary=border")
            .source([head.as_bytes(), &body, b"\r\n--border--\r\n"].concat());
        let write = Write { place, wish: Wish::Nothing, lock: Lock::default() };
        if let Some(begun) = self.begin_write(&write, request, NO_CONTENT, POSTED).await {
            self.made_whole(begun, write, POSTED, body).await;
        }
    }

    fn draw_source(&mut self) -> Option<CopySource> {
        let (place, Version { id, object }, is_current) = self.any_version(|_, version| version.object.is_some())?;
        let is_named = !is_current || (self.buckets[place.bucket].versioning == Versioning::Enabled && self.draws.once_in(2));
        Some(CopySource { place, named: is_named.then_some(id), object: object? })
    }

    fn copying(&self, request: Request, source: &CopySource) -> Request {
        let (bucket, key) = (self.buckets[source.place.bucket].name, utf8_percent_encode(&source.place.key, NON_ALPHANUMERIC));
        let version = source.named.as_ref().map(|id| format!("?versionId={id}")).unwrap_or_default();
        source.object.form.opening(request, SOURCE_SSE).header("x-amz-copy-source", format!("{bucket}/{key}{version}"))
    }

    /// A copy has neither the encryption nor the lock of its source.
    async fn copy(&mut self, mut write: Write) {
        let Some(source) = self.draw_source() else { return };
        // A copy onto itself is allowed if it encrypts, or takes a customer's key away.
        let may_stay = write.wish != Wish::Nothing || matches!(source.object.form, Form::Customer(_));
        if may_stay && write.place.bucket == source.place.bucket && self.draws.once_in(2) {
            write.place = source.place.clone();
        }
        // Whether such an object keeps its parts depends on its size and the store's level, which this model does not follow.
        let is_onto_itself = write.place.bucket == source.place.bucket && write.place.key == source.place.key;
        if is_onto_itself && !may_stay && !source.object.parts.is_empty() {
            return;
        }
        let mut request = self.copying(self.request("PUT", &write.place), &source);
        if !may_stay {
            request = request.header("x-amz-metadata-directive", "REPLACE");
        }
        if let Some(begun) = self.begin_write(&write, request, OK, COPIED).await {
            self.note_other_key(&begun.0, "REST.COPY.OBJECT_GET", &source.place, source.named.as_deref(), OK);
            self.made_whole(begun, write, COPIED, source.object.body).await;
        }
    }

    /// Some uploads stay open while settings change and keys are rotated.
    async fn upload(&mut self, write: Write) {
        let request = self.request("POST", &write.place).query("uploads", "");
        let Some((answer, form)) = self.begin_write(&write, request, OK, "").await else { return };
        let id = answer.xml().text_of("UploadId").to_owned();
        let mut upload = OpenUpload { place: write.place, form, id, lock: write.lock, parts: Vec::new() };
        // Two parts only where the simulation makes them small.
        let first_bytes = usize::try_from(part_bytes_min()).ok().filter(|bytes| *bytes < 1 << 20 && self.draws.once_in(3));
        let last_number = self.pick(&[2, 7]);
        for (number, bytes) in first_bytes.map(|bytes| (1, Some(bytes))).into_iter().chain([(last_number, None)]) {
            match self.put_part(&upload, write.wish, number, bytes).await {
                Some(part) => upload.parts.push(part),
                None => return self.doubt(&upload.place, ""),
            }
        }
        if self.draws.once_in(3) && !self.refuses_other_key(&upload).await {
            return self.doubt(&upload.place, "");
        }
        if self.draws.once_in(2) { self.uploads.push(upload) } else { self.complete(upload).await }
    }

    fn part_request(&self, upload: &OpenUpload, number: u16) -> Request {
        self.request("PUT", &upload.place).query("uploadId", &*upload.id).query("partNumber", number.to_string())
    }

    /// A part of `bytes`, or of any length and perhaps copied. Some clients repeat the headers of the upload.
    async fn put_part(&mut self, upload: &OpenUpload, wish: Wish, number: u16, bytes: Option<usize>) -> Option<(u16, String, Bytes)> {
        let mut request = upload.form.opening(self.part_request(upload, number), SSE);
        match wish {
            _ if self.draws.once_in(2) => {}
            Wish::Kms { id, has_context, .. } => request = Wish::Kms { id, has_context, bucket_key: None }.asking(request),
            Wish::S3 => request = wish.asking(request),
            _ => {}
        }
        let source = self.draw_source().filter(|source| bytes.is_none() && !source.object.body.is_empty() && self.draws.once_in(2));
        let (request, body) = match (&source, bytes) {
            (Some(source), _) => {
                let range = self.draw_range(source.object.body.len());
                let request =
                    self.copying(request, source).header("x-amz-copy-source-range", format!("bytes={}-{}", range.start, range.end - 1));
                (request, source.object.body.slice(range))
            }
            (None, bytes) => {
                let body = if let Some(bytes) = bytes { self.body_of(bytes) } else { self.draw_body() };
                (request.source(body.clone()), body)
            }
        };
        let answer = self.ask(&request).await;
        if !self.is(&answer, OK) {
            self.allow_other_lines(&answer);
            return None;
        }
        self.told_form(&request, &answer, &[upload.form]);
        let etag = if source.is_some() { answer.xml().text_of("ETag").to_owned() } else { answer.header("etag").to_owned() };
        self.same(&answer, "whether the ETag is the MD5", etag.contains(&hex::encode(Md5::digest(&body))), upload.form.shows_md5());
        if let Some(source) = source {
            self.note_other_key(&answer, "REST.COPY.OBJECT_GET", &source.place, source.named.as_deref(), OK);
        }
        Some((number, etag, body))
    }

    /// A part, ListParts or Complete with another encryption than the upload's is refused. Returns whether it was.
    async fn refuses_other_key(&mut self, upload: &OpenUpload) -> bool {
        let kms = |id| Wish::Kms { id, has_context: false, bucket_key: None };
        let wish = match upload.form {
            Form::Plain => self.pick(&[Wish::S3, kms(("", "s3")), Wish::Customer(1)]),
            Form::S3 => self.pick(&[kms(("", "s3")), Wish::Customer(1)]),
            Form::Kms { .. } => self.pick(&[Wish::S3, kms(("another", "")), Wish::Customer(1)]),
            Form::Customer(_) => self.pick(&[Wish::Nothing, Wish::S3, Wish::Customer(9)]),
        };
        let request = match self.draws.below(4) {
            0 if wish != Wish::Nothing => self.request("GET", &upload.place).query("uploadId", &*upload.id),
            1 if wish != Wish::Nothing => self.completion(upload),
            _ => self.part_request(upload, 1).source("x"),
        };
        let answer = self.ask(&wish.asking(request)).await;
        self.is(&answer, INVALID_REQUEST)
    }

    fn completion(&self, upload: &OpenUpload) -> Request {
        let named: Vec<(u16, String)> = upload.parts.iter().map(|(number, etag, _)| (*number, etag.clone())).collect();
        self.request("POST", &upload.place).query("uploadId", &*upload.id).source(complete_upload(&named))
    }

    pub(super) async fn complete_any(&mut self) {
        if !self.uploads.is_empty() {
            let upload = self.uploads.swap_remove(self.draws.one_of(self.uploads.len()));
            self.complete(upload).await;
        }
    }

    /// The version has the upload's encryption, and the default retention of now. A repeat makes no event.
    async fn complete(&mut self, upload: OpenUpload) {
        let request = self.completion(&upload);
        let request = if self.draws.once_in(2) { upload.form.opening(request, SSE) } else { request };
        let answer = self.ask(&request).await;
        if !self.is(&answer, OK) {
            return self.doubt(&upload.place, COMPLETED);
        }
        let OpenUpload { place, form, lock, parts, .. } = upload;
        self.told_form(&request, &answer, &[form]);
        let bodies: Vec<Bytes> = parts.into_iter().map(|(_, _, body)| body).collect();
        let sums: Vec<u8> = bodies.iter().flat_map(Md5::digest).collect();
        let md5 = format!("{}-{}", hex::encode(Md5::digest(sums)), bodies.len());
        let (etag, parts) = (answer.xml().text_of("ETag").replace('"', ""), bodies.iter().map(Bytes::len).collect());
        self.made(&answer, &place, COMPLETED, Object { body: bodies.concat().into(), etag, parts, form, lock }, md5).await;
        if self.draws.once_in(3) {
            let again = self.ask(&request).await;
            if !self.is(&again, OK) {
                return self.doubt(&place, "");
            }
            self.told_form(&request, &again, &[form]);
        }
    }

    /// Tags and ACL change, and neither the lock nor the encryption.
    pub(super) async fn amend(&mut self) {
        let Some((place, version, is_current)) = self.any_version(|_, version| version.object.is_some()) else { return };
        let tags = format!("<Tagging><TagSet><Tag><Key>n</Key><Value>{}</Value></Tag></TagSet></Tagging>", self.draws.number());
        let request = self.request_of("PUT", &place, &version, is_current);
        let (request, verdict, event) = match self.draws.below(3) {
            0 => (Request { method: "DELETE".to_owned(), ..request }.query("tagging", ""), NO_CONTENT, "ObjectTagging:Delete"),
            1 if place.bucket != WITHOUT_ACLS => {
                let Some(request) = self.other_acl(request.query("acl", "")).await else { return };
                (request, OK, "ObjectAcl:Put")
            }
            _ => (with_document(request, "tagging", tags), OK, "ObjectTagging:Put"),
        };
        let answer = self.ask(&request).await;
        if !self.is(&answer, verdict) {
            return self.doubt(&place, event);
        }
        self.expect_event(&answer, &place, event, &version.id);
        self.read_back(&place, &version.id).await;
    }

    /// `request` with other grants than its version has. Setting the same ones is no change, and makes no event.
    async fn other_acl(&mut self, request: Request) -> Option<Request> {
        let answer = self.ask(&Request { method: "GET".to_owned(), ..request.clone() }).await;
        let root = self.is(&answer, OK).then(|| answer.xml())?;
        let owner = format!("id=\"{}\"", root.child("Owner")?.text_of("ID"));
        let has_read = root.child("AccessControlList")?.all("Grant").any(|grant| grant.text_of("Permission") == "READ");
        let request = request.header("x-amz-grant-full-control", &*owner);
        Some(request.header(if has_read { "x-amz-grant-read-acp" } else { "x-amz-grant-read" }, owner))
    }
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    let mut mac = Hmac::<sha2::Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().to_vec()
}
