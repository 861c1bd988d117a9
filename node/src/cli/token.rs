//! `keepstone token`: the bearer tokens of the admin API.

use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, IN_FORCE_S, duration, soon};
use gateway::admin::{AdminScope, AdminToken};
use gateway::gate::signing::format_iso;
use std::time::Duration;

#[derive(clap::Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it once. The cluster stores only its hash
    Create {
        #[command(flatten)]
        store: StoreFlags,
        /// What the audit log calls it: up to 64 letters, digits and characters of +=,.@_-
        name: String,
        /// `view` reads state and settings. `admin` changes them, and reaches the objects of all accounts
        #[arg(long, value_name = "view|admin")]
        scope: AdminScope,
        /// How long it lasts, such as 12h or 90d. Default: until it is removed
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        expires: Option<Duration>,
    },
    /// List the name, scope and end of each token
    List {
        #[command(flatten)]
        store: StoreFlags,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Remove a token. It and the links that it shared are refused within 30 seconds
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `token list` prints it
        name: String,
    },
}

pub async fn run(command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create { store, name, scope, expires } => {
            println!("{}", store.connect()?.create_token(&name, scope, expires, soon()).await?);
            eprintln!("The token is shown only once. Send it to the admin port as `Authorization: Bearer TOKEN`.");
        }
        TokenCommand::List { store, json: true } => println!("{}", serde_json::json!({ "tokens": store.connect()?.tokens(soon()).await? })),
        TokenCommand::List { store, json: false } => print_all(&store.connect()?.tokens(soon()).await?),
        TokenCommand::Remove { store, name } => {
            store.connect()?.remove_token(&name, soon()).await?;
            println!("token {name} is removed: within {IN_FORCE_S} s every node will refuse it");
        }
    }
    Ok(())
}

/// Prints one line for each token.
pub fn print_all(tokens: &[AdminToken]) {
    for AdminToken { name, scope, created_ms, expires_ms } in tokens {
        let end = match *expires_ms {
            None => "does not expire".to_owned(),
            Some(end) if end <= runtime::time::wall_ms() => format!("expired {}", format_iso(end)),
            Some(end) => format!("expires {}", format_iso(end)),
        };
        println!("{name}  {} token  made {}  {end}", scope.name(), format_iso(*created_ms));
    }
}
