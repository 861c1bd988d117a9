//! [`Disturbance`]: what happens to a request at its steps. Each RPC of its gateway is two steps: the request, and the reply.

use super::answer::Answer;
use super::bucket::Bucket;
use super::operation::Operation;
use super::{DISTURBED, StepDrill};
use crate::cluster::{BUCKET, answered};
use crate::methods::{COMMAND, QUERY, WATCH};
use futures::FutureExt;
use futures::future::join;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::rpc::{Leg, Method};
use runtime::side::{self, Fate, Interception};
use runtime::sync::{Receiver, channel, oneshot};
use runtime::time;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::messages::{APPEND, READ};

/// The methods that requests use: for shards, commands and queries.
const METHODS: [Method; 4] = [APPEND, READ, COMMAND, QUERY];
const STEPS_PER_TRY: usize = 2;
const SHARD_STEPS_APART: usize = 5;
/// A rival may wait for the call that is held. That one goes on after this time.
const HELD_MAX: Duration = Duration::from_millis(700);
/// After a loss of calls, the root group counts all nodes as reachable again by then.
const REACHABLE: Duration = Duration::from_secs(3);
/// After a death, groups have leaders again by then.
const RECOVERED: Duration = Duration::from_secs(6);

/// Steps count from 0.
#[derive(Debug)]
pub(super) enum Disturbance {
    /// At each step the request stands still, and a rival runs through another gateway. If `is_deaf`, its own hears of no change.
    Overtaken {
        rivals: Vec<(usize, Operation)>,
        is_deaf: bool,
    },
    /// The call of this step is lost.
    OneLost {
        step: usize,
    },
    /// So are all later ones until the answer, or only those of its method. The client may then try again, with other bytes.
    AllLost {
        step: usize,
        only_its_method: bool,
        as_busy: bool,
        is_repeated: bool,
    },
    GatewayDies {
        step: usize,
    },
}

impl Disturbance {
    /// Some for a request that has these `steps` if it is left alone: the more steps, the more.
    pub(super) fn draw_all(first: Operation, steps: &[(usize, Method)], random: &mut ChaCha12Rng) -> Vec<Disturbance> {
        let draw = |_| Disturbance::draw(first, steps.choose(random).expect("there are some").0, random);
        // The hardest case: all is done, and the gateway never learns it.
        let unheard =
            |(step, _): &(usize, Method)| Disturbance::AllLost { step: *step, only_its_method: true, as_busy: false, is_repeated: false };
        (0..steps.len().div_ceil(STEPS_PER_TRY))
            .map(draw)
            .chain(steps.iter().rfind(|(_, method)| *method == COMMAND).map(unheard))
            .collect()
    }

    /// Whether clients must not notice it. A read can be tried elsewhere, and a rival that is done stands in no way. But a change of a
    /// bucket may shut others out, and bytes or parts that are being read may go with their version.
    pub(super) fn is_borne_by(&self, first: Operation) -> bool {
        use Operation::{Attributes, Copy, CopyIfAbsent, CopyPart, Get, GetPart, GetRange, GetVersion};
        let reads_twice = matches!(first, Get | GetRange | GetPart | GetVersion | Attributes | Copy | CopyIfAbsent | CopyPart);
        match self {
            Disturbance::OneLost { .. } => first.is_read(),
            Disturbance::Overtaken { rivals, .. } => {
                !(reads_twice || first.is_of_bucket() || rivals.iter().any(|(_, rival)| rival.is_of_bucket()))
            }
            Disturbance::AllLost { .. } | Disturbance::GatewayDies { .. } => false,
        }
    }

    fn draw(first: Operation, step: usize, random: &mut ChaCha12Rng) -> Disturbance {
        match random.random_range(0..20) {
            0..10 => {
                let mut next = step;
                let mut place = |rival, random: &mut ChaCha12Rng| {
                    let step = next;
                    next += random.random_range(1..=4);
                    (step, rival)
                };
                let rivals = first.rivals(random).into_iter().map(|rival| place(rival, random)).collect();
                Disturbance::Overtaken { rivals, is_deaf: random.random() }
            }
            10..13 => Disturbance::OneLost { step },
            13..19 => Disturbance::AllLost {
                step,
                only_its_method: random.random(),
                as_busy: random.random_ratio(1, 4),
                is_repeated: random.random(),
            },
            _ => Disturbance::GatewayDies { step },
        }
    }
}

impl StepDrill {
    /// Makes the request undisturbed, and lists its steps. The shards of a blob travel side by side, so only a few of theirs are listed.
    pub(super) async fn steps_of(&self, first: Operation, twin: &Bucket) -> Vec<(usize, Method)> {
        let steps = Arc::new(Mutex::new(Vec::new()));
        let listed = steps.clone();
        let counting = self.intercept(false, move |step, method, _| {
            if ![APPEND, READ].contains(&method) || step % SHARD_STEPS_APART == 0 {
                listed.lock().expect("nothing panics under this lock").push((step, method));
            }
            Fate::Passes
        });
        twin.ask(&self.disturbed, first, 0).await;
        drop(counting);
        steps.lock().expect("nothing panics under this lock").clone()
    }

    /// Makes `first` under the disturbance, and the requests that come with that. Returns them all by their numbers.
    pub(super) async fn disturb(&self, first: Operation, bucket: &Bucket, disturbance: &Disturbance) -> Vec<(Operation, Answer)> {
        let asking = bucket.ask(&self.disturbed, first, 0);
        match *disturbance {
            Disturbance::Overtaken { ref rivals, is_deaf } => {
                let (holding, mut held) = self.hold_at(rivals.iter().map(|(step, _)| *step).collect(), is_deaf);
                let overtaking = async {
                    let mut answers = Vec::new();
                    for (number, (_, rival)) in (1..).zip(rivals) {
                        let _hold = held.recv().await;
                        answers.push((*rival, bucket.ask(&self.undisturbed, *rival, number).await));
                    }
                    answers
                };
                let (answer, others) = join(asking.inspect(|_| drop(holding)), overtaking).await;
                [vec![(first, answer)], others].concat()
            }
            Disturbance::OneLost { step } => {
                let losing = self.intercept(false, move |now, _, _| if now == step { Fate::Lost } else { Fate::Passes });
                let answer = asking.await;
                end(losing).await;
                vec![(first, answer)]
            }
            Disturbance::AllLost { step, only_its_method, as_busy, is_repeated } => {
                let mut struck = None;
                let losing = self.intercept(false, move |now, method, leg| {
                    struck = if now == step { Some(method) } else { struck };
                    // Calls that are under way by then end well.
                    match struck.is_some_and(|struck| (struck == method || !only_its_method) && (now == step || leg == Leg::Request)) {
                        true if as_busy => Fate::Busy,
                        true => Fate::Lost,
                        false => Fate::Passes,
                    }
                });
                let mut answers = vec![(first, asking.await)];
                end(losing).await;
                if is_repeated && !answers[0].1.is_final() {
                    answers.push((first, bucket.ask(&self.undisturbed, first, 1).await));
                }
                answers
            }
            Disturbance::GatewayDies { step } => {
                let (holding, mut held) = self.hold_at([step].into(), false);
                let machine = &self.store.cluster.machines[DISTURBED];
                let killing = async { held.recv().await.map(|_hold| machine.kill()) };
                let (answer, killed) = join(asking.inspect(|_| drop(holding)), killing).await;
                if killed.is_some() {
                    machine.restart();
                    time::sleep(RECOVERED).await;
                    drop(answered(|| self.disturbed.head_bucket(BUCKET)).await);
                }
                vec![(first, answer)]
            }
        }
    }

    /// Holds the calls of `steps`. Each goes on when the sender that the receiver gets for it is dropped, or after [`HELD_MAX`].
    fn hold_at(&self, steps: BTreeSet<usize>, is_deaf: bool) -> (Interception, Receiver<oneshot::Sender<()>>) {
        let (holds, held) = channel(steps.len());
        let holding = self.intercept(is_deaf, move |step, _, _| {
            if !steps.contains(&step) {
                return Fate::Passes;
            }
            let (hold, released) = oneshot::channel();
            // Without a receiver the call goes on at once.
            let _ = holds.try_send(hold);
            Fate::Held(time::timeout(HELD_MAX, released).map(drop).boxed())
        });
        (holding, held)
    }

    /// Asks `fate` about each step of the disturbed gateway from now on. A few of them may belong to its background work.
    fn intercept(&self, is_deaf: bool, mut fate: impl FnMut(usize, Method, Leg) -> Fate + 'static) -> Interception {
        let (mut steps, mut unheard) = (0.., Vec::new());
        side::intercept(&self.store.cluster.machines[DISTURBED], move |method, leg| {
            if is_deaf && (method, leg) == (WATCH, Leg::Reply) {
                // Until the interception ends, and drops this.
                let (hold, released) = oneshot::channel::<()>();
                unheard.push(hold);
                return Fate::Held(released.map(drop).boxed());
            }
            if METHODS.contains(&method) { fate(steps.next().expect("it has no end"), method, leg) } else { Fate::Passes }
        })
    }
}

/// Ends a loss of calls, and waits until it has no more effect on others.
async fn end(losing: Interception) {
    drop(losing);
    time::sleep(REACHABLE).await;
}
