//! Has a node log each command that may change the cluster: once as it begins, and once with its outcome.
//!
//! Always holds: a new command is logged unless its [row](CommandRow) exempts it. The log never stops a command: one may be needed to
//! repair the nodes.

use crate::cli::command_table::{Audit, CommandRow};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::startup::data_folder;
use crate::cli::{FIND_WAIT, Failure, author};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use node_operator::operator::Operator;
use runtime::time::now;
use std::path::PathBuf;

/// Arguments that say nothing about the change, and those that may hold a secret.
const IRRELEVANT: [&str; 4] = ["config", "data", "json", "log"];
const SECRET: [&str; 3] = ["url", "secret", "token"];
/// Nodes that are tried, the command's own first.
const NODES_MAX: usize = 3;

/// A command line that is to be logged.
pub(crate) struct AuditedCommand {
    text: String,
    store: StoreFlags,
}

impl AuditedCommand {
    /// `None` if the command changes nothing.
    pub(crate) fn of(keepstone: &Command, matches: &ArgMatches) -> Option<AuditedCommand> {
        let (text, (commands, matches)) = (text(keepstone, matches), path(keepstone, matches));
        let flag = |id| matches.try_get_one::<bool>(id).ok().flatten().copied();
        let is_preview = flag("apply") == Some(false) || flag("dry_run") == Some(true);
        let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let may_change = match CommandRow::of(&name(&commands)).audit {
            Audit::Never => false,
            Audit::With(id) => is_given(id),
            Audit::WithArguments => !arguments(commands[commands.len() - 1], matches).is_empty(),
            Audit::UnlessPreview => !is_preview,
            Audit::UnlessPreviewWithout(id) => !is_preview || is_given(id),
            Audit::Always => true,
        };
        if !may_change {
            return None;
        }
        let path = |id| matches.try_get_one::<PathBuf>(id).ok().flatten().cloned();
        // A command that names no store must not reach the default one.
        path("config").or(path("data"))?;
        let store = StoreFlags { config: path("config"), data: path("data").unwrap_or_else(|| data_folder::DATA.into()) };
        Some(AuditedCommand { text, store })
    }
}

/// The commands from `keepstone` down to the one that `matches` call, and the matches of that one.
pub(crate) fn path<'a>(keepstone: &'a Command, mut matches: &'a ArgMatches) -> (Vec<&'a Command>, &'a ArgMatches) {
    let mut commands = vec![keepstone];
    while let Some((name, inner)) = matches.subcommand() {
        let above: &'a Command = commands[commands.len() - 1];
        commands.push(above.find_subcommand(name).expect("this definition has parsed it"));
        matches = inner;
    }
    (commands, matches)
}

/// The words after `keepstone` that call the last command of a [`path`].
pub(crate) fn name(path: &[&Command]) -> String {
    path[1..].iter().map(|command| command.get_name()).collect::<Vec<_>>().join(" ")
}

/// The command line as the log shows it, without secrets.
pub(crate) fn text(keepstone: &Command, matches: &ArgMatches) -> String {
    let (commands, matches) = path(keepstone, matches);
    let names = commands.iter().map(|command| command.get_name().to_owned());
    names.chain(arguments(commands[commands.len() - 1], matches)).collect::<Vec<_>>().join(" ")
}

fn arguments(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let mut words = Vec::new();
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        if IRRELEVANT.contains(&id) || matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        let is_secret = SECRET.iter().any(|word| id.contains(word));
        for value in matches.get_raw(id).into_iter().flatten() {
            words.extend(argument.get_long().map(|long| format!("--{long}")));
            if argument.get_action().takes_values() {
                let value = value.to_string_lossy();
                // A URL with a password lands in another argument if the operator swaps two.
                let has_password = value.split_once("://").is_some_and(|(_, rest)| rest.contains('@'));
                words.push(if is_secret || has_password { "REDACTED".to_owned() } else { value.into_owned() });
            }
        }
    }
    words
}

/// Runs `work`, and logs it if it is `audited`.
pub(crate) async fn run(audited: Option<AuditedCommand>, work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    // Without its files the command fails too, and says why.
    let Some((text, Ok((own, contacts)))) = audited.map(|audited| (audited.text, audited.store.contacts_to_watch())) else {
        return work.await;
    };
    let (operator, author) = (Operator::at(contacts), author::name());
    let log = async |first, outcome: &str| {
        for node in [first].into_iter().chain(operator.known_nodes().into_iter().filter(|node| *node != first)).take(NODES_MAX) {
            if operator.log_change(node, &author, &text, outcome, now() + FIND_WAIT).await.is_ok() {
                return Some(node);
            }
        }
        None
    };
    let (logged_at, result) = futures::join!(log(own, "begun"), work);
    match (logged_at, &result) {
        (Some(node), _) => _ = log(node, if result.is_ok() { "done" } else { "failed" }).await,
        (None, Ok(())) if log(own, "done").await.is_none() => {
            errln!("This command is in no audit log: no node of this release answered.")
        }
        (None, _) => {}
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Arg, CommandFactory};

    fn is_audited(line: &str) -> bool {
        let matches = crate::Cli::command().try_get_matches_from(format!("keepstone {line} --config node.toml").split(' ')).unwrap();
        AuditedCommand::of(&crate::Cli::command(), &matches).is_some()
    }

    #[test]
    fn a_command_and_its_flags_are_logged_under_the_names_in_the_help() {
        for line in
            ["keepstone access-key remove KEY", "keepstone lost-objects list", "keepstone replication accept photos --access-key KEY"]
        {
            let matches = crate::Cli::command().try_get_matches_from(format!("{line} --config node.toml").split(' ')).unwrap();
            assert_eq!(text(&crate::Cli::command(), &matches), line);
        }
    }

    #[test]
    fn a_verification_is_audited_if_it_accepts_differences() {
        assert!(is_audited("replication verify photos --accept missing"));
        assert!(!is_audited("replication verify photos --bytes"));
    }

    #[test]
    fn a_preview_is_audited_only_if_it_may_change_something() {
        let restore = "bucket restore photos --time 2027-01-31T14:30:00Z";
        for line in ["metadata-group confirm", "metadata-group confirm --dry-run", "recover --finish", "recover --apply", restore] {
            assert!(is_audited(line), "{line}");
        }
        for line in ["recover", "clock accept", "node invite --dry-run"] {
            assert!(!is_audited(line), "{line}");
        }
    }

    #[test]
    fn the_help_of_a_preview_that_enters_volumes_says_so() {
        let keepstone = crate::Cli::command();
        let confirm = keepstone.find_subcommand("metadata-group").and_then(|group| group.find_subcommand("confirm"));
        for (command, long) in [(confirm, "dry-run"), (keepstone.find_subcommand("recover"), "finish")] {
            let flag = command.unwrap().get_arguments().find(|flag| flag.get_long() == Some(long)).unwrap();
            assert!(flag.get_help().unwrap().to_string().contains("forgotten volumes"), "--{long}");
        }
    }

    #[test]
    fn a_url_with_a_password_is_withheld_in_whichever_argument_it_stands() {
        let command = Command::new("add").args([Arg::new("name"), Arg::new("url")]);
        let logged = |name: &str| arguments(&command, &command.clone().get_matches_from(["add", name, "http://hooks.test/path"]));
        assert_eq!(logged("hook"), ["hook", "REDACTED"]);
        assert_eq!(logged("http://user:password@hooks.test/"), ["REDACTED", "REDACTED"]);
    }
}
