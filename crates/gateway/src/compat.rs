//! Released functions that only forward to their successors. Product code calls the successors.
//!
//! Always holds: each keeps its released path, signature and behaviour.

use access::AccountId;
use http::HeaderMap;
use placement::{Directory, Error};
use runtime::time::Instant;

use crate::admin::{AdminClient, ConsoleEntry, SignedOnUser};
use crate::oidc::{CodeRequest, Provider, ProviderTokens, SignOn, SignOnError};
use crate::secret_keys::SecretKeys;
use crate::{Cluster, Gateway, Options, Settings};

impl Gateway {
    /// [`Gateway::start_with`] with the default [`Options`].
    #[runtime::boxed]
    pub async fn start(settings: Settings, cluster: Cluster) -> std::io::Result<Gateway> {
        Gateway::start_with(settings, Options::default(), cluster).await
    }
}

impl Provider {
    /// [`Provider::put_with`] without a token file.
    pub async fn put(&self, placement: &placement::Client, account: AccountId, deadline: Instant) -> Result<(), Error> {
        self.put_with(None, placement, account, deadline).await
    }
}

impl SignOn {
    /// Only the ID token of [`SignOn::fetch_tokens`]. It is still to be verified.
    #[runtime::boxed]
    pub async fn fetch_id_token(
        &self,
        provider: &Provider,
        keys: &SecretKeys,
        request: &CodeRequest,
        code: &str,
    ) -> Result<String, SignOnError> {
        Ok(self.fetch_tokens(provider, keys, request, code).await?.id_token)
    }
}

impl ConsoleEntry {
    /// [`ConsoleEntry::sign_on_with`] without an access token, so only the claims of `id_token` count.
    #[runtime::boxed]
    pub async fn sign_on(
        &self,
        directory: &Directory,
        name: &str,
        request: &CodeRequest,
        id_token: &str,
        client: &AdminClient,
        headers: &HeaderMap,
    ) -> Result<SignedOnUser, SignOnError> {
        let tokens = ProviderTokens { id_token: id_token.to_owned(), access_token: None };
        self.sign_on_with(directory, name, request, &tokens, client, headers).await
    }
}
