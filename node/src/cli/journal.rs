//! Standard error with priorities, where it leads to systemd's journal. Without them, `journalctl -p warning` would show nothing.

use crate::cli::files;
use std::io::{self, Write};
use std::sync::LazyLock;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| files::is_journal(2));

/// Standard error for messages of one level. Each write must be whole lines.
pub(super) struct Stderr(pub Level);

impl Write for Stderr {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if *IS_JOURNAL { io::stderr().write_all(&with_priority(self.0, lines)) } else { io::stderr().write_all(lines) }?;
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Gives each event of the log a [`Stderr`] of its level.
pub(super) struct Log;

impl MakeWriter<'_> for Log {
    type Writer = Stderr;

    fn make_writer(&self) -> Stderr {
        Stderr(Level::INFO)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Stderr {
        Stderr(*event.level())
    }
}

/// Prints `keepstone: TEXT`, whatever the log's filter says.
pub(super) fn say(level: Level, text: impl std::fmt::Display) {
    // There is nowhere left to complain.
    let _ = Stderr(level).write_all(format!("keepstone: {text}\n").as_bytes());
}

/// The prefixes are those of sd-daemon(3). The journal takes each line for a message.
fn with_priority(level: Level, lines: &[u8]) -> Vec<u8> {
    let prefix: &[u8] = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    };
    lines.split_inclusive(|byte| *byte == b'\n').flat_map(|line| [prefix, line]).flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_a_message_has_its_priority() {
        assert_eq!(with_priority(Level::WARN, b"one\n<0>two\n"), b"<4>one\n<4><0>two\n");
    }
}
