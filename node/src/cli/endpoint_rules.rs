//! Which commands a token may run through `--endpoint`. The node decides by these rules; its client only spares a request by them.
//!
//! Always holds:
//! - A command that is not listed is refused, and so is a path that is not listed. No command opens a path on the node.
//! - A token of the scope `view` may give only the listed arguments.
//! - No token gets a secret of the cluster, admits a node, makes an operator's login, recovers, or gives up objects.

use crate::cli::audit;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use gateway::admin::AdminScope;
use std::any::TypeId;
use std::path::PathBuf;

/// Where a command can run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reach {
    /// On any node, for a token of this scope.
    Served(AdminScope),
    /// It needs no running store, or starts one.
    ThisMachine,
    /// Only with the files of a node, for this reason.
    Refused(&'static str),
}

/// A file that the client reads and sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SentFile {
    /// The audit log shows it, if it has the form of a policy.
    Document,
    Unlogged,
    /// Unlogged, and others must not be able to read it.
    Private,
    /// Unlogged, and sent with the files and variables that it names.
    Declaration,
}

const DRIVE: Reach = Reach::Refused("it works on a drive of a node");
const FOLDER: Reach = Reach::Refused("it writes files");
const LOGIN: Reach = Reach::Refused("a token could turn itself into an operator's login");
const RECOVERY: Reach = Reach::Refused("no token may recover or give up data");
const SECRET: Reach = Reach::Refused("it reveals or needs a secret of the cluster");
const UNLISTED: Reach = Reach::Refused("it is not offered to tokens");

/// A `view` command changes nothing, and names no object.
const COMMANDS: &[(Reach, &str)] = &[
    (Reach::Served(AdminScope::View), "status, settings, usage, uploads, node list, node ok-to-stop, drive list, class list"),
    (Reach::Served(AdminScope::View), "bucket list, bucket show, access-key list, account list, user list, token list"),
    (Reach::Served(AdminScope::View), "policy get, policy list, policy test, role get, role list, oidc list, quota list, rate-limit list"),
    (Reach::Served(AdminScope::View), "encryption-key list, webhook list, backup list, remote list, replication status"),
    (Reach::Served(AdminScope::View), "metadata-group status, partition list, operator list, sign-on list, encryption-key transit show"),
    (Reach::Served(AdminScope::Admin), "bucket create, bucket set, bucket restore, bucket remove, trace, scrub, lost-objects list"),
    (Reach::Served(AdminScope::Admin), "access-key create, access-key describe, access-key import, access-key restrict, access-key rotate"),
    (Reach::Served(AdminScope::Admin), "access-key disable, access-key enable, access-key end-sessions, access-key remove"),
    (Reach::Served(AdminScope::Admin), "node drain, node remove, node set, drive drain, drive remove, drive set, zone drain, zone remove"),
    (Reach::Served(AdminScope::Admin), "class set, balance pause, balance resume, partition split, token create, token remove"),
    (Reach::Served(AdminScope::Admin), "account create, account rename, account set, account remove, user create, user remove"),
    (Reach::Served(AdminScope::Admin), "policy put, policy remove, policy attach, policy detach, role put, role end-sessions, role remove"),
    (Reach::Served(AdminScope::Admin), "oidc put, oidc remove, quota set, quota remove, rate-limit set, rate-limit remove"),
    (Reach::Served(AdminScope::Admin), "encryption-key create, encryption-key rotate, encryption-key retire, webhook add, webhook remove"),
    (Reach::Served(AdminScope::Admin), "backup create, backup schedule, backup release, remote add, remote set, remote remove"),
    (Reach::Served(AdminScope::Admin), "replication accept, replication revoke, replication failed, replication pause"),
    (Reach::Served(AdminScope::Admin), "replication resume, replication verify, replication resync, replication wait"),
    (Reach::Served(AdminScope::Admin), "operator remove, sign-on put, sign-on remove, apply, backup copy"),
    (Reach::ThisMachine, "up, server, init, bootstrap, node, node join, plan, secret, health, completions, manual, backup verify"),
    (Reach::ThisMachine, "export, drive replace, metadata-group inspect, metadata-group recover"),
    (Reach::ThisMachine, "node adopt"),
    (DRIVE, "drive add"),
    (FOLDER, "lost-objects salvage"),
    (LOGIN, "operator create, operator reset"),
    (SECRET, "encryption-key export, node invite"),
    (RECOVERY, "recover, drive failover, metadata-group replace, metadata-group restore, metadata-group confirm"),
    (RECOVERY, "policy confirm, encryption-key adopt, backup take-over, clock accept, lost-objects acknowledge"),
    (Reach::Refused("no token may choose what wraps the keys"), "encryption-key move, encryption-key transit remove"),
    (Reach::Refused("the nodes would read one of their files, and send it away"), "encryption-key transit set"),
    (Reach::Refused("its link would outlast the token"), "console"),
    (Reach::Refused("it copies the objects through the machine that runs it"), "import"),
];

/// The ids of the arguments that change nothing. Any other makes a `view` command need the scope `admin`.
const VIEW_ARGUMENTS: &str = "json, brief, verbose, account, bucket, name, nodes, signer, action, resource, with";

/// Commands, and the id of an argument that changes their reach.
const EXCEPTIONS: &[(&str, &str, Reach)] = &[
    ("oidc put", "token_file", Reach::Refused("the nodes would read one of their files, and send it away")),
    ("sign-on put", "admin_claim", LOGIN),
    ("sign-on put", "view_claim", LOGIN),
    ("backup create", "folder", FOLDER),
    ("backup schedule", "store_secret_file", SECRET),
    ("partition list", "ranges", Reach::Served(AdminScope::Admin)),
    ("backup list", "source", Reach::ThisMachine),
    ("drive remove, node remove, zone remove", "accept_data_loss", RECOVERY),
];

/// Commands, and the id of an argument that names a file of the client.
const FILES: &[(&str, &str, SentFile)] = &[
    ("apply", "file", SentFile::Declaration),
    ("policy put", "file", SentFile::Document),
    ("role put", "trust", SentFile::Document),
    ("oidc put", "keys_file", SentFile::Unlogged),
    ("oidc put, webhook add, remote add, remote set", "ca_file", SentFile::Unlogged),
    ("webhook add", "token_file", SentFile::Unlogged),
    ("remote add, remote set", "credentials_file", SentFile::Private),
    ("sign-on put", "client_secret_file", SentFile::Private),
    ("access-key import", "file", SentFile::Private),
];

/// What the rules say about one command line.
pub struct Judgement {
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
    pub fn of(keepstone: &Command, matches: &ArgMatches) -> Judgement {
        let (path, matches) = audit::path(keepstone, matches);
        let name = path[1..].iter().map(|command| command.get_name()).collect::<Vec<_>>().join(" ");
        let is_given = |argument: &&Arg| matches.value_source(argument.get_id().as_str()) == Some(ValueSource::CommandLine);
        let given: Vec<&Arg> = path[path.len() - 1].get_arguments().filter(is_given).collect();
        let names_store = given.iter().any(|argument| is_store(argument));
        let mut judgement = Judgement { subject: name.clone(), reach: reach_of(&name), files: Vec::new(), names_store };
        if !matches!(judgement.reach, Reach::Served(_)) {
            return judgement;
        }
        // An exception comes first: the paths beside it are not listed.
        let excepted = given.iter().find_map(|argument| Some((argument, lookup(EXCEPTIONS, &name, argument)?)));
        let unlisted = given.iter().find(|argument| is_path(argument) && lookup(FILES, &name, argument).is_none());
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
            if let Some(kind) = lookup(FILES, &name, argument) {
                judgement.files.extend(matches.get_raw(id).into_iter().flatten().map(|file| (file.to_string_lossy().into_owned(), kind)));
            }
        }
        judgement
    }

    /// Why the command does not run through the admin port, and what to do.
    pub fn refusal(&self) -> String {
        let (why, advice) = match self.reach {
            Reach::Refused(why) => (why, "Run it on a node, with --config or --data"),
            _ => ("it works only on the machine that runs it", "Run it there, without --endpoint"),
        };
        format!("`keepstone {}` does not work through the admin port: {why}. {advice}", self.subject)
    }
}

fn reach_of(name: &str) -> Reach {
    COMMANDS.iter().find(|(_, names)| lists(names, name)).map_or(UNLISTED, |(reach, _)| *reach)
}

fn lookup<T: Copy>(table: &[(&str, &str, T)], name: &str, argument: &Arg) -> Option<T> {
    table.iter().find(|(names, id, _)| lists(names, name) && argument.get_id().as_str() == *id).map(|(_, _, found)| *found)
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
pub fn describe(name: &str, command: &Command) -> Option<String> {
    let scope = match reach_of(name) {
        UNLISTED => return None,
        Reach::Served(scope) => scope.name(),
        Reach::ThisMachine | Reach::Refused(_) => return Some("Not by `--endpoint`.".to_owned()),
    };
    let own = || command.get_arguments().filter(|argument| !argument.is_global_set() && !is_store(argument));
    let excepted = own().find_map(|argument| Some((argument, lookup(EXCEPTIONS, name, argument)?)));
    let is_decided = |argument: &Arg| lookup(FILES, name, argument).is_some() || lookup(EXCEPTIONS, name, argument).is_some();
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
