//! Log filters name the modules of this library, as in `node::drives=debug`. The code behind them is in other crates.

/// The modules that hold what this library shows directly below `node::`.
const HOMES: [&str; 6] =
    ["node_operator", "node_server", "node_server::drives", "node_server::health", "node_server::notes", "node_server::start"];

/// `filter`, in which each directive for a module of this library also applies where that module's code is. A plain `node` needs no
/// help: it begins the names of all these crates.
pub fn expand(filter: &str) -> String {
    let mut directives = vec![filter.to_owned()];
    for rest in filter.split(',').filter_map(|directive| directive.trim().strip_prefix("node::")) {
        if let Some(below) = rest.strip_prefix("admin") {
            directives.push(format!("node_admin{below}"));
        } else if let Some(below) = rest.strip_prefix("node") {
            directives.push(format!("node_server::start{below}"));
        } else {
            directives.extend(HOMES.map(|home| format!("{home}::{rest}")));
        }
    }
    directives.join(",")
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
            ("node::backup", "node_server::backup::schedule"),
            ("node::replacement", "node_server::drives::replacement"),
            ("node::overview::reach", "node_server::health::overview::reach"),
            ("node::map_note", "node_server::notes::map_note"),
            ("node::node", "node_server::start"),
        ];
        for (module, own) in targets {
            let [narrow, wide] = [module, "node"].map(|name| super::expand(&format!("warn,{name}=debug")).parse::<Targets>().unwrap());
            assert!(wide.would_enable(own, &Level::DEBUG), "{own}");
            for (_, target) in targets {
                assert_eq!(narrow.would_enable(target, &Level::DEBUG), target == own, "{module} and {target}");
            }
        }
    }
}
