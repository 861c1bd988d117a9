//! `keepstone target`: the webhooks that buckets may send their events to.

use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, files, soon};
use clap::{Args, Subcommand};
use gateway::events::Webhook;
use std::path::PathBuf;

const FILE_BYTES_MAX: usize = 32 << 10;

#[derive(Subcommand)]
pub enum TargetCommand {
    /// Add a webhook, and print the ARN by which buckets name it
    Add {
        #[command(flatten)]
        target: TargetFlags,
        /// An http or https URL that every node can reach
        url: String,
        /// Send this file's content as a bearer token
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
        /// Trust these PEM certificates in place of the system's
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// Replace the target of this name. Waiting events go to the new URL
        #[arg(long)]
        replace: bool,
    },
    /// List the ARN and host of each target
    List {
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Remove a target, and discard the events that wait for it
    Remove {
        #[command(flatten)]
        target: TargetFlags,
    },
}

#[derive(Args)]
pub struct TargetFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// Up to 64 letters, digits and characters of +=,.@_-
    name: String,
    /// The account whose buckets may use it, by name or number [default: the first]
    #[arg(long)]
    account: Option<String>,
}

pub async fn run(command: TargetCommand) -> Result<(), Failure> {
    match command {
        TargetCommand::Add { target, url, token_file, ca_file, replace } => {
            let read = |file: Option<PathBuf>| file.map(|file| files::read_lines(&file, FILE_BYTES_MAX)).transpose();
            let token = read(token_file)?.map(|token| token.trim().to_owned());
            let webhook = Webhook { url, token, trusted: read(ca_file)? };
            let (operator, account) = target.store.connect_to_account(target.account.as_deref()).await?;
            let arn = operator.add_target(account, &target.name, &webhook, replace, soon()).await?;
            println!("{arn}");
        }
        TargetCommand::List { store } => {
            for target in store.connect()?.targets(soon()).await? {
                println!("{}  {}", target.arn, target.host);
            }
        }
        TargetCommand::Remove { target: TargetFlags { store, name, account } } => {
            let (operator, account) = store.connect_to_account(account.as_deref()).await?;
            operator.remove_target(account, &name, soon()).await?;
            println!("target {name} is removed");
        }
    }
    Ok(())
}
