//! What the requests of one admin port share.

use crate::audit::Refusals;
use crate::fault::Fault;
use crate::logins::Logins;
use crate::settings::Settings;
use gateway::admin::{ConsoleEntry, Traffic};
use gateway::audit::AuditStream;
use node_health::overview::Overview;
use node_local::secrets::Secrets;
use node_operator::operator::{Error, Operator};
use node_server::endpoint::{Readiness, S3Endpoint};
use node_server::start::ContactSource;
use protocol::NodeId;
use runtime::sync::{Semaphore, watch};
use runtime::time::{Instant, now, since, sleep, wall_ms};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The length of one sample of traffic, and of all that are kept.
pub(crate) const STEP_MS: u64 = 10_000;
const HISTORY_MS: u64 = 3_600_000;
/// An overview serves all callers for this long.
const OVERVIEW_AGE_MAX: Duration = Duration::from_secs(1);
/// The wait for what an answer can do without.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_secs(2);
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// Commands that run at once for the tokens of one scope.
const COMMANDS_MAX: usize = 16;
const FIRST_LOGIN_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct State {
    pub settings: Settings,
    pub node: NodeId,
    /// `None`: the port is off.
    pub url: Option<String>,
    pub operator: Operator,
    pub secrets: watch::Receiver<Secrets>,
    pub logins: Logins,
    pub refusals: Refusals,
    pub audit: Arc<AuditStream>,
    pub contacts: ContactSource,
    pub view_commands: Arc<Semaphore>,
    pub admin_commands: Arc<Semaphore>,
    pub recovery_plans: Semaphore,
    /// Held while a key for MinIO's encrypted bodies is derived, which takes 64 MiB.
    pub deriving: Arc<runtime::sync::Mutex<()>>,
    /// Until it is known to be stored.
    first_login: runtime::sync::Mutex<Option<(String, String)>>,
    ready: Readiness,
    traffic: Mutex<BTreeMap<u64, Traffic>>,
    overview: runtime::sync::Mutex<Option<(Instant, Arc<Overview>)>>,
}

impl State {
    pub(crate) fn new(
        mut settings: Settings,
        node: NodeId,
        url: Option<String>,
        operator: Operator,
        ready: Readiness,
        secrets: watch::Receiver<Secrets>,
        contacts: ContactSource,
        audit: Arc<AuditStream>,
    ) -> State {
        let (logins, refusals, traffic, overview) = Default::default();
        let [view_commands, admin_commands] = [(); 2].map(|()| Arc::new(Semaphore::new(COMMANDS_MAX)));
        let first_login = runtime::sync::Mutex::new(settings.first_login.take());
        State {
            settings,
            node,
            url,
            operator,
            secrets,
            logins,
            refusals,
            audit,
            contacts,
            view_commands,
            admin_commands,
            recovery_plans: Semaphore::new(1),
            deriving: Arc::default(),
            first_login,
            ready,
            traffic,
            overview,
        }
    }

    /// Stores the first operator as soon as the cluster can, if this node was given one.
    pub(crate) async fn create_first_login(&self) {
        let is_given = self.first_login.lock().await.is_some();
        while is_given && (self.endpoint().is_none() || !self.has_first_login().await) {
            sleep(FIRST_LOGIN_PAUSE).await;
        }
    }

    /// Tries to store the first operator. False if that is still to be done.
    pub(crate) async fn has_first_login(&self) -> bool {
        let Ok(mut pending) = runtime::time::timeout(ANSWER_WAIT, self.first_login.lock()).await else { return false };
        let Some((name, password)) = pending.as_ref() else { return true };
        match self.operator.create_first_login(name, password, now() + ANSWER_WAIT).await {
            Ok(()) => {}
            Err(error @ (Error::Invalid(_) | Error::Store(control::Error::Refused(_)))) => {
                tracing::warn!(%error, "cannot create the first operator; `keepstone operator create` makes one");
            }
            Err(_) => return false,
        }
        *pending = None;
        true
    }

    /// `None` until S3 is served.
    pub(crate) fn endpoint(&self) -> Option<S3Endpoint> {
        self.ready.borrow().iter().flatten().next().cloned()
    }

    /// Waits until S3 is served, or cannot be.
    pub(crate) async fn until_started(&self) {
        let mut ready = self.ready.clone();
        // An error means that the node has stopped.
        _ = ready.wait_for(Option::is_some).await;
    }

    /// The gateway, or 503.
    pub(crate) fn gateway(&self) -> Result<Arc<ConsoleEntry>, Fault> {
        let entry = self.endpoint().and_then(|served| served.console.upgrade());
        entry.ok_or_else(|| Fault::unavailable("this node does not serve S3 yet: see `keepstone status`"))
    }

    /// A recent overview. Only one is built at a time.
    pub(crate) async fn overview(&self) -> Arc<Overview> {
        let mut last = self.overview.lock().await;
        if let Some((_, overview)) = last.as_ref().filter(|(at, _)| since(*at) < OVERVIEW_AGE_MAX) {
            return overview.clone();
        }
        // Without a quorum, an overview takes all the time that it is given.
        let has_quorum = self.operator.control().standing(now() + BRIEF_WAIT).await.is_ok();
        let mut overview = self.operator.brief_overview(&[], if has_quorum { now() + ANSWER_WAIT } else { now() + BRIEF_WAIT }).await;
        if has_quorum {
            self.operator.size_partitions(&mut overview, now() + BRIEF_WAIT).await;
            self.operator.count_objects(&mut overview, now() + BRIEF_WAIT).await;
        }
        last.insert((now(), Arc::new(overview))).1.clone()
    }

    /// This node's traffic in the last hour, by the end of each step.
    pub(crate) fn traffic(&self) -> MutexGuard<'_, BTreeMap<u64, Traffic>> {
        self.traffic.lock().expect("nothing panics under this lock")
    }

    /// Takes a sample at each multiple of [`STEP_MS`], so that those of all nodes can be added.
    pub(crate) async fn record_traffic(&self) {
        let mut before = Traffic::default();
        loop {
            sleep(Duration::from_millis(STEP_MS - wall_ms() % STEP_MS)).await;
            let total = self.endpoint().map(|served| served.figures.traffic()).unwrap_or_default();
            let (end_ms, mut steps) = ((wall_ms() + STEP_MS / 2) / STEP_MS * STEP_MS, self.traffic());
            steps.entry(end_ms).or_default().add(&total.since(&before));
            steps.retain(|at_ms, _| *at_ms <= end_ms && end_ms - at_ms < HISTORY_MS);
            before = total;
        }
    }
}
