//! Signs and sends requests to one store.
//!
//! Always holds: requests go only to the endpoint's origin. A write is repeated only after the store refused it for its region.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderValue, Method};
use md5::Md5;
use runtime::fetch::{Pool, RequestBody, SendError, TrustAnchors, Url};
use runtime::time::{sleep, timeout, wall_ms};
use sha2::{Digest, Sha256};

use crate::credentials::Credentials;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::request::{Body, Request};
use crate::response::{Response, refusal};
use crate::signature::sign;
use crate::xml::Element;

const STALL_MAX: Duration = Duration::from_secs(30);
/// The same for the PUT of a [patient](Client::patient) client, while its store answers other requests.
const PATIENT_STALL_MAX: Duration = Duration::from_hours(1);
const ERROR_BYTES_MAX: usize = 64 << 10;
const BUCKETS_MAX: usize = 1_000_000;

/// A client of one store. Clones share its connections. A request fails after 30 s without progress, and the completion of an upload
/// after 15 minutes.
#[derive(Clone)]
pub struct Client {
    pools: Arc<ClientPools>,
    credentials: Arc<Credentials>,
    region: Arc<Mutex<String>>,
}

#[derive(Clone)]
struct ClientPools {
    ordinary: Pool,
    /// That of `ordinary`.
    stall_max: Duration,
    /// For PUTs, if `is_patient`.
    patient: Pool,
    is_patient: bool,
}

impl Client {
    /// Sends nothing yet. [`Error::Invalid`] for a bad URL, region or key.
    pub fn new(endpoint: &Endpoint) -> Result<Client, Error> {
        Client::trusting(endpoint, || endpoint.trusted.clone().map_or(TrustAnchors::System, TrustAnchors::Only))
    }

    /// Like [`Client::new`], but the store must show exactly the first certificate of `endpoint.trusted`, whatever names that covers.
    pub fn pinned(endpoint: &Endpoint) -> Result<Client, Error> {
        Client::trusting(endpoint, || TrustAnchors::Pinned(endpoint.trusted.clone().unwrap_or_default()))
    }

    fn trusting(endpoint: &Endpoint, anchors: impl Fn() -> TrustAnchors) -> Result<Client, Error> {
        let origin = Url::parse(&endpoint.url).map_err(|error| Error::Invalid(error.to_string()))?;
        endpoint.credentials.check().map_err(|reason| Error::Invalid(reason.into()))?;
        if !is_region(&endpoint.region) {
            return Err(Error::Invalid("a region has 1 to 64 letters, digits and characters of -._".into()));
        }
        let (credentials, region) = (Arc::new(endpoint.credentials.clone()), Arc::new(Mutex::new(endpoint.region.clone())));
        let ordinary = Pool::new(origin.clone(), anchors(), STALL_MAX);
        let patient = Pool::new(origin, anchors(), PATIENT_STALL_MAX);
        let pools = Arc::new(ClientPools { ordinary, stall_max: STALL_MAX, patient, is_patient: false });
        Ok(Client { pools, credentials, region })
    }

    /// Lets a PUT show no progress for up to an hour, as long as the store answers other requests. A store is silent while it copies, and
    /// while it takes an upload out of the sockets' buffers. Under a rate limit, or with busy disks, either can take minutes.
    ///
    /// It is meant for a store on this machine. Across a network, one connection can die unnoticed while others work.
    #[must_use]
    pub fn patient(self) -> Client {
        Client { pools: Arc::new(ClientPools { is_patient: true, ..Arc::unwrap_or_clone(self.pools) }), ..self }
    }

    #[cfg(test)]
    pub(crate) fn with_stall_max(self, stall_max: Duration) -> Client {
        let ordinary = Pool::new(self.pools.ordinary.origin().clone(), TrustAnchors::System, stall_max);
        Client { pools: Arc::new(ClientPools { ordinary, stall_max, ..Arc::unwrap_or_clone(self.pools) }), ..self }
    }

    /// Whether requests are encrypted on their way.
    pub fn is_tls(&self) -> bool {
        self.pools.ordinary.origin().is_tls()
    }

    /// The region that requests are signed for: the endpoint's, or the one that the store has named since.
    pub fn region(&self) -> String {
        self.region.lock().expect("nothing panics under this lock").clone()
    }

    /// Signs and sends `request`. [`Error::Refused`] unless the status is 2xx.
    pub async fn send(&self, request: Request<'_>) -> Result<Response, Error> {
        let head = request.head(self.pools.ordinary.origin().authority())?;
        if !self.pools.is_patient || head.method() != Method::PUT {
            return self.send_through(&self.pools.ordinary, head, request.body).await;
        }
        let bucket = request.bucket().to_owned();
        Box::pin(self.while_store_answers(&bucket, self.send_through(&self.pools.patient, head, request.body))).await
    }

    /// Awaits `work`. Meanwhile it asks the store about `bucket` now and then, and fails if that gets no answer at all.
    pub(crate) async fn while_store_answers<T>(&self, bucket: &str, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let probing = async {
            loop {
                sleep(self.pools.stall_max / 2).await;
                let head = Request::new(Method::HEAD, bucket, "").head(self.pools.ordinary.origin().authority())?;
                if let Err(error @ Error::Unreachable(_)) = self.send_through(&self.pools.ordinary, head, Body::empty()).await {
                    return Err(error);
                }
            }
        };
        runtime::select! {
            outcome = work => outcome,
            failure = probing => failure,
        }
    }

    async fn send_through(&self, pool: &Pool, mut head: http::Request<()>, body: Body<'_>) -> Result<Response, Error> {
        let bytes = match body {
            Body::Streamed(body) => return self.send_once(pool, head, "UNSIGNED-PAYLOAD", body).await,
            Body::Whole(bytes) => bytes,
        };
        if !bytes.is_empty() || head.method() == Method::PUT {
            let md5 = || HeaderValue::from_str(&BASE64_STANDARD.encode(Md5::digest(&bytes))).expect("Base64 is ASCII");
            head.headers_mut().entry("content-md5").or_insert_with(md5);
        }
        let (payload, region) = (hex::encode(Sha256::digest(&bytes)), self.region());
        match self.send_once(pool, head.clone(), &payload, bytes.clone().into()).await {
            Err(Error::Refused { status: 400, .. }) if self.region() != region => self.send_once(pool, head, &payload, bytes.into()).await,
            other => other,
        }
    }

    async fn send_once(&self, pool: &Pool, mut head: http::Request<()>, payload: &str, body: RequestBody<'_>) -> Result<Response, Error> {
        sign(&mut head, payload, &self.credentials, &self.region(), wall_ms());
        let answer = Box::pin(pool.send(head, body)).await.map_err(|error| match error {
            SendError::Source(error) => Error::Source(error.to_string()),
            SendError::Server(error) => Error::Unreachable(format!("cannot reach {}: {error}", pool.origin())),
        })?;
        let (head, body) = answer.into_parts();
        let response = Response { status: head.status.as_u16(), headers: head.headers, body };
        if head.status.is_success() { Ok(response) } else { Err(self.read_refusal(response).await) }
    }

    async fn read_refusal(&self, response: Response) -> Error {
        let (status, region) = (response.status, response.header("x-amz-bucket-region").map(str::to_owned));
        let document = match timeout(STALL_MAX, response.bytes(ERROR_BYTES_MAX)).await {
            Ok(Ok(bytes)) => Element::parse(&bytes).unwrap_or_default(),
            // Without its code, a missing bucket would pass for a missing version.
            Ok(Err(error)) => return error,
            Err(_) => return Error::Unreachable(format!("an answer with status {status} did not end")),
        };
        if let Some(region) = document.text_of("Region").or(region.as_deref()).filter(|region| status == 400 && is_region(region)) {
            *self.region.lock().expect("nothing panics under this lock") = region.to_owned();
        }
        refusal(status, &document)
    }

    /// The names of the buckets that the key pair can see, in order.
    pub async fn list_buckets(&self) -> Result<Vec<String>, Error> {
        // AWS refuses a request without `max-buckets` if the account may have over 10,000.
        let paged = || Request::new(Method::GET, "", "").query("max-buckets", "1000");
        let mut names = BTreeSet::new();
        let mut response = match self.send(paged()).await {
            Err(Error::Refused { status: 400 | 405 | 501, .. }) => self.send(Request::new(Method::GET, "", "")).await?,
            other => other?,
        };
        loop {
            let (page, known) = (response.xml("ListAllMyBucketsResult").await?, names.len());
            for bucket in page.all("Buckets").flat_map(|buckets| buckets.all("Bucket")) {
                names.insert(bucket.required("Name")?);
            }
            match page.text_of("ContinuationToken") {
                None | Some("") => return Ok(names.into_iter().collect()),
                Some(_) if names.len() == known || names.len() > BUCKETS_MAX => {
                    return Err(Error::Malformed("the list of buckets does not end".into()));
                }
                Some(token) => response = self.send(paged().query("continuation-token", token)).await?,
            }
        }
    }
}

fn is_region(text: &str) -> bool {
    (1..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}
