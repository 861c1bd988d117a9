//! Runs the workloads for permissions, locks and encryption, and adds what only a simulation can see.

use crate::cluster::Cluster;
use crate::judge::Judge;
use crate::violation::Violation;
use control::Holder;
use control::policy::durability::Domain;
use jepsen_like::protection::{Callers, PLAIN_MARK, TierView, Trial, Workload};
use jepsen_like::s3::{Client, Credentials};
use jepsen_like::scenario::{Protection, Scenario};
use node_operator::operator::{self, ClassRequest, IssuedKeys, Operator};
use protocol::{ClassName, Scheme};
use runtime::disk::Open;
use runtime::time::Instant;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The scheme of the coldest tier. It is weaker than that of STANDARD, so locked versions must stay out.
const ARCHIVE: Scheme = Scheme::ReedSolomon { k: 2, m: 1 };

/// Make the classes, identities and buckets of the scenario's workloads, before any fault.
pub async fn begin(
    scenario: &Scenario,
    operator: Operator,
    judge: Arc<Judge>,
    clients: &[Client],
    seed: u64,
    day: Option<Duration>,
    deadline: Instant,
) -> Result<Vec<Workload>, Box<dyn Error + Send + Sync>> {
    operator.control().require_level_of(control::level::BASE_LEVEL, deadline).await?;
    define_classes(scenario, &operator, deadline).await?;
    let (callers, mut workloads) = (callers(&operator, "neighbours", deadline).await?, Vec::new());
    for kind in scenario.protections() {
        let (timing, restoring) = (judge.clone(), judge.clone());
        let mut trial = Trial::new(clients, callers.clone(), seed, move || timing.cluster_time_ms())
            .with_restores(move |when| restoring.is_undone(when));
        if kind == Protection::Tiers {
            let (day, counting, placing) = (day.ok_or("it needs the knob `day`")?, judge.clone(), judge.clone());
            let fits = Box::new(move |class| counting.has_drives_for(class));
            trial = trial.with_tiers(TierView { day, places: Box::new(move |key: &str| placing.classes_holding(key)), fits });
        }
        workloads.push(Workload::begin(kind, trial).await?);
    }
    Ok(workloads)
}

/// The classes that the scenario's protection needs beside a STANDARD of this scheme and promise. They fit wherever that one does.
/// Transitions move bytes into each of them, and with DEEP_ARCHIVE back to the volumes of STANDARD.
pub fn further_classes(scenario: &Scenario, standard: Scheme, survives: Option<Domain>) -> Vec<ClassRequest> {
    let class = |class, scheme, survives| ClassRequest {
        class,
        scheme: Some(scheme),
        survives: Some(survives),
        weaken: true,
        ..ClassRequest::default()
    };
    match scenario.knobs.protection {
        Some(Protection::Classes) => [ClassName::StandardIa, ClassName::Glacier].map(|name| class(name, standard, survives)).into(),
        Some(Protection::Tiers) => {
            // A class with the scheme of STANDARD is no tier.
            let safer = match standard {
                Scheme::ReedSolomon { k: 2, m } => Scheme::Replicas { n: m + 2 },
                Scheme::ReedSolomon { k, m } => Scheme::ReedSolomon { k: k - 1, m: m + 1 },
                Scheme::Replicas { n } => Scheme::Replicas { n: n + 1 },
            };
            vec![class(ClassName::StandardIa, safer, survives), class(ClassName::GlacierIr, ARCHIVE, Some(Domain::Drive))]
        }
        _ => Vec::new(),
    }
}

/// Where no drive leaves, a class gets a wide scheme if that fits and is no less safe.
async fn define_classes(scenario: &Scenario, operator: &Operator, deadline: Instant) -> Result<(), operator::Error> {
    let wide = match scenario.knobs.protection {
        Some(Protection::Classes) => ["rs(4,2)", "rs(6,3)"],
        Some(Protection::Tiers) => ["rs(6,3)", "rs(2,1)"],
        _ => return Ok(()),
    };
    let standard = operator.control().seeded_map(deadline).await?.head.class;
    for (fitting, wide) in further_classes(scenario, standard.scheme, standard.survives).into_iter().zip(wide) {
        let wide = ClassRequest { class: fitting.class, scheme: wide.parse().ok(), ..ClassRequest::default() };
        if follows_standard(scenario) || wide.scheme == Some(standard.scheme) || operator.set_class(&wide, false, deadline).await.is_err() {
            operator.set_class(&fitting, false, deadline).await?;
        }
    }
    Ok(())
}

/// Whether the operator sets the [further classes](further_classes) anew with each change of STANDARD.
pub fn follows_standard(scenario: &Scenario) -> bool {
    scenario.chores.attended && !scenario.changes.is_empty()
}

/// A new user of the first account, and one of the new account `name`.
pub async fn callers(operator: &Operator, name: &str, deadline: Instant) -> Result<Callers, Box<dyn Error + Send + Sync>> {
    let keys = |issued: IssuedKeys| Credentials::new(&*issued.identity.access_key, &*issued.secret_key);
    let account = operator.control().create_account(name, None, deadline).await?.id;
    let member = keys(operator.create_identity("member", deadline).await?);
    let user = |_: &str| Holder::User { account, name: "neighbour".to_owned(), policies: None };
    let neighbour = keys(operator.issue_key("neighbour", user, deadline).await?);
    Ok(Callers { member, neighbour, neighbour_account: account.to_string() })
}

/// The first slot file that holds plain text of the encryption workload.
pub fn find_plain_text(cluster: &Cluster) -> Option<Violation> {
    cluster.machines.iter().flat_map(|machine| machine.drives()).find_map(|drive| {
        let disk = drive.inspect();
        drive.files().into_iter().filter(|file| file.name.ends_with(".slot")).find_map(|file| {
            let mut bytes = vec![0; file.bytes as usize];
            disk.open(&file.name, Open::Existing).and_then(|opened| opened.read_at(0, &mut bytes)).ok()?;
            let text = || format!("{} of {} holds plain text of an encrypted object", file.name, disk.label());
            bytes.windows(PLAIN_MARK.len()).any(|window| window == PLAIN_MARK).then(|| Violation::new("no-plain-text", text()))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jepsen_like::swarm;

    #[test]
    fn each_mix_with_tiers_has_one_that_is_as_safe_as_standard_and_a_weaker_one() {
        let texts = (0..3000).map(swarm::scenario).filter(|text| text.contains("protection = \"tiers\""));
        for scenario in texts.map(|text| Scenario::parse(swarm::NAME, &text).unwrap()) {
            for standard in scenario.schemes() {
                let safer: Scheme = further_classes(&scenario, standard, None)[0].scheme.unwrap().to_string().parse().unwrap();
                assert!(safer.total() == standard.total() && safer.parity() > standard.parity() && standard.parity() > ARCHIVE.parity());
            }
        }
    }
}
