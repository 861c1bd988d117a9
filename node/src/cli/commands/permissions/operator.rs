//! `keepstone operator`: the names and passwords by which operators sign in to the console.
//!
//! Always holds: no password is an argument, which other users could see in the process list.

use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S, files};
use gateway::gate::signing::format_iso;
use keys::admin_token::AdminScope;
use keys::operators::PasswordHash;
use node_operator::operator::ListedLogin;
use runtime::time::now;
use std::path::PathBuf;

#[derive(clap::Subcommand)]
pub(crate) enum OperatorCommand {
    /// Create a login, and print its random password once. The cluster stores only a hash
    Create {
        #[command(flatten)]
        login: LoginFlags,
        /// `view` reads state and settings. `admin` also changes them, and can read and write the objects of all accounts
        #[arg(long, value_name = "view|admin")]
        scope: AdminScope,
    },
    /// List the name and scope of each login
    List(ListFlags),
    /// Replace a password, and print the new one once. The login's sessions and shared links end within 30 seconds
    Reset(LoginFlags),
    /// Remove a login. Its sessions and shared links end within 30 seconds
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `operator list` prints it
        name: String,
    },
}

#[derive(clap::Args)]
pub(crate) struct LoginFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The name to sign in with: up to 64 letters, digits and characters of +=,.@_-
    name: String,
    /// Take the password from this private file, or from /dev/stdin: one line of 12 to 256 characters. Default: a random one
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

pub(crate) async fn run(command: OperatorCommand) -> Result<(), Failure> {
    match command {
        OperatorCommand::Create { login, scope } => {
            let (operator, password) = (login.store.connect()?, login.password()?);
            if login.store.is_root_key(&operator, &login.name).await? {
                return Err(format!("{} is an access key: choose another name", login.name).into());
            }
            operator.create_login(&login.name, scope, &password, now() + ANSWER_WAIT).await?;
            login.report(&password, &format!("can sign in to the console with the scope {}", scope.name()));
        }
        OperatorCommand::List(flags) => flags.print(&flags.store.connect()?.logins(now() + ANSWER_WAIT).await?),
        OperatorCommand::Reset(login) => {
            let (operator, password) = (login.store.connect()?, login.password()?);
            operator.set_password(&login.name, &password, None, now() + ANSWER_WAIT).await?;
            login.report(&password, &format!("has a new password. Within {IN_FORCE_S} s every node will refuse its earlier sessions"));
        }
        OperatorCommand::Remove { store, name } => {
            store.connect()?.remove_login(&name, now() + ANSWER_WAIT).await?;
            outln!("operator {name} is removed: within {IN_FORCE_S} s every node will refuse its sessions");
        }
    }
    Ok(())
}

impl LoginFlags {
    fn password(&self) -> Result<String, Failure> {
        let Some(file) = &self.password_file else { return Ok(PasswordHash::draw_password()) };
        Ok(files::read_secret_line(file)?)
    }

    fn report(&self, password: &str, state: &str) {
        if self.password_file.is_none() {
            outln!("{password}");
            errln!("This password is shown only once.");
        }
        errln!("Operator {} {state}.", self.name);
    }
}

impl Listed for ListedLogin {
    const KEY: &'static str = "operators";
    const HEADER: &'static [&'static str] = &["NAME", "SCOPE", "PASSWORD SET"];
    const NONE: &'static str = "There are no operators with a password.";

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.scope.name().to_owned(), format_iso(self.password_set_ms)]
    }
}

/// For a review of permissions: prints one line for each login.
pub(crate) fn print_all(logins: &[ListedLogin]) {
    for login in logins {
        outln!("{}  {} operator  password set {}", login.name, login.scope.name(), format_iso(login.password_set_ms));
    }
}
