//! Clients write versions of several classes, hide them, restore them and read them, while lifecycle rules make them colder. Each is read by
//! its id and by one client, so its bytes have one right answer and its classes one order.

use super::trial::{Answer, Trial, header, with_body};
use crate::s3::{Client, Error, Request};
use bytes::Bytes;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::time::Duration;

const BUCKET: &str = "classed";
const CLASS: &str = "x-amz-storage-class";
/// From warm to cold.
const CLASSES: [&str; 4] = ["STANDARD", "STANDARD_IA", "GLACIER", "DEEP_ARCHIVE"];
const GLACIER: usize = 2;
const DEEP_ARCHIVE: usize = 3;
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
    <Filter><And><Prefix>cooling</Prefix><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></And></Filter>\
    <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
    <Transition><Days>2</Days><StorageClass>GLACIER</StorageClass></Transition>\
    <NoncurrentVersionTransition><NoncurrentDays>1</NoncurrentDays><StorageClass>DEEP_ARCHIVE</StorageClass></NoncurrentVersionTransition>\
    </Rule></LifecycleConfiguration>";
const SIZES: [usize; 4] = [1, 9000, 40_000, 140_000];
const WORKERS: usize = 3;
const PAUSE: Duration = Duration::from_millis(500);
/// After the last fault, all transitions and ends of restores come within this time.
const SETTLED_WITHIN: Duration = Duration::from_secs(400);

/// Those of each worker that were acknowledged.
pub(super) struct ClassedVersions([Vec<ClassedVersion>; WORKERS]);

struct ClassedVersion {
    key: String,
    id: String,
    body: Bytes,
    /// The index of the class that was last seen.
    class: usize,
    /// These requests were sent, whatever their answers.
    may_be_hidden: bool,
    may_be_restored: bool,
}

impl ClassedVersions {
    pub(super) async fn begin(trial: &Trial) -> Result<ClassedVersions, Error> {
        trial.insist(&Request::bucket("PUT", BUCKET)).await?;
        for (setting, document) in [("versioning", VERSIONING), ("lifecycle", RULES)] {
            trial.insist(&with_body(Request::bucket("PUT", BUCKET).query(setting, ""), document.to_owned())).await?;
        }
        Ok(ClassedVersions(Default::default()))
    }

    pub(super) async fn work(&mut self, trial: &Trial, until: Instant) {
        let working = self.0.iter_mut().enumerate().map(|(worker, versions)| async move {
            let mut random = trial.random("classes", worker);
            for step in (0..).take_while(|_| time::now() < until) {
                let client = &trial.clients[random.random_range(0..trial.clients.len())];
                let done = if versions.is_empty() || random.random_bool(0.2) {
                    let key = format!("{}-{worker}-{step}", if random.random_bool(0.75) { "cooling" } else { "staying" });
                    ClassedVersion::write(client, key, &mut random).await.map(|version| versions.push(version))
                } else {
                    let index = random.random_range(0..versions.len());
                    versions[index].visit(trial, client, &mut random).await
                };
                if let Err(error) = done {
                    trial.failed("a request about a version with a class", &error);
                }
                time::sleep(PAUSE).await;
            }
        });
        futures::future::join_all(working).await;
    }

    pub(super) async fn end(&mut self, trial: &Trial) -> Result<(), Error> {
        for version in self.0.iter().flatten().filter(|version| version.may_be_hidden) {
            trial.insist(&Request::object("DELETE", BUCKET, &version.key)).await?;
        }
        let deadline = time::now() + SETTLED_WITHIN;
        for version in self.0.iter_mut().flatten() {
            while !version.is_settled(trial).await? {
                if time::now() >= deadline {
                    let text = format!("{} of {} still awaits a transition or the end of its restore", version.key, CLASSES[version.class]);
                    trial.violated("class-as-ruled", text);
                    return Ok(());
                }
                time::sleep(10 * PAUSE).await;
            }
            if version.class >= GLACIER {
                trial.insist(&version.restore(1000)).await?;
            }
            let read = trial.insist(&version.request("GET")).await?;
            version.judge(trial, Ok(read))?;
        }
        Ok(())
    }
}

impl ClassedVersion {
    async fn write(client: &Client, key: String, random: &mut ChaCha12Rng) -> Result<ClassedVersion, Error> {
        let mut body = vec![0; SIZES[random.random_range(0..SIZES.len())]];
        random.fill(&mut body[..]);
        let (body, class, is_encrypted) = (Bytes::from(body), [0, 0, 1, GLACIER][random.random_range(0..4)], random.random_bool(0.3));
        let plain = |method| Request::object(method, BUCKET, &key);
        let first = |method| {
            let request = plain(method).header(CLASS, CLASSES[class]);
            if is_encrypted { request.header("x-amz-server-side-encryption", "AES256") } else { request }
        };
        if random.random_bool(0.3) {
            let upload = client.create_upload_with(first("POST")).await?;
            let part = client.put_with(plain("PUT").query("uploadId", &*upload).query("partNumber", "1").source(body.clone())).await?;
            client.complete_upload_with(plain("POST"), &upload, &[(1, part.etag)]).await?;
        } else {
            client.put_with(first("PUT").source(body.clone())).await?;
        }
        let id = header(&client.call_whole(&plain("HEAD")).await?.0, "x-amz-version-id").to_owned();
        Ok(ClassedVersion { key, id, body, class, may_be_hidden: false, may_be_restored: false })
    }

    async fn visit(&mut self, trial: &Trial, client: &Client, random: &mut ChaCha12Rng) -> Result<(), Error> {
        match random.random_range(0..10) {
            0 => {
                self.may_be_hidden = true;
                client.call_whole(&Request::object("DELETE", BUCKET, &self.key)).await.map(drop)
            }
            1..4 if self.class >= GLACIER => client.call_whole(&self.restore(1)).await.map(drop),
            _ => self.judge(trial, client.call_whole(&self.request("GET")).await),
        }
    }

    /// Returns the error of a GET that says nothing about the version.
    fn judge(&mut self, trial: &Trial, answer: Answer) -> Result<(), Error> {
        let (headers, body) = match answer {
            Err(error) if error.code() == Some("InvalidObjectState") && self.last_class() >= GLACIER => {
                self.class = self.class.max(GLACIER);
                return Ok(());
            }
            answer => answer?,
        };
        self.see_class(trial, &headers);
        let is_restored = headers.contains_key("x-amz-restore");
        trial.count(if is_restored { "restored reads" } else { "reads of classes" });
        if is_restored != (self.class >= GLACIER) || (is_restored && !self.may_be_restored) {
            trial.violated("class-as-ruled", format!("{} of {} is served; restored: {is_restored}", self.key, CLASSES[self.class]));
        }
        if body != self.body {
            trial.violated("class-as-ruled", format!("{} has other bytes in {}", self.key, CLASSES[self.class]));
        }
        Ok(())
    }

    async fn is_settled(&mut self, trial: &Trial) -> Result<bool, Error> {
        let (headers, _) = trial.insist(&self.request("HEAD")).await?;
        self.see_class(trial, &headers);
        Ok(self.class == self.last_class() && !headers.contains_key("x-amz-restore"))
    }

    fn see_class(&mut self, trial: &Trial, headers: &http::HeaderMap) {
        let shown = if headers.contains_key(CLASS) { header(headers, CLASS) } else { CLASSES[0] };
        match (self.class..=self.last_class()).find(|class| CLASSES[*class] == shown) {
            Some(class) => self.class = class,
            None => trial.violated("class-as-ruled", format!("{} went from {} to {shown}", self.key, CLASSES[self.class])),
        }
    }

    /// Where the rules lead it.
    fn last_class(&self) -> usize {
        match (self.key.starts_with("cooling"), self.may_be_hidden) {
            (false, _) => self.class,
            (true, false) => GLACIER,
            (true, true) => DEEP_ARCHIVE,
        }
    }

    fn restore(&mut self, days: u32) -> Request {
        self.may_be_restored = true;
        with_body(self.request("POST").query("restore", ""), format!("<RestoreRequest><Days>{days}</Days></RestoreRequest>"))
    }

    fn request(&self, method: &str) -> Request {
        Request::object(method, BUCKET, &self.key).query("versionId", &*self.id)
    }
}
