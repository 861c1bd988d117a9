//! `keepstone oidc`: the OpenID Connect providers whose tokens roles may trust.

use crate::cli::endpoint::served;
use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S, files};
use clap::{Args, Subcommand};
use keys::oidc::{KEY_SET_BYTES_MAX, KeySet, KeySource, Provider, TokenFile};
use node_operator::answers::ProviderRow;
use node_operator::operator::{ListedProvider, Operator, ProviderKeys};
use runtime::time::now;
use serde::Serialize;
use std::path::PathBuf;

const TRUSTED_BYTES_MAX: usize = 32 << 10;

#[derive(Subcommand)]
pub(crate) enum ProviderCommand {
    /// Create or replace a provider, and print the ARN by which trust policies name it
    Put {
        #[command(flatten)]
        provider: ProviderFlags,
        /// Accept tokens whose `aud` or `azp` has this value. May be repeated
        #[arg(long, value_name = "AUDIENCE", required = true)]
        audience: Vec<String>,
        #[command(flatten)]
        keys: KeyFlags,
    },
    /// List the providers of all accounts
    List(ListFlags),
    /// Remove a provider. Temporary credentials that its tokens obtained stop working within 30 seconds, permanently
    Remove(ProviderFlags),
}

#[derive(Args)]
pub(crate) struct ProviderFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// The issuer, exactly as in the `iss` claim of its tokens, such as https://kubernetes.default.svc.cluster.local
    issuer: String,
    /// The account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
}

#[derive(Args)]
pub(crate) struct KeyFlags {
    /// Its public keys, as a JSON Web Key Set. Repeat the command when they change
    #[arg(long, value_name = "FILE", conflicts_with_all = ["keys_url", "ca_file", "token_file"])]
    keys_file: Option<PathBuf>,
    /// The https URL of that key set (`jwks_uri`) or of a discovery document; by default ISSUER/.well-known/openid-configuration.
    /// Every node must reach the key set. The store follows its changes
    #[arg(long, value_name = "URL")]
    keys_url: Option<String>,
    /// Trust these PEM certificates for the URL, in place of the system's
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Send the bearer token in this file to the URL's host. Every node reads this path anew for each fetch, so the token may change
    #[arg(long, value_name = "FILE")]
    token_file: Option<String>,
}

pub(crate) async fn run(command: ProviderCommand) -> Result<(), Failure> {
    match command {
        ProviderCommand::Put { provider: ProviderFlags { store, issuer, account }, audience, keys } => {
            let (operator, keys) = (store.connect()?, keys.load(&issuer).await?);
            let account = operator.account_id(account.as_deref(), now() + ANSWER_WAIT).await?;
            if served::current().is_some() {
                refuse_if_operators_come_from(&operator, &account.to_string(), &issuer).await?;
            }
            let arn = operator.put_provider(account, &issuer, audience, keys, now() + ANSWER_WAIT).await?;
            outln!("{arn}");
        }
        ProviderCommand::List(flags) => {
            flags.print(&Vec::from_iter(flags.store.connect()?.providers(now() + ANSWER_WAIT).await?.iter().map(ProviderWithKeys::of)));
        }
        ProviderCommand::Remove(ProviderFlags { store, issuer, account }) => {
            let (operator, account) = store.connect_to_account(account.as_deref()).await?;
            operator.remove_provider(account, &issuer, now() + ANSWER_WAIT).await?;
            outln!("provider {issuer} is removed: within {IN_FORCE_S} s every node will refuse its sessions");
        }
    }
    Ok(())
}

/// A token that set the keys of such a provider could give itself an operator's login.
async fn refuse_if_operators_come_from(operator: &Operator, account: &str, issuer: &str) -> Result<(), Failure> {
    let sign_ons = operator.sign_ons(now() + ANSWER_WAIT).await?;
    let is_same = |other: &str| Provider::name(other) == Provider::name(issuer);
    let Some(one) = sign_ons.iter().find(|one| one.account == account && is_same(&one.issuer) && !one.operators.is_empty()) else {
        return Ok(());
    };
    Err(format!("the sign-on {} takes operators from this provider, so no token may change it. Run the command on a node", one.name).into())
}

#[derive(Serialize)]
struct ProviderWithKeys {
    #[serde(flatten)]
    row: ProviderRow,
    keys: usize,
    /// `None`: the keys came from a file.
    keys_url: Option<String>,
}

impl ProviderWithKeys {
    fn of(listed: &ListedProvider) -> ProviderWithKeys {
        let keys_url = listed.provider.source.as_ref().map(|source| source.url.clone());
        ProviderWithKeys { row: ProviderRow::from(listed), keys: listed.provider.keys.count(), keys_url }
    }
}

impl Listed for ProviderWithKeys {
    const KEY: &'static str = "providers";
    const HEADER: &'static [&'static str] = &["ARN", "ISSUER", "AUDIENCES", "PUBLIC KEYS"];
    const NONE: &'static str = "There are no OpenID Connect providers.";

    fn cells(&self) -> Vec<String> {
        let keys = format!("{}, from {}", self.keys, self.keys_url.as_deref().unwrap_or("a file"));
        vec![self.row.arn.clone(), self.row.issuer.clone(), self.row.audiences.join(", "), keys]
    }
}

/// For a review of permissions: prints each provider's ARN, and below it what it accepts.
pub(crate) fn print_all(providers: &[ListedProvider]) {
    for ListedProvider { arn, provider } in providers {
        let source = provider.source.as_ref().map_or("a file", |source| &source.url);
        outln!("{arn}\n  issuer {}\n  audiences {}", provider.issuer, provider.audiences.join(", "));
        outln!("  keys {}, from {source}", provider.keys.count());
    }
}

impl KeyFlags {
    async fn load(self, issuer: &str) -> Result<ProviderKeys, Failure> {
        if let Some(file) = self.keys_file {
            let keys = KeySet::parse(files::read_document(&file, KEY_SET_BYTES_MAX)?.as_bytes());
            return Ok(ProviderKeys::fixed(keys.map_err(|error| format!("{}: {error}", file.display()))?));
        }
        let hint = if self.keys_url.is_none() { ". If the issuer offers no discovery, give --keys-url or --keys-file" } else { "" };
        let url = self.keys_url.unwrap_or_else(|| KeySource::discovery_url(issuer));
        // Links stay unresolved: Kubernetes rotates a token by changing one.
        let token_file = self.token_file.map(std::path::absolute).transpose().map_err(|error| format!("--token-file: {error}"))?;
        let token_file = token_file.map(|path| TokenFile(path.display().to_string()));
        let source = KeySource { url, trusted: self.ca_file.map(|file| files::read_lines(&file, TRUSTED_BYTES_MAX)).transpose()? };
        Ok(ProviderKeys::discover(issuer, source, token_file).await.map_err(|error| format!("{error}{hint}"))?)
    }
}
