//! Strikes a procedure of the drive at each of its steps in turn, each time on a new copy of the drive.
//!
//! Always holds: the slot is as before or as after, and not damaged. It is as after if that was answered. What a start has shown is durable.

use super::bench::{Bench, EPOCH, HEADERS, LABEL, fill, is, pass, shards_of};
use super::shards::{AT, ShardModel, kind, send};
use super::tricks::{Step, StepKind, Trick};
use crate::{Verdict, demand, done, same};
use drive::{Drive, Operation, Refusal, file_name};
use protocol::Epoch;
use runtime::time::sleep;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Procedure {
    Create,
    Append,
    Fence,
    Reopen,
    Bury,
    Pass,
    Start,
    Read,
    /// Fills a slot that is there.
    Refill,
    /// Fills a slot with an unusable file.
    Replace,
    Remove,
}

use Procedure::{Append, Bury, Create, Fence, Pass, Read, Refill, Remove, Reopen, Replace, Start};

/// The model of the slot, or the answer that is given in its place.
type SlotState = Result<ShardModel, &'static str>;

struct Case {
    procedure: Procedure,
    write: Option<Operation>,
    before: SlotState,
    after: SlotState,
}

pub(super) async fn run(bench: &mut Bench) -> Verdict {
    for trick in [Trick::Fails, Trick::FindsNoSpace, Trick::Dies].repeat(3) {
        let procedure = bench.any(&[Create, Append, Fence, Reopen, Bury, Pass, Start, Read, Refill, Replace, Remove]);
        let case = prepare(bench, procedure).await?;
        let original = bench.platter.clone();
        for step in 0.. {
            bench.trial = format!("{procedure:?} {trick:?} at step {step}");
            bench.platter = original.copy(LABEL);
            if !strike(bench, &case, trick, step).await? {
                break;
            }
        }
    }
    Ok(())
}

async fn prepare(bench: &mut Bench, procedure: Procedure) -> Result<Case, String> {
    let (drive, slot) = bench.begin(&format!("before {procedure:?}")).await?;
    if procedure == Create {
        bench.remove(&file_name(AT))?;
        return Ok(Case { procedure, write: None, before: Err("not found"), after: Ok(bench.model.clone()) });
    }
    let blobs = bench.put(&slot, &[9000, 700, 700, 700, 700, 700, 700, 700, 700, 1]).await?;
    if bench.one_in(2) {
        bench.tidy(&drive, &slot).await?;
        bench.reopen(&slot).await?;
    }
    bench.put(&slot, &[600]).await?;
    if matches!(procedure, Pass | Refill | Replace) || (procedure != Bury && bench.one_in(2)) {
        bench.bury(&slot, &blobs[..8]).await?;
    }
    if matches!(procedure, Reopen | Pass | Read | Refill | Replace) {
        bench.fence(&slot).await?;
    }
    let (epoch, len) = (Epoch(bench.model.epoch + 1), bench.any(&[3000, 70_000]));
    let write = match procedure {
        Append => Some(bench.append(len)),
        Fence => Some(Operation::Fence { epoch }),
        Reopen => Some(Operation::Reopen { epoch }),
        Bury => Some(Operation::Bury { blobs: blobs[..2].to_vec() }),
        _ => None,
    };
    let (mut before, mut after) = (Ok(bench.model.clone()), bench.model.clone());
    write.iter().for_each(|write| _ = after.take(write));
    if matches!(procedure, Refill | Replace) {
        let (blob, header, bytes) = bench.shard(3000);
        after.living.insert(blob, (header, bytes));
    }
    if procedure == Replace {
        HEADERS.into_iter().try_for_each(|copy| bench.rot(&file_name(AT), copy + 30))?;
        after.dead.clear();
        before = Err("corrupt");
    }
    Ok(Case { procedure, write, before, after: if procedure == Remove { Err("not found") } else { Ok(after) } })
}

async fn perform(bench: &Bench, case: &Case, drive: &mut Arc<Drive>) -> Result<(), Refusal> {
    match (case.procedure, &case.write, &case.after) {
        (_, Some(write), _) => {
            // A repetition shares the sync, and may promise no more than that gives.
            let slot = drive.slot(AT)?;
            let (first, second) = futures::join!(send(&slot, write.clone()), async {
                if case.procedure == Append { Some(send(&slot, write.clone()).await) } else { None }
            });
            second.filter(Result::is_ok).unwrap_or(first)
        }
        (Create, ..) => drive.create_slot(AT, EPOCH, bench.scheme).await,
        (Refill | Replace, _, Ok(model)) => fill(drive, AT, Epoch(model.epoch), bench.scheme, shards_of(model)).await,
        (Remove, ..) => drive.remove_slot(crate::deletion_token(), AT, Some(drive.slot(AT)?), AT.volume).await,
        (Start, ..) => {
            *drive = bench.open().await?;
            drive.recovered_slot(AT).await.map(drop)
        }
        (Read, _, Ok(model)) => {
            let slot = drive.slot(AT)?;
            slot.list(Epoch(model.epoch), None).await?;
            slot.scrub(None).await?;
            slot.read(*model.living.keys().next().expect("some were put"), 0, 1).await.map(drop)
        }
        _ => {
            pass(drive).await;
            Ok(())
        }
    }
}

/// False if the procedure has no such step.
async fn strike(bench: &mut Bench, case: &Case, trick: Trick, step: usize) -> Result<bool, String> {
    let mut drive = done("a start", bench.open().await)?;
    if case.procedure != Start {
        is("the slot before the procedure", drive.recovered_slot(AT).await, case.before.as_ref().err().copied().unwrap_or("done"))?;
    }
    let picks: fn(&Step) -> bool = match trick {
        Trick::FindsNoSpace => |step| matches!(step.kind, StepKind::Write | StepKind::Create),
        Trick::Dies => |step| !matches!(step.kind, StepKind::Look | StepKind::Forget),
        Trick::Fails | Trick::Waits => |_| true,
    };
    bench.tricks.plan(trick, step..step + 1, picks);
    let mut outcome = perform(bench, case, &mut drive).await;
    // An abandoned filling removes its file in the background.
    sleep(Duration::from_millis(5)).await;
    let struck = bench.tricks.end();
    match &struck {
        Some(step) => is_fitting(case, trick, step, &outcome, drive.disk().closed().is_some())?,
        None => is("the undisturbed procedure", outcome.clone(), "done")?,
    }
    if drive.disk().closed().is_none() {
        if struck.as_ref().is_none_or(|step| step.kind != StepKind::Name) {
            has_no_leftovers(bench, &[".target", ".index.new"])?;
        }
        // A failed removal may have taken the slot out of service. It is repeated after a start.
        if outcome.is_err() && !matches!(case.procedure, Remove | Start) {
            holds(bench, &drive, &case.before).await.map_err(|text| format!("after a refusal: {text}"))?;
        }
        if outcome.is_err() && case.procedure != Remove && bench.one_in(2) {
            outcome = perform(bench, case, &mut drive).await;
            is("the next try", outcome.clone(), "done")?;
        }
        if outcome.is_ok() {
            holds(bench, &drive, &case.after).await?;
        }
    }
    if struck.is_none() {
        bench.lose_power();
    } else if bench.one_in(2) {
        bench.platter.cut_power(&mut bench.random);
    }
    let drive = done("a start", bench.open().await)?;
    has_no_leftovers(bench, &[".target", ".index.new", ".slot.new"])?;
    let shown = match holds(bench, &drive, &case.after).await {
        Ok(()) => &case.after,
        Err(text) if outcome.is_ok() => return Err(format!("after an answer and a start: {text}")),
        Err(text) => holds(bench, &drive, &case.before).await.map(|()| &case.before).map_err(|other| format!("{text}; or {other}"))?,
    };
    bench.lose_power();
    let drive = done("a start", bench.open().await)?;
    holds(bench, &drive, shown).await.map_err(|text| format!("after a start and a loss of power: {text}"))?;
    if case.procedure == Remove && shown.is_err() {
        is("the creation of a removed slot", drive.create_slot(AT, EPOCH, bench.scheme).await, "invalid")?;
    }
    Ok(struck.is_some())
}

/// The refusal names the trouble, and the drive is closed exactly if its content is in doubt.
fn is_fitting(case: &Case, trick: Trick, step: &Step, outcome: &Result<(), Refusal>, is_closed: bool) -> Verdict {
    let fits = match (outcome, trick) {
        (Ok(()), _) => true,
        (Err(Refusal::NotReady { .. }), _) => trick == Trick::Fails || case.procedure == Start,
        (Err(Refusal::Closed { .. }), _) => is_closed,
        (Err(Refusal::Full), Trick::FindsNoSpace) => true,
        (Err(Refusal::Corrupt { .. }), Trick::Fails) => step.is_on_slot_file(StepKind::Read) && case.procedure != Start,
        _ => false,
    };
    demand(fits, || format!("{step:?} ends in {outcome:?}"))?;
    let must_close = match (trick, step.kind) {
        (Trick::FindsNoSpace, _) | (Trick::Fails, StepKind::Read | StepKind::Open | StepKind::Punch) => false,
        (Trick::Fails, _) if step.is_on_slot_file(StepKind::Write) && (case.write.is_some() || case.procedure == Pass) => true,
        _ => return Ok(()),
    };
    same(&format!("whether the drive is closed after {step:?}"), is_closed, must_close)
}

fn has_no_leftovers(bench: &Bench, endings: &[&str]) -> Verdict {
    let left = bench.platter.files().into_iter().find(|file| endings.iter().any(|ending| file.name.ends_with(ending)));
    left.map_or(Ok(()), |file| Err(format!("{} is left", file.name)))
}

async fn holds(bench: &mut Bench, drive: &Arc<Drive>, state: &SlotState) -> Verdict {
    let (slot, model) = match (drive.recovered_slot(AT).await, state) {
        (Ok(slot), Ok(model)) => (slot, model),
        (found, _) => return same("the slot", kind(&found).as_str(), state.as_ref().err().copied().unwrap_or("done")),
    };
    same("the damaged slots", drive.damaged_slots(8).await, Vec::new())?;
    model.compare(&slot, 2, &mut bench.random).await?;
    let file = bench.content(&file_name(AT));
    same("the length of the file", file.len() as u64, slot.used_bytes())?;
    // An older build must refuse a file with tombstones, whichever copy it reads.
    demand(model.dead.is_empty() || HEADERS.iter().all(|copy| file[*copy as usize + 8] == 2), || "tombstones under version 1".to_owned())
}
