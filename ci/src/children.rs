//! The processes that this one has started: their output, their time limit, and what they compile.
//!
//! They stay in our process group, so that Ctrl-C reaches them. Therefore `/proc` must tell which belong to one command.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// How long the output of an ended command is still read, if a process that it left behind keeps the pipe open.
const LAST_OUTPUT: Duration = Duration::from_secs(5);
const TIME_TO_CLEAR_UP: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(2);
const POLL_WHILE_SILENT: Duration = Duration::from_millis(200);

/// Runs `command` without input, and passes each line of its output and its errors to `each`, in the order in which it wrote them.
/// After `limit` it is killed with its descendants, and a line says so.
pub fn follow(command: Command, limit: Duration, each: impl FnMut(&str)) -> Result<ExitStatus, String> {
    follow_until(command, limit, || false, each)
}

/// The same, but it is also killed once `is_stopped` says so.
pub fn follow_until(
    mut command: Command,
    limit: Duration,
    is_stopped: impl Fn() -> bool,
    mut each: impl FnMut(&str),
) -> Result<ExitStatus, String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let run = || -> std::io::Result<ExitStatus> {
        let (reader, writer) = std::io::pipe()?;
        let mut child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        // It holds the pipe open.
        drop(command);
        let (sender, lines) = mpsc::sync_channel(1024);
        std::thread::spawn(move || BufReader::new(reader).split(b'\n').map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let (started, mut ended) = (Instant::now(), None);
        loop {
            let line = lines.recv_timeout(POLL_WHILE_SILENT).map(|line| each(&String::from_utf8_lossy(&line)));
            let is_closed = line == Err(RecvTimeoutError::Disconnected);
            match child.try_wait()? {
                Some(status) if is_closed || ended.get_or_insert_with(Instant::now).elapsed() > LAST_OUTPUT => return Ok(status),
                None if is_stopped() => kill(&mut child)?,
                None if started.elapsed() > limit => {
                    kill(&mut child)?;
                    each(&format!("killed at its time limit of {} s", limit.as_secs()));
                }
                None if is_closed => std::thread::sleep(POLL),
                _ => {}
            }
        }
    };
    run().map_err(|error| format!("cannot run {program}: {error}"))
}

/// Kills `child` and its descendants, and waits for it.
///
/// Descendants in another process group get a moment to end by themselves, as after Ctrl-C. The init of a run of `chaos` needs that to
/// release its FUSE mounts: a process that waits for a dead mount cannot be killed.
fn kill(child: &mut Child) -> std::io::Result<()> {
    let send = |signal: &str, processes: &[u32]| {
        Command::new("sh").args(["-c", "kill \"$@\"", "sh", signal]).args(processes.iter().map(u32::to_string)).output().map(drop)
    };
    // Otherwise it could start another process while we list its descendants.
    send("-STOP", &[child.id()])?;
    let group = process_group(child.id());
    let (near, mut apart): (Vec<u32>, Vec<u32>) = family(child.id()).into_iter().partition(|process| process_group(*process) == group);
    send("-KILL", &near)?;
    child.kill()?;
    child.wait()?;
    let deadline = Instant::now() + TIME_TO_CLEAR_UP;
    while !apart.is_empty() && Instant::now() < deadline {
        std::thread::sleep(POLL_WHILE_SILENT);
        apart.retain(|process| process_group(*process).is_some());
    }
    if apart.is_empty() { Ok(()) } else { send("-KILL", &apart) }
}

/// `None` if the process has ended.
fn process_group(process: u32) -> Option<u32> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // After the program's name come its state, its parent and its group.
    let mut fields = stat.rsplit(')').next()?.split_whitespace();
    fields.next().filter(|state| *state != "Z")?;
    fields.nth(1)?.parse().ok()
}

/// What the compilers below this process work on, like `building gateway (tests), sim (simulated)`. `None` if none runs.
///
/// Cargo's own output does not tell: it names a package once, and nothing while it waits for another cargo.
pub fn building() -> Option<String> {
    let unit = |process: &u32| unit(&std::fs::read_to_string(format!("/proc/{process}/cmdline")).ok()?);
    let mut units: Vec<String> = family(std::process::id()).iter().filter_map(unit).collect();
    units.sort();
    units.dedup();
    (!units.is_empty()).then(|| format!("building {}", units.join(", ")))
}

/// The processor time of all children that have ended, with the descendants that they waited for. 0 without `/proc`.
pub fn processor_seconds() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // `cutime` and `cstime`, in hundredths of a second.
    let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(13).take(2);
    times.filter_map(|time| time.parse::<u64>().ok()).sum::<u64>() / 100
}

/// What a command line compiles, if it is a compiler's.
fn unit(command_line: &str) -> Option<String> {
    let words: Vec<&str> = command_line.split('\0').collect();
    let values = |flag: &'static str| words.windows(2).filter(move |pair| pair[0] == flag).map(|pair| pair[1]);
    let note = match (values("--cfg").any(|value| value == "madsim"), words.contains(&"--test")) {
        (true, true) => " (simulated tests)",
        (true, false) => " (simulated)",
        (false, true) => " (tests)",
        (false, false) => "",
    };
    values("--crate-name").next().map(|name| format!("{name}{note}"))
}

/// The process `root` and its descendants.
fn family(root: u32) -> Vec<u32> {
    let with_parent = |entry: std::fs::DirEntry| {
        let process: u32 = entry.file_name().to_str()?.parse().ok()?;
        let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
        Some((process, status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?))
    };
    let mut others: Vec<(u32, u32)> = std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(with_parent).collect();
    let mut family = vec![root];
    while let Some(index) = others.iter().position(|(_, parent)| family.contains(parent)) {
        family.push(others.swap_remove(index).0);
    }
    family
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_hangs_is_killed_with_its_children() {
        let (mut shell, mut lines) = (Command::new("sh"), Vec::new());
        shell.args(["-c", "sleep 300 & echo $!; wait"]);
        assert!(!follow(shell, Duration::from_secs(3), |line| lines.push(line.to_owned())).unwrap().success());
        let (children, said): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.parse::<u32>().is_ok());
        assert_eq!(said, ["killed at its time limit of 3 s"]);
        assert!(children.iter().all(|child| std::fs::read(format!("/proc/{child}/cmdline")).unwrap_or_default().is_empty()));
    }

    #[test]
    fn a_stopped_command_is_killed_but_a_child_in_its_own_session_may_clear_up() {
        let (mut shell, lines) = (Command::new("sh"), std::cell::RefCell::new(Vec::new()));
        shell.args(["-c", "sleep 300 | setsid sh -c 'echo ready; cat; echo cleared up'"]);
        let status = follow_until(shell, Duration::MAX, || !lines.borrow().is_empty(), |line| lines.borrow_mut().push(line.to_owned()));
        assert!(!status.unwrap().success());
        assert_eq!(lines.into_inner(), ["ready", "cleared up"]);
    }

    #[test]
    fn a_compiler_is_known_by_its_command_line() {
        let unit = |line: &str| unit(&line.replace(' ', "\0"));
        assert_eq!(unit("rustc --crate-name madsim --test").as_deref(), Some("madsim (tests)"));
        assert_eq!(unit("rustc --crate-name gateway --cfg a --cfg madsim").as_deref(), Some("gateway (simulated)"));
        assert_eq!(unit("cargo build --test gateway"), None);
    }
}
