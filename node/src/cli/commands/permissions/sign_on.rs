//! `keepstone sign-on`: single sign-on to the console, through a provider of `keepstone oidc`.

use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S, files};
use keys::admin_token::AdminScope;
use keys::oidc::{OperatorRule, Provider, SessionNames};
use node_operator::operator::{ListedSignOn, SignOnSettings};
use runtime::time::now;
use std::path::PathBuf;

#[derive(clap::Subcommand)]
pub(crate) enum SignOnCommand {
    /// Create or replace a sign-on, and print the redirect addresses to register at the provider
    ///
    /// Its users get the account's roles that trust them. Replacing a sign-on ends its sessions
    Put(Box<SignOnFlags>),
    /// List the sign-ons, and which claims make operators
    List(ListFlags),
    /// Remove a sign-on. Its sessions end within 30 seconds
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `sign-on list` prints it
        name: String,
    },
}

#[derive(clap::Args)]
pub(crate) struct SignOnFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The name on the sign-in page, which anybody can see: up to 64 letters, digits, `-` and `_`
    name: String,
    /// The provider, as given to `keepstone oidc put`
    #[arg(long, value_name = "ISSUER")]
    issuer: String,
    /// The provider's account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// The console's client id at the provider. It must be one of the provider's audiences
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// A private file with the client secret, or /dev/stdin. Default: a public client
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// Where browsers open the console: https, or loopback. May be repeated
    #[arg(long, value_name = "URL", required = true, value_parser = node_local::config::base_url)]
    console_url: Vec<String>,
    /// The OAuth scopes to ask for besides openid. Separate them by commas
    #[arg(long, value_name = "SCOPES", value_delimiter = ',', default_value = "profile,email")]
    request_scopes: Vec<String>,
    /// Users that have this claim become operators of the scope admin, over ALL accounts. May be repeated. Default: nobody
    #[arg(long, value_name = "CLAIM=VALUE", value_parser = |text: &str| OperatorRule::parse(AdminScope::Admin, text))]
    admin_claim: Vec<OperatorRule>,
    /// The same for the scope view
    #[arg(long, value_name = "CLAIM=VALUE", value_parser = |text: &str| OperatorRule::parse(AdminScope::View, text))]
    view_claim: Vec<OperatorRule>,
    /// What session names, and so aws:userid, derive from. Users can share a user name. Default: sub, but an existing sign-on keeps its rule
    #[arg(long, value_name = "RULE", value_parser = ["sub", "user-name"])]
    session_names: Option<String>,
}

pub(crate) async fn run(command: SignOnCommand) -> Result<(), Failure> {
    match command {
        SignOnCommand::Put(flags) => put(*flags).await?,
        SignOnCommand::List(flags) => {
            let sign_ons = flags.store.connect()?.sign_ons(now() + ANSWER_WAIT).await?;
            flags.print(&sign_ons);
            sign_ons.iter().for_each(warn);
        }
        SignOnCommand::Remove { store, name } => {
            store.connect()?.remove_sign_on(&name, now() + ANSWER_WAIT).await?;
            outln!("sign-on {name} is removed: within {IN_FORCE_S} s every node will refuse its sessions");
        }
    }
    Ok(())
}

async fn put(flags: SignOnFlags) -> Result<(), Failure> {
    let settings = SignOnSettings {
        issuer: flags.issuer,
        client_id: flags.client_id,
        client_secret: flags.client_secret_file.map(|file| files::read_secret_line(&file)).transpose()?,
        consoles: flags.console_url,
        scopes: flags.request_scopes.into_iter().filter(|scope| !scope.is_empty() && scope != "openid").collect(),
        operators: [flags.admin_claim, flags.view_claim].concat(),
        session_names: flags.session_names.map(|rule| if rule == "sub" { SessionNames::Sub } else { SessionNames::UserName }),
    };
    let (operator, account) = flags.store.connect_to_account(flags.account.as_deref()).await?;
    let stored = operator.put_sign_on(account, &flags.name, settings, now() + ANSWER_WAIT).await?;
    outln!("{}", stored.redirect_urls.join("\n"));
    errln!("Allow exactly this as the client's redirect address at the provider. Operators: {}.", operators(&stored));
    let issuer = Provider::name(&stored.issuer);
    errln!("For private folders, use ${{{issuer}:sub}} in policies.");
    if stored.session_names == SessionNames::Sub {
        errln!("Session names derive from sub: a policy that names a session by its user's name does not apply.");
    }
    warn(&stored);
    Ok(())
}

fn warn(sign_on: &ListedSignOn) {
    if let Some(warning) = sign_on.session_names.warning(&sign_on.name) {
        errln!("warning: {warning}");
    }
}

impl Listed for ListedSignOn {
    const KEY: &'static str = "sign_ons";
    const HEADER: &'static [&'static str] = &["NAME", "STATE", "ACCOUNT", "ISSUER", "CLIENT", "OPERATORS"];
    const NONE: &'static str = "There are no sign-ons.";

    fn cells(&self) -> Vec<String> {
        let state = if self.usable { "usable" } else { "no provider" }.to_owned();
        vec![self.name.clone(), state, self.account.clone(), self.issuer.clone(), self.client_id.clone(), operators(self)]
    }
}

/// For a review of permissions: prints one line for each sign-on.
pub(crate) fn print_all(sign_ons: &[ListedSignOn]) {
    for one in sign_ons {
        outln!("sign-on {} of {}: {}, client {}, operators: {}", one.name, one.account, one.issuer, one.client_id, operators(one));
    }
}

fn operators(sign_on: &ListedSignOn) -> String {
    let rules = Vec::from_iter(sign_on.operators.iter().map(|rule| format!("{} if {}={}", rule.scope.name(), rule.claim, rule.value)));
    if rules.is_empty() { "none".to_owned() } else { rules.join(", ") }
}
