//! A run of generated requests: their kinds, options and headers are drawn from the run's seed, and a model of S3's rules says
//! the one right answer of each. Fixed requests try each option by itself; faults like to hide where several meet.
//!
//! One client asks, one request after another, so there is nothing to excuse. After a wrong answer its bucket is left alone: what it holds
//! is no longer known.

mod ask;
mod draw;
mod model;
mod revisions;
mod right;

use std::collections::BTreeMap;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use super::ask::{Answer, Calm};
use super::{envelope, manner};
use crate::s3::Request;
use ask::{Ask, RequestKind, Versioning, shown};
use draw::Drawer;
use model::{Bucket, Model};
use revisions::Revisions;

/// Requests of a run.
const REQUESTS: usize = 150;

pub(super) async fn work(calm: &mut Calm) {
    let mut drawer = Drawer::new(calm.draws.number(), calm.borders);
    let mut run = Run { model: Model::default(), clocks: BTreeMap::new(), revisions: Revisions::default() };
    for (name, versioning) in [("never", None), ("enabled", Some(Versioning::Enabled)), ("suspended", Some(Versioning::Suspended))] {
        let bucket = calm.bucket(&format!("drawn-{name}")).await;
        run.model.buckets.push(Bucket::new(&bucket));
        if let Some(versioning) = versioning {
            run.ask(calm, 0, Ask { bucket, key: String::new(), what: RequestKind::Versioning(versioning) }).await;
        }
    }
    let mut asked = 0;
    while asked < REQUESTS && !run.model.buckets.is_empty() {
        let gateway = drawer.gateway(calm.gateways());
        let ask = drawer.next(&run.model, run.clocks.get(&gateway).copied());
        asked += usize::from(run.ask(calm, gateway, ask).await);
        calm.pause(40).await;
    }
    run.read_in_every_way(calm, &mut drawer).await;
    run.lasts(calm);
}

/// The run so far.
struct Run {
    model: Model,
    /// What each gateway took for the time when it last answered.
    clocks: BTreeMap<usize, OffsetDateTime>,
    revisions: Revisions,
}

impl Run {
    /// Ask, and compare; false if the right answer is not known: then nothing is asked.
    async fn ask(&mut self, calm: &mut Calm, gateway: usize, ask: Ask) -> bool {
        let Some(right) = self.model.answer(&ask) else { return false };
        let request = ask.request();
        let sent = manner::any(request.clone(), &mut calm.draws, calm.site);
        let answer = calm.ask_of(gateway, &sent).await;
        if let Some(time) = date(answer.header("date")) {
            self.clocks.insert(gateway, time);
        }
        let head = request.method == "HEAD";
        let mut wrong = right.differences(head, (answer.status, &answer.code), &answer.headers, &answer.body);
        if wrong.is_empty() {
            wrong.extend(envelope::faults(&request, &answer));
            wrong.extend(self.revisions.follow(&ask, &answer));
            wrong.extend(self.model.learn(&ask, &answer.headers, &answer.xml()).err());
        }
        if !wrong.is_empty() {
            wrong.push(format!("it was signed as {:?}, for the path {}", sent.auth, sent.path));
            self.wrong(calm, gateway, &ask, &answer, &wrong);
        }
        true
    }

    /// What stands now, by each gateway in turn.
    async fn read_in_every_way(&mut self, calm: &mut Calm, drawer: &mut Drawer) {
        let asks: Vec<Ask> = self.model.buckets.iter().flat_map(|bucket| drawer.ways(bucket)).collect();
        for (turn, ask) in asks.into_iter().enumerate() {
            if self.model.buckets.iter().any(|bucket| bucket.name == ask.bucket) {
                self.ask(calm, turn % calm.gateways(), ask).await;
            }
        }
    }

    fn wrong(&mut self, calm: &mut Calm, gateway: usize, ask: &Ask, answer: &Answer, wrong: &[String]) {
        let versioning = self.model.bucket(&ask.bucket).versioning;
        let request = shown(&ask.request());
        let text =
            format!("{request} of gateway {gateway}, versioning {versioning:?}, is answered {}: {}", answer.status, wrong.join("; "));
        calm.find("right-answer", text);
        self.model.buckets.retain(|bucket| bucket.name != ask.bucket);
    }

    /// What is left stays, whatever happens to the cluster.
    fn lasts(&self, calm: &mut Calm) {
        for bucket in &self.model.buckets {
            calm.lasts(Request::bucket("GET", &bucket.name).query("versions", ""));
            for key in bucket.keys.keys() {
                calm.lasts(Request::object("GET", &bucket.name, key).header("x-amz-checksum-mode", "ENABLED"));
            }
            for upload in bucket.uploads.iter().filter(|upload| upload.made.is_none()).take(2) {
                calm.lasts(Request::object("GET", &bucket.name, &upload.key).query("uploadId", &upload.id));
            }
        }
    }
}

/// A date of HTTP.
pub(super) fn date(text: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(text, &Rfc2822).ok()
}
