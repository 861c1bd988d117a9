//! [`JudgedSite`]: one cluster of the drill, with its own plan of faults, judge and operator.

use super::journal::EXPIRING;
use crate::cluster::PATIENCE;
use bytes::Bytes;
use http::HeaderMap;
use jepsen_like::history::History;
use jepsen_like::s3::{Checksum, Client, Request};
use jepsen_like::violation::Violation;
use node_operator::operator::Operator;
use runtime::side::Machine;
use runtime::task::{self, Task};
use runtime::time::{now, sleep};
use runtime::tls::{Acceptor, Certificate, Pem};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::judge::Judge;
use sim::nemesis;
use sim::plan::Plan;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

pub(super) const BUCKET: &str = "photos";
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(500);

/// The first violation ends the drill.
pub(super) type Finding<T = ()> = Result<T, Violation>;

pub(super) struct JudgedSite {
    pub cluster: Arc<Cluster>,
    pub judge: Arc<Judge>,
    /// One for each gateway.
    pub clients: Vec<Client>,
    plan: Plan,
    /// The operator's.
    machine: Machine,
    watching: Option<Task<()>>,
}

impl JudgedSite {
    pub(super) fn start(site: Site, operator: Outsider, plan: Plan, has_tls: bool) -> JudgedSite {
        let cluster = Arc::new(Cluster::start_planned_at(site, &plan));
        let name = format!("operator-of-{}", cluster.machines[0].name());
        let machine = Machine::start(&name, operator.address(), Vec::new(), std::future::pending::<()>);
        cluster.machines.iter().chain([&machine]).for_each(|machine| machine.set_id_scope(cluster.bootstrap.map.cluster.0));
        let mut clients: Vec<Client> = (0..cluster.machines.len()).map(|index| cluster.client(index)).collect();
        if has_tls {
            cluster.retune(|settings| {
                let certificate = Certificate::parse(&certificate_of(settings.gateway.listen.ip())).expect("it is well formed");
                settings.gateway.tls = Some(Acceptor::new(certificate));
            });
            for client in &mut clients {
                *client = client.with_tls(client.endpoint().ip().to_string(), certificate_of(client.endpoint().ip()).chain);
            }
        }
        let judge = Arc::new(Judge::new(&plan.scenario().expect("the plan was drawn from it"), cluster.clone()));
        let watcher = judge.clone();
        let watching = task::spawn(async move {
            loop {
                watcher.watch();
                sleep(WATCH_INTERVAL).await;
            }
        });
        JudgedSite { cluster, judge, clients, plan, machine, watching: Some(watching) }
    }

    pub(super) fn stop_judging(&mut self) {
        drop(self.watching.take());
    }

    pub(super) async fn create_bucket(&self) -> Finding {
        let level = control::level::LEVEL;
        self.operate("the level", move |operator| async move { operator.control().require_level_of(level, now() + PATIENCE).await })
            .await?;
        let created = create_buckets(self.clients[0].clone(), vec![BUCKET.to_owned()], now() + PATIENCE).await;
        created.map_err(|error| unserved("CreateBucket", error))
    }

    pub(super) async fn enable_versions_and_locks(&self) -> Finding {
        self.set("versioning", "VersioningConfiguration", "<Status>Enabled</Status>").await?;
        self.set("object-lock", "ObjectLockConfiguration", "<ObjectLockEnabled>Enabled</ObjectLockEnabled>").await
    }

    pub(super) async fn set_lifecycle(&self) -> Finding {
        let rule = format!(
            "<Rule><Status>Enabled</Status><Filter><Prefix>{EXPIRING}</Prefix></Filter><Expiration><Days>1</Days></Expiration>\
             <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>"
        );
        self.set("lifecycle", "LifecycleConfiguration", &rule).await
    }

    /// Give a setting of the bucket the document `root`.
    pub(super) async fn set(&self, setting: &str, root: &str, content: &str) -> Finding {
        self.ask(&with_body(Request::bucket("PUT", BUCKET).query(setting, ""), format!("<{root}>{content}</{root}>"))).await.map(drop)
    }

    /// A request that may be repeated, and must succeed.
    pub(super) async fn ask(&self, request: &Request) -> Finding<(HeaderMap, Bytes)> {
        let deadline = now() + PATIENCE;
        loop {
            match self.clients[0].call_whole(request).await {
                Err(error) if error.status().is_none_or(|status| status == 503) && now() < deadline => sleep(PAUSE).await,
                answer => {
                    return answer.map_err(|error| unserved(&format!("{} {} {:?}", request.method, request.path, request.query), error));
                }
            }
        }
    }

    /// Run an operator's command until it succeeds.
    pub(super) async fn operate<T, E, F>(&self, what: &str, command: impl Fn(Operator) -> F + Send + 'static) -> Finding<T>
    where
        T: Send + 'static,
        E: Display,
        F: Future<Output = Result<T, E>> + Send,
    {
        let (cluster, deadline) = (self.cluster.clone(), now() + PATIENCE);
        let running = self.machine.spawn(async move {
            loop {
                let attempt = command(cluster.operator());
                let result = attempt.await.map_err(|error| error.to_string());
                if result.is_ok() || now() >= deadline {
                    return result;
                }
                sleep(4 * PAUSE).await;
            }
        });
        running.await.map_err(|error| unserved(what, error))
    }

    /// Returns when all faults of its plan are healed, and every gateway serves again.
    pub(super) async fn suffer_faults(&self) {
        let log = nemesis::carry_out(&self.cluster, &self.judge, &self.machine, &self.plan, now()).await;
        log.deeds.iter().for_each(|deed| tracing::info!(cluster = self.cluster.machines[0].name(), at = ?deed.at, "{}", deed.what));
        self.judge.serves_again(&self.clients, now()).await;
    }

    pub(super) fn check_tasks(&self) -> Finding {
        self.judge.task_differences().pop().map_or(Ok(()), |text| Err(Violation::new("rows-agree", text)))
    }

    /// What its judge finds in logs, rows and drives.
    pub(super) async fn end(&self) -> Vec<Violation> {
        let mut found = self.judge.end(&History::default(), &BTreeMap::new(), &[]).await;
        found.iter_mut().for_each(|violation| violation.text += &format!(" (in the cluster of {})", self.cluster.machines[0].name()));
        found
    }
}

/// In the form of the simulator's stand-in for TLS.
pub(super) fn certificate_of(address: IpAddr) -> Pem {
    Pem { chain: format!("7 0 {} {address}", u64::MAX), key: "7".to_owned() }
}

/// With the checksum that S3 demands of documents and of locked objects.
pub(super) fn with_body(request: Request, body: impl Into<Bytes>) -> Request {
    let body: Bytes = body.into();
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(&body)).source(body)
}

/// Empty if it is missing.
pub(super) fn header(headers: &HeaderMap, name: &str) -> String {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned()
}

pub(super) fn require(check: &str, holds: bool, text: impl FnOnce() -> String) -> Finding {
    holds.ok_or_else(|| Violation::new(check, text()))
}

/// A request or a command fails that no fault explains.
pub(super) fn unserved(what: &str, error: impl Display) -> Violation {
    Violation::new("replication-serves", format!("{what} fails: {error}"))
}
