//! A provider: a row of the root group's directory, named `ACCOUNT/ISSUER` with the issuer's scheme left out.

use access::AccountId;
use control::directory::roles::SessionMark;
use control::{Directory, Edit, Error};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use super::CLAIM_BYTES_MAX;
use super::key_set::KeySet;
use super::source::{KeySource, TokenFile};

const AUDIENCES_MAX: usize = 20;

/// An issuer of tokens that the roles of one account may trust. It holds no secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Provider {
    /// Exactly as tokens have it in `iss`.
    pub issuer: String,
    /// A token must be meant for one of them.
    pub audiences: Vec<String>,
    pub keys: KeySet,
    /// `None`: the keys came from a file.
    pub source: Option<KeySource>,
    pub mark: SessionMark,
}

/// Named like its provider, and written in the same edit.
impl control::Row for TokenFile {
    const TABLE: &'static str = "oidc-token";
    const ROWS_MAX: usize = <Provider as control::Row>::ROWS_MAX;
}

impl control::Row for Provider {
    const TABLE: &'static str = "oidc";
    const ROWS_MAX: usize = 100;
}

impl Provider {
    /// What policies call the provider with this issuer.
    pub fn name(issuer: &str) -> &str {
        issuer.strip_prefix("https://").or_else(|| issuer.strip_prefix("http://")).unwrap_or(issuer)
    }

    /// The name of a provider's row, from its issuer or its name.
    pub fn row_name(account: AccountId, issuer: &str) -> String {
        format!("{account}/{}", Provider::name(issuer))
    }

    /// The ARN of the provider in the row `row_name`.
    pub fn arn(row_name: &str) -> String {
        format!("arn:aws:iam::{}", row_name.replacen('/', ":oidc-provider/", 1))
    }

    /// Create or replace the provider in `account`. One that exists keeps its mark, and so its sessions.
    ///
    /// `token_file` holds a token for fetching its keys.
    pub async fn put(
        &self,
        token_file: Option<&TokenFile>,
        control: &control::Client,
        account: AccountId,
        deadline: Instant,
    ) -> Result<(), Error> {
        let is_word = |text: &str| (1..=CLAIM_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        let name = Provider::name(&self.issuer);
        if !is_word(&self.issuer) || name.is_empty() || name.contains("://") || name.contains('*') {
            return Err(Error::Refused(format!("an issuer is a URL or a name of at most {CLAIM_BYTES_MAX} ASCII characters")));
        }
        if !(1..=AUDIENCES_MAX).contains(&self.audiences.len()) || !self.audiences.iter().all(|audience| is_word(audience)) {
            return Err(Error::Refused(format!("give 1 to {AUDIENCES_MAX} audiences of at most {CLAIM_BYTES_MAX} ASCII characters")));
        }
        let row = Provider::row_name(account, &self.issuer);
        let put = |directory: &Directory, edit: &mut Edit| {
            directory.account(account).ok_or_else(|| Error::Refused(format!("there is no account {account}")))?;
            let mark = directory.get::<Provider>(&row).map_or_else(SessionMark::draw, |present| present.mark);
            Provider::remove(&row, directory, edit);
            edit.put(&row, &Provider { mark, ..self.clone() });
            if let Some(token_file) = token_file {
                edit.put(&row, token_file);
            }
            Ok(())
        };
        control.edit(deadline, put).await
    }

    /// Note in `edit` the removal of all that `directory` holds of the provider in the row `row_name`.
    pub fn remove(row_name: &str, directory: &Directory, edit: &mut Edit) {
        edit.remove::<Provider>(row_name);
        if directory.get::<TokenFile>(row_name).is_some() {
            edit.remove::<TokenFile>(row_name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::wire;

    #[test]
    fn the_stored_bytes_do_not_change() {
        let (keys, source) = (wire::decode(&[1, 0]).unwrap(), Some(KeySource { url: "u".into(), trusted: None }));
        let provider = Provider { issuer: "i".into(), audiences: vec!["a".into()], keys, source, mark: SessionMark::default() };
        assert_eq!(hex::encode(wire::encode(&provider)), "01016901016100010175000000000000000000");
    }
}
