//! The variables that stand for the flags of `up` and `server`: `KEEPSTONE_UP_TLS_KEY` for `--tls-key`, and so on.
//!
//! Always holds: the command line wins, also over a variable whose flag it excludes. An empty variable counts as unset.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use std::collections::BTreeMap;
use std::ffi::OsString;

const PREFIX: &str = "KEEPSTONE_UP_";
/// It also tells the other commands where the store is.
pub(crate) const DATA: &str = "KEEPSTONE_UP_DATA";

/// The value of a variable, without the blanks around it.
pub(crate) fn get(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().trim_matches(runtime::text::is_blank).to_owned();
    (!value.is_empty()).then_some(value)
}

/// The variables whose names begin with `prefix`, but for those that describe another container.
pub(crate) fn with_prefix(prefix: &str) -> BTreeMap<String, String> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|name| name.starts_with(prefix));
    names.filter_map(|name| get(&name).filter(|value| !is_injected(&name, value)).map(|value| (name, value))).collect()
}

/// Kubernetes sets these for each service, under the service's name.
fn is_injected(name: &str, value: &str) -> bool {
    let is_of_port = name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
    is_of_port || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT") || (name.ends_with("_PORT") && value.contains("p://"))
}

/// `None` if the text means neither on nor off.
pub(crate) fn switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Some(true),
        "0" | "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// The `arguments` of this process, which were parsed as `typed`, and the flags that variables add.
pub(crate) fn complete(keepstone: &Command, mut arguments: Vec<OsString>, typed: &ArgMatches) -> Result<Vec<OsString>, String> {
    let Some((name @ ("up" | "server"), typed)) = typed.subcommand() else { return Ok(arguments) };
    let command = keepstone.find_subcommand(name).expect("this definition has parsed it");
    let is_typed = |flag: &&Arg| typed.value_source(flag.get_id().as_str()) == Some(ValueSource::CommandLine);
    let excludes = |one: &Arg, other: &Arg| one == other || command.get_arg_conflicts_with(one).contains(&other);
    for (variable, value) in with_prefix(PREFIX).into_iter().filter(|(variable, _)| variable != DATA) {
        let id = variable[PREFIX.len()..].to_ascii_lowercase();
        if matches!(id.as_str(), "access_key" | "secret_key") {
            return Err(format!("{variable} is called {}", variable.replace("_UP", "")));
        }
        let spelled = id.replace('_', "-");
        // `server` gives two flags of `up` MinIO's names. They keep their ids, so that a variable means the same to both commands.
        let mut flags = command.get_arguments().filter_map(|flag| Some((flag, flag.get_long()?)));
        let found = flags.find(|(flag, long)| *long == spelled || flag.get_id().as_str() == id);
        let (flag, long) = found.ok_or_else(|| format!("{variable}: `keepstone {name}` has no flag --{spelled}"))?;
        if !command.get_arguments().filter(is_typed).any(|other| excludes(flag, other) || excludes(other, flag)) {
            let end = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
            arguments.splice(end..end, words(flag, long, &value).map_err(|why| format!("{variable}: {why}"))?);
        }
    }
    Ok(arguments)
}

fn words(flag: &Arg, long: &str, value: &str) -> Result<Vec<OsString>, String> {
    let word = |value: &str| {
        // Tried alone, so that the error can name the variable.
        let alone = Command::new("").arg(Arg::new("value").value_parser(flag.get_value_parser().clone()));
        match alone.try_get_matches_from(["", "--", value]) {
            Ok(_) => Ok(format!("--{long}={value}").into()),
            Err(error) => Err(std::error::Error::source(&error).map_or_else(|| error.kind().to_string(), ToString::to_string)),
        }
    };
    match flag.get_action() {
        ArgAction::SetTrue => Ok(Vec::from_iter(switch(value).ok_or("write true or false")?.then(|| format!("--{long}").into()))),
        ArgAction::Append => value.split(',').map(str::trim).filter(|item| !item.is_empty()).map(word).collect(),
        _ => Ok(vec![word(value)?]),
    }
}
