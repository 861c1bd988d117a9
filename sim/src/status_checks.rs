//! Compares `keepstone status`, metrics and health checks with the true state: in the calm, with a drive down, and with a gateway cut off.
//! Clients would not notice a wrong report, but an operator would act on it.

use crate::cluster::Cluster;
use crate::judge::{Facts, Judge, space, words};
use crate::violation::Violation;
use jepsen_like::s3::{Auth, Client, REPLY_BYTES_MAX, Request};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine};
use runtime::time::{self, Instant};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// In this time all is told as it is: the root's leader looks at the whole cluster every 10 to 40 s, and a new one starts over.
const TOLD_WITHIN: Duration = Duration::from_secs(90);
/// `requests-succeed` may fail for this long after a request has failed.
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(120);
/// Between two looks, and the longest that one may take.
const LOOK: Duration = Duration::from_secs(1);
const ANSWER: Duration = Duration::from_secs(10);
/// How long a gateway is cut off, and since when it must know: it says yes for a second after it reached a majority last, and clocks differ a little.
const CUT_OFF: Duration = Duration::from_secs(5);
const KNOWN_AFTER: Duration = Duration::from_millis(2_500);
/// In this time after that it is ready again.
const READY_WITHIN: Duration = Duration::from_secs(30);
/// Between two questions of health, in milliseconds: load balancers ask more often than once a second.
const HEALTH_MS: std::ops::Range<u64> = 100..900;
/// Requests that are counted.
const COUNTED: u32 = 3;

/// Which node asks, and which it asks.
pub(crate) struct StatusRoute<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub judge: &'a Arc<Judge>,
    /// From where.
    pub machine: &'a Machine,
}

impl StatusRoute<'_> {
    /// Compare what is said now with what is so.
    pub(crate) async fn in_the_calm(&self, random: &mut ChaCha12Rng) -> Vec<Violation> {
        let mut found = self.agrees("In the calm").await;
        let gateway = random.random_range(0..self.cluster.machines.len());
        let (client, watcher) = (self.cluster.client(gateway), self.cluster.watcher(gateway));
        let counted = self.machine.spawn(async move { counts(&client, &watcher).await }).await;
        let text = |what| format!("the metrics of node {}: {what}", gateway + 1);
        found.extend(counted.err().map(|what| Violation::new("said-as-it-is", text(what))));
        found
    }

    /// The same while a drive is away from a node that runs, or a whole node is, if nothing becomes unreadable then.
    pub(crate) async fn without_a_drive(&self, random: &mut ChaCha12Rng) -> Vec<Violation> {
        let truth = self.judge.truth();
        if truth.spare < 1 {
            return Vec::new();
        }
        let machine = &self.cluster.machines[random.random_range(0..self.cluster.machines.len())];
        // The closed drives of a node that is away stay as it reported them last.
        let is_whole = truth.facts.get("whether all is well").is_some_and(|well| well == "true");
        if is_whole && truth.spare >= machine.drives().len() as i64 && random.random_ratio(1, 3) {
            machine.kill();
            let found = self.agrees(&format!("While {} is away", machine.name())).await;
            machine.restart();
            return found;
        }
        let drive = &machine.drives()[random.random_range(0..machine.drives().len())];
        drive.set_gone(Some("it was pulled"));
        let found = self.agrees(&format!("While {} is away", drive.label())).await;
        drive.set_gone(None);
        machine.kill();
        machine.restart();
        found
    }

    /// Look until each fact was once told as it was then.
    async fn agrees(&self, when: &str) -> Vec<Violation> {
        // No client sends anything during these looks, so no request fails later than this.
        let calm_since = time::now();
        let mut deadline = calm_since + TOLD_WITHIN;
        let mut agreed: BTreeSet<(&'static str, String)> = BTreeSet::new();
        loop {
            let asked = time::now();
            let said = self.look().await;
            if let Some(failing) = said[STATUS].get(FAILING_REQUESTS) {
                // The margin is for a request that was still under way, and for clocks that run slow.
                if asked > calm_since + FAILURES_COUNT_FOR + runtime::rpc::flow::WORK_MAX {
                    return vec![Violation::new("said-as-it-is", format!("{when}, no request has failed for two minutes, but: {failing}"))];
                }
                // The store is rightly not well yet, and the metrics take their time after that.
                deadline = time::now() + TOLD_WITHIN;
            }
            let is: Facts = self.judge.truth().facts.into_iter().chain(self.judge.details()).collect();
            let mut wrong = Vec::new();
            for (who, facts) in &said {
                for (of, said) in facts.iter().filter(|(of, _)| !agreed.contains(&(*who, (*of).clone()))) {
                    match is.get(of) {
                        Some(is) if is != said => wrong.push(format!("{when}, {who} of {of}: {said}, and it is {is}")),
                        // What is not known here is no matter.
                        _ => {}
                    }
                }
            }
            let silent =
                EXPECTED.iter().filter(|(who, of)| is.contains_key(*of) && !said.get(who).is_some_and(|facts| facts.contains_key(*of)));
            wrong.extend(
                silent
                    .filter(|(who, of)| !agreed.contains(&(*who, (*of).to_owned())))
                    .map(|(who, of)| format!("{when}, {who} nothing of {of}")),
            );
            if wrong.is_empty() {
                return Vec::new();
            }
            if time::now() >= deadline {
                return wrong.into_iter().map(|text| Violation::new("said-as-it-is", text)).collect();
            }
            for (who, facts) in said {
                agreed.extend(facts.into_iter().filter(|(of, said)| is.get(of) == Some(said)).map(|(of, _)| (who, of)));
            }
            time::sleep(LOOK).await;
        }
    }

    /// What `keepstone status` and the metrics of all nodes say.
    async fn look(&self) -> BTreeMap<&'static str, Facts> {
        let (cluster, watchers) = (self.cluster.clone(), (0..self.cluster.machines.len()).map(|index| self.cluster.watcher(index)));
        let watchers: Vec<Client> = watchers.collect();
        self.machine
            .spawn(async move {
                let status = cluster.operator().brief_overview(&[], time::now() + ANSWER).await.json();
                let mut metrics = Facts::new();
                for watcher in watchers {
                    metrics.extend(of_metrics(&page(&watcher).await.unwrap_or_default()));
                }
                BTreeMap::from([(STATUS, of_status(&serde_json::from_str(&status).unwrap_or_default())), (METRICS, metrics)])
            })
            .await
    }

    /// A gateway that reaches no other node says soon that it is not ready, and soon after it does that it is. That it lives it says all the time.
    pub(crate) async fn cut_off(&self, random: &mut ChaCha12Rng) -> Vec<Violation> {
        let gateway = random.random_range(0..self.cluster.machines.len());
        let (mut others, own) = (self.cluster.machines.clone(), self.cluster.machines[gateway].clone());
        others.remove(gateway);
        if others.is_empty() || self.judge.has_a_majority(gateway) {
            return Vec::new();
        }
        let found = |what: String| vec![Violation::new("healthy-as-it-says", format!("the gateway of node {} {what}", gateway + 1))];
        if !self.is_ready_by(gateway, time::now() + READY_WITHIN).await {
            return found("is not ready in the calm".to_owned());
        }
        let own = [own];
        side::partition(&own, &others);
        let (client, cut) = (self.cluster.client(gateway), time::now());
        let pauses: Vec<u64> = (0..CUT_OFF.as_millis() as u64 / HEALTH_MS.start).map(|_| random.random_range(HEALTH_MS)).collect();
        let wrong = self.machine.spawn(async move { wrong_while_cut_off(&client, cut, pauses).await }).await;
        side::heal(&own, &others);
        if let Some(what) = wrong {
            return found(what);
        }
        if !self.is_ready_by(gateway, time::now() + READY_WITHIN).await {
            return found(format!("is not ready {} s after it reaches the others again", READY_WITHIN.as_secs()));
        }
        Vec::new()
    }

    async fn is_ready_by(&self, gateway: usize, deadline: Instant) -> bool {
        let client = self.cluster.client(gateway);
        let ready = async move {
            while !is_yes(&client, READY).await {
                if time::now() >= deadline {
                    return false;
                }
                time::sleep(LOOK / 4).await;
            }
            true
        };
        self.machine.spawn(ready).await
    }
}

const STATUS: &str = "keepstone status says";
const METRICS: &str = "the metrics say";
/// Told only while `requests-succeed` fails.
const FAILING_REQUESTS: &str = "requests that keep failing";
/// What must be told at all.
const EXPECTED: [(&str, &str); 13] = [
    (STATUS, "the level"),
    (STATUS, "groups that are short of voters"),
    (STATUS, "slots that are being rebuilt"),
    (METRICS, "the number of nodes that are away"),
    (STATUS, "nodes that are away"),
    (STATUS, "closed drives"),
    (STATUS, "volumes by spare"),
    (STATUS, "groups by spare"),
    (STATUS, "whether all is well"),
    (METRICS, "the number of closed drives"),
    (METRICS, "volumes by spare"),
    (METRICS, "groups by spare"),
    (METRICS, "whether all is well"),
];
const LIVE: &str = "/health/live";
const READY: &str = "/health/ready";

async fn wrong_while_cut_off(client: &Client, cut: Instant, pauses: Vec<u64>) -> Option<String> {
    for pause in pauses {
        let asked = time::since(cut);
        if asked >= CUT_OFF {
            break;
        }
        if !is_yes(client, LIVE).await {
            return Some("says that it does not live while it is cut off".to_owned());
        }
        if is_yes(client, READY).await && asked >= KNOWN_AFTER {
            return Some(format!("says that it is ready {:.1} s after it reached another node last", asked.as_secs_f64()));
        }
        time::sleep(Duration::from_millis(pause)).await;
    }
    None
}

/// Whether a question of health is answered with yes.
async fn is_yes(client: &Client, question: &str) -> bool {
    let request = Request::new("GET", question).auth(Auth::Anonymous).timeout(ANSWER);
    client.send(&request).await.is_ok_and(|reply| reply.status == 200)
}

/// The page of metrics.
async fn page(watcher: &Client) -> Option<String> {
    let reply = watcher.send(&Request::new("GET", "/metrics").auth(Auth::Anonymous).timeout(ANSWER)).await.ok()?;
    String::from_utf8(reply.bytes(REPLY_BYTES_MAX).await.ok()?.to_vec()).ok()
}

/// Requests that are asked of a gateway stand in its metrics, each once.
async fn counts(client: &Client, watcher: &Client) -> Result<(), String> {
    const LINE: &str = "keepstone_s3_requests_total{operation=\"GetBucketLocation\",status=\"404\"}";
    let counted = async || {
        let page = page(watcher).await.ok_or("no page comes")?;
        let value = page.lines().find_map(|line| line.strip_prefix(LINE)?.trim().parse::<f64>().ok());
        Ok::<f64, String>(value.unwrap_or(0.0))
    };
    for (method, path, due) in [("GET", LIVE, 200), ("HEAD", "/metrics", 200), ("POST", "/metrics", 405), ("GET", "/nothing", 404)] {
        let status = watcher.send(&Request::new(method, path).auth(Auth::Anonymous).timeout(ANSWER)).await.map(|reply| reply.status);
        if !status.as_ref().is_ok_and(|status| *status == due) {
            return Err(format!("{method} {path} is answered {status:?}, not {due}"));
        }
    }
    let before = counted().await?;
    let request = Request::bucket("GET", "nobody-made-it").query("location", "");
    for _ in 0..COUNTED {
        let _ = client.call_whole(&request).await;
    }
    let more = counted().await? - before;
    if more == f64::from(COUNTED) { Ok(()) } else { Err(format!("{COUNTED} requests were answered with 404, and {more} more are counted")) }
}

/// What stands in `keepstone status --json`.
fn of_status(status: &Value) -> Facts {
    let mut facts = Facts::new();
    if status["metadata_answers"] != Value::Bool(true) {
        return facts;
    }
    let numbers = |value: &Value, field: &str| -> Vec<u64> {
        value.as_array().into_iter().flatten().filter_map(|one| if field.is_empty() { one.as_u64() } else { one[field].as_u64() }).collect()
    };
    let spares = |by_spare: &Value, dead: &Value| -> String {
        let living = by_spare.as_object().into_iter().flatten();
        let mut all: BTreeMap<i64, u64> = living.filter_map(|(spare, number)| Some((spare.parse().ok()?, number.as_u64()?))).collect();
        all.extend(dead.as_u64().filter(|dead| *dead > 0).map(|dead| (-1, dead)));
        format!("{all:?}")
    };
    let (volumes, groups) = (&status["volumes"], &status["groups"]);
    let closed = numbers(&status["drives_closed"], "drive");
    let mut tell = |of: &str, is: String| _ = facts.insert(of.to_owned(), is);
    tell("nodes that are away", format!("{:?}", numbers(&status["nodes_away"], "")));
    tell("the number of closed drives", closed.len().to_string());
    tell("closed drives", format!("{closed:?}"));
    tell("open volumes", volumes["open"].to_string());
    tell("sealed volumes", volumes["sealed"].to_string());
    tell("volumes at risk", volumes["at_risk"].to_string());
    tell("volumes by spare", spares(&volumes["by_spare"], &volumes["unreadable"]));
    tell("groups by spare", spares(&groups["by_spare"], &groups["without_majority"]));
    tell("whether all is well", status["well"].to_string());
    let checks = status["checks"].as_array().into_iter().flatten();
    for row in checks.filter(|row| row["code"] == "requests-succeed" && row["result"] == "failed") {
        tell(FAILING_REQUESTS, row["text"].to_string());
    }
    tell("the level", format!("{}, unconfirmed: {}", status["level"], status["permissions_unconfirmed"]));
    tell("slots that are being rebuilt", status["slots_being_rebuilt"].to_string());
    tell("groups that are short of voters", status["groups_short_of_voters"].to_string());
    for node in status["nodes"].as_array().into_iter().flatten() {
        tell(&format!("node {}", node["node"]), format!("in {}, answers: {}", node["zone"].as_str().unwrap_or_default(), node["answers"]));
        for drive in node["drives"].as_array().into_iter().flatten().filter(|drive| drive["closed"].is_null()) {
            let bytes = |field: &str| drive[field].as_u64().unwrap_or_default();
            tell(&format!("the space of drive {}", drive["drive"]), space(bytes("free_bytes"), bytes("total_bytes")));
        }
    }
    facts
}

/// What the metrics of a node say: of its drives, and of the cluster if it leads the root group.
fn of_metrics(page: &str) -> Facts {
    // By name, and for some of these by the value of their first label.
    let mut values: BTreeMap<&str, BTreeMap<String, f64>> = BTreeMap::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("keepstone_")) {
        let Some((head, value)) = line.rsplit_once(' ') else { continue };
        let (name, labels) = head.split_once('{').unwrap_or((head, ""));
        let label = labels.split('"').nth(1).unwrap_or_default().to_owned();
        values.entry(name).or_default().extend(value.parse().ok().map(|value: f64| (label, value)));
    }
    let of = |name: &str, label: &str| values.get(name).and_then(|by_label| by_label.get(label)).copied();
    let mut facts = Facts::new();
    for (drive, _) in values.get("drive_open").into_iter().flatten().filter(|(_, open)| **open > 0.0) {
        let number = |name: &str| of(name, drive).map(|value| value as u64);
        if let (Some(slots), Some(shards), Some(bytes)) = (number("drive_slots"), number("drive_shards"), number("drive_shard_bytes")) {
            facts.insert(format!("drive {drive}"), words(slots, shards, bytes));
        }
        if let (Some(free), Some(total)) = (number("drive_free_bytes"), number("drive_size_bytes")) {
            facts.insert(format!("the space of drive {drive}"), space(free, total));
        }
    }
    let whole = |name: &str| of(name, "").map(|value| (value as u64).to_string());
    let node = page.lines().find_map(|line| line.strip_prefix("keepstone_node_info")?.split_once("node=\"")?.1.split('"').next());
    let node = node.unwrap_or_default();
    for group in values.get("raft_term").into_iter().flat_map(BTreeMap::keys) {
        let said = ["raft_leads", "raft_has_leader", "raft_term"].map(|name| of(name, group).map_or(u64::MAX, |value| value as u64));
        facts.insert(format!("group {group} at node {node}"), format!("{said:?}"));
    }
    facts.extend(whole("raft_replicas_in_trouble").map(|replicas| (format!("replicas in trouble at node {node}"), replicas)));
    facts.extend(whole("cluster_nodes_away").map(|nodes| ("the number of nodes that are away".to_owned(), nodes)));
    facts.extend(whole("cluster_drives_closed").map(|closed| ("the number of closed drives".to_owned(), closed)));
    facts.extend(whole("cluster_volumes_at_risk").map(|volumes| ("volumes at risk".to_owned(), volumes)));
    facts.extend(of("cluster_well", "").map(|well| ("whether all is well".to_owned(), (well > 0.0).to_string())));
    for (name, what) in [("cluster_volumes", "volumes by spare"), ("cluster_groups", "groups by spare")] {
        let Some(by_spare) = values.get(name) else { continue };
        let some = by_spare.iter().filter(|(_, number)| **number > 0.0);
        let some: BTreeMap<i64, u64> = some.filter_map(|(spare, number)| Some((spare.parse().ok()?, *number as u64))).collect();
        facts.insert(what.to_owned(), format!("{some:?}"));
    }
    facts
}
