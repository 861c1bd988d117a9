//! The stored tokens of the admin API. The gateway knows them because links that a token shared end with it.

use control::{Directory, Row};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// What an operator's token allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AdminScope {
    /// Read the state and settings of the cluster, but no object.
    View,
    /// Everything, in every account.
    Admin,
}

impl std::str::FromStr for AdminScope {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<AdminScope, &'static str> {
        [AdminScope::View, AdminScope::Admin].into_iter().find(|scope| scope.name() == text).ok_or("expected view or admin")
    }
}

impl AdminScope {
    /// `view` or `admin`.
    pub fn name(self) -> &'static str {
        match self {
            AdminScope::View => "view",
            AdminScope::Admin => "admin",
        }
    }
}

/// A token, without its secret. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AdminToken {
    /// Unique among all tokens.
    pub name: String,
    pub scope: AdminScope,
    pub created_ms: u64,
    pub expires_ms: Option<u64>,
}

impl Row for AdminToken {
    const TABLE: &'static str = "admin-token";
    const ROWS_MAX: usize = 1000;
}

impl AdminToken {
    /// What the secret of every stored token begins with.
    pub const PREFIX: &'static str = "kst_";

    /// The name of the row for this secret: its SHA-256, in hex.
    pub fn row_name(secret: &str) -> String {
        hex::encode(Sha256::digest(secret))
    }

    /// The token of this row, unless it has expired by this node's clock.
    pub fn valid(directory: &Directory, row: &str) -> Option<Arc<AdminToken>> {
        directory.get::<AdminToken>(row).filter(|token| token.expires_ms.is_none_or(|end| runtime::time::wall_ms() < end))
    }
}
