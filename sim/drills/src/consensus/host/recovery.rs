//! The trial of a lost quorum: the survivor's drive is inspected, started and recovered from, intact and with drawn harm to its log.

use super::bench::{Bench, GROUP, MOMENT, OTHER, patiently};
use super::node::{node_id, on_drive, place, set_file};
use super::sectors::Harm;
use super::survivor::{Survivor, view_of};
use super::table::Table;
use crate::{Verdict, demand, same};
use consensus::group_recovery::{Error, RecoveredGroup, RecoveryDecision, recover_group};
use consensus::inspect::read_checkpoint;
use consensus::members::{ID_STEP_MAX, VERSIONS_PER_RECOVERY};
use consensus::{Members, ReplicaPlace};
use protocol::ReplicaId;
use rand::RngExt;
use runtime::side::SimDrive;
use runtime::time;

/// Harmed copies of the drive that are inspected, and how many of them are started too.
const INSPECTED: usize = 6;
const STARTED: usize = 3;
/// The decision of a recovery is among so many of its last disk operations.
const LAST_OPERATIONS: u64 = 16;
const TERM_STEP: u64 = 1 << 20;

pub(super) async fn quorum_is_lost(bench: &mut Bench) -> Verdict {
    let survivor = Survivor::make(bench).await?;
    for nth in 0..INSPECTED {
        let harm = survivor.restore(bench, nth > 0).await?;
        survivor.inspect(bench, &harm).await?;
        if nth >= INSPECTED - STARTED {
            survivor.open(bench, &harm).await?;
        }
    }
    let is_harmed = bench.random.random_bool(0.6);
    let harm = survivor.restore(bench, is_harmed).await?;
    let decision = draw_decision(bench, &survivor, &harm);
    let drive = bench.nodes[survivor.node].drives[0].clone();
    let stranger = ReplicaPlace { replica: ReplicaId(8), ..decision.from };
    let beyond = RecoveryDecision { whole_to: decision.whole_to + 1, ..decision.clone() };
    for wrong in [beyond, RecoveryDecision { from: stranger, whole_to: 0, ..decision.clone() }] {
        let outcome = recover(bench, &drive.copy("a copy"), &wrong).await;
        let is_refused = if harm.opens { matches!(outcome, Err(Error::Survivor { .. })) } else { matches!(outcome, Err(Error::Log(_))) };
        demand(is_refused, || format!("{wrong:?} ends with {outcome:?}"))?;
    }
    if !harm.opens {
        return Ok(());
    }
    if harm.batch.is_none() {
        doubt_is_told(bench, &drive, &decision).await?;
    }
    recover_in_tries(bench, &survivor, &harm, decision.clone()).await?;
    let members = is_recovered(bench, &survivor, &harm, &decision).await?;
    former_is_set_aside(bench, (survivor.node + 1) % 3, &members).await?;
    // The group grows again, by a snapshot.
    bench.start([3]).await?;
    let grown = bench.client.enlarge(GROUP, place(members.last.0 + 1, 3), patiently()).await;
    grown.map_err(|error| format!("a recovered group gets no second voter: {error}"))?;
    bench.write_some(GROUP, 9).await?;
    bench.agree(GROUP, &[survivor.node, 3]).await
}

/// Other drives may know of later terms, ids and recoveries, and the operator's clock may be wrong.
fn draw_decision(bench: &mut Bench, survivor: &Survivor, harm: &Harm) -> RecoveryDecision {
    let intact = &survivor.replicas[&GROUP];
    let mut or_zero = |number: u64| if bench.random.random() { number } else { 0 };
    let mut newest = intact.status.members.clone().expect("it ran");
    (newest.version, newest.last.0) = (newest.version + or_zero(7 * VERSIONS_PER_RECOVERY), newest.last.0 + or_zero(1 << 50));
    let (term, at_s, whole_to) = (or_zero(1 << 30), or_zero(1_800_000_000), intact.whole_to(&harm.lost));
    RecoveryDecision { group: GROUP, from: survivor.place, whole_to, newest, term, at_s, random: or_zero(u64::MAX) }
}

async fn recover(bench: &Bench, drive: &SimDrive, decision: &RecoveryDecision) -> Result<RecoveredGroup, Error> {
    let (settings, decision) = (bench.program.settings.clone(), decision.clone());
    let table = Table { version: bench.program.version, stumbles: Default::default() };
    on_drive(drive, move |disk| recover_group(disk, &settings, &decision, &table)).await
}

/// Power fails at each of the last operations of a recovery, on copies of `drive`. A decision that lasts is never told as a plain failure:
/// the operator would recover the group again, perhaps from another drive.
async fn doubt_is_told(bench: &mut Bench, drive: &SimDrive, decision: &RecoveryDecision) -> Verdict {
    let whole = drive.copy("a copy");
    recover(bench, &whole, decision).await.map_err(|error| format!("a recovery fails: {error}"))?;
    for left in 0..LAST_OPERATIONS {
        let copy = drive.copy("a copy");
        copy.cut_power_after(whole.operations().saturating_sub(left), &mut bench.random);
        let outcome = recover(bench, &copy, decision).await;
        copy.cut_power(&mut bench.random);
        let is_decided = view_of(&copy).await?.0.replica(GROUP, decision.from.replica).is_some_and(|former| former.removed);
        let is_right = if is_decided { matches!(outcome, Ok(_) | Err(Error::Unknown(_))) } else { outcome.is_err() };
        demand(is_right, || format!("a recovery ends with {:?}; whether it took effect: {is_decided}", outcome.map(|done| done.members)))?;
    }
    Ok(())
}

/// Power fails during or right after each try. A try has changed nothing, unless it says that it has or may have.
async fn recover_in_tries(bench: &mut Bench, survivor: &Survivor, harm: &Harm, mut decision: RecoveryDecision) -> Verdict {
    let drive = bench.nodes[survivor.node].drives[0].clone();
    let copy = drive.copy("a copy");
    recover(bench, &copy, &decision).await.map_err(|error| format!("a recovery fails: {error}"))?;
    // The operator may have seen less of the log than there is. All of it counts.
    decision.whole_to -= bench.random.random_range(0..2).min(decision.whole_to);
    let mut may_be_done = false;
    for tries_left in (0..bench.random.random_range(1..4)).rev() {
        if tries_left > 0 {
            let within = if bench.random.random() { LAST_OPERATIONS } else { copy.operations() };
            drive.cut_power_after(copy.operations().saturating_sub(bench.random.random_range(0..=within)), &mut bench.random);
        }
        let outcome = recover(bench, &drive, &decision).await;
        drive.cut_power(&mut bench.random);
        bench.tell(format!("a try ends with {:?}", outcome.as_ref().map(|done| done.members.last)));
        match outcome {
            Ok(_) => may_be_done = true,
            Err(Error::Survivor { .. }) if may_be_done => return Ok(()),
            Err(error) if tries_left == 0 => return Err(format!("a recovery fails: {error}")),
            Err(ref error) => may_be_done |= matches!(error, Error::Unknown(_)),
        }
        if harm.batch.is_none() {
            let (view, _) = view_of(&drive).await?;
            let mut standing = view.replicas().iter().filter(|((group, _), log)| *group == GROUP && !log.removed).map(|((_, id), _)| *id);
            let (Some(replica), None) = (standing.next(), standing.next()) else { return Err("not one replica is shown".to_owned()) };
            let checkpoint = read_checkpoint(drive.inspect().as_ref(), survivor.place.drive, GROUP, replica)?;
            demand(checkpoint.is_some(), || format!("replica {replica} is shown without a state"))?;
        }
        if tries_left > 0 && bench.random.random() {
            bench.start([survivor.node]).await?;
            let replica = has_one_replica(bench, survivor.node)?;
            bench.nodes[survivor.node].kill();
            if replica != survivor.place.replica {
                return demand(may_be_done, || "a recovery that failed has taken effect".to_owned());
            }
        }
        decision.random = bench.random.random();
    }
    Ok(())
}

/// A node has one replica of the group, with a manifest and a state and no other file.
fn has_one_replica(bench: &Bench, node: usize) -> Result<ReplicaId, String> {
    let (replicas, files) = (bench.nodes[node].replicas(GROUP), bench.nodes[node].files_of(GROUP));
    demand(replicas.len() == 1 && files.len() == 2, || format!("a node has {replicas:?} and {files:?}"))?;
    Ok(replicas[0].replica)
}

/// The group goes on alone, with every command up to the first gap, and with numbers that the old group cannot reach.
async fn is_recovered(bench: &mut Bench, survivor: &Survivor, harm: &Harm, decision: &RecoveryDecision) -> Result<Members, String> {
    bench.start([survivor.node]).await?;
    let (replica, node) = (has_one_replica(bench, survivor.node)?, &bench.nodes[survivor.node]);
    let checkpoint = read_checkpoint(node.drives[0].inspect().as_ref(), survivor.place.drive, GROUP, replica)?;
    let checkpoint = checkpoint.ok_or("a recovered replica has no state")?;
    let (members, newest, old_term) = (checkpoint.members.clone(), &decision.newest, survivor.replicas[&GROUP].status.term);
    same("the replicas of a recovered group", members.all().copied().collect(), vec![ReplicaPlace { replica, ..survivor.place }])?;
    let is_beyond = replica.0 > newest.last.0 + ID_STEP_MAX
        && members.last == replica
        && members.recovery_number() >= decision.at_s.max(newest.recovery_number() + 1)
        && checkpoint.term >= decision.term.max(old_term) + TERM_STEP
        && node.status(GROUP)?.term >= checkpoint.term
        && checkpoint.applied > decision.whole_to;
    demand(is_beyond, || format!("{decision:?} gives {checkpoint:?}"))?;
    let mut writer = survivor.at(decision.whole_to);
    demand(writer.counter == 0 || members.machine == newest.machine, || format!("the version of commands is lost: {members:?}"))?;
    let host = node.host.as_ref().expect("it was started");
    let listed = (host.recovered_groups(9), host.recovered_groups(0));
    same("the recovered groups", listed, (vec![(GROUP, members.recovery_number())], Vec::new()))?;
    let (other, intact) = (node.status(OTHER)?, &survivor.replicas[&OTHER]);
    let is_whole = intact.whole_to(&harm.lost) == intact.whole_to(&Default::default());
    same("the last entry of the other group", other.persisted, intact.status.persisted.filter(|_| is_whole))?;

    writer.model.recover();
    let has_session = writer.counter > 0;
    bench.writers.insert(GROUP, writer);
    bench.renew_client();
    if has_session {
        bench.send(GROUP, patiently()).await?;
    }
    bench.read(GROUP).await?;
    Ok(members)
}

/// A voter that was declared lost comes back, perhaps without its state. It stops for good, and keeps its files.
async fn former_is_set_aside(bench: &mut Bench, former: usize, members: &Members) -> Verdict {
    let (drive, place) = (bench.nodes[former].drives[0].clone(), place(node_id(former).0, former));
    let state = bench.nodes[former].files_of(GROUP).into_iter().find(|name| name.ends_with(".redb")).ok_or("a voter has no state")?;
    if bench.random.random() {
        bench.tell("a former voter has lost its state".to_owned());
        set_file(&drive, &state, Some(vec![7; 8192])).await?;
    }
    let files = bench.nodes[former].files_of(GROUP);
    bench.start([former]).await?;
    bench.client.remove_replica(GROUP, place, members, patiently()).await.map_err(|error| format!("a former voter stays: {error}"))?;
    for _ in 0..2 {
        let status = bench.nodes[former].status(GROUP)?;
        demand(status.to_be_replaced && status.members.is_none(), || format!("a former voter is not set aside: {status:?}"))?;
        bench.nodes[former].machine.cut_power(&mut bench.random);
        let is_marked = view_of(&drive).await?.0.replica(GROUP, place.replica).is_some_and(|log| log.damaged && !log.removed);
        demand(is_marked, || "inspection does not show that a former voter must not run".to_owned())?;
        bench.start([former]).await?;
    }
    time::sleep(MOMENT).await;
    bench.nodes[former].kill();
    same("the files of a former voter", bench.nodes[former].files_of(GROUP), files)
}
