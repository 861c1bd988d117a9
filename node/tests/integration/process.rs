//! The one way in which tests run the binary in the background. A process ends with its test, also if that panics.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The path of the binary under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_keepstone");
const START: Duration = Duration::from_secs(60);
const STOP: Duration = Duration::from_secs(180);

/// The binary under test.
pub(crate) fn keepstone() -> Command {
    Command::new(BINARY)
}

/// A child process; killed with SIGKILL when dropped.
#[derive(Debug)]
pub(crate) struct Process(Child);

impl Process {
    /// Starts `command` without input. Its output goes where `command` sends it.
    pub(crate) fn start(command: &mut Command) -> Process {
        Process(command.stdin(Stdio::null()).spawn().unwrap())
    }

    /// Starts `command`, and waits until a line of its output contains `word`. Returns what it has printed, as an error if it has ended
    /// or a minute has passed.
    pub(crate) fn start_until(mut command: Command, word: &str) -> Result<(Process, String), String> {
        let mut process = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
        let (sender, lines) = mpsc::channel();
        let streams: [Box<dyn Read + Send>; 2] = [Box::new(process.0.stdout.take().unwrap()), Box::new(process.0.stderr.take().unwrap())];
        for stream in streams {
            let sender = sender.clone();
            std::thread::spawn(move || {
                for line in BufReader::new(stream).lines().map_while(Result::ok) {
                    // The receiver is gone after the start, but the pipe must still be drained.
                    let _ = sender.send(line);
                }
            });
        }
        drop(sender);
        let (mut printed, deadline) = (String::new(), Instant::now() + START);
        while let Ok(line) = lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            printed.push_str(&line);
            printed.push('\n');
            if line.contains(word) {
                return Ok((process, printed));
            }
        }
        Err(printed)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Closes the pipes of its output, as a reader does that has seen enough.
    pub(crate) fn close_output(&mut self) {
        drop((self.0.stdout.take(), self.0.stderr.take()));
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    /// Waits for its end, however long that takes.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.0.wait().unwrap()
    }

    /// Sends `signal`, such as `TERM`. Panics if the process is gone.
    pub(crate) fn signal(&self, signal: &str) {
        assert!(Command::new("kill").args(["-s", signal, &self.pid().to_string()]).status().unwrap().success());
    }

    /// Sends `signal` unless it has ended, and waits for its end. Panics if that does not come.
    pub(crate) fn stop(mut self, signal: &str) {
        if !self.has_ended() {
            self.signal(signal);
        }
        let deadline = Instant::now() + STOP;
        while !self.has_ended() {
            assert!(Instant::now() < deadline, "did not stop on SIG{signal}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}
