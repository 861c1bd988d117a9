//! `keepstone access-key list`.

use crate::cli::list::{ListFlags, Listed, optional};
use crate::cli::{Failure, soon};
use gateway::gate::signing::format_iso;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Serialize)]
struct AccessKeyRow {
    access_key: String,
    name: String,
    enabled: bool,
    created_ms: u64,
    generation: u64,
    /// `None` below level 2, where keys have no owners.
    account: Option<String>,
    account_name: Option<String>,
    /// `None` for a root key.
    user: Option<String>,
    policies: Vec<String>,
}

pub async fn run(flags: ListFlags) -> Result<(), Failure> {
    let operator = flags.store.connect()?;
    let (identities, accounts) = (operator.identities(soon()).await?.0, operator.accounts(soon()).await?);
    let owners: BTreeMap<_, _> =
        accounts.iter().flat_map(|listed| listed.keys.iter().map(move |(key, rights)| (key, (&listed.account, rights)))).collect();
    let rows = identities.into_iter().map(|identity| {
        let (account, rights) = owners.get(&identity.access_key).copied().unzip();
        AccessKeyRow {
            access_key: identity.access_key,
            name: identity.name,
            enabled: identity.enabled,
            created_ms: identity.created_ms,
            generation: identity.generation,
            account: account.map(|account| account.id.to_string()),
            account_name: account.map(|account| account.name.clone()),
            user: rights.and_then(|rights| rights.owner.user.clone()),
            policies: rights.map(|rights| rights.policies.clone()).unwrap_or_default(),
        }
    });
    flags.print(&Vec::from_iter(rows));
    if let Some((own, _)) = flags.store.own_key()? {
        eprintln!("this node also accepts {own}, from its credentials file");
    }
    Ok(())
}

impl Listed for AccessKeyRow {
    const KEY: &'static str = "access_keys";
    const HEADER: &'static [&'static str] = &["ACCESS KEY", "STATE", "ACCOUNT", "USER", "POLICIES", "CREATED", "NAME"];
    const NONE: &'static str = "The store holds no access keys. `keepstone access-key create` creates one.";

    fn cells(&self) -> Vec<String> {
        let created = if self.created_ms == 0 { "at cluster startup".to_owned() } else { format_iso(self.created_ms) };
        let history = match self.generation {
            0 => ", imported".to_owned(),
            1 => String::new(),
            2 => ", rotated once".to_owned(),
            more => format!(", rotated {} times", more - 1),
        };
        let (user, policies) = match &self.user {
            Some(user) => (user.clone(), self.policies.join(", ")),
            None => ("(root)".to_owned(), "(all rights)".to_owned()),
        };
        let (state, account) = (if self.enabled { "enabled" } else { "disabled" }, optional(self.account_name.as_ref()));
        vec![self.access_key.clone(), state.to_owned(), account, user, policies, created + &history, self.name.clone()]
    }
}
