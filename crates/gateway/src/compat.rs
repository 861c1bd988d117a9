//! Released functions that only forward to their successors. Product code calls the successors.
//!
//! Always holds: each keeps its released path, signature and behaviour.

use control::Directory;
use http::HeaderMap;

use crate::admin::{AdminClient, ConsoleEntry, SignedOnUser};
use crate::{Cluster, Gateway, Options, Settings};
use keys::oidc::{CodeRequest, ProviderTokens, SignOnError};

impl Gateway {
    /// [`Gateway::start_with`] with the default [`Options`].
    #[runtime::boxed]
    pub async fn start(settings: Settings, cluster: Cluster) -> std::io::Result<Gateway> {
        Gateway::start_with(settings, Options::default(), cluster).await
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
        let tokens = ProviderTokens::of_id_token(id_token);
        self.sign_on_with(directory, name, request, &tokens, client, headers).await
    }
}
