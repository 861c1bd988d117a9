//! Keeps the keys of providers with a URL up to date. The root group's leader fetches them regularly, so that withdrawn keys go. A gateway
//! fetches them when none of them verifies a token, because some providers sign with a new key at once.
//!
//! Always holds: whatever clients send, a gateway asks a provider at most once in [`DEMAND_PAUSE`]. A failed fetch leaves the keys alone.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use control::directory::roles::Role;
use control::{Client, Directory, Edit};
use futures::StreamExt;
use runtime::time::{self, Instant};

use super::key_set::KeySet;
use super::provider::Provider;
use super::source::TokenFile;

const REFRESH_EVERY: Duration = Duration::from_mins(10);
const DEMAND_PAUSE: Duration = Duration::from_secs(10);
/// The longest wait for a reply from the root group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const FETCHES_MAX: usize = 8;

/// When the last fetch for a client ended, and whether it succeeded. Locked during a fetch, so that concurrent callers share one.
type LastDemand = runtime::sync::Mutex<Option<(Instant, bool)>>;

/// Fetches keys on behalf of clients.
#[derive(Default)]
pub struct Refresher {
    /// By the name of the provider's row.
    demands: Mutex<BTreeMap<String, Arc<LastDemand>>>,
}

impl Refresher {
    /// The provider in `row` of `directory`, with keys that are at most [`DEMAND_PAUSE`] old. `None` if they cannot be had.
    pub async fn refreshed(&self, control: &Client, directory: &Directory, row: &str) -> Option<Arc<Provider>> {
        let demand = {
            let mut demands = self.demands.lock().expect("nothing panics under this lock");
            demands.retain(|row, _| directory.get::<Provider>(row).is_some());
            demands.entry(row.to_owned()).or_default().clone()
        };
        let mut last = time::timeout(2 * REPLY_TIMEOUT, demand.clone().lock_owned()).await.ok()?;
        if last.is_none_or(|(at, _)| time::since(at) >= DEMAND_PAUSE) {
            let (control, row, known) = (control.clone(), row.to_owned(), directory.get::<Provider>(row)?);
            let token_file = directory.get::<TokenFile>(&row);
            // The fetch outlives a client that hangs up. Otherwise any stranger could use up each turn.
            let fetch = async move {
                let succeeded = refresh(&control, &row, &known, token_file.as_deref()).await;
                *last = Some((time::now(), succeeded));
            };
            runtime::task::spawn(fetch).detach();
            last = time::timeout(2 * REPLY_TIMEOUT, demand.lock_owned()).await.ok()?;
        }
        last.filter(|(_, succeeded)| *succeeded)?;
        drop(last);
        control.directory(time::now() + REPLY_TIMEOUT).await.ok()?.get(row)
    }
}

/// Refresh the keys of all providers whenever it is time and `leads_root` says so, for ever. Each round warns of roles open to strangers.
pub async fn refresh_all(control: &Client, leads_root: impl Fn() -> bool) {
    loop {
        time::sleep(REFRESH_EVERY).await;
        let Some(directory) = &control.last_directory().filter(|_| leads_root()) else { continue };
        for (role, open) in directory.all::<Role>().into_iter().filter_map(|(row, role)| Some((row, role.open_trust()?))) {
            tracing::warn!(role, "{open}");
        }
        let each = |(row, provider): (String, Arc<Provider>)| async move {
            refresh(control, &row, &provider, directory.get::<TokenFile>(&row).as_deref()).await;
        };
        futures::stream::iter(directory.all::<Provider>()).for_each_concurrent(FETCHES_MAX, each).await;
    }
}

/// Whether it succeeded. A failure is logged.
async fn refresh(control: &Client, row: &str, known: &Provider, token_file: Option<&TokenFile>) -> bool {
    let stored = store_fetched(control, row, known, token_file).await;
    stored.inspect_err(|error| tracing::warn!(provider = row, %error, "cannot refresh the keys of an OIDC provider")).is_ok()
}

async fn store_fetched(
    control: &Client,
    row: &str,
    known: &Provider,
    token_file: Option<&TokenFile>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let Some(source) = &known.source else { return Ok(()) };
    let keys = KeySet::parse(&source.fetch(token_file).await?)?;
    if keys == known.keys {
        return Ok(());
    }
    // If the row has changed meanwhile, it may have newer keys or another source.
    let replace = |directory: &Directory, edit: &mut Edit| {
        if directory.get::<Provider>(row).is_some_and(|present| *present == *known) {
            edit.put(row, &Provider { keys: keys.clone(), ..known.clone() });
        }
        Ok(())
    };
    Ok(control.edit(time::now() + REPLY_TIMEOUT, replace).await?)
}
