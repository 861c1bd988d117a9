//! The drill of steps. An S3 request is a procedure of several RPCs. Here it is stopped at a drawn one of them: other requests overtake it,
//! or its calls fail, or its gateway dies.
//!
//! No model of S3 is needed. The same requests are made one after another, undisturbed, in twins of the bucket. The disturbed bucket must
//! give the answers of one such order, and end as that twin does. A request of unknown outcome may be left out of the order. One that
//! is told that nothing changed must be.
//!
//! A bug that an undisturbed request has too is not found here, and ids and times are not compared.

mod answer;
mod bucket;
mod disturbance;
mod operation;

use super::{BUCKET, DATA, LOOK_EVERY, PARITY, PATIENCE, Store, on_own_machine};
use crate::{Verdict, demand};
use answer::Answer;
use bucket::{Bucket, Recipe};
use disturbance::Disturbance;
use jepsen_like::s3::Client;
use node_operator::operator::Operator;
use operation::Operation;
use protocol::Scheme;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Link};
use runtime::time;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::time::Duration;

/// No case begins once so many buckets were made.
const BUCKETS: usize = 40;
/// The node with the disturbed gateway, and the one through which all else is asked.
const DISTURBED: usize = 0;
const UNDISTURBED: usize = 1;
/// Blobs that no record references are gone by then.
const COLLECTED: Duration = Duration::from_secs(8);

struct StepDrill {
    store: Store,
    disturbed: Client,
    undisturbed: Client,
    operator: Operator,
    /// Buckets so far.
    buckets: usize,
}

/// A request with its number in the case, which decides its bytes.
type Numbered = (usize, Operation);

/// The request that is disturbed, and the bucket that it meets.
struct Case {
    first: Operation,
    recipe: Recipe,
    twins: Vec<Twin>,
}

/// How an undisturbed bucket answered some requests, and what it showed afterwards.
struct Twin {
    order: Vec<Numbered>,
    /// By the numbers of the requests.
    answers: Vec<(usize, Answer)>,
    shown: Vec<String>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    side::shrink_limits(["part-bytes".to_owned()].into());
    // Simulated time costs more than requests do.
    side::set_default_link(Link::calm(Duration::from_micros(100)..Duration::from_micros(300)));
    let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 2, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
    let partitions = random.random_range(1..=2);
    let knobs = Knobs { partitions, blob_bytes: operation::BLOB_BYTES, collect_after_ms: 500, ..Knobs::usual(&shape) };
    on_own_machine("step-drill", Outsider::StepDrill, async move {
        let cluster = Cluster::start_at(Site::StepDrill, seed, &shape, &knobs);
        let (disturbed, undisturbed, operator) = (cluster.client(DISTURBED), cluster.client(UNDISTURBED), cluster.operator());
        let mut drill = StepDrill { store: Store { cluster, random }, disturbed, undisturbed, operator, buckets: 0 };
        let verdict = drill.cases().await;
        drill.store.end((partitions, "partitions"), verdict).await
    })
    .await
}

impl StepDrill {
    async fn cases(&mut self) -> Verdict {
        create_buckets(self.undisturbed.clone(), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        self.store.await_level().await?;
        let mut ended = Vec::new();
        while self.buckets < BUCKETS {
            let first = Operation::draw(&mut self.store.random);
            let recipe = Recipe::draw(first, &mut self.store.random);
            let mut case = Case { first, recipe, twins: Vec::new() };
            ended.extend(self.go_through(&mut case).await.map_err(|text| format!("{first:?} in a bucket of {recipe:?}: {text}"))?);
        }
        // A request that was given up must not have had blobs collected that it committed after all.
        time::sleep(COLLECTED).await;
        for (bucket, objects) in ended {
            let later = bucket.objects(&self.undisturbed).await?;
            demand(later == objects, || format!("{} changed by itself: {}", bucket.target.bucket, difference(&later, &objects)))?;
        }
        Ok(())
    }

    /// Disturbs a request in several ways. Returns each bucket, and the objects that it ends with.
    async fn go_through(&mut self, case: &mut Case) -> Result<Vec<(Bucket, Vec<String>)>, String> {
        let twin = self.bucket(case.recipe).await?;
        let steps = self.steps_of(case.first, &twin).await;
        let mut ended = Vec::new();
        for disturbance in Disturbance::draw_all(case.first, &steps, &mut self.store.random) {
            ended.push(self.judge(case, &disturbance).await?);
        }
        Ok(ended)
    }

    async fn judge(&mut self, case: &mut Case, disturbance: &Disturbance) -> Result<(Bucket, Vec<String>), String> {
        let bucket = self.bucket(case.recipe).await?;
        let answers = self.disturb(case.first, &bucket, disturbance).await;
        let all: Vec<String> = answers.iter().map(|(operation, answer)| format!("{operation:?} is answered [{answer}]")).collect();
        let told = |text: String| format!("under {disturbance:?}, {}: {text}", all.join(", "));
        let are_final = answers.iter().all(|(_, answer)| answer.is_final());
        demand(are_final || !disturbance.is_borne_by(case.first), || told("that is no reason to fail".to_owned()))?;
        // A deletion that finds objects may fail to reopen the bucket, and answers all the same.
        if answers.iter().any(|(operation, answer)| answer.is_in_doubt() || (*operation == Operation::DeleteBucket && answer.is_final())) {
            self.await_resolved().await.map_err(told)?;
        }
        let shown = bucket.show(&self.undisturbed).await.map_err(told)?;
        let objects = bucket.objects(&self.undisturbed).await.map_err(told)?;

        let mut differences = Vec::new();
        for order in orders(&answers) {
            if case.twins.iter().all(|twin| twin.order != order) {
                case.twins.push(self.in_order(case.recipe, order.clone()).await.map_err(told)?);
            }
            let serial = case.twins.iter().find(|twin| twin.order == order).expect("it is there by now");
            let is_wrong = |(number, right): &&(usize, Answer)| !answers[*number].1.fits(right);
            match serial.answers.iter().find(is_wrong) {
                Some((number, right)) => differences.push(format!("not {order:?}, where no. {number} is answered [{right}]")),
                None if serial.shown != shown => differences.push(format!("not {order:?}: {}", difference(&shown, &serial.shown))),
                None => return Ok((bucket, objects)),
            }
        }
        Err(told(differences.join("; ")))
    }

    /// Waits until each change of a bucket that was left half done is finished or taken back.
    async fn await_resolved(&self) -> Verdict {
        let deadline = time::now() + PATIENCE;
        while !self.operator.control().unfinished_buckets("", deadline).await.map_err(|error| error.to_string())?.is_empty() {
            time::sleep(LOOK_EVERY).await;
            demand(time::now() < deadline, || "the bucket stays half changed".to_owned())?;
        }
        Ok(())
    }

    /// Makes the requests of `order` in a new bucket, undisturbed.
    async fn in_order(&mut self, recipe: Recipe, order: Vec<Numbered>) -> Result<Twin, String> {
        let twin = self.bucket(recipe).await?;
        let mut answers = Vec::new();
        for (number, operation) in &order {
            let answer = twin.ask(&self.undisturbed, *operation, *number).await;
            demand(answer.is_final(), || format!("{operation:?} is answered [{answer}], although nothing disturbs it"))?;
            answers.push((*number, answer));
        }
        Ok(Twin { order, answers, shown: twin.show(&self.undisturbed).await? })
    }

    async fn bucket(&mut self, recipe: Recipe) -> Result<Bucket, String> {
        self.buckets += 1;
        Bucket::make(&self.undisturbed, format!("steps-{:03}", self.buckets), recipe).await
    }
}

/// The orders in which requests with these answers may have taken effect. The first may stand anywhere among the others.
fn orders(answers: &[(Operation, Answer)]) -> Vec<Vec<Numbered>> {
    let mut orders = vec![Vec::new()];
    for (number, (operation, answer)) in answers.iter().enumerate().cycle().skip(1).take(answers.len()) {
        let effects: &[Operation] = match answer {
            Answer::NotDone(_) => &[],
            // A deletion that is taken back may have discarded the uploads.
            Answer::InDoubt(_) if *operation == Operation::DeleteBucket => &[*operation, Operation::Abort],
            Answer::InDoubt(_) | Answer::Final(_) => &[*operation],
        };
        let mut longer = Vec::new();
        for (order, effect) in orders.iter().flat_map(|order: &Vec<Numbered>| effects.iter().map(move |effect| (order, *effect))) {
            let places = if number == 0 { 0..=order.len() } else { order.len()..=order.len() };
            longer.extend(places.rev().map(|place| [&order[..place], &[(number, effect)], &order[place..]].concat()));
        }
        orders.retain(|_| !answer.is_final());
        orders.extend(longer);
    }
    orders
}

/// The first line in which two views of a bucket differ.
fn difference(got: &[String], right: &[String]) -> String {
    let at = got.iter().zip(right).take_while(|(got, right)| got == right).count();
    let line = |lines: &[String]| lines.get(at).cloned().unwrap_or_else(|| "nothing more".to_owned());
    format!("it shows [{}] instead of [{}]", line(got), line(right))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_request_stands_anywhere_and_is_left_out_as_its_answer_allows() {
        let numbers = |first: Answer| {
            let other = || (Operation::Delete, Answer::Final("204".to_owned()));
            let mut orders: Vec<String> = orders(&[(Operation::Get, first), other(), other()])
                .iter()
                .map(|order| order.iter().map(|(number, _)| number.to_string()).collect())
                .collect();
            orders.sort();
            orders
        };
        assert_eq!(numbers(Answer::Final("200".to_owned())), ["012", "102", "120"]);
        assert_eq!(numbers(Answer::InDoubt("503".to_owned())), ["012", "102", "12", "120"]);
        assert_eq!(numbers(Answer::NotDone("503".to_owned())), ["12"]);
    }
}
