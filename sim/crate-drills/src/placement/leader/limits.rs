//! The limits of the root group that `docs/limits.md` and `docs/internals/repair.md` name, from both sides, on rows in memory.

use crate::placement::spread;
use crate::{Verdict, demand, same};
use consensus::StateMachine;
use consensus::rows::MemoryRows;
use control::commands::{Answer, Command, Reply};
use control::{Bootstrap, Error, Plan, Root};
use protocol::{Epoch, GroupId, Scheme, SlotIndex, SlotPlace, VolumeId, wire};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;

const SCHEME: Scheme = Scheme::Replicas { n: 1 };

pub(super) fn run(random: &mut ChaCha12Rng) -> Verdict {
    let (map, mut rows) = (spread::map(1, 1, 1, 1), MemoryRows::default());
    let to = SlotPlace { node: map.nodes[0].id, drive: map.nodes[0].drives[0].id };
    let founding = Bootstrap { map, partitions: [GroupId(1)].into(), scheme: SCHEME, best_effort: true, region: "us-east-1".to_owned() };
    for beyond in [0, 1] {
        let partitions = Bootstrap { partitions: (1..=8192 + beyond).map(GroupId).collect(), ..founding.clone() };
        let slots = Bootstrap { scheme: Scheme::Replicas { n: 1 + beyond as u8 }, ..founding.clone() };
        same("whether the most partitions and slots pass", [partitions, slots].map(|one| one.check().is_ok()), [beyond == 0; 2])?;
    }
    rows.set_version(Root.version());
    apply(&mut rows, &Command::Bootstrap(founding)).map_err(|error| error.to_string())?;
    let key = |number: u64| format!("{number:016}");
    let create = || Command::CreateVolume { scheme: SCHEME, slots: vec![to], at_risk: false };
    let seal = |number| Command::SealVolume { volume: VolumeId(number), epoch: Epoch(1) };
    // Filling takes a while, so most runs try none.
    match random.random_range(0..16) {
        0 => {
            let add = |number| vec![Command::CreateIdentity { access_key: key(number), name: String::new(), salt: [0; 16] }];
            fill(&mut rows, 1000, add, Command::RemoveIdentity { access_key: key(1) })
        }
        1 => {
            let add = |number| vec![Command::BeginCreateBucket { name: key(number), owner: String::new(), created_ms: 0 }];
            fill(&mut rows, 10_000, add, Command::FinishDeleteBucket { name: key(1), attempt: 1, removed: true })
        }
        2 => {
            // The limit of later versions takes too long to reach.
            rows.set_version(8);
            fill(&mut rows, 4096, |_| vec![create()], seal(1))
        }
        3 => {
            let plan = Plan::Move { slot: SlotIndex(0), to, at_risk: false };
            let add = |number| vec![create(), seal(number), Command::BeginWork { volume: VolumeId(number), epoch: Epoch(2), plan }];
            fill(&mut rows, 4096, add, Command::FinishWork { volume: VolumeId(1), attempt: 1 })
        }
        _ => Ok(()),
    }
}

/// Exactly `limit` can be added, and one more after `remove`.
fn fill(rows: &mut MemoryRows, limit: u64, add: impl Fn(u64) -> Vec<Command>, remove: Command) -> Verdict {
    for number in 1..=limit + 2 {
        if number == limit + 2 {
            apply(rows, &remove).map_err(|error| format!("{remove:?} fails: {error}"))?;
        }
        let outcome = add(number).iter().try_for_each(|command| apply(rows, command).map(drop));
        let is_right = match &outcome {
            Ok(()) => number != limit + 1,
            Err(Error::Refused(_) | Error::TooManyBuckets { .. } | Error::TooManyIdentities { .. }) => number == limit + 1,
            Err(_) => false,
        };
        demand(is_right, || format!("{:?} is number {number} under a limit of {limit}, and gets {outcome:?}", add(number)))?;
    }
    Ok(())
}

fn apply(rows: &mut MemoryRows, command: &Command) -> Result<Reply, Error> {
    let answer = Root.apply(&mut rows.rows_mut(), &wire::encode(command));
    wire::decode::<Answer>(&answer).map_err(|error| Error::Malformed(error.to_string()))?.result
}
