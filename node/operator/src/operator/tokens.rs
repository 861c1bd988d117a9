//! The operator's commands for the tokens of the admin API.

use super::{Error, Operator};
use control::{Directory, Edit};
use keys::admin_token::{AdminScope, AdminToken};
use runtime::time::{Instant, wall_ms};
use std::time::Duration;

impl Operator {
    /// Stores the hash of a new token and returns the token. Without `lifetime` it lasts until it is removed. [`Error::Invalid`] for a bad
    /// name; refused if the name is taken.
    #[runtime::boxed]
    pub async fn create_token(
        &self,
        name: &str,
        scope: AdminScope,
        lifetime: Option<Duration>,
        deadline: Instant,
    ) -> Result<String, Error> {
        if !access::is_valid_name(name) {
            return Err(Error::Invalid("a token's name has 1 to 64 letters, digits and characters of +=,.@_-".to_owned()));
        }
        let mut random = [0; 32];
        runtime::entropy::fill(&mut random);
        let (secret, created_ms) = (format!("{}{}", AdminToken::PREFIX, hex::encode(random)), wall_ms());
        let expires_ms = lifetime.map(|lifetime| created_ms.saturating_add(lifetime.as_millis().try_into().unwrap_or(u64::MAX)));
        let (row, token) = (AdminToken::row_name(&secret), AdminToken { name: name.to_owned(), scope, created_ms, expires_ms });
        let put = |directory: &Directory, edit: &mut Edit| {
            if row_of(directory, name).is_some_and(|present| present != row) {
                return Err(control::Error::Refused(format!("the token {name} exists: remove it, or choose another name")));
            }
            edit.put(&row, &token);
            Ok(())
        };
        self.control.edit(deadline, put).await?;
        Ok(secret)
    }

    /// All tokens by name, expired ones too.
    #[runtime::boxed]
    pub async fn tokens(&self, deadline: Instant) -> Result<Vec<AdminToken>, control::Error> {
        let rows = self.control.directory_now(deadline).await?.all::<AdminToken>();
        let mut tokens: Vec<AdminToken> = rows.iter().map(|(_, token)| AdminToken::clone(token)).collect();
        tokens.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(tokens)
    }

    /// Removes a token, which also ends the links that it shared. Refused if there is none of this name.
    #[runtime::boxed]
    pub async fn remove_token(&self, name: &str, deadline: Instant) -> Result<(), control::Error> {
        let missing = || control::Error::Refused(format!("there is no token {name:?}: see `keepstone token list`"));
        let remove = |directory: &Directory, edit: &mut Edit| {
            edit.remove::<AdminToken>(&row_of(directory, name).ok_or_else(missing)?);
            Ok(())
        };
        self.control.edit(deadline, remove).await
    }
}

fn row_of(directory: &Directory, name: &str) -> Option<String> {
    directory.all::<AdminToken>().into_iter().find(|(_, token)| token.name == name).map(|(row, _)| row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_of_a_token_keeps_its_bytes() {
        let token = AdminToken { name: "a".into(), scope: AdminScope::Admin, created_ms: 5, expires_ms: Some(300) };
        assert_eq!(protocol::wire::encode(&token), [1, 1, b'a', 1, 5, 1, 0xac, 2]);
        assert_eq!(AdminToken::row_name("abc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    }
}
