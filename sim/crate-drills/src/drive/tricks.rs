//! [`Tricks`]: stands between the product and a simulated drive. It records every step, and makes chosen ones fail or wait.

use runtime::disk::intercept::{self, Call, Interceptor};
use runtime::disk::{Disk, Error, Result};
use runtime::side::SimDrive;
use runtime::time::{Instant, now};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) use runtime::disk::intercept::CallKind as StepKind;

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub kind: StepKind,
    /// Of an open file, the name that it was opened by.
    pub name: String,
    pub bytes: Range<u64>,
    pub when: Instant,
}

impl Step {
    pub(super) fn is_on_slot_file(&self, kind: StepKind) -> bool {
        self.kind == kind && self.name.contains(".slot") && !self.name.contains(".index")
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trick {
    /// With EIO. A failed sync closes the drive, as a real one does.
    Fails,
    /// A write gets half way.
    FindsNoSpace,
    /// Neither this step nor any later one is done.
    Dies,
    /// Until [`Tricks::end`].
    Waits,
}

pub(super) struct Tricks {
    state: Mutex<State>,
    /// A step waits for a sync of this drive, which is stuck.
    gate: SimDrive,
}

#[derive(Default)]
struct State {
    plan: Option<Plan>,
    struck: Option<Step>,
    steps: Vec<Step>,
}

struct Plan {
    trick: Trick,
    picks: fn(&Step) -> bool,
    which: Range<usize>,
    seen: usize,
}

/// All steps that a plan picks.
pub(super) const ALL: Range<usize> = 0..usize::MAX;

impl Tricks {
    pub(super) fn new() -> Arc<Tricks> {
        Arc::new(Tricks { state: Mutex::default(), gate: SimDrive::new("a gate", 0) })
    }

    pub(super) fn over(self: &Arc<Tricks>, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        intercept::wrap(disk, self.clone())
    }

    /// Of the coming steps that `picks` accepts, those with the numbers `which` meet the trick.
    pub(super) fn plan(&self, trick: Trick, which: Range<usize>, picks: fn(&Step) -> bool) {
        self.gate.set_stuck(true);
        self.state().plan = Some(Plan { trick, picks, which, seen: 0 });
    }

    /// Ends the plan, and returns the last step that it struck.
    pub(super) fn end(&self) -> Option<Step> {
        self.gate.set_stuck(false);
        let mut state = self.state();
        state.plan = None;
        state.struck.take()
    }

    /// The steps since the last call.
    pub(super) fn take_steps(&self) -> Vec<Step> {
        std::mem::take(&mut self.state().steps)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    fn meet(&self, step: Step) -> Option<Trick> {
        let mut state = self.state();
        let trick = state.plan.as_mut().filter(|plan| (plan.picks)(&step)).and_then(|plan| {
            plan.seen += 1;
            plan.which.contains(&(plan.seen - 1)).then_some(plan.trick)
        });
        if trick.is_some() {
            state.struck = Some(step.clone());
        }
        state.steps.push(step);
        trick
    }
}

impl Interceptor for Tricks {
    fn before(&self, Call { kind, name, bytes, payload, disk, file }: Call<'_>) -> Result<()> {
        let Some(trick) = self.meet(Step { kind, name: name.to_owned(), bytes: bytes.clone(), when: now() }) else { return Ok(()) };
        let (drive, reason) = (disk.label().to_owned(), "a trick".to_owned());
        if trick == Trick::Dies || (trick == Trick::Fails && kind == StepKind::Sync) {
            disk.close(&reason);
        }
        match trick {
            Trick::Fails => Err(Error::Io { drive, name: name.to_owned(), offset: 0, reason }),
            Trick::FindsNoSpace => {
                if let (Some(file), Some(payload)) = (file, payload) {
                    file.write_at(bytes.start, &payload[..payload.len() / 1024 * 512])?;
                }
                Err(Error::Full { drive })
            }
            Trick::Dies => Err(Error::Closed { drive, reason }),
            Trick::Waits => self.gate.mount_again().sync_dir(""),
        }
    }
}
