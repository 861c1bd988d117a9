//! The first page of `--help`: the commands, grouped by task.
//!
//! Always holds: every command is listed. A task takes all commands from its first one up to that of the next task.

use clap::Command;

/// Each task's heading, and its first command.
const TASKS: [(&str, &str); 7] = [
    ("Get started", "up"),
    ("Set up and change a cluster", "plan"),
    ("Accounts, permissions and limits", "account"),
    ("Watch and check", "usage"),
    ("Manage data", "import"),
    ("Back up, replicate and recover", "backup"),
    ("Shell and manual", "completions"),
];

/// The ids of the arguments that `-h` shows for `up` and `server`.
const FOR_NEWCOMERS: [&str; 10] = ["data", "folders", "listen", "admin", "tls", "access_key", "secret_key", "region", "bucket", "apply"];

/// Each task's heading, and its commands.
pub(crate) fn tasks(keepstone: &Command) -> Vec<(&'static str, Vec<&Command>)> {
    let mut tasks: Vec<(_, Vec<_>)> = Vec::new();
    for command in keepstone.get_subcommands().filter(|command| command.get_name() != "help") {
        tasks.extend(TASKS.iter().find(|(_, first)| *first == command.get_name()).map(|(heading, _)| (*heading, Vec::new())));
        tasks.last_mut().expect("the first command begins a task").1.push(command);
    }
    tasks
}

/// `keepstone` with a page that has the first sentence about each command.
pub(crate) fn by_task(keepstone: Command) -> Command {
    let (strong, literal) = (*keepstone.get_styles().get_header(), *keepstone.get_styles().get_literal());
    let width = keepstone.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut page = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, commands) in tasks(&keepstone) {
        page += &format!("\n{strong}{heading}:{strong:#}\n");
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let summary = about.split(". ").next().unwrap_or_default();
            page += &format!("  {literal}{:width$}{literal:#}  {summary}\n", command.get_name());
        }
    }
    page += &format!(
        "\n{strong}Options:{strong:#}\n{{options}}\n\n\
         To try it on this machine, run `keepstone up`. `keepstone COMMAND --help` explains a command.\n"
    );
    let global = Vec::from_iter(keepstone.get_arguments().filter(|flag| flag.is_global_set()).cloned());
    let shorten = |flag: clap::Arg| if FOR_NEWCOMERS.contains(&flag.get_id().as_str()) { flag } else { flag.hide_short_help(true) };
    keepstone.help_template(page).mut_subcommands(|command| match command.get_name() {
        "up" | "server" => command.args(&global).mut_args(shorten),
        _ => command,
    })
}
