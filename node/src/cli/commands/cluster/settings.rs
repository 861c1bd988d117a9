//! `keepstone settings`: prints and changes the settings of the cluster, and says where a node's cluster file differs.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, files, output};
use control::settings::{SettingKey, SettingValue};
use node_local::file_edits;
use node_local::stated_settings::parse_value;
use node_operator::operator::{SettingsChange, ShownSetting};
use protocol::NodeId;
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Flags {
    #[command(subcommand)]
    command: Option<SettingsCommand>,
    #[command(flatten)]
    answer: AnswerFlags,
}

#[derive(clap::Subcommand)]
enum SettingsCommand {
    /// Change settings on all nodes, without a restart. It names the nodes that have not confirmed within five seconds
    Set {
        /// A key that `keepstone settings` prints, and its value, such as s3.domains=a.example,b.example
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_assignment)]
        assignments: Vec<(SettingKey, SettingValue)>,
        #[command(flatten)]
        answer: AnswerFlags,
    },
    /// Return settings to their defaults on all nodes, whatever their files say
    Reset {
        /// A key that `keepstone settings` prints
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<SettingKey>,
        #[command(flatten)]
        answer: AnswerFlags,
    },
    /// Settle a secret on which the nodes differ
    #[command(subcommand)]
    Take(TakeCommand),
}

#[derive(clap::Subcommand)]
enum TakeCommand {
    /// Make one node's root key that of all nodes, if they differ. The other root keys stop working
    RootKey {
        /// The id of that node
        #[arg(long, value_name = "NODE")]
        from: u64,
        #[command(flatten)]
        answer: AnswerFlags,
    },
}

#[derive(clap::Args)]
struct AnswerFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// With the keys of the cluster file.
#[derive(Serialize)]
struct SettingsInForce {
    id: String,
    region: String,
    scheme: String,
    best_effort: bool,
    partitions: usize,
}

#[derive(Serialize)]
struct SettingsAnswer<'a> {
    #[serde(flatten)]
    founded: &'a SettingsInForce,
    settings: BTreeMap<&'static str, &'a ShownSetting>,
}

fn parse_assignment(text: &str) -> Result<(SettingKey, SettingValue), String> {
    let (name, value) = text.split_once('=').ok_or("write KEY=VALUE, or KEY= for an empty list")?;
    let key = name.parse()?;
    Ok((key, parse_value(key, value)?))
}

pub(crate) async fn run(Flags { command, answer }: Flags) -> Result<(), Failure> {
    let (changes, answer) = match command {
        None => return show(answer).await,
        Some(SettingsCommand::Take(TakeCommand::RootKey { from, answer })) => return take_root_key(NodeId(from), answer).await,
        Some(SettingsCommand::Set { assignments, answer }) => {
            (Vec::from_iter(assignments.into_iter().map(|(key, value)| (key, Some(value)))), answer)
        }
        Some(SettingsCommand::Reset { keys, answer }) => (Vec::from_iter(keys.into_iter().map(|key| (key, None))), answer),
    };
    let operator = answer.store.connect()?;
    let change = operator.change_settings(&changes, ANSWER_WAIT).await?;
    print_change(&change, answer.json);
    if let Some(warning) = change.warning() {
        errln!("keepstone: {warning}");
    }
    Ok(())
}

/// Unlike other changes, it fails unless all nodes confirm: one that has not may still accept a key that was meant to end.
async fn take_root_key(from: NodeId, AnswerFlags { store, json }: AnswerFlags) -> Result<(), Failure> {
    let operator = store.connect()?;
    let revision = operator.take_root_key(from, now() + ANSWER_WAIT).await?;
    let change = operator.confirm_settings(revision).await;
    print_change(&change, json);
    change.warning().map_or(Ok(()), |warning| Err(warning.into()))
}

fn print_change(change: &SettingsChange, json: bool) {
    if json {
        outln!("{}", output::json(change));
    } else if change.unconfirmed.is_empty() {
        outln!("all nodes have confirmed the change");
    }
}

/// A line for the table `[settings]` of `keepstone apply`, or a comment if the setting has no single value.
fn line(ShownSetting { key, value, source, nodes, .. }: &ShownSetting) -> String {
    let of_nodes = nodes.iter().map(|(node, value)| format!("; node {node} has {value:?}"));
    match value {
        Some(value) => format!("{:<44} # {source}", format!("{key} = {value:?}")),
        None => format!("# {key} is {source}{}", String::from_iter(of_nodes)),
    }
}

async fn show(AnswerFlags { store, json }: AnswerFlags) -> Result<(), Failure> {
    let operator = store.find().await?;
    let (founded, live) = (operator.founding(now() + ANSWER_WAIT).await?, operator.control().live_map_now(now() + ANSWER_WAIT).await?);
    let settings = SettingsInForce {
        id: founded.map.cluster.to_string(),
        region: founded.region.clone(),
        scheme: live.head.class.scheme.to_string(),
        best_effort: founded.best_effort,
        partitions: founded.partitions.len(),
    };
    let shown = operator.settings(ANSWER_WAIT).await?;
    if json {
        let answer = SettingsAnswer { founded: &settings, settings: shown.iter().map(|setting| (setting.key, setting)).collect() };
        outln!("{}", serde_json::to_string(&answer)?);
    } else {
        outln!("{}\n[settings]\n{}", toml::to_string(&settings)?, Vec::from_iter(shown.iter().map(line)).join("\n"));
    }
    // The file of `keepstone up` has none of these settings but the region, which cannot differ.
    if let Some(config) = &store.config {
        let (contacts, faults) = files::read_node_config(config)?.contacts()?;
        for difference in faults.iter().map(ToString::to_string).chain(file_edits::advice(&founded, Some(&live), &contacts.configured)) {
            errln!("the cluster's file of this node differs: {difference}");
        }
    }
    Ok(())
}
