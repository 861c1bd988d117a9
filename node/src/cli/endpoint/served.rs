//! A command that a node runs for a client of `--endpoint`. It is the same code as on the command line, in another setting.
//!
//! Always holds: while such a command is polled, [`current`] returns it. Then what it prints goes to the client, it can read only the files
//! that the client has sent, and its store is the node's. A task that it spawns has none of this, so it must neither print nor read files.

use node_admin::{CommandCall, CommandEvent, CommandSetting};
use runtime::sync::{Notify, Receiver, Sender, channel};
use runtime::time::sleep;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;
use std::time::Duration;

/// The longest that an interrupted command may take to clean up.
const CLEANUP_WAIT: Duration = Duration::from_secs(60);

static CALLS: OnceLock<Sender<CommandCall>> = OnceLock::new();

thread_local! {
    static CURRENT: RefCell<Option<Arc<ServedCommand>>> = const { RefCell::new(None) };
}

pub(crate) struct ServedCommand {
    pub setting: CommandSetting,
    output: Mutex<ServedOutput>,
    interruption: Notify,
    cleans_up: AtomicBool,
}

/// What a command has produced since its last step.
#[derive(Default)]
pub(crate) struct ServedOutput {
    pub events: Vec<CommandEvent>,
    /// The access keys that it has made, for the audit log.
    pub keys: Vec<String>,
}

/// Unsets [`CURRENT`], also after a panic.
struct PollGuard;

impl Drop for PollGuard {
    fn drop(&mut self) {
        CURRENT.set(None);
    }
}

/// The commands that reach this process. Panics at a second call.
pub(crate) fn take_calls() -> Receiver<CommandCall> {
    let (sender, calls) = channel(1);
    assert!(CALLS.set(sender).is_ok(), "only `main` serves commands");
    calls
}

/// Where the admin port hands its commands over. Panics before [`take_calls`].
pub(crate) fn calls() -> Sender<CommandCall> {
    CALLS.get().expect("`main` serves commands").clone()
}

/// `None` on the command line.
pub(crate) fn current() -> Option<Arc<ServedCommand>> {
    CURRENT.with_borrow(Option::clone)
}

/// Has the audit log name an access key that the command has made.
pub(crate) fn note_key(access_key: &str) {
    if let Some(served) = current() {
        served.output().keys.push(access_key.to_owned());
    }
}

/// Waits for a signal, or until the client has left. A command that awaits this gets time to clean up.
pub(crate) async fn interrupted() {
    match current() {
        None => _ = runtime::process::stop_requested().await,
        Some(served) => {
            served.cleans_up.store(true, Ordering::Relaxed);
            served.interruption.notified().await;
        }
    }
}

impl ServedCommand {
    pub(crate) fn new(setting: CommandSetting) -> Arc<ServedCommand> {
        Arc::new(ServedCommand { setting, output: Mutex::default(), interruption: Notify::new(), cleans_up: AtomicBool::new(false) })
    }

    pub(crate) fn print(&self, event: CommandEvent) {
        self.output().events.push(event);
    }

    /// Polls `work` in this setting until it ends or prints. It rests until the next step, so a slow client cannot fill the node's memory.
    pub(crate) async fn step<F: Future>(self: &Arc<Self>, mut work: Pin<&mut F>) -> (ServedOutput, Option<F::Output>) {
        let polling = poll_fn(|context| {
            CURRENT.set(Some(self.clone()));
            let _guard = PollGuard;
            match work.as_mut().poll(context) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending if self.output().events.is_empty() => Poll::Pending,
                Poll::Pending => Poll::Ready(None),
            }
        });
        let result = polling.await;
        let output = std::mem::take(&mut *self.output());
        (output, result)
    }

    /// Tells the command that its client has left, and returns when it may be dropped.
    pub(crate) async fn interrupt(&self) {
        self.interruption.notify_one();
        if self.cleans_up.load(Ordering::Relaxed) {
            sleep(CLEANUP_WAIT).await;
        }
    }

    fn output(&self) -> MutexGuard<'_, ServedOutput> {
        self.output.lock().expect("nothing panics under this lock")
    }
}
