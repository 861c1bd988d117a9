//! `keepstone token`: the bearer tokens of the admin API.

use crate::cli::flags::duration;
use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S};
use gateway::gate::signing::format_iso;
use keys::admin_token::{AdminScope, AdminToken};
use runtime::time::now;
use std::time::Duration;

#[derive(clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token and print it once. The cluster stores only its hash
    Create {
        #[command(flatten)]
        store: StoreFlags,
        /// Its name in the audit log: up to 64 letters, digits and characters of +=,.@_-
        name: String,
        /// `view` reads state and settings. `admin` also changes them, and can read and write the objects of all accounts
        #[arg(long, value_name = "view|admin")]
        scope: AdminScope,
        /// How long it lasts, such as 12h or 90d. Default: until it is removed
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        expires: Option<Duration>,
    },
    /// List the name, scope and expiry of each token
    List(ListFlags),
    /// Remove a token. It, and the download links that were made with it, are refused within 30 seconds
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `token list` prints it
        name: String,
    },
}

pub(crate) async fn run(command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create { store, name, scope, expires } => {
            outln!("{}", store.connect()?.create_token(&name, scope, expires, now() + ANSWER_WAIT).await?);
            errln!("The token is shown only once. Send it to the admin port as `Authorization: Bearer TOKEN`.");
        }
        TokenCommand::List(flags) => flags.print(&flags.store.connect()?.tokens(now() + ANSWER_WAIT).await?),
        TokenCommand::Remove { store, name } => {
            store.connect()?.remove_token(&name, now() + ANSWER_WAIT).await?;
            outln!("token {name} is removed: within {IN_FORCE_S} s every node will refuse it");
        }
    }
    Ok(())
}

impl Listed for AdminToken {
    const KEY: &'static str = "tokens";
    const HEADER: &'static [&'static str] = &["NAME", "SCOPE", "CREATED", "EXPIRY"];
    const NONE: &'static str = "There are no tokens.";

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.scope.name().to_owned(), format_iso(self.created_ms), expiry(self)]
    }
}

/// For a review of permissions: prints one line for each token.
pub(crate) fn print_all(tokens: &[AdminToken]) {
    for token in tokens {
        outln!("{}  {} token  made {}  {}", token.name, token.scope.name(), format_iso(token.created_ms), expiry(token));
    }
}

fn expiry(token: &AdminToken) -> String {
    match token.expires_ms {
        None => "does not expire".to_owned(),
        Some(end) if end <= runtime::time::wall_ms() => format!("expired {}", format_iso(end)),
        Some(end) => format!("expires {}", format_iso(end)),
    }
}
