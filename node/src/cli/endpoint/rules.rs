//! Which commands a token may run through `--endpoint`. The node decides by these rules; its client only spares a request by them.
//!
//! Always holds:
//! - A command without a [row](CommandRow) is refused, and so is a path that its row does not list. No command opens a path on the node.
//! - A token of the scope `view` may give only the listed arguments.
//! - No token gets a secret of the cluster, admits a node, makes an operator's login, recovers, or gives up objects.

use crate::cli::audit;
use crate::cli::command_table::{CommandRow, Reach, SentFile, UNLISTED};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use keys::admin_token::AdminScope;
use std::any::TypeId;
use std::path::PathBuf;

/// The ids of the arguments that change nothing. Any other makes a `view` command need the scope `admin`.
const VIEW_ARGUMENTS: &str = "json, brief, verbose, account, bucket, name, nodes, signer, user, action, resource, with";

/// What the rules say about one command line.
pub(crate) struct Judgement {
    /// The command, and the argument that has decided its reach if one has.
    pub subject: String,
    pub reach: Reach,
    /// By the names that the arguments give them.
    pub files: Vec<(String, SentFile)>,
    /// It has `--config` or `--data`.
    pub names_store: bool,
}

impl Judgement {
    /// `keepstone` has parsed `matches`. It must not be built, or the global flags would count as each command's own.
    pub(crate) fn of(keepstone: &Command, matches: &ArgMatches) -> Judgement {
        let (path, matches) = audit::path(keepstone, matches);
        let name = audit::name(&path);
        let row = CommandRow::of(&name);
        let is_given = |argument: &&Arg| matches.value_source(argument.get_id().as_str()) == Some(ValueSource::CommandLine);
        let given: Vec<&Arg> = path[path.len() - 1].get_arguments().filter(is_given).collect();
        let names_store = given.iter().any(|argument| is_store(argument));
        let mut judgement = Judgement { subject: name.clone(), reach: row.reach, files: Vec::new(), names_store };
        if !matches!(judgement.reach, Reach::Served(_)) {
            return judgement;
        }
        // An exception comes first: the paths beside it are not listed.
        let excepted = given.iter().find_map(|argument| Some((argument, lookup(row.exceptions, argument)?)));
        let unlisted = given.iter().find(|argument| is_path(argument) && lookup(row.files, argument).is_none());
        if let Some((argument, reach)) =
            excepted.or(unlisted.map(|argument| (argument, Reach::Refused("it would name a path on the node"))))
        {
            return Judgement { subject: format!("{name} {}", spelling(argument)), reach, ..judgement };
        }
        for argument in given {
            let id = argument.get_id().as_str();
            if !lists(VIEW_ARGUMENTS, id) {
                judgement.reach = Reach::Served(AdminScope::Admin);
            }
            if let Some(kind) = lookup(row.files, argument) {
                judgement.files.extend(matches.get_raw(id).into_iter().flatten().map(|file| (file.to_string_lossy().into_owned(), kind)));
            }
        }
        judgement
    }

    /// Why the command does not run through the admin port, and what to do.
    pub(crate) fn refusal(&self) -> String {
        let (why, advice) = match self.reach {
            Reach::Refused(why) => (why, "Run it on a node, with --config or --data"),
            _ => ("it works only on the machine that runs it", "Run it there, without --endpoint"),
        };
        format!("`keepstone {}` does not work through the admin port: {why}. {advice}", self.subject)
    }
}

fn lookup<T: Copy>(by_id: &[(&str, T)], argument: &Arg) -> Option<T> {
    by_id.iter().find(|(id, _)| argument.get_id().as_str() == *id).map(|(_, found)| *found)
}

fn lists(list: &str, name: &str) -> bool {
    list.split(", ").any(|listed| listed == name)
}

fn is_store(argument: &Arg) -> bool {
    lists("config, data", argument.get_id().as_str())
}

fn is_path(argument: &Arg) -> bool {
    argument.get_value_parser().type_id() == TypeId::of::<PathBuf>() || lists("FILE, DIR, FOLDER, PATH", &value_name(argument))
}

fn value_name(argument: &Arg) -> String {
    argument.get_value_names().and_then(|names| names.first()).map(ToString::to_string).unwrap_or_default()
}

fn spelling(argument: &Arg) -> String {
    argument.get_long().map_or_else(|| value_name(argument), |long| format!("--{long}"))
}

/// The sentence of the reference on what `--endpoint` does with `command`, whose words are `name`. `None` if that, or the fate of one of its
/// paths, is not decided.
pub(crate) fn describe(name: &str, command: &Command) -> Option<String> {
    let row = CommandRow::of(name);
    let scope = match row.reach {
        UNLISTED => return None,
        Reach::Served(scope) => scope.name(),
        Reach::ThisMachine | Reach::Refused(_) => return Some("Not by `--endpoint`.".to_owned()),
    };
    let own = || command.get_arguments().filter(|argument| !argument.is_global_set() && !is_store(argument));
    let excepted = own().find_map(|argument| Some((argument, lookup(row.exceptions, argument)?)));
    let is_decided = |argument: &Arg| lookup(row.files, argument).is_some() || lookup(row.exceptions, argument).is_some();
    // The other paths of such a command belong to its local form.
    let has_local_form = excepted.is_some_and(|(_, reach)| reach == Reach::ThisMachine);
    if !has_local_form && own().any(|argument| is_path(argument) && !is_decided(argument)) {
        return None;
    }
    if let Some((argument, Reach::Served(wider))) = excepted {
        return Some(format!("Token: `{scope}`, or `{}` with `{}`.", wider.name(), spelling(argument)));
    }
    let is_change = |argument: &Arg| !lists(VIEW_ARGUMENTS, argument.get_id().as_str()) && argument.get_id().as_str() != "help";
    let more = if scope == "view" && !has_local_form && own().any(is_change) { ", or `admin` for a change" } else { "" };
    let except = excepted.map(|(argument, _)| format!(", and no `{}`", spelling(argument))).unwrap_or_default();
    Some(format!("Token: `{scope}`{more}{except}."))
}
