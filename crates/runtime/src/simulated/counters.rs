//! The [counters](crate::counter) that simulated processes have registered.
//!
//! Always holds: a counter is shown only while its owner and its process live. A killed process never runs the destructors of its drives'
//! jobs, so its counters stay wrong for good.

use madsim::task::NodeId;
use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

thread_local! {
    /// The present process of each machine. A simulation is one thread.
    static PROCESSES: RefCell<BTreeMap<u64, Arc<Process>>> = const { RefCell::new(BTreeMap::new()) };
}

/// The registry looks at the state through a weak reference to this.
pub(crate) type CounterOwner<T> = Arc<T>;

/// Returns the value and the true value of the owner that it is given.
type Reader = Arc<dyn Fn(&dyn Any) -> (usize, usize) + Send + Sync>;

struct Process {
    /// `None` for the simulator itself, which never ends.
    machine: Option<NodeId>,
    name: String,
    counters: Mutex<Vec<Counter>>,
    /// Each unfinished job of a drive has a clone.
    jobs: Arc<()>,
}

/// One registered counter.
#[derive(Clone)]
pub struct Counter {
    /// What it counts, or where its semaphore is made.
    pub name: Arc<str>,
    process: Weak<Process>,
    owner: Weak<dyn Any + Send + Sync>,
    reader: Reader,
}

/// What a counter shows at one moment.
pub struct CounterReading {
    pub machine: String,
    pub value: usize,
    pub true_value: usize,
    /// Whether a drive is working for its process, or hangs.
    pub has_drive_jobs: bool,
}

impl Counter {
    /// `None` once its owner or its process is gone.
    pub fn read(&self) -> Option<CounterReading> {
        let process = self.process.upgrade()?;
        if process.machine.is_some_and(|machine| madsim::runtime::Handle::current().is_exit(machine)) {
            return None;
        }
        let owner = self.owner.upgrade()?;
        let (value, true_value) = (self.reader)(&*owner);
        Some(CounterReading { machine: process.name.clone(), value, true_value, has_drive_jobs: Arc::strong_count(&process.jobs) > 1 })
    }
}

/// All counters that are registered now, machine by machine. Some of them may be gone.
pub fn counters() -> Vec<Counter> {
    PROCESSES.with_borrow(|processes| processes.values().flat_map(|process| process.counters().clone()).collect())
}

/// Those of one machine.
pub(super) fn counters_of(machine: u64) -> Vec<Counter> {
    PROCESSES.with_borrow(|processes| processes.get(&machine).map(|process| process.counters().clone()).unwrap_or_default())
}

/// A machine starts, or starts again. The counters of its former process are forgotten.
pub(super) fn begin_process(machine: NodeId, name: &str) {
    PROCESSES.with_borrow_mut(|processes| processes.insert(super::number_of(machine), Process::new(Some(machine), name)));
}

/// The present process counts as waiting for a drive until the result is dropped.
pub(super) fn note_job() -> Arc<()> {
    Process::present().jobs.clone()
}

pub(crate) fn counter_owner<T>(state: T) -> CounterOwner<T> {
    Arc::new(state)
}

pub(crate) fn register_counter<T: Send + Sync + 'static>(
    name: &str,
    owner: &CounterOwner<T>,
    read: impl Fn(&T) -> (usize, usize) + Send + Sync + 'static,
) {
    let owner: Weak<T> = Arc::downgrade(owner);
    let reader = move |owner: &dyn Any| read(owner.downcast_ref::<T>().expect("a counter keeps its owner beside its reader"));
    Process::present().add(name, owner, Arc::new(reader));
}

impl Process {
    fn new(machine: Option<NodeId>, name: &str) -> Arc<Process> {
        Arc::new(Process { machine, name: name.to_owned(), counters: Mutex::default(), jobs: Arc::default() })
    }

    fn present() -> Arc<Process> {
        let machine = super::machine_or_simulator();
        PROCESSES.with_borrow_mut(|processes| processes.entry(machine).or_insert_with(|| Process::new(None, "the simulator")).clone())
    }

    fn add(self: &Arc<Process>, name: &str, owner: Weak<dyn Any + Send + Sync>, reader: Reader) {
        let mut counters = self.counters();
        // Counters of connections and requests come and go. Looking only when the list is full keeps that cheap.
        if counters.len() == counters.capacity() {
            counters.retain(|counter| counter.owner.strong_count() > 0);
            let living = counters.len();
            counters.reserve(living);
        }
        counters.push(Counter { name: name.into(), process: Arc::downgrade(self), owner, reader });
    }

    fn counters(&self) -> MutexGuard<'_, Vec<Counter>> {
        self.counters.lock().expect("nothing panics under this lock")
    }
}
