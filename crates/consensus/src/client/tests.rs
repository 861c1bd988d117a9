//! Which replicas a client asks.

use super::*;
use crate::members::Change;
use crate::wire::MembersReply;
use protocol::DriveId;

fn place(id: u64) -> ReplicaPlace {
    ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId(id) }
}

fn joint() -> (GroupSpec, Members) {
    let spec = GroupSpec { group: GroupId(1), voters: (1..=3).map(place).collect() };
    let mut members = Members::founding(&spec);
    members.take(Change::AddLearner(place(4))).unwrap();
    members.take(Change::Exchange { enters: ReplicaId(4), leaves: ReplicaId(2) }).unwrap();
    (spec, members)
}

#[test]
fn who_is_only_a_voter_before_an_exchange_may_lead_and_is_asked() {
    let order = ReplicaOrder::of(GroupId(1), &joint().1, Some(ReplicaId(2)), NodeId(9)).unwrap();
    assert_eq!(order.voters, [place(1), place(4), place(3), place(2)]);
    assert_eq!(order.place(), place(2));
}

/// Otherwise the next request would have no replicas to ask, or those of another group.
#[test]
fn what_cannot_be_a_configuration_of_the_group_is_not_learned() {
    let (spec, members) = joint();
    let directory = Directory::of([&spec]);
    directory.learn(GroupId(1), &members);
    let other = Members { group: GroupId(2), version: 9, ..members.clone() };
    let nobody = Members { voters: Vec::new(), version: 9, ..members.clone() };
    [other, nobody].iter().for_each(|wrong| directory.learn(GroupId(1), wrong));
    assert_eq!(directory.members(GroupId(1)), Some(members));
}

/// Otherwise a new cluster whose status is read early would wait for ever for its groups to be raised.
#[test]
fn a_guess_does_not_hide_that_the_version_of_commands_was_raised() {
    let spec = joint().0;
    let (directory, mut raised) = (Directory::of([&spec]), Members::founding(&spec));
    raised.take(Change::Raise(2)).unwrap();
    let guess = Members { machine: 1, ..raised.clone() };
    [&guess, &raised, &guess].into_iter().for_each(|members| directory.learn(spec.group, members));
    assert_eq!(directory.members(spec.group), Some(raised));
}

#[test]
fn only_an_undisputed_leader_takes_back_a_higher_version() {
    let (spec, mut lost) = joint();
    lost.take(Change::Leave).unwrap();
    lost.take(Change::Release).unwrap();
    let own = Members::founding(&spec);
    let recovered = Members { version: crate::members::VERSIONS_PER_RECOVERY, ..lost.clone() };
    let reply = |members: &Members, leader: Option<u64>| MembersReply { members: members.clone(), leader: leader.map(ReplicaId) };
    // Replica 2 leads, and has left on the lost branch. The rows give the leaders that the other two nodes name.
    for (known, first, third, expected) in [
        (&lost, Some(2), None, &own),
        (&lost, None, None, &lost),
        (&lost, Some(2), Some(4), &lost),
        (&recovered, Some(2), None, &recovered),
    ] {
        let directory = Directory::of([&spec]);
        directory.learn(spec.group, known);
        let replies = [(1, reply(known, first)), (2, reply(&own, Some(2))), (3, reply(known, third))];
        directory.follow_leader(known, &replies.map(|(id, reply)| (place(id).node, reply)).into());
        assert_eq!(directory.members(spec.group).as_ref(), Some(expected));
        directory.learn_from(place(3).node, &reply(known, None));
        assert_eq!(directory.members(spec.group).as_ref(), Some(expected), "hearsay does not bring it back");
        directory.learn_from(place(3).node, &reply(known, Some(3)));
        assert_eq!(directory.members(spec.group).as_ref(), Some(known), "a leader does");
    }
}

/// Outside of any simulation: calls take real time, and unit tests have no machine.
#[cfg(test)]
#[cfg(not(madsim))]
mod shedding {
    use super::*;
    use protocol::wire::encode;
    use runtime::rpc::{Reply, Request, Secret};
    use std::assert_matches;
    use std::sync::atomic::{AtomicU64, Ordering};

    /// A client of a group of which the first so many replicas that are asked take no more, and how often they were asked.
    fn group_with(full: u64) -> (Client, Arc<AtomicU64>) {
        let rpc = Rpc::new(rpc::Settings {
            node: NodeId(1),
            cluster: protocol::ClusterId(1),
            secret: Secret(b"secret".as_slice().into()),
            listen: "127.0.0.1:0".parse().unwrap(),
            peers: BTreeMap::new(),
        });
        let asked = Arc::new(AtomicU64::new(0));
        let count = asked.clone();
        let serve = move |_: Request| {
            let answer = if count.fetch_add(1, Ordering::Relaxed) < full { Answer::Busy } else { Answer::Reply };
            let reply: futures::future::BoxFuture<'static, Reply> =
                Box::pin(std::future::ready(Reply { meta: encode(&answer).into(), body: Vec::new() }));
            reply
        };
        rpc.register(2, Arc::new(serve));
        let voters = (1..=3).map(|id| ReplicaPlace { node: NodeId(1), ..place(id) }).collect();
        (Client::new(rpc, vec![GroupSpec { group: GroupId(1), voters }]), asked)
    }

    /// Whether it was busy, and how many replicas were asked in a second.
    fn asked(full: u64, read: bool) -> (bool, u64) {
        runtime::process::block_on(async {
            let (client, asked) = group_with(full);
            let deadline = time::now() + Duration::from_secs(1);
            let answer = if read {
                client.read(GroupId(1), Bytes::new(), deadline).await
            } else {
                client.propose(GroupId(1), None, Bytes::new(), deadline).await
            };
            assert_matches!(answer, Ok(_) | Err(Error::Busy { .. }));
            assert!(time::now() < deadline, "who is refused hears of it before his deadline");
            (answer.is_err(), asked.load(Ordering::Relaxed))
        })
    }

    #[test]
    fn a_read_is_taken_by_another_replica_or_refused_but_never_put_to_everybody_again_and_again() {
        assert_eq!(asked(0, true), (false, 1));
        assert_eq!(asked(1, true), (false, 2));
        assert_eq!(asked(2, true), (true, 2));
        assert_eq!(asked(u64::MAX, true), (true, 2));
    }

    #[test]
    fn a_proposal_that_meets_a_full_leader_is_refused_at_once() {
        assert_eq!(asked(u64::MAX, false), (true, 1));
    }
}
