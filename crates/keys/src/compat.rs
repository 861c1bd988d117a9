//! Released functions that only forward to their successors. Product code calls the successors.
//!
//! Always holds: each keeps its released path, signature and behaviour.

use access::AccountId;
use control::Error;
use runtime::time::Instant;

use crate::oidc::{CodeRequest, Provider, SignOn, SignOnError};
use crate::secret_keys::SecretKeys;

impl Provider {
    /// [`Provider::put_with`] without a token file.
    pub async fn put(&self, control: &control::Client, account: AccountId, deadline: Instant) -> Result<(), Error> {
        self.put_with(None, control, account, deadline).await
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
