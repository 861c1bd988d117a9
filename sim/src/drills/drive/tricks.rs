//! [`Tricks`]: stands between the product and a simulated drive. It records every step, and makes chosen ones fail or wait.

use runtime::disk::{Disk, DiskFile, Entry, Error, Lane, Open, Result, Space};
use runtime::side::SimDrive;
use runtime::time::{Instant, now};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepKind {
    /// Asks for names, a length or free space.
    Look,
    Open,
    Create,
    /// Renames or removes.
    Name,
    Read,
    Write,
    Punch,
    Sync,
    /// Drops pages from the cache.
    Forget,
}

#[derive(Clone, Debug)]
pub struct Step {
    pub kind: StepKind,
    /// Of an open file, the name that it was opened by.
    pub name: String,
    pub bytes: Range<u64>,
    pub when: Instant,
}

impl Step {
    pub fn is_on_slot_file(&self, kind: StepKind) -> bool {
        self.kind == kind && self.name.contains(".slot") && !self.name.contains(".index")
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trick {
    /// With EIO. A failed sync closes the drive, as a real one does.
    Fails,
    /// A write gets half way.
    FindsNoSpace,
    /// Neither this step nor any later one is done.
    Dies,
    /// Until [`Tricks::end`].
    Waits,
}

pub struct Tricks {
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
pub const ALL: Range<usize> = 0..usize::MAX;

impl Tricks {
    pub fn new() -> Arc<Tricks> {
        Arc::new(Tricks { state: Mutex::default(), gate: SimDrive::new("a gate", 0) })
    }

    pub fn over(self: &Arc<Tricks>, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(TrickDisk { disk, tricks: self.clone() })
    }

    /// Of the coming steps that `picks` accepts, those with the numbers `which` meet the trick.
    pub fn plan(&self, trick: Trick, which: Range<usize>, picks: fn(&Step) -> bool) {
        self.gate.set_stuck(true);
        self.state().plan = Some(Plan { trick, picks, which, seen: 0 });
    }

    /// Ends the plan, and returns the last step that it struck.
    pub fn end(&self) -> Option<Step> {
        self.gate.set_stuck(false);
        let mut state = self.state();
        state.plan = None;
        state.struck.take()
    }

    /// The steps since the last call.
    pub fn take_steps(&self) -> Vec<Step> {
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

#[derive(Clone)]
struct TrickDisk {
    disk: Arc<dyn Disk>,
    tricks: Arc<Tricks>,
}

impl TrickDisk {
    fn step(&self, kind: StepKind, name: &str, bytes: Range<u64>) -> Result<()> {
        let Some(trick) = self.tricks.meet(Step { kind, name: name.to_owned(), bytes, when: now() }) else { return Ok(()) };
        let (drive, reason) = (self.disk.label().to_owned(), "a trick".to_owned());
        if trick == Trick::Dies || (trick == Trick::Fails && kind == StepKind::Sync) {
            self.disk.close(&reason);
        }
        match trick {
            Trick::Fails => Err(Error::Io { drive, name: name.to_owned(), offset: 0, reason }),
            Trick::FindsNoSpace => Err(Error::Full { drive }),
            Trick::Dies => Err(Error::Closed { drive, reason }),
            Trick::Waits => self.tricks.gate.mount_again().sync_dir(""),
        }
    }
}

impl Disk for TrickDisk {
    fn label(&self) -> &str {
        self.disk.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        self.step(if how == Open::Existing { StepKind::Open } else { StepKind::Create }, name, 0..0)?;
        Ok(Arc::new(TrickFile { file: self.disk.open(name, how)?, name: name.to_owned(), disk: self.clone() }))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.step(StepKind::Look, folder, 0..0).and_then(|()| self.disk.list(folder))
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.step(StepKind::Create, folder, 0..0).and_then(|()| self.disk.create_folder(folder))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.step(StepKind::Name, from, 0..0).and_then(|()| self.disk.rename(from, to))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.step(StepKind::Name, name, 0..0).and_then(|()| self.disk.remove(name))
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.step(StepKind::Sync, folder, 0..0).and_then(|()| self.disk.sync_dir(folder))
    }

    fn space(&self) -> Result<Space> {
        self.step(StepKind::Look, "", 0..0).and_then(|()| self.disk.space())
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.disk.watch(name)
    }

    fn verify(&self) -> Result<()> {
        self.disk.verify()
    }

    fn close(&self, reason: &str) {
        self.disk.close(reason);
    }

    fn closed(&self) -> Option<String> {
        self.disk.closed()
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.disk.submit(lane, job);
    }
}

struct TrickFile {
    file: Arc<dyn DiskFile>,
    name: String,
    disk: TrickDisk,
}

impl DiskFile for TrickFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.disk.step(StepKind::Read, &self.name, offset..offset + target.len() as u64).and_then(|()| self.file.read_at(offset, target))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        match self.disk.step(StepKind::Write, &self.name, offset..offset + bytes.len() as u64) {
            Err(full @ Error::Full { .. }) => self.file.write_at(offset, &bytes[..bytes.len() / 1024 * 512]).and(Err(full)),
            met => met.and_then(|()| self.file.write_at(offset, bytes)),
        }
    }

    fn len(&self) -> Result<u64> {
        self.disk.step(StepKind::Look, &self.name, 0..0).and_then(|()| self.file.len())
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        self.disk.step(StepKind::Write, &self.name, bytes..bytes).and_then(|()| self.file.set_len(bytes))
    }

    fn sync(&self) -> Result<()> {
        self.disk.step(StepKind::Sync, &self.name, 0..0).and_then(|()| self.file.sync())
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        self.disk.step(StepKind::Write, &self.name, 0..bytes).and_then(|()| self.file.allocate(bytes))
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.disk.step(StepKind::Punch, &self.name, offset..offset + bytes).and_then(|()| self.file.punch(offset, bytes))
    }

    fn forget_cached(&self, range: Range<u64>) -> Result<()> {
        self.disk.step(StepKind::Forget, &self.name, range)
    }
}
