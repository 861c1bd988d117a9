//! The operator's commands for the OpenID Connect providers whose tokens roles may trust.

use super::{Error, Operator};
use access::AccountId;
use control::directory::roles::SessionMark;
use control::{Directory, Edit};
use keys::oidc::{KeySet, KeySource, Provider, TokenFile};
use runtime::time::Instant;
use std::sync::Arc;

/// A provider, and the ARN by which trust policies name it.
#[derive(Clone, Debug)]
pub struct ListedProvider {
    pub arn: String,
    pub provider: Arc<Provider>,
}

/// A provider's public keys, and where the store refreshes them.
#[derive(Clone, Debug)]
pub struct ProviderKeys {
    keys: KeySet,
    source: Option<KeySource>,
    token_file: Option<TokenFile>,
}

impl Operator {
    /// Creates or replaces a provider, and returns its ARN. It accepts tokens with `issuer` in `iss` and one of `audiences` in `aud` or `azp`.
    /// The sessions of a replaced provider go on.
    #[runtime::boxed]
    pub async fn put_provider(
        &self,
        account: AccountId,
        issuer: &str,
        audiences: Vec<String>,
        ProviderKeys { keys, source, token_file }: ProviderKeys,
        deadline: Instant,
    ) -> Result<String, control::Error> {
        let provider = Provider { issuer: issuer.to_owned(), audiences, keys, source, mark: SessionMark::default() };
        provider.put(token_file.as_ref(), &self.control, account, deadline).await?;
        Ok(Provider::arn(&Provider::row_name(account, issuer)))
    }

    /// The providers of all accounts.
    #[runtime::boxed]
    pub async fn providers(&self, deadline: Instant) -> Result<Vec<ListedProvider>, control::Error> {
        Ok(ListedProvider::all(&*self.control.directory_now(deadline).await?))
    }

    /// Removes a provider, which ends its sessions for good. Refused if the account has none with this issuer.
    #[runtime::boxed]
    pub async fn remove_provider(&self, account: AccountId, issuer: &str, deadline: Instant) -> Result<(), control::Error> {
        let row = Provider::row_name(account, issuer);
        let remove = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<Provider>(&row).is_none() {
                return Err(control::Error::Refused(format!("the account has no provider {issuer:?}: see `keepstone oidc list`")));
            }
            Provider::remove(&row, directory, edit);
            Ok(())
        };
        self.control.edit(deadline, remove).await
    }
}

impl ListedProvider {
    pub(super) fn all(directory: &Directory) -> Vec<ListedProvider> {
        directory.all::<Provider>().into_iter().map(|(row, provider)| ListedProvider { arn: Provider::arn(&row), provider }).collect()
    }
}

impl ProviderKeys {
    /// Keys that stay until the provider is replaced.
    pub fn fixed(keys: KeySet) -> ProviderKeys {
        ProviderKeys { keys, source: None, token_file: None }
    }

    /// The keys that `source` publishes now; the store will follow their changes. [`Error::Invalid`] if they cannot be fetched.
    #[runtime::boxed]
    pub async fn fetch(source: KeySource) -> Result<ProviderKeys, Error> {
        let keys = source.fetch_keys().await.map_err(unfetched)?;
        Ok(ProviderKeys { keys, source: Some(source), token_file: None })
    }

    /// As [`ProviderKeys::fetch`], with discovery and a bearer token: see [`KeySource::discover`].
    #[runtime::boxed]
    pub async fn discover(issuer: &str, source: KeySource, token_file: Option<TokenFile>) -> Result<ProviderKeys, Error> {
        let (keys, source, token_file) = source.discover(issuer, token_file).await.map_err(unfetched)?;
        Ok(ProviderKeys { keys, source: Some(source), token_file })
    }
}

fn unfetched(error: std::io::Error) -> Error {
    Error::Invalid(format!("cannot fetch the provider's keys: {error}"))
}
