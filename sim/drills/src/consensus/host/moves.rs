//! The trial of a group that grows and moves, among requests to create and remove replicas that its nodes must refuse.

use super::bench::{Bench, GROUP, MOMENT, OTHER, PATIENCE, patiently, small};
use super::node::{drive_id, node_id, place};
use crate::{Verdict, demand, done, same};
use consensus::client::Error;
use consensus::{Change, Members, ReplicaPlace, Settings};
use protocol::ReplicaId;
use rand::RngExt;
use runtime::time::{self, Instant};
use std::fmt::Debug;

/// The deadline of a request that must not succeed.
fn briefly() -> Instant {
    time::now() + MOMENT * 3
}

/// It must be refused for good, and not just time out.
fn refused<T: Debug>(what: &str, outcome: Result<T, Error>) -> Verdict {
    demand(matches!(outcome, Err(Error::Unavailable { .. })), || format!("{what}: {outcome:?}"))
}

pub(super) async fn group_moves(bench: &mut Bench) -> Verdict {
    let tail_bytes = bench.random.random_range(0..2) << 18;
    bench.found(Settings { checkpoint_bytes: 2 << 10, tail_bytes, ..small() }, 1).await?;
    bench.write_some(GROUP, 8).await?;
    bench.start(1..3).await?;
    let (client, first) = (bench.client.clone(), place(1, 0));
    let (second, third) = (place(2, 1), ReplicaPlace { drive: drive_id(2, 1), ..place(4, 2) });

    // A learner that was never created gets no vote: the group would lose its quorum.
    drop(done("a learner is added", client.change(GROUP, Change::AddLearner(second), patiently()).await)?);
    let early = client.change(GROUP, Change::Enter(second.replica), briefly()).await;
    demand(!matches!(early, Ok(Ok(_))), || format!("a learner that does not exist enters: {early:?}"))?;
    bench.write(GROUP, 0).await?;
    refused("a replica on another node than its group has it", client.create_replica(GROUP, place(2, 0), briefly()).await)?;
    refused("a replica of an unknown group", client.create_replica(OTHER, second, briefly()).await)?;
    refused("a first voter on another node", client.create_replica(GROUP, place(1, 1), briefly()).await)?;
    drop(done("an id is barred", client.change(GROUP, Change::RemoveLearner(ReplicaId(3)), patiently()).await)?);
    refused("a replica with a barred id", client.create_replica(GROUP, place(3, 0), briefly()).await)?;
    refused("a voter with a barred id", client.enlarge(GROUP, place(3, 2), patiently()).await)?;

    // A creation that fails, or is cut short by a power cut, can be repeated.
    let drive = bench.nodes[1].drives[0].clone();
    match bench.random.random_range(0..3) {
        0 => {
            drive.set_refuses_writes(&[[".redb", ".manifest"][bench.random.random_range(0..2)]]);
            let outcome = client.create_replica(GROUP, second, briefly()).await;
            drive.set_refuses_writes(&[]);
            demand(outcome.is_err(), || "a replica is created without its files".to_owned())?;
        }
        _ => {
            drive.cut_power_after(bench.random.random_range(0..60), &mut bench.random);
            let outcome = client.create_replica(GROUP, second, briefly()).await;
            bench.nodes[1].machine.cut_power(&mut bench.random);
            bench.start([1]).await?;
            let replicas = bench.nodes[1].replicas(GROUP);
            let is_sound = replicas.iter().all(|one| one.trouble.is_none()) && (outcome.is_err() || replicas.len() == 1);
            demand(is_sound, || format!("a creation ends with {outcome:?}, and a power cut leaves {replicas:?}"))?;
        }
    }
    for _ in 0..2 {
        let members = done("a voter is added", client.enlarge(GROUP, second, patiently()).await)?;
        same("the replicas of a group that grew", members.all().copied().collect(), vec![first, second])?;
    }
    refused("an exchange for a voter that is there already", client.exchange(GROUP, second, first.replica, patiently()).await)?;

    // A drive that is not open takes no replica, and cannot say that one is gone.
    let members = done("the members", client.members(GROUP, patiently()).await)?.members;
    let on_closed = (client.create_replica(GROUP, third, briefly()).await, client.remove_replica(GROUP, third, &members, briefly()).await);
    demand(on_closed.0.is_err() && on_closed.1.is_err(), || format!("requests for a drive that is not open: {on_closed:?}"))?;
    let added = bench.nodes[2].drives[1].clone();
    let outcome = bench.nodes[2].on_host(|host| async move { host.add_drive(third.drive, added.mount()).await }).await;
    outcome.map_err(|error| format!("a drive cannot be added: {error}"))?;
    done("a replica on a new drive", client.create_replica(GROUP, third, patiently()).await)?;
    refused("the same on its node's other drive", client.create_replica(GROUP, place(4, 2), briefly()).await)?;
    let drives: Vec<_> = bench.nodes[2].replicas(GROUP).iter().map(|status| status.drive).collect();
    same("the drives and files of a replica", (drives, bench.nodes[2].files_of(GROUP).len()), (vec![third.drive], 2))?;
    refused("an exchange for a replica that is no voter", client.exchange(GROUP, third, ReplicaId(9), patiently()).await)?;
    bench.agree(GROUP, &[0, 1, 2]).await?;
    useless_proofs(bench, second).await?;

    let members = done("a voter is exchanged", client.exchange(GROUP, third, first.replica, patiently()).await)?;
    same(
        "the voters after an exchange",
        (members.voters.len(), members.is_voter(third.replica), members.is_gone(first.replica)),
        (2, true, true),
    )?;
    done("a voter that left is removed", client.remove_replica(GROUP, first, &members, patiently()).await)?;
    let is_gone = || bench.nodes[0].replicas(GROUP).is_empty() && bench.nodes[0].files_of(GROUP).is_empty();
    bench.until(PATIENCE, "a replica goes with its files", is_gone).await?;
    // Its node forgets where the group went. A new client finds it all the same.
    bench.start([0]).await?;
    demand(bench.nodes[0].replicas(GROUP).is_empty(), || format!("a first voter is back: {}", bench.troubles()))?;
    bench.agree(GROUP, &[1, 2]).await?;
    bench.renew_client();
    let view = done("the members of a moved group", bench.client.members(GROUP, patiently()).await)?;
    let leader = bench.nodes[bench.leader(GROUP).await?].status(GROUP)?.replica;
    same("the members and the leader of a moved group", (view.members, view.leader), (members.clone(), Some(leader)))?;
    same("the members by a voter's node", bench.client.members_by(GROUP, node_id(1), patiently()).await, Some(members))?;
    bench.renew_client();
    bench.send(GROUP, patiently()).await?;
    bench.write(GROUP, 0).await
}

/// Each of these configurations lacks the voter, and has one flaw.
async fn useless_proofs(bench: &Bench, voter: ReplicaPlace) -> Verdict {
    let own = bench.nodes[1].status(GROUP)?.members.ok_or("a voter does not run")?;
    let good = Members { version: own.version + 1, voters: vec![place(1, 0)], learners: Vec::new(), ..own.clone() };
    let flawed = [
        Members { group: OTHER, ..good.clone() },
        Members { version: own.version, ..good.clone() },
        Members { last: voter.replica, ..good.clone() },
        Members { voters: Vec::new(), ..good.clone() },
        Members { learners: good.voters.clone(), ..good.clone() },
        Members { parting: vec![voter], ..good },
    ];
    for proof in flawed {
        refused(&format!("a removal by {proof:?}"), bench.client.remove_replica(GROUP, voter, &proof, briefly()).await)?;
    }
    Ok(())
}
