//! Gives `--config` a default in every command that has it.
//!
//! Always holds: a flag beats the environment, and `./keepstone-data` beats the standard file. So no command that worked without a default
//! reaches another store.

use crate::cli::{files, up};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, Parser};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// Parses the command line by `command`, which is that of `T`, or exits with clap's message.
pub fn parse<T: Parser>(command: Command) -> (T, ArgMatches) {
    let data = command.clone().ignore_errors(true).try_get_matches().ok().and_then(|matches| given_data(&matches));
    let existing = |file: PathBuf| files::exists(&file).then_some(file);
    let file = match data {
        Some(data) => existing(data.join(files::NODE_FILE)),
        None if files::exists(&Path::new(up::DATA).join("cluster.toml")) => files::named_by_environment(),
        None => files::named_by_environment().or_else(|| existing(files::STANDARD_NODE_FILE.into())),
    };
    let command = match file {
        Some(file) => with_default(command, Box::leak(file.into_os_string().into_boxed_os_str())),
        None => command,
    };
    let matches = command.get_matches();
    (T::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()), matches)
}

fn given_data(matches: &ArgMatches) -> Option<PathBuf> {
    if let Some((_, inner)) = matches.subcommand() {
        return given_data(inner);
    }
    matches.try_get_one::<PathBuf>("data").ok()?.filter(|_| matches.value_source("data") == Some(ValueSource::CommandLine)).cloned()
}

fn with_default(command: Command, file: &'static OsStr) -> Command {
    command
        .mut_args(|flag| if flag.get_id() == "config" { flag.required(false).default_value(file) } else { flag })
        .mut_subcommands(|inner| with_default(inner, file))
}
