//! `keepstone access-key list`.

use crate::cli::flags::list::{ListFlags, Listed, optional};
use crate::cli::{ANSWER_WAIT, Failure};
use gateway::gate::signing::format_iso;
use node_operator::answers::AccessKeyRow;
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Serialize)]
struct KeyInAccount {
    #[serde(flatten)]
    row: AccessKeyRow,
    account_name: Option<String>,
}

pub(super) async fn run(flags: ListFlags) -> Result<(), Failure> {
    let operator = flags.store.connect()?;
    let (identities, accounts) = (operator.identities(now() + ANSWER_WAIT).await?.0, operator.accounts(now() + ANSWER_WAIT).await?);
    let directory = operator.control().directory_now(now() + ANSWER_WAIT).await?;
    let uses = operator.control().last_key_uses(None, now() + ANSWER_WAIT).await?;
    let owners: BTreeMap<_, _> =
        accounts.iter().flat_map(|listed| listed.keys.iter().map(move |(key, rights)| (key, (&listed.account, rights)))).collect();
    let rows = identities.into_iter().map(|identity| {
        let (account, rights) = owners.get(&identity.access_key).copied().unzip();
        KeyInAccount {
            row: AccessKeyRow::new(identity, rights).with_details(&directory, uses.as_ref()),
            account_name: account.map(|account| account.name.clone()),
        }
    });
    flags.print(&Vec::from_iter(rows));
    match uses.map(|uses| Vec::from_iter(uses.silent_nodes.iter().map(|node| format!("node {node}")))) {
        None => errln!("the last use of keys is recorded from cluster level 10 on"),
        Some(silent) if silent.is_empty() => {}
        Some(silent) => errln!("no answer from {}: the latest uses of keys there may be missing", silent.join(", ")),
    }
    if let Some(stored) = control::settings::SettingsRow::of(&directory).root_key {
        errln!("the cluster also accepts its root key, {}", stored.pair.access_key);
    } else if let Some(own) = flags.store.root_key(&operator).await? {
        errln!("this node also accepts {own}, from its credentials file");
    }
    Ok(())
}

impl Listed for KeyInAccount {
    const KEY: &'static str = "access_keys";
    const HEADER: &'static [&'static str] =
        &["ACCESS KEY", "STATE", "ACCOUNT", "USER", "POLICIES", "CREATED", "NAME", "LAST USED", "DESCRIPTION"];
    const NONE: &'static str = "The store holds no access keys. `keepstone access-key create` creates one.";

    fn cells(&self) -> Vec<String> {
        let key = &self.row;
        let created = if key.created_ms == 0 { "at cluster startup".to_owned() } else { format_iso(key.created_ms) };
        let history = match key.generation {
            0 => ", imported".to_owned(),
            1 => String::new(),
            2 => ", rotated once".to_owned(),
            more => format!(", rotated {} times", more - 1),
        };
        let (user, policies) = match &key.user {
            Some(user) => (user.clone(), key.policies.join(", ")),
            None => ("(root)".to_owned(), "(all rights)".to_owned()),
        };
        let policies = match key.service_account {
            Some("limited") => format!("service account, limited within: {policies}"),
            Some(_) => format!("service account: {policies}"),
            None => policies,
        };
        let state = match key.expires_ms {
            _ if !key.enabled => "disabled".to_owned(),
            None => "enabled".to_owned(),
            Some(at_ms) if at_ms <= runtime::time::wall_ms() => format!("expired at {}", format_iso(at_ms)),
            Some(at_ms) => format!("enabled until {}", format_iso(at_ms)),
        };
        let last_use = match key.last_used_ms {
            Some(at_ms) => format_iso(at_ms),
            None if key.last_use_known => "none recorded".to_owned(),
            None => "unknown".to_owned(),
        };
        let account = optional(self.account_name.as_ref());
        vec![
            key.access_key.clone(),
            state,
            account,
            user,
            policies,
            created + &history,
            key.name.clone(),
            last_use,
            key.description.clone(),
        ]
    }
}
