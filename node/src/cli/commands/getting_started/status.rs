//! `keepstone status`: the health of a cluster, or of a `keepstone up`.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::waiting::explain_silence;
use crate::cli::{ANSWER_WAIT, FIND_WAIT, Failure, files, output};
use node_health::overview::Overview;
use node_local::file_edits;
use node_operator::operator::Operator;
use protocol::NodeId;
use runtime::time::now;
use std::time::Duration;

/// The longest wait for the sizes of the partitions, and for the number of objects.
const COUNT_WAIT: Duration = Duration::from_secs(3);

#[derive(clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print every finding and figure. This is the default unless the output is a terminal
    #[arg(long)]
    verbose: bool,
    /// Print only the verdict, the protection, the space, and one item for each cause. This is the default on a terminal
    #[arg(long, conflicts_with_all = ["json", "verbose"])]
    brief: bool,
}

/// Prints the overview, and fails unless all is well.
pub(crate) async fn run(Flags { store, json, verbose, brief }: Flags) -> Result<(), Failure> {
    let overview = match &store.config {
        None => look(&store.find_to_watch().await?).await,
        Some(config) => {
            let config = files::read_node_config_to_watch(config)?;
            let (contacts, faults) = config.contacts()?;
            explain_silence(&contacts);
            let (configured, noted) = (contacts.configured.clone(), contacts.note.clone().map(|note| note.map));
            let operator = Operator::find_at(contacts, now() + FIND_WAIT).await;
            let mut overview = look(&operator).await;
            if !files::exists(&config.secret_files.store) {
                let (file, node) = (config.secret_files.store.display(), config.file.node);
                overview.add_trouble(format!(
                    "the store secret's file {file} is missing, so node {node} cannot start again: copy it from another node or a backup"
                ));
            }
            // The file may have been edited since its node began.
            let live = operator.control().known_map();
            let differences = file_edits::advice(operator.founded(), live.as_deref().or(noted.as_ref()), &configured);
            overview.add_not_in_force(NodeId(config.file.node), faults.iter().map(ToString::to_string).chain(differences).collect());
            overview
        }
    };
    if json {
        outln!("{}", overview.json());
    } else if brief || (!verbose && output::is_terminal()) {
        out!("{}", overview.brief_text());
    } else {
        out!("{overview}");
    }
    overview.is_well().ok_or_else(|| "the store has problems".into())
}

async fn look(operator: &Operator) -> Overview {
    let mut overview = operator.brief_overview(&[], now() + ANSWER_WAIT).await;
    operator.size_partitions(&mut overview, now() + COUNT_WAIT).await;
    operator.count_objects(&mut overview, now() + COUNT_WAIT).await;
    overview
}
