//! Keeps accounts from hurting each other on one gateway. A [`Tenant`] is an account, or the anonymous visitors of its buckets.
//!
//! Always holds:
//! - A request is charged only after its signature was verified, or after a bucket has admitted it as anonymous.
//! - Without a rate limit, a tenant that is not [busy](Tenant::is_busy) is neither delayed nor refused here.
//! - A busy tenant that is alone may use all memory and all drives. Beside another tenant it takes [`turns`].

mod concurrency;
pub(crate) mod tenant;
pub(crate) mod token_bucket;
pub(crate) mod turns;

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;

use crate::metrics::AccountFigures;
use access::AccountId;
use control::directory::tenants::RateLimit;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tenant::{Tenant, TenantRequest};
use turns::Scheduler;

/// Beyond this many, idle tenants are forgotten. Only removed accounts can make them so many.
const TENANTS_MAX: usize = 4096;
/// The connection limit divided by this stays free for tenants below their share.
const RESERVED_SHARE: usize = 8;

/// Whose allowance a request spends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Payer {
    Signer(AccountId),
    /// Strangers must not be able to spend the owner's own allowance.
    VisitorOf(AccountId),
}

/// Why a request gets SlowDown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Excess {
    Rate,
    Connections,
}

/// All tenants of a gateway.
pub(crate) struct Tenants {
    known: Mutex<BTreeMap<Payer, Arc<Tenant>>>,
    scheduler: Arc<Scheduler>,
    figures: AccountFigures,
    /// Requests at once before shares apply.
    room: usize,
}

impl Tenants {
    pub(crate) fn new(connections_max: usize, figures: AccountFigures) -> Tenants {
        Tenants { known: Mutex::default(), scheduler: Arc::default(), figures, room: connections_max - connections_max / RESERVED_SHARE }
    }

    /// Count a request until the result is dropped. Waits up to a second under a rate limit. `has_neighbours` says whether the store has
    /// other accounts: a client cannot say whose it is before it has a connection, so some must be free for them.
    pub(crate) async fn admit(
        &self,
        payer: Payer,
        limit: RateLimit,
        has_neighbours: impl FnOnce() -> bool,
    ) -> Result<TenantRequest, Excess> {
        let request = self.tenant(payer).begin(limit);
        let tenant = request.tenant();
        if tenant.is_busy() && self.scheduler.requests() > self.room && (self.scheduler.is_contended() || has_neighbours()) {
            let active = self.known().values().filter(|other| other.requests() > 0).count();
            if tenant.requests() > self.room / active.max(1) {
                tenant.counters.over_share.inc();
                return Err(Excess::Connections);
            }
        }
        tenant.pace_request().await.map_err(|_| Excess::Rate)?;
        Ok(request)
    }

    fn tenant(&self, payer: Payer) -> Arc<Tenant> {
        let mut known = self.known();
        if known.len() >= TENANTS_MAX {
            known.retain(|_, tenant| Arc::strong_count(tenant) > 1);
        }
        let (Payer::Signer(account) | Payer::VisitorOf(account)) = payer;
        known.entry(payer).or_insert_with(|| Arc::new(Tenant::new(payer, self.scheduler.clone(), self.figures.of(account)))).clone()
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Payer, Arc<Tenant>>> {
        self.known.lock().expect("nothing panics under this lock")
    }
}
