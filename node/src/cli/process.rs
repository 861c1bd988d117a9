//! What surrounds every command: logging, the limits of the process, and the exit code.

use crate::cli::{Failure, journal, output};
use runtime::disk::Reason;
use std::process::ExitCode;
use tracing::Level;
use tracing_subscriber::filter::{EnvFilter, ParseError, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Runs `command` with the log filter `log`. The exit code is 1 if the command fails, and 2 if the filter is invalid.
pub(crate) fn run(log: &str, command: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    if let Err(reason) = start_logging(log) {
        journal::say(Level::ERROR, format_args!("--log: {reason}"));
        return ExitCode::from(2);
    }
    if let Err(error) = runtime::process::forbid_core_dumps() {
        tracing::warn!(%error, "cannot disable core dumps: a crash may write the memory of this process, with its secrets, to a file");
    }
    if let Err(error) = runtime::process::raise_open_files() {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    match runtime::process::block_on(command).and_then(|()| Ok(output::check()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            journal::say(Level::ERROR, &reason);
            if Reason::decode(&reason.to_string()) == Some(Reason::InUse) {
                errln!("Keepstone may be running already on this folder: use that one, or stop it first");
            }
            ExitCode::FAILURE
        }
    }
}

/// s3s logs bodies and authorization headers: it stays silent, the gateway logs for itself.
fn start_logging(filter: &str) -> Result<(), Failure> {
    if let Some(directive) = filter.split(',').map(str::trim).find(|part| part.starts_with("s3s") && !part.ends_with("=off")) {
        return Err(format!("{directive}: s3s would log valid signatures and request bodies; use gateway=debug").into());
    }
    // A directive for spans would let events through that their crate's does not.
    let no_s3s = filter_fn(|metadata| !metadata.target().starts_with("s3s"));
    let filter = parse_filter(filter)?;
    let colours = output::may_colour(std::env::var_os("NO_COLOR").as_deref());
    // The subscriber would panic when it reports a closed stderr on stderr.
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(journal::Log).with_ansi(colours);
    lines.log_internal_errors(false).finish().with(no_s3s).init();
    Ok(())
}

/// Of two directives for one target, the later one wins. So `filter` can turn the audit log off, but cannot turn s3s on.
fn parse_filter(filter: &str) -> Result<EnvFilter, ParseError> {
    EnvFilter::try_new(format!("audit=info,{filter},s3s=off"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_log_is_on_unless_the_filter_turns_it_off() {
        for (filter, wanted) in [("warn", ["audit=info", "s3s=off", "warn"]), ("warn,audit=off,s3s=off", ["audit=off", "s3s=off", "warn"])]
        {
            let parsed = parse_filter(filter).unwrap().to_string();
            let mut directives: Vec<&str> = parsed.split(',').collect();
            directives.sort_unstable();
            assert_eq!(directives, wanted);
        }
    }
}
