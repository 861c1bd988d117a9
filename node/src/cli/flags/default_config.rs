//! Gives `--config` and `--data` their defaults in every command that has them.
//!
//! Always holds: a flag beats the environment, and `./keepstone-data` beats the standard file. So no command that worked without a default
//! reaches another store.

use crate::cli::files;
use crate::cli::flags::{minio_arguments, variables};
use crate::cli::startup::data_folder;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, Parser};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// Parses the command line by `command`, which is that of `T`, or exits with clap's message.
pub(crate) fn parse<T: Parser>(command: Command) -> (T, ArgMatches) {
    let arguments = minio_arguments::translate(std::env::args_os().collect());
    let typed = command.clone().ignore_errors(true).try_get_matches_from(&arguments).unwrap_or_default();
    let arguments =
        variables::complete(&command, arguments, &typed).unwrap_or_else(|why| clap::Error::raw(ErrorKind::InvalidValue, why + "\n").exit());
    let (data, named_data) = (given_data(&typed), variables::get(variables::DATA).map(PathBuf::from));
    let existing = |file: PathBuf| files::exists(&file).then_some(file);
    let file = match data {
        Some(data) => existing(data.join(files::NODE_FILE)),
        None if named_data.is_some() || files::exists(&Path::new(data_folder::DATA).join("cluster.toml")) => files::named_by_environment(),
        None => files::named_by_environment().or_else(|| existing(files::STANDARD_NODE_FILE.into())),
    };
    let command = [("config", file), ("data", named_data)].into_iter().fold(command, |command, (id, path)| match path {
        Some(path) => with_default(command, id, Box::leak(path.into_os_string().into_boxed_os_str())),
        None => command,
    });
    let matches = command.get_matches_from(arguments);
    (T::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()), matches)
}

fn given_data(matches: &ArgMatches) -> Option<PathBuf> {
    if let Some((_, inner)) = matches.subcommand() {
        return given_data(inner);
    }
    matches.try_get_one::<PathBuf>("data").ok()?.filter(|_| matches.value_source("data") == Some(ValueSource::CommandLine)).cloned()
}

fn with_default(command: Command, id: &str, path: &'static OsStr) -> Command {
    command
        .mut_args(|flag| if flag.get_id() == id { flag.required(false).default_value(path) } else { flag })
        .mut_subcommands(|inner| with_default(inner, id, path))
}
