//! Log filters keep working with the module names of earlier releases.
//!
//! The *target* of a log line is the path of the module that writes it, and a directive such as `node::drives=debug` applies to all
//! targets that begin with its name. That code has moved since, so each directive is repeated for today's targets.

/// The modules that hold what this library shows directly below `node::`, before [`MOVES`].
const HOMES: [&str; 6] =
    ["node_operator", "node_server", "node_server::drives", "node_server::health", "node_server::notes", "node_server::start"];

/// A module's released target, and today's.
const MOVES: &[(&str, &str)] = &[
    ("gateway::auth::oidc", "keys::oidc"),
    ("gateway::encryption::transit", "keys::transit"),
    ("metadata::lifecycle::client", "metadata::client::walks"),
    ("keepstone::cli::apply", "keepstone::cli::commands::getting_started::apply"),
    ("keepstone::cli::certificate", "keepstone::cli::startup::certificate"),
    ("keepstone::cli::first_login", "keepstone::cli::startup::first_login"),
    ("keepstone::cli::node", "keepstone::cli::commands::cluster::node"),
    ("keepstone::cli::node_folders", "keepstone::cli::startup::node_folders"),
    ("keepstone::cli::run_as", "keepstone::cli::startup::run_as"),
    ("keepstone::cli::running", "keepstone::cli::startup::running"),
    ("keepstone::cli::secret_watch", "keepstone::cli::startup::secret_watch"),
    ("keepstone::cli::server", "keepstone::cli::commands::getting_started::server"),
    ("keepstone::cli::serving", "keepstone::cli::endpoint::serving"),
    ("keepstone::cli::up", "keepstone::cli::commands::getting_started::up"),
    ("node_local::witness", "node_local::progress_watch"),
    ("node_operator::export", "node_recovery::export"),
    ("node_operator::recover", "node_recovery::offline"),
    ("node_operator::recovery_number", "node_recovery::recovery_number"),
    ("node_operator::restore", "node_recovery::restore"),
    ("node_operator::survey", "node_recovery::survey"),
    ("node_operator::takeover", "node_recovery::takeover"),
    ("node_server::backup", "node_backup"),
    ("node_server::config", "node_local::config"),
    ("node_server::discovery", "node_local::discovery"),
    ("node_server::drives", "node_local::drives"),
    ("node_server::file_edits", "node_local::file_edits"),
    ("node_server::health", "node_health"),
    ("node_server::health::facts", "node_local::facts"),
    ("node_server::health::metrics", "node_server::monitoring"),
    ("node_server::health::report", "node_local::report"),
    ("node_server::look_alikes", "node_local::look_alikes"),
    ("node_server::map_follower", "node_local::map_follower"),
    ("node_server::memory", "node_local::memory"),
    ("node_server::notes", "node_local::notes"),
    ("node_server::plural", "node_local::plural"),
    ("node_server::raft_groups", "node_local::raft_groups"),
    ("node_server::replication", "node_replication"),
    ("node_server::restore::agent", "node_recovery::agent"),
    ("node_server::restore::messages", "node_recovery::messages"),
    ("node_server::secrets", "node_local::secrets"),
    ("node_server::settings", "node_local::settings"),
    ("node_server::splitting::figures", "node_local::split_figures"),
    ("node_server::table_follower", "node_local::table_follower"),
    ("placement", "control"),
];

/// `filter`, in which each directive for a released module also applies where that module's code is. A plain `node` needs no
/// help: it begins the names of all these crates.
pub fn expand(filter: &str) -> String {
    let given = filter.split(',').map(str::trim);
    let at_homes: Vec<String> = given.clone().flat_map(at_homes).collect();
    let mut released: Vec<&str> = given.chain(at_homes.iter().map(String::as_str)).collect();
    // A wide and a narrow directive can lead to the same target. The later one wins, so the narrow one must come last.
    released.sort_by_key(|directive| target_of(directive).len());
    let mut directives: Vec<String> = released.into_iter().flat_map(after_moves).collect();
    directives.push(filter.to_owned());
    directives.extend(at_homes);
    directives.join(",")
}

/// A directive for a module of this library, for each place where that module may be.
fn at_homes(directive: &str) -> Vec<String> {
    let Some(rest) = directive.strip_prefix("node::") else { return Vec::new() };
    if let Some(below) = rest.strip_prefix("admin") {
        vec![format!("node_admin{below}")]
    } else if let Some(below) = rest.strip_prefix("node") {
        vec![format!("node_server::start{below}")]
    } else {
        HOMES.map(|home| format!("{home}::{rest}")).into()
    }
}

/// `directive` for each moved module that it names a part of, or that has left what it names.
fn after_moves(directive: &str) -> impl Iterator<Item = String> {
    let target = target_of(directive);
    MOVES.iter().filter_map(move |(released, today)| {
        let has_left = released.starts_with(target) && !today.starts_with(target);
        let rest = directive.strip_prefix(if has_left { target } else { released })?;
        Some(format!("{today}{rest}"))
    })
}

/// A directive is `TARGET[SPAN]=LEVEL`, and each part is optional.
fn target_of(directive: &str) -> &str {
    directive.split(['[', '=']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn a_directive_for_a_module_reaches_its_code_and_no_other() {
        let targets = [
            ("node::admin", "node_admin::session"),
            ("node::import", "node_operator::import::copy"),
            ("node::backup", "node_backup::schedule"),
            ("node::replacement", "node_local::drives::replacement"),
            ("node::overview::reach", "node_health::overview::reach"),
            ("node::map_note", "node_local::notes::map_note"),
            ("node::node", "node_server::start"),
            ("node::report", "node_local::report::asking"),
            ("node::takeover", "node_recovery::takeover::plan"),
            ("node_local::witness", "node_local::progress_watch::outdated"),
            ("node_server::replication", "node_replication::daily"),
            ("node_server::restore", "node_recovery::agent"),
            ("node_server::health::metrics", "node_server::monitoring"),
            ("node_operator::restore::lease", "node_recovery::restore::lease"),
        ];
        for (module, own) in targets {
            let [narrow, wide] = [module, "node"].map(|name| super::expand(&format!("warn,{name}=debug")).parse::<Targets>().unwrap());
            assert!(wide.would_enable(own, &Level::DEBUG), "{own}");
            for (_, target) in targets {
                assert_eq!(narrow.would_enable(target, &Level::DEBUG), target == own, "{module} and {target}");
            }
        }
    }

    #[test]
    fn a_directive_for_a_file_of_the_command_line_follows_it_into_its_folder() {
        let targets = ["keepstone::cli::commands::getting_started::apply::start", "keepstone::cli::startup::certificate"];
        for (module, shown) in [("cli::apply", [true, false]), ("cli::certificate", [false, true]), ("cli", [true, true])] {
            let filter: Targets = super::expand(&format!("warn,keepstone::{module}=debug")).parse().unwrap();
            assert_eq!(targets.map(|target| filter.would_enable(target, &Level::DEBUG)), shown, "{module}");
        }
    }

    #[test]
    fn a_directive_for_a_crate_follows_its_modules_and_yields_to_a_narrower_one() {
        for narrow in ["node::backup", "node_server::backup", "node_backup"] {
            let filter: Targets = super::expand(&format!("{narrow}=warn,node_server=debug")).parse().unwrap();
            let targets = ["node_local::drives", "node_health::mirror", "node_backup::schedule", "node_recovery::export"];
            assert_eq!(targets.map(|target| filter.would_enable(target, &Level::DEBUG)), [true, true, false, false], "{narrow}");
        }
    }

    #[test]
    fn a_directive_for_a_library_reaches_the_crates_that_were_cut_from_it() {
        let targets = [
            "placement::service::healing",
            "control::client::watching",
            "control::directory",
            "keys::transit",
            "keys::oidc::refresh",
            "metadata::client::walks",
        ];
        let shown = |directives: &str| {
            let filter: Targets = super::expand(directives).parse().unwrap();
            targets.map(|target| u8::from(filter.would_enable(target, &Level::DEBUG)))
        };
        assert_eq!(shown("placement=debug"), [1, 1, 1, 0, 0, 0]);
        assert_eq!(shown("placement::client=warn,placement=debug"), [1, 0, 1, 0, 0, 0]);
        assert_eq!(shown("gateway=debug"), [0, 0, 0, 1, 1, 0]);
        assert_eq!(shown("gateway::auth=debug,metadata::lifecycle=debug"), [0, 0, 0, 0, 1, 1]);
    }
}
