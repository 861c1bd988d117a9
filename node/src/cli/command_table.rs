//! One row for each command: where it may run, which files it sends, and when the audit log records it.
//!
//! Always holds: a command without a row is refused to tokens, and audited. A test demands a row for every command.

use keys::admin_token::AdminScope;

/// What holds for one command. Arguments are named by their ids.
pub(super) struct CommandRow {
    /// Its words after `keepstone`.
    name: &'static str,
    pub reach: Reach,
    pub audit: Audit,
    /// The arguments that name a file of the client.
    pub files: &'static [(&'static str, SentFile)],
    /// The arguments that change its reach.
    pub exceptions: &'static [(&'static str, Reach)],
}

/// Where a command can run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reach {
    /// On any node, for a token of this scope.
    Served(AdminScope),
    /// It needs no running store, or starts one.
    ThisMachine,
    /// Only with the files of a node, for this reason.
    Refused(&'static str),
}

/// A file that the client reads and sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SentFile {
    /// The audit log shows it, if it has the form of a policy.
    Document,
    Unlogged,
    /// Unlogged, and others must not be able to read it.
    Private,
    /// Unlogged, and sent with the files and variables that it names.
    Declaration,
}

/// When a command that runs without a token is logged. The admin port logs the others itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Audit {
    /// It only reads, or runs before or as a node.
    Never,
    /// It only reads, unless it gets this argument.
    With(&'static str),
    /// It only reads, unless it gets any argument.
    WithArguments,
    /// It changes the cluster, but its preview, if it has one, does not.
    UnlessPreview,
    /// The same, but with this argument the preview changes something too.
    UnlessPreviewWithout(&'static str),
    /// Even its preview changes something.
    Always,
}

/// Such a command changes nothing, and names no object.
const VIEW: Reach = Reach::Served(AdminScope::View);
const ADMIN: Reach = Reach::Served(AdminScope::Admin);
const THIS_MACHINE: Reach = Reach::ThisMachine;
const DRIVE: Reach = Reach::Refused("it works on a drive of a node");
const FOLDER: Reach = Reach::Refused("it writes files");
const LOGIN: Reach = Reach::Refused("a token could turn itself into an operator's login");
const RECOVERY: Reach = Reach::Refused("no token may recover or give up data");
const SECRET: Reach = Reach::Refused("it reveals or needs a secret of the cluster");
const NODE_FILE: Reach = Reach::Refused("the nodes would read one of their files, and send it away");
const WRAPPING: Reach = Reach::Refused("no token may choose what wraps the keys");
pub(super) const UNLISTED: Reach = Reach::Refused("it is not offered to tokens");

/// In the order of `--help`. The preview of `bucket restore` issues a key for itself. Those of `metadata-group confirm` and
/// `recover --finish` enter forgotten volumes again, or they could not count all that `--apply` deletes.
const ROWS: &[CommandRow] = &[
    // Get started
    row("up", THIS_MACHINE, Audit::Never),
    row("status", VIEW, Audit::Never),
    row("console", Reach::Refused("its link would outlast the token"), Audit::UnlessPreview),
    row("bucket create", ADMIN, Audit::UnlessPreview),
    row("bucket list", VIEW, Audit::Never),
    row("bucket show", VIEW, Audit::Never),
    row("bucket set", ADMIN, Audit::UnlessPreview),
    row("bucket restore", ADMIN, Audit::Always),
    row("bucket remove", ADMIN, Audit::UnlessPreview),
    row("access-key create", ADMIN, Audit::UnlessPreview),
    row("access-key import", ADMIN, Audit::UnlessPreview).sending(&[("file", SentFile::Private)]),
    row("access-key restrict", ADMIN, Audit::UnlessPreview),
    row("access-key describe", ADMIN, Audit::UnlessPreview),
    row("access-key list", VIEW, Audit::Never),
    row("access-key rotate", ADMIN, Audit::UnlessPreview),
    row("access-key disable", ADMIN, Audit::UnlessPreview),
    row("access-key enable", ADMIN, Audit::UnlessPreview),
    row("access-key end-sessions", ADMIN, Audit::UnlessPreview),
    row("access-key remove", ADMIN, Audit::UnlessPreview),
    row("apply", ADMIN, Audit::UnlessPreview).sending(&[("file", SentFile::Declaration)]),
    row("server", THIS_MACHINE, Audit::Never),
    // Set up and change a cluster
    row("plan", THIS_MACHINE, Audit::Never),
    row("init", THIS_MACHINE, Audit::Never),
    row("node", THIS_MACHINE, Audit::Never),
    row("node invite", SECRET, Audit::UnlessPreview),
    row("node join", THIS_MACHINE, Audit::Never),
    row("node adopt", THIS_MACHINE, Audit::Never),
    row("node list", VIEW, Audit::Never),
    row("node drain", ADMIN, Audit::UnlessPreview),
    row("node remove", ADMIN, Audit::UnlessPreview).except(&[("accept_data_loss", RECOVERY)]),
    row("node set", ADMIN, Audit::UnlessPreview),
    row("node ok-to-stop", VIEW, Audit::Never),
    row("drive list", VIEW, Audit::Never),
    row("drive add", DRIVE, Audit::UnlessPreview),
    row("drive failover", RECOVERY, Audit::UnlessPreview),
    row("drive replace", THIS_MACHINE, Audit::UnlessPreview),
    row("drive drain", ADMIN, Audit::UnlessPreview),
    row("drive remove", ADMIN, Audit::UnlessPreview).except(&[("accept_data_loss", RECOVERY)]),
    row("drive set", ADMIN, Audit::UnlessPreview),
    row("zone drain", ADMIN, Audit::UnlessPreview),
    row("zone remove", ADMIN, Audit::UnlessPreview).except(&[("accept_data_loss", RECOVERY)]),
    row("class list", VIEW, Audit::Never),
    row("class set", ADMIN, Audit::UnlessPreview),
    row("balance pause", ADMIN, Audit::UnlessPreview),
    row("balance resume", ADMIN, Audit::UnlessPreview),
    row("partition list", VIEW, Audit::Never).except(&[("ranges", ADMIN)]),
    row("partition split", ADMIN, Audit::UnlessPreview),
    row("settings", VIEW, Audit::Never),
    row("settings set", ADMIN, Audit::UnlessPreview),
    row("settings reset", ADMIN, Audit::UnlessPreview),
    row("settings take root-key", ADMIN, Audit::UnlessPreview),
    row("bootstrap", THIS_MACHINE, Audit::Never),
    row("secret", THIS_MACHINE, Audit::Never),
    // Accounts, permissions and limits
    row("account create", ADMIN, Audit::UnlessPreview),
    row("account list", VIEW, Audit::Never),
    row("account rename", ADMIN, Audit::UnlessPreview),
    row("account set", ADMIN, Audit::UnlessPreview),
    row("account remove", ADMIN, Audit::UnlessPreview),
    row("user create", ADMIN, Audit::UnlessPreview),
    row("user list", VIEW, Audit::Never),
    row("user remove", ADMIN, Audit::UnlessPreview),
    row("policy put", ADMIN, Audit::UnlessPreview).sending(&[("file", SentFile::Document)]),
    row("policy get", VIEW, Audit::Never),
    row("policy list", VIEW, Audit::Never),
    row("policy remove", ADMIN, Audit::UnlessPreview),
    row("policy attach", ADMIN, Audit::UnlessPreview),
    row("policy detach", ADMIN, Audit::UnlessPreview),
    row("policy test", VIEW, Audit::Never),
    row("policy confirm", RECOVERY, Audit::UnlessPreview),
    row("role put", ADMIN, Audit::UnlessPreview).sending(&[("trust", SentFile::Document)]),
    row("role get", VIEW, Audit::Never),
    row("role list", VIEW, Audit::Never),
    row("role end-sessions", ADMIN, Audit::UnlessPreview),
    row("role remove", ADMIN, Audit::UnlessPreview),
    row("oidc put", ADMIN, Audit::UnlessPreview)
        .sending(&[("keys_file", SentFile::Unlogged), ("ca_file", SentFile::Unlogged)])
        .except(&[("token_file", NODE_FILE)]),
    row("oidc list", VIEW, Audit::Never),
    row("oidc remove", ADMIN, Audit::UnlessPreview),
    row("quota set", ADMIN, Audit::UnlessPreview),
    row("quota list", VIEW, Audit::Never),
    row("quota remove", ADMIN, Audit::UnlessPreview),
    row("rate-limit set", ADMIN, Audit::UnlessPreview),
    row("rate-limit list", VIEW, Audit::Never),
    row("rate-limit remove", ADMIN, Audit::UnlessPreview),
    row("token create", ADMIN, Audit::UnlessPreview),
    row("token list", VIEW, Audit::Never),
    row("token remove", ADMIN, Audit::UnlessPreview),
    row("operator create", LOGIN, Audit::UnlessPreview),
    row("operator list", VIEW, Audit::Never),
    row("operator reset", LOGIN, Audit::UnlessPreview),
    row("operator remove", ADMIN, Audit::UnlessPreview),
    row("sign-on put", ADMIN, Audit::UnlessPreview)
        .sending(&[("client_secret_file", SentFile::Private)])
        .except(&[("admin_claim", LOGIN), ("view_claim", LOGIN)]),
    row("sign-on list", VIEW, Audit::Never),
    row("sign-on remove", ADMIN, Audit::UnlessPreview),
    // Watch and check
    row("usage", VIEW, Audit::Never).except(&[("prefix", ADMIN)]),
    row("trace", ADMIN, Audit::Never),
    row("audit", ADMIN, Audit::Never),
    row("health", THIS_MACHINE, Audit::Never),
    row("scrub", ADMIN, Audit::UnlessPreview),
    // Manage data
    row("import", Reach::Refused("it copies the objects through the machine that runs it"), Audit::UnlessPreview),
    row("export", THIS_MACHINE, Audit::UnlessPreview),
    row("encryption-key create", ADMIN, Audit::UnlessPreview),
    row("encryption-key list", VIEW, Audit::Never),
    row("encryption-key rotate", ADMIN, Audit::UnlessPreview),
    row("encryption-key retire", ADMIN, Audit::UnlessPreview),
    row("encryption-key move", WRAPPING, Audit::UnlessPreview),
    row("encryption-key transit set", NODE_FILE, Audit::UnlessPreview),
    row("encryption-key transit show", VIEW, Audit::Never),
    row("encryption-key transit remove", WRAPPING, Audit::UnlessPreview),
    row("encryption-key export", SECRET, Audit::UnlessPreview),
    row("encryption-key adopt", RECOVERY, Audit::UnlessPreview),
    row("webhook add", ADMIN, Audit::UnlessPreview).sending(&[("ca_file", SentFile::Unlogged), ("token_file", SentFile::Unlogged)]),
    row("webhook list", VIEW, Audit::Never),
    row("webhook remove", ADMIN, Audit::UnlessPreview),
    row("uploads", VIEW, Audit::WithArguments),
    // Back up, replicate and recover
    row("backup create", ADMIN, Audit::UnlessPreview).except(&[("folder", FOLDER)]),
    row("backup schedule", ADMIN, Audit::UnlessPreview).except(&[("store_secret_file", SECRET)]),
    row("backup copy", ADMIN, Audit::UnlessPreview),
    row("backup list", VIEW, Audit::Never).except(&[("source", THIS_MACHINE)]),
    row("backup verify", THIS_MACHINE, Audit::Never),
    row("backup take-over", RECOVERY, Audit::UnlessPreview),
    row("backup release", ADMIN, Audit::UnlessPreview),
    row("remote add", ADMIN, Audit::UnlessPreview).sending(&[("ca_file", SentFile::Unlogged), ("credentials_file", SentFile::Private)]),
    row("remote set", ADMIN, Audit::UnlessPreview).sending(&[("ca_file", SentFile::Unlogged), ("credentials_file", SentFile::Private)]),
    row("remote list", VIEW, Audit::Never),
    row("remote remove", ADMIN, Audit::UnlessPreview),
    row("replication accept", ADMIN, Audit::UnlessPreview),
    row("replication revoke", ADMIN, Audit::UnlessPreview),
    row("replication status", VIEW, Audit::Never),
    row("replication failed", ADMIN, Audit::Never),
    row("replication pause", ADMIN, Audit::UnlessPreview),
    row("replication resume", ADMIN, Audit::UnlessPreview),
    row("replication verify", ADMIN, Audit::With("accept")),
    row("replication resync", ADMIN, Audit::UnlessPreview),
    row("replication wait", ADMIN, Audit::Never),
    row("recover", RECOVERY, Audit::UnlessPreviewWithout("finish")),
    row("lost-objects list", ADMIN, Audit::Never),
    row("lost-objects salvage", FOLDER, Audit::UnlessPreview),
    row("lost-objects acknowledge", RECOVERY, Audit::UnlessPreview),
    row("metadata-group status", VIEW, Audit::Never),
    row("metadata-group replace", RECOVERY, Audit::UnlessPreview),
    row("metadata-group inspect", THIS_MACHINE, Audit::Never),
    row("metadata-group recover", THIS_MACHINE, Audit::UnlessPreview),
    row("metadata-group restore", RECOVERY, Audit::UnlessPreview),
    row("metadata-group confirm", RECOVERY, Audit::Always),
    row("clock accept", RECOVERY, Audit::UnlessPreview),
    // Shell and manual
    row("completions", THIS_MACHINE, Audit::Never),
    row("manual", THIS_MACHINE, Audit::Never),
];
const WITHOUT_ROW: &CommandRow = &row("", UNLISTED, Audit::Always);

const fn row(name: &'static str, reach: Reach, audit: Audit) -> CommandRow {
    CommandRow { name, reach, audit, files: &[], exceptions: &[] }
}

impl CommandRow {
    /// That of the command whose words after `keepstone` are `name`.
    pub(super) fn of(name: &str) -> &'static CommandRow {
        ROWS.iter().find(|row| row.name == name).unwrap_or(WITHOUT_ROW)
    }

    const fn sending(self, files: &'static [(&'static str, SentFile)]) -> CommandRow {
        CommandRow { files, ..self }
    }

    const fn except(self, exceptions: &'static [(&'static str, Reach)]) -> CommandRow {
        CommandRow { exceptions, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Command, CommandFactory};

    /// The commands below `above` that run without a further subcommand, each with its words.
    fn runnable<'a>(words: &str, above: &'a Command) -> Vec<(String, &'a Command)> {
        let mut found = Vec::new();
        for command in above.get_subcommands() {
            let name = format!("{words} {}", command.get_name()).trim_start().to_owned();
            found.extend(runnable(&name, command));
            if !command.is_subcommand_required_set() {
                found.push((name, command));
            }
        }
        found
    }

    #[test]
    fn each_command_and_flag_has_one_name() {
        let mut unchecked = vec![crate::Cli::command()];
        while let Some(command) = unchecked.pop() {
            assert_eq!(command.get_all_aliases().next(), None, "{}", command.get_name());
            for flag in command.get_arguments() {
                assert_eq!(flag.get_all_aliases(), None, "{} of {}", flag.get_id(), command.get_name());
            }
            unchecked.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn each_command_has_one_row_which_names_only_its_arguments() {
        let keepstone = crate::Cli::command();
        let commands = runnable("", &keepstone);
        for (name, command) in &commands {
            assert_eq!(ROWS.iter().filter(|row| row.name == name.as_str()).count(), 1, "rows of `{name}`");
            let row = CommandRow::of(name);
            let mut ids: Vec<&str> = row.files.iter().map(|(id, _)| *id).collect();
            ids.extend(row.exceptions.iter().map(|(id, _)| *id));
            if let Audit::With(id) | Audit::UnlessPreviewWithout(id) = row.audit {
                ids.push(id);
            }
            for id in ids {
                assert!(command.get_arguments().any(|argument| argument.get_id().as_str() == id), "`{name}` has no argument {id}");
            }
        }
        assert_eq!(ROWS.len(), commands.len(), "a row names no command");
    }
}
