//! Two administrators make conflicting calls at the same moment. The outcome must be that of one after the other.
//!
//! A call that fails proves nothing. Their race of two drains is among the changes of the map.

use crate::cluster::Cluster;
use crate::fail_fast::offered;
use crate::violation::Violation;
use access::AccountId;
use control::Holder;
use control::directory::tenants::Quota;
use futures::join;
use jepsen_like::protection::Findings;
use node_operator::operator::{Operator, QuotaTarget};
use runtime::time::{Instant, now, sleep};
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(8);
const COMMAND_WAIT: Duration = Duration::from_secs(10);

/// Races until `until`, or until an outcome is wrong.
pub(super) async fn work(cluster: Arc<Cluster>, until: Instant) -> Findings {
    let (mut findings, mut rounds) = (Findings::default(), 0);
    while now() + PAUSE < until && findings.violations.is_empty() {
        sleep(PAUSE).await;
        rounds += 1;
        let (one, other) = (cluster.following_operator(), cluster.following_operator());
        let outcome = race(&one, &other, &format!("rival-{rounds}")).await;
        findings.violations.extend(outcome.err().map(|text| offered(Violation::new("rivals-take-turns", text))));
    }
    findings.tally.insert("races of administrators".to_owned(), rounds);
    findings
}

async fn race(one: &Operator, other: &Operator, name: &str) -> Result<(), String> {
    if let (Ok(true), Ok(true)) = join!(one.create_key(name, soon()), other.create_key(name, soon())) {
        return Err(format!("both have created the encryption key {name}"));
    }
    let account = match join!(one.control().create_account(name, None, soon()), other.control().create_account(name, None, soon())) {
        (Ok(first), Ok(second)) if first.id != second.id => {
            return Err(format!("the accounts {} and {} are both {name}", first.id, second.id));
        }
        (Ok(account), _) | (_, Ok(account)) => account.id,
        _ => return Ok(()),
    };
    if let (Some(first), Some(second)) = join!(raise_quota(one, account), raise_quota(other, account))
        && first == second
    {
        return Err(format!("both have raised the quota of {name} by one object, to {first}"));
    }
    let holder = |_: &str| Holder::User { account, name: name.to_owned(), policies: None };
    if let (Ok(()), Ok(_)) = join!(one.remove_account(account, soon()), other.issue_key(name, holder, soon())) {
        return Err(format!("the account {name} was removed, and got an access key at the same time"));
    }
    Ok(())
}

/// The number of objects that `account` may have afterwards.
async fn raise_quota(operator: &Operator, account: AccountId) -> Option<u64> {
    let raise = |quota: Quota| Quota { objects: Some(quota.objects.unwrap_or(0) + 1), ..quota };
    operator.change_quota(&QuotaTarget::Account(account), raise, soon()).await.ok()?.objects
}

fn soon() -> Instant {
    now() + COMMAND_WAIT
}
