//! How a sign-on names the sessions of its roles. The name is part of `aws:userid`, and so of the keys of private folders.
//!
//! Always holds: only an operator changes the rule of an existing sign-on, and no release changes what a rule gives.

use control::{Directory, Row};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::sign_on::SignOn;

/// The rule of one sign-on. Its row has the sign-on's name. The default has no row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SessionNames {
    /// What the user is called. Different users can get the same name.
    #[default]
    UserName,
    /// The start of `sub`, and a hash of it and the issuer.
    Sub,
}

impl Row for SessionNames {
    const TABLE: &'static str = "session-names";
    const ROWS_MAX: usize = SignOn::ROWS_MAX;
}

impl SessionNames {
    /// The rule of the sign-on `name`.
    pub fn of(directory: &Directory, name: &str) -> SessionNames {
        directory.get::<SessionNames>(name).map(|row| *row).unwrap_or_default()
    }

    /// What an operator should know if the sign-on `name` has this rule.
    pub fn warning(self, name: &str) -> Option<String> {
        (self == SessionNames::UserName).then(|| {
            format!(
                "different users of the sign-on {name} can get the same aws:userid, and so share a private folder. Repeat its \
                 `keepstone sign-on put` with `--session-names sub`. That renames all sessions: first change each Deny and folder \
                 that depends on their names"
            )
        })
    }

    /// A valid session name for the user of an ID token with these claims.
    pub fn name(self, claims: &Value) -> String {
        let claim = |name: &str| claims[name].as_str().unwrap_or_default();
        let valid = |character: char| if access::is_valid_name(character.encode_utf8(&mut [0; 4])) { character } else { '_' };
        let start = |text: &str, count: usize| text.chars().take(count).map(valid).collect::<String>();
        match self {
            SessionNames::UserName => {
                let given = ["preferred_username", "email", "sub"].into_iter().map(claim).find(|name| !name.is_empty());
                format!("{:_<2}", start(given.unwrap_or_default(), 64))
            }
            // One role can trust several providers, whose subjects may be alike.
            SessionNames::Sub => {
                let hash = Sha256::digest([claim("iss"), claim("sub")].join("\n"));
                format!("{}-{}", start(claim("sub"), 31), hex::encode(&hash[..16]))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_name_follows_from_issuer_and_subject_alone_and_the_bytes_stay_as_documented() {
        let claims = |issuer: &str, subject: &str| json!({ "iss": issuer, "sub": subject, "preferred_username": "bär" });
        let name = |issuer: &str, subject: &str| SessionNames::Sub.name(&claims(issuer, subject));
        assert_eq!(name("i", "a|1"), "a_1-2ffa4a1ba7603789b6c75a0e62965315");
        let all = [name("i", "a|1"), name("j", "a|1"), name("i", "a/1"), name("i", &"x".repeat(254)), name("i", &"x".repeat(255))];
        assert!(all.iter().all(|name| access::is_valid_name(name) && all.iter().filter(|other| *other == name).count() == 1), "{all:?}");
        assert_eq!(SessionNames::UserName.name(&claims("i", "s")), "b_r");
        assert_eq!(protocol::wire::encode(&SessionNames::Sub), [1, 1]);
    }
}
