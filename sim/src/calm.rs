//! The calm phase, after all faults are healed. It kills single gateways during changes, sends each S3 operation and drawn requests,
//! and checks status reports. Then all nodes lose power, or a zone or rack goes down, and durable state must read as before. Damage
//! injected after that must be found and repaired too.

use crate::cluster::{Cluster, DOMAIN};
use crate::fault_log::FaultLog;
use crate::judge::Judge;
use crate::plan::Plan;
use crate::rights::{self, Rights};
use crate::status_checks::StatusRoute;
use crate::violation::Violation;
use crate::{identities, late};
use control::policy::durability::Domain;
use jepsen_like::calm::{Borders, Calm, Nodes, Site};
use jepsen_like::s3::Client;
use jepsen_like::scenario::Fault;
use rand::RngExt;
use rand::seq::IteratorRandom;
use runtime::side::{self, Link, Machine, stream_for};
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// Simulated time in which all is answered again.
pub const SERVES_WITHIN: Duration = Duration::from_secs(60);
/// What arrives at a gateway that is far from all nodes is so long on its way, in milliseconds: less than a change may take, and much longer than a client needs to ask for it.
const FAR_MS: std::ops::Range<u64> = 250..350;
/// Identities are changed for so long while a gateway is cut off.
const CHANGES_MISSED: Duration = Duration::from_secs(5);
/// What a run does beside all that each one does: time is not free.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Extra {
    /// Buckets are changed while a gateway hears late of it.
    FarAway,
    /// A gateway is cut off, and asked for its health.
    CutOff,
    /// What the product says is compared with what is so, also while a drive is away.
    Said,
}

const EXTRAS: [Extra; 3] = [Extra::FarAway, Extra::CutOff, Extra::Said];

/// Ask, strike, ask again; returns what was not answered as it must be. Does nothing where a cluster may refuse for good:
/// beyond the budget, and where a node cannot start again.
pub async fn work(
    cluster: &Arc<Cluster>,
    judge: &Arc<Judge>,
    plan: &Plan,
    asking: &Machine,
    clients: &[Client],
    deeds: &FaultLog,
) -> Vec<Violation> {
    if plan.faults.iter().any(|fault| fault.beyond) || cluster.has_node_without_drives() {
        return Vec::new();
    }
    // With connections of their own: kept ones may lead to a life of the node that lost power, and what is sent on them is lost.
    let own: Vec<Client> = (0..clients.len()).map(|index| cluster.client(index)).collect();
    let mut calm = requests(judge, plan, &own);
    let nodes = nodes(cluster);
    let mut random = stream_for(plan.seed, "calm extra", 0, 0);
    let extra = EXTRAS[random.random_range(0..EXTRAS.len())];
    let mut found = judge.caches_are_current().await;
    let rotting = late::begin(judge, plan).await;
    let has_operator = !plan.knobs.identities && random.random();
    let ended = {
        let (cluster, own) = (cluster.clone(), own.clone());
        asking.spawn(async move { if has_operator { identities::in_the_calm(cluster.operator(), &own).await } else { Vec::new() } })
    };
    calm = asking
        .spawn(async move {
            calm.ask_cut_off(&nodes).await;
            if extra == Extra::FarAway {
                calm.ask_far_away(&nodes).await;
            }
            calm
        })
        .await;
    // Beside the other requests, because it mostly waits for caches.
    let rights = {
        let (cluster, own, seed) = (cluster.clone(), own.clone(), plan.seed);
        asking.spawn(async move { Rights::ask(rights::DRAWN, cluster.operator(), own, seed).await })
    };
    calm = asking
        .spawn(async move {
            calm.ask_each_operation().await;
            calm
        })
        .await;
    let mut rights = rights.await;
    found.extend(ended.await);
    found.extend(late::ends(judge, plan, rotting).await);
    let looking = StatusRoute { cluster, judge, machine: asking };
    match extra {
        Extra::FarAway => {}
        Extra::CutOff => {
            // The gateway that is cut off misses these changes.
            let (cluster, until) = (cluster.clone(), time::now() + CHANGES_MISSED);
            let changing = asking.spawn(async move { identities::work(cluster.operator(), Arc::default(), until).await });
            found.extend(looking.cut_off(&mut random).await);
            changing.await;
        }
        Extra::Said => found.extend(looking.in_the_calm(&mut random).await),
    }
    let is_without = extra == Extra::Said && judge.may_make_slots();
    if is_without {
        found.extend(looking.without_a_drive(&mut random).await);
    }
    found.extend(judge.caches_are_current().await);
    let mut random = stream_for(plan.seed, "calm strike", 0, 0);
    let zone = random.random_range(0..plan.shape.zones);
    // Slots that came to other drives meanwhile may leave too few elsewhere without a zone.
    let away = if !is_unharmed(plan, deeds) {
        None
    } else if plan.shape.zones >= 3 {
        (!judge.needs_a_zone_after_changes()).then(|| plan.shape.zone(zone))
    } else {
        let racks = judge.failure_domains().remove(&Domain::Rack).unwrap_or_default();
        racks.into_iter().filter(|rack| rack.len() > 1 && judge.serves_without_any_rack()).choose(&mut random)
    };
    let away = away.filter(|_| random.random() && !is_without).unwrap_or_default();
    let when =
        if away.is_empty() { "After all power was lost".to_owned() } else { format!("Without the machines {away:?}, counted from 0") };
    if away.is_empty() {
        (0..cluster.machines.len()).for_each(|node| cluster.cut_power(node, &mut random));
        cluster.machines.iter().for_each(Machine::restart);
    } else {
        away.iter().for_each(|node| cluster.machines[*node].kill_silently());
    }
    let serves: Vec<usize> = (0..cluster.machines.len()).filter(|node| !away.contains(node)).collect();
    (calm, rights) = asking
        .spawn(async move {
            calm.ask_again(&when, &serves, time::now() + SERVES_WITHIN).await;
            rights.ask_again(&when, &serves).await;
            (calm, rights)
        })
        .await;
    away.iter().for_each(|node| cluster.machines[*node].restart());
    let (judge, clients, healed) = (judge.clone(), clients.to_vec(), time::now());
    asking.spawn(async move { judge.serves_again(&clients, healed).await }).await;
    found.extend(rights.end());
    found.extend(violations(&calm));
    found
}

/// The sender of S3 requests with known answers, for the cluster of `plan`.
pub fn requests(judge: &Arc<Judge>, plan: &Plan, clients: &[Client]) -> Calm {
    let (judge, knobs) = (judge.clone(), &plan.knobs);
    let borders = Borders {
        inline_bytes: knobs.inline_bytes_max as u64,
        blob_bytes: knobs.blob_bytes as u64,
        memory_bytes: knobs.gateway_bytes_max as u64,
    };
    // Logs are cut behind what is applied: entries are read as they come.
    let mut calm = Calm::new(clients, borders, plan.seed).on_change(move || judge.watch());
    calm.site = Site { domain: Some(DOMAIN), day_ms: knobs.day_ms, partitions: Some(knobs.partitions) };
    calm
}

/// The wrong answers so far.
pub fn violations(calm: &Calm) -> Vec<Violation> {
    calm.findings().iter().map(|finding| Violation::new(finding.check, finding.text.clone())).collect()
}

/// What can be done to gateways.
fn nodes(cluster: &Arc<Cluster>) -> Nodes {
    let (dying, starting, moved) = (cluster.clone(), cluster.clone(), cluster.clone());
    Nodes {
        kill: Box::new(move |gateway| dying.machines[gateway].kill()),
        start: Box::new(move |gateway| starting.machines[gateway].restart()),
        set_far: Box::new(move |gateway, is_far| {
            let own = &moved.machines[gateway];
            for (_, other) in moved.machines.iter().enumerate().filter(|(index, _)| *index != gateway) {
                match is_far {
                    true => side::set_link(other, own, Link::calm(Duration::from_millis(FAR_MS.start)..Duration::from_millis(FAR_MS.end))),
                    false => side::clear_link(other, own),
                }
            }
        }),
    }
}

/// Whether no drive or replica was lost or moved.
fn is_unharmed(plan: &Plan, deeds: &FaultLog) -> bool {
    let unharmed = deeds.damaged.is_empty() && deeds.rotten_states.is_empty() && deeds.exchanged.is_empty();
    let moves_replicas = crate::plan::restarts_groups(plan) || plan.faults.iter().any(|planned| planned.fault == Fault::DriveDeclaredLost);
    unharmed && !moves_replicas
}
