//! A thread that takes frames from a tap device on the bridge, and hands them back when they are due. It stands in for netem.
//!
//! It sleeps without a timeout while it holds no frame.

use super::faults::RELAY_PORT;
use super::queue::{Queue, Shapes};
use crate::isolation::{Error, Namespace, poll};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

/// Frames that are read before due ones are written again.
const BATCH_FRAMES_MAX: usize = 64;

/// Dropping it ends the thread.
pub(super) struct Relay {
    state: Arc<State>,
    _stop: PipeWriter,
}

#[derive(Default)]
struct State {
    shapes: Mutex<Shapes>,
    failure: OnceLock<io::Error>,
}

impl Relay {
    /// Creates the tap device in `switch`. The caller adds it to the bridge.
    pub(super) fn start(switch: &Namespace, seed: u64) -> Result<Relay, Error> {
        let tap = switch.within(open_tap).map_err(Error::at("create a tap device with /dev/net/tun"))?;
        let (stopped, stop) = io::pipe().map_err(Error::at("create a pipe"))?;
        let state = Arc::new(State::default());
        let relay = Relay { state: state.clone(), _stop: stop };
        let work = move || forward(&tap, &stopped, &state, Queue::new(seed)).or_else(|error| state.failure.set(error));
        std::thread::Builder::new().name("relay".to_owned()).spawn(work).map_err(Error::at("start the relay"))?;
        Ok(relay)
    }

    /// Applies to the frames that come from now on.
    pub(super) fn set(&self, shapes: Shapes) {
        *self.state.shapes.lock().unwrap_or_else(PoisonError::into_inner) = shapes;
    }

    /// Fails if the thread has failed, which turns every slow link into a partition.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.state.failure.get().map_or(Ok(()), |error| Err(Error::at("relay packets")(io::Error::other(error.to_string()))))
    }
}

fn open_tap() -> io::Result<File> {
    let tap = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun")?;
    // SAFETY: all zeros is a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name.iter_mut().zip(RELAY_PORT.bytes()).for_each(|(place, byte)| *place = byte as libc::c_char);
    request.ifr_ifru.ifru_flags = (libc::IFF_TAP | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: TUNSETIFF takes an `ifreq`, which outlives the call.
    let result = unsafe { libc::ioctl(tap.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(tap) }
}

fn forward(mut tap: &File, stopped: &PipeReader, state: &State, mut queue: Queue) -> io::Result<()> {
    let (start, mut buffer) = (Instant::now(), vec![0; 64 << 10]);
    loop {
        let wait = queue.next_due().map(|due| due.saturating_sub(start.elapsed()));
        if let [true, _] = poll([(stopped.as_fd(), libc::POLLIN), (tap.as_fd(), libc::POLLIN)], wait)? {
            return Ok(());
        }
        for _ in 0..BATCH_FRAMES_MAX {
            match tap.read(&mut buffer) {
                Ok(bytes) => queue.push(start.elapsed(), &buffer[..bytes], &state.shapes.lock().unwrap_or_else(PoisonError::into_inner)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        while let Some(frame) = queue.pop(start.elapsed()) {
            tap.write_all(&frame)?;
        }
    }
}
