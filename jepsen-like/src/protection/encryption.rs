//! Clients write, upload and copy objects in every form of encryption, and read them whole and in ranges. Each key is written once, so a
//! read has one right answer.

use super::customer_key::with_key;
use super::trial::{Answer, Trial, header, with_body};
use crate::s3::{Client, Error, Request, part_bytes_min};
use bytes::Bytes;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::ops::Range;
use std::time::Duration;

/// Stands every 32 bytes in all bodies of this workload, and so must stand on no drive.
pub const PLAIN_MARK: &[u8; 16] = b"never in clear: ";

const BUCKET: &str = "encrypted";
const DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
const SSE: &str = "x-amz-server-side-encryption";
const SOURCE_SSE: &str = "x-amz-copy-source-server-side-encryption";
/// Plain bytes of one encrypted chunk.
const CHUNK: usize = 65_520;
const SIZES: [usize; 8] = [0, 1, 500, 9000, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK + 7];
const WORKERS: usize = 3;
const PAUSE: Duration = Duration::from_millis(500);

/// Those of each worker.
pub(super) struct Objects([Vec<Object>; WORKERS]);

struct Object {
    key: String,
    form: Form,
    body: Bytes,
    /// Acknowledged, or seen.
    exists: bool,
}

#[derive(Clone, Copy, Debug)]
enum Form {
    ByDefault,
    Named(&'static str),
    /// With a key of this byte.
    Customer(u8),
}

const FORMS: [Form; 5] = [Form::ByDefault, Form::Named("AES256"), Form::Named("aws:kms"), Form::Customer(1), Form::Customer(2)];

impl Objects {
    pub(super) async fn begin(trial: &Trial) -> Result<Objects, Error> {
        trial.insist(&Request::bucket("PUT", BUCKET)).await?;
        trial.insist(&with_body(Request::bucket("PUT", BUCKET).query("encryption", ""), DEFAULT.to_owned())).await?;
        Ok(Objects(Default::default()))
    }

    pub(super) async fn work(&mut self, trial: &Trial, until: Instant) {
        let working = self.0.iter_mut().enumerate().map(|(worker, objects)| async move {
            let mut random = trial.random("encryption", worker);
            while time::now() < until {
                let client = &trial.clients[random.random_range(0..trial.clients.len())];
                let done = if objects.is_empty() || random.random_bool(0.4) {
                    let (key, form) = (format!("encrypted-{worker}-{}", objects.len()), FORMS[random.random_range(0..FORMS.len())]);
                    let bytes = SIZES[random.random_range(0..SIZES.len())];
                    let mut object = Object { key, form, body: body(&mut random, bytes), exists: false };
                    let written = object.write(client, objects.iter().rfind(|source| source.exists), &mut random).await;
                    objects.push(Object { exists: written.is_ok(), ..object });
                    written
                } else {
                    let index = random.random_range(0..objects.len());
                    objects[index].read(trial, client, &mut random).await
                };
                if let Err(error) = done {
                    trial.failed("a request about an encrypted object", &error);
                }
                time::sleep(PAUSE).await;
            }
        });
        futures::future::join_all(working).await;
    }

    pub(super) async fn end(&mut self, trial: &Trial) -> Result<(), Error> {
        for object in self.0.iter_mut().flatten() {
            let answer = trial.insist(&object.form.opening(object.request("GET"), SSE)).await;
            object.judge(trial, 0..object.body.len(), answer)?;
        }
        Ok(())
    }
}

impl Object {
    async fn write(&mut self, client: &Client, source: Option<&Object>, random: &mut ChaCha12Rng) -> Result<(), Error> {
        let request = self.form.writing(self.request("PUT"));
        let request = match (random.random_range(0..4), source) {
            (0, _) => return self.upload(client, random).await,
            (1, Some(source)) => {
                self.body = source.body.clone();
                let request = source.form.opening(request, SOURCE_SSE).header("x-amz-copy-source", format!("{BUCKET}/{}", source.key));
                // A copy may fail after its status line.
                let root = client.call(&request).await?.xml().await?;
                return root.child("ETag").map(|_| ()).ok_or_else(|| Error::Unknown(root.text_of("Code").to_owned()));
            }
            _ => request.source(self.body.clone()),
        };
        client.call_whole(&request).await.map(|_| ())
    }

    /// Each part is sent twice, with other bytes first.
    async fn upload(&mut self, client: &Client, random: &mut ChaCha12Rng) -> Result<(), Error> {
        // Two parts only where the simulation makes them small.
        let first = usize::try_from(part_bytes_min()).ok().filter(|bytes| *bytes < 1 << 20).map(|bytes| body(random, bytes));
        let bodies: Vec<Bytes> = first.into_iter().chain([self.body.clone()]).collect();
        self.body = bodies.concat().into();
        let upload = client.create_upload_with(self.form.writing(self.request("POST"))).await?;
        let mut parts = Vec::new();
        for (number, part) in (1_u16..).zip(bodies) {
            let request = self.form.opening(self.request("PUT"), SSE).query("uploadId", &*upload).query("partNumber", number.to_string());
            client.put_with(request.clone().source(body(random, 100))).await?;
            parts.push((number, client.put_with(request.source(part)).await?.etag));
        }
        client.complete_upload_with(self.form.opening(self.request("POST"), SSE), &upload, &parts).await.map(|_| ())
    }

    async fn read(&mut self, trial: &Trial, client: &Client, random: &mut ChaCha12Rng) -> Result<(), Error> {
        if matches!(self.form, Form::Customer(_)) {
            let wrong = if random.random() { Form::Customer(0) } else { Form::ByDefault };
            if client.call(&wrong.opening(self.request("GET"), SSE)).await.is_ok() {
                trial.violated("customer-key-needed", format!("{} of {:?} is served to {wrong:?}", self.key, self.form));
            }
        }
        let (mut request, mut range) = (self.form.opening(self.request("GET"), SSE), 0..self.body.len());
        if !range.is_empty() && random.random_bool(0.7) {
            let start = if random.random() { random.random_range(CHUNK - 1..=CHUNK + 1) } else { random.random_range(range.clone()) };
            range.start = start.min(range.end - 1);
            range.end = random.random_range(range.clone()) + 1;
            request = request.header("range", format!("bytes={}-{}", range.start, range.end - 1));
        }
        self.judge(trial, range, client.call_whole(&request).await)
    }

    /// Returns the error of an answer that says nothing about the object.
    fn judge(&mut self, trial: &Trial, range: Range<usize>, answer: Answer) -> Result<(), Error> {
        let wrong = match answer {
            Err(error) if error.code() == Some("NoSuchKey") => self.exists.then_some("are gone"),
            Err(error) => return Err(error),
            Ok((_, body)) if body != self.body[range.clone()] => Some("differ"),
            Ok((headers, _)) => {
                self.exists = true;
                trial.count("encrypted reads");
                (!self.form.is_shown_by(&headers)).then_some("are served as of another form")
            }
        };
        if let Some(wrong) = wrong {
            trial.violated("decrypts-as-written", format!("bytes {range:?} of {} ({:?}) {wrong}", self.key, self.form));
        }
        Ok(())
    }

    fn request(&self, method: &str) -> Request {
        Request::object(method, BUCKET, &self.key)
    }
}

impl Form {
    fn writing(self, request: Request) -> Request {
        if let Form::Named(name) = self { request.header(SSE, name) } else { self.opening(request, SSE) }
    }

    /// Adds the customer's key, if there is one, in headers that begin with `prefix`.
    fn opening(self, request: Request, prefix: &str) -> Request {
        if let Form::Customer(byte) = self { with_key(request, prefix, byte) } else { request }
    }

    fn is_shown_by(self, headers: &http::HeaderMap) -> bool {
        match self {
            Form::ByDefault => header(headers, SSE) == "AES256",
            Form::Named(name) => header(headers, SSE) == name,
            Form::Customer(_) => header(headers, &format!("{SSE}-customer-algorithm")) == "AES256",
        }
    }
}

fn body(random: &mut ChaCha12Rng, bytes: usize) -> Bytes {
    let mut body = vec![0; bytes];
    random.fill(&mut body[..]);
    body.as_chunks_mut::<32>().0.iter_mut().for_each(|row| row[..PLAIN_MARK.len()].copy_from_slice(PLAIN_MARK));
    body.into()
}
