//! Hands new accounts to the workload of IAM calls.

use control::Holder;
use control::level::BASE_LEVEL;
use jepsen_like::s3::{Client, Credentials};
use jepsen_like::tenants::{FULL_USER, Tenant, Tenants};
use node_operator::operator::{IssuedKeys, Operator};
use runtime::time::Instant;

/// Make the accounts and their first users, before any fault.
pub(crate) async fn begin(operator: Operator, clients: &[Client], seed: u64, deadline: Instant) -> Result<Tenants, control::Error> {
    operator.control().require_level_of(BASE_LEVEL, deadline).await?;
    let keys = |issued: IssuedKeys| Credentials::new(issued.identity.access_key, issued.secret_key);
    let mut tenants = Vec::new();
    for name in ["tenant-0", "tenant-1"] {
        let account = operator.control().create_account(name, None, deadline).await?.id;
        let root = keys(operator.issue_key(name, |_| Holder::Root(account), deadline).await?);
        let user = |_: &str| Holder::User { account, name: FULL_USER.to_owned(), policies: Some(vec!["full".to_owned()]) };
        let full = keys(operator.issue_key(name, user, deadline).await?);
        tenants.push(Tenant { account: account.to_string(), root, full });
    }
    Ok(Tenants::begin(clients, tenants, seed).await)
}
