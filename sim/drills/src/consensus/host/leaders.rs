//! Trials of a leader that has a slow drive, loses its quorum, or is asked to give a learner a vote.

use super::bench::{Bench, GROUP, MOMENT, patiently, small};
use super::flood::{Flood, Request, counting};
use super::node::place;
use super::script::Step;
use crate::{Verdict, demand, done, same};
use consensus::{Change, Settings};
use rand::Rng;
use runtime::time::{self, Instant};
use std::time::Duration;

/// A leader hands over if its drive lags by so much, and no sooner again than after the pause.
const SLOW_DRIVE: Duration = Duration::from_millis(500);
const HANDOVER_PAUSE: Duration = Duration::from_secs(10);
/// The ticks that notice the lag, a heartbeat and an election take less.
const HANDOVER: Duration = Duration::from_millis(900);

/// A leader stays if its drive lags briefly, or if all drives do. Else it hands over, at most once in 10 s.
pub async fn drive_is_slow(bench: &mut Bench) -> Verdict {
    // Followers do not answer while their drives stand still. That must not depose the leader.
    bench.found(Settings { election_ticks: 30, ..small() }, 3).await?;
    let leader = bench.leader(GROUP).await?;
    let term = bench.nodes[leader].leads(GROUP);
    for (slow, wait) in [(leader..leader + 1, SLOW_DRIVE * 4 / 5), (0..3, SLOW_DRIVE * 3)] {
        slow.clone().for_each(|index| bench.nodes[index].drives[0].set_stuck(true));
        let command = Flood::start(leader, GROUP, Request::Command(0), 1);
        time::sleep(wait).await;
        slow.for_each(|index| bench.nodes[index].drives[0].set_stuck(false));
        same("the commands that wait for a drive, and are served", command.end(bench).await?, 1)?;
        time::sleep(HANDOVER).await;
        same("the term of a leader that had no reason to hand over", bench.nodes[leader].leads(GROUP), term)?;
    }
    let first = leaves_its_drive(bench, time::now()).await?;
    // The first was seen a little after it began.
    leaves_its_drive(bench, first + HANDOVER_PAUSE - MOMENT).await.map(drop)
}

/// The third node leads, and its drive stands still. Returns when it stepped down, which must not be before `earliest`.
async fn leaves_its_drive(bench: &mut Bench, earliest: Instant) -> Result<Instant, String> {
    let deadline = patiently();
    while bench.leader(GROUP).await? != 2 {
        demand(time::now() < deadline, || "leadership never comes to one of three voters".to_owned())?;
        // With equal logs, and all voters active, the successor is the last one.
        bench.agree(GROUP, &[0, 1, 2]).await?;
        time::sleep(MOMENT * 2).await;
        bench.hand_over().await?;
    }
    bench.agree(GROUP, &[0, 1, 2]).await?;
    let (due, drive) = (earliest.max(time::now() + SLOW_DRIVE), bench.nodes[2].drives[0].clone());
    drive.set_stuck(true);
    let command = Flood::start(2, GROUP, Request::Command(0), 1);
    let wait = due + MOMENT + HANDOVER - time::now();
    let left = bench.until(wait, "a leader leaves its slow drive", || !command.answers().is_empty()).await;
    drive.set_stuck(false);
    left?;
    demand(time::now() >= due, || format!("a leader hands over {:?} too early", due - time::now()))?;
    same("the answer of a leader that steps down", command.answers(), vec![Step::Unknown])?;
    // A majority had it.
    bench.writers.entry(GROUP).or_default().model.apply(&counting());
    let at = time::now();
    bench.read(GROUP).await.map(|()| at)
}

/// A leader that hears no majority steps down. It answers all that waits then, and refuses what comes later.
pub async fn leader_is_alone(bench: &mut Bench) -> Verdict {
    bench.found(small(), 2).await?;
    let leader = bench.leader(GROUP).await?;
    bench.nodes[1 - leader].kill();
    let (refused, change) = (Step::NotLeader(None), Request::Change(Change::AddLearner(place(3, 2))));
    for (taken, wait) in [(Step::Unknown, Duration::from_secs(3)), (refused, MOMENT)] {
        let floods = [Request::Command(0), change, Request::Query].map(|request| Flood::start(leader, GROUP, request, 1));
        time::sleep(wait).await;
        same("the answers to a command, a change and a query", floods.map(|one| one.answers()).concat(), vec![taken, taken, refused])?;
    }
    Ok(())
}

/// A learner gets a vote only if it has answered lately, and lacks at most 128 entries.
pub async fn learner_lags(bench: &mut Bench) -> Verdict {
    const ELECTION: Duration = Duration::from_secs(10);
    bench.found(Settings { election_ticks: 100, ..Settings::default() }, 1).await?;
    bench.start([1]).await?;
    let learner = place(2, 1);
    drop(done("a learner is added", bench.client.change(GROUP, Change::AddLearner(learner), patiently()).await)?);
    done("a learner is created", bench.client.create_replica(GROUP, learner, patiently()).await)?;
    bench.agree(GROUP, &[0, 1]).await?;
    time::sleep(MOMENT).await;
    bench.nodes[1].kill();
    let cases = [(128, Duration::ZERO, Step::Reply), (129, Duration::ZERO, Step::Behind), (1, ELECTION * 2, Step::Behind)];
    let (lacks, silence, expected) = cases[bench.random.random_range(0..cases.len())];
    same("the commands that are served", Flood::start(0, GROUP, Request::Command(0), lacks).end(bench).await?, lacks)?;
    time::sleep(silence).await;
    let enter = Flood::start(0, GROUP, Request::Change(Change::Enter(learner.replica)), 1);
    time::sleep(MOMENT).await;
    same(&format!("the answer for a learner that lacks {lacks} entries after {silence:?}"), enter.answers(), vec![expected])
}
