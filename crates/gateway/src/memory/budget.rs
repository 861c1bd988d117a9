//! Budgets for what requests hold in memory beside the bytes of objects: documents, signed chunks and pages of listings.
//!
//! A client decides how long these stay in memory, by sending or reading slowly. A plain limit would let one client take all of it, and
//! so stop the others. Therefore a *claimant* (a user, a role, or an address without credentials) may take only a part of what the others
//! have left. The same rule applies to its account, so that more users gain an account little.
//!
//! Always holds:
//! - The claims on a budget never exceed it. One claimant has about half at most, one account three quarters, and all claimants
//!   without credentials a quarter.
//! - A claim waits only behind those of its own claimant, and holds nothing while it waits.
//! - A claim of up to [`UNCOUNTED_BYTES_MAX`] always succeeds at once.

use access::{AccountId, Principal};
use bytes::Bytes;
use runtime::counter::{self, locked};
use runtime::sync::Notify;
use runtime::time::{Instant, timeout_at};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard};

use super::admission::MemoryExhaustion;

/// Smaller claims are not counted. The limit on connections bounds their sum, as it does that of the connections' larger buffers.
pub(crate) const UNCOUNTED_BYTES_MAX: usize = 16 << 10;

/// The budgets of one gateway. They are separate, so that a client's stalled documents hold up neither its listings nor its uploads.
#[derive(Clone)]
pub(crate) struct RequestBudgets {
    /// XML and JSON documents, the fields of forms, and the parameters of STS and IAM.
    pub documents: FairBudget,
    /// Large signed chunks, which s3s buffers until their signature is verified.
    pub chunks: FairBudget,
    /// Pages of listings, from before they are read until they are sent.
    pub listings: FairBudget,
}

impl Default for RequestBudgets {
    fn default() -> RequestBudgets {
        RequestBudgets { documents: FairBudget::new(64 << 20), chunks: FairBudget::new(128 << 20), listings: FairBudget::new(64 << 20) }
    }
}

impl RequestBudgets {
    /// Bytes that are claimed at present.
    pub(crate) fn held_bytes(&self) -> usize {
        [&self.documents, &self.chunks, &self.listings].map(|budget| budget.ledger().held_bytes).iter().sum()
    }
}

/// Whose share a claim counts against.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claimant {
    /// `None`: it has shown no credentials.
    account: Option<AccountId>,
    name: String,
}

impl Claimant {
    /// The sender of a request from `source`. Sessions count for their user or role, because a client can begin any number of them.
    pub(crate) fn of(principal: &Principal, source: IpAddr) -> Claimant {
        let name = match (principal, source.to_canonical()) {
            (Principal::Root { .. }, _) => String::new(),
            (Principal::User { name, .. }, _) => format!("user/{name}"),
            (Principal::Role { role, .. }, _) => format!("role/{role}"),
            (Principal::Anonymous, IpAddr::V4(address)) => address.to_string(),
            // One machine usually has a whole /64.
            (Principal::Anonymous, IpAddr::V6(address)) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).to_string(),
        };
        Claimant { account: principal.account(), name }
    }
}

/// One budget. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct FairBudget {
    ledger: Arc<Mutex<Ledger>>,
    released: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Ledger {
    bytes_max: usize,
    held_bytes: usize,
    /// Both maps have entries only for what holds bytes.
    of_accounts: BTreeMap<Option<AccountId>, usize>,
    of_claimants: BTreeMap<Claimant, usize>,
    /// The line in which a claimant's claims wait. Only the first in it looks at the ledger.
    lines: BTreeMap<Claimant, Arc<runtime::sync::Mutex<()>>>,
}

/// Bytes of a budget, released on drop.
#[derive(Debug)]
pub(crate) struct BudgetClaim {
    budget: FairBudget,
    claimant: Claimant,
    /// 0 while it is too small to be counted.
    bytes: usize,
}

/// The part that a claimant may have of what its account leaves to it, in sixths.
#[derive(Clone, Copy)]
enum Allowance {
    Usual = 4,
    /// For bytes that are in memory already.
    Stretched = 5,
}

impl FairBudget {
    fn new(bytes_max: usize) -> FairBudget {
        let ledger = Arc::new(Mutex::new(Ledger { bytes_max, ..Ledger::default() }));
        counter::register("bytes of a request budget", &ledger, |ledger| locked(ledger).held_bytes);
        counter::register("accounts that hold part of a request budget", &ledger, |ledger| locked(ledger).of_accounts.len());
        counter::register("claimants that hold part of a request budget", &ledger, |ledger| locked(ledger).of_claimants.len());
        FairBudget { ledger, released: Arc::default() }
    }

    /// A claim of no bytes yet.
    pub(crate) fn empty_claim(&self, claimant: Claimant) -> BudgetClaim {
        BudgetClaim { budget: self.clone(), claimant, bytes: 0 }
    }

    /// Claim `bytes`, and wait until `deadline` if the claimant has used up its share.
    pub(crate) async fn claim(&self, claimant: Claimant, bytes: usize, deadline: Instant) -> Result<BudgetClaim, MemoryExhaustion> {
        let mut claim = self.empty_claim(claimant);
        if bytes <= UNCOUNTED_BYTES_MAX {
            return Ok(claim);
        }
        let line = self.ledger().line_of(&claim.claimant);
        let waiting = async {
            // Without the line, smaller claims could overtake a large one for ever.
            let _first = line.lock().await;
            loop {
                // Before the attempt, so that no release between the two is missed.
                let released = self.released.notified();
                if claim.try_resize(bytes).is_ok() {
                    return;
                }
                released.await;
            }
        };
        timeout_at(deadline, waiting).await.map_err(|_| MemoryExhaustion)?;
        Ok(claim)
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("nothing panics under this lock")
    }
}

impl Ledger {
    /// Change one of the claims of `claimant` from `before` to `after` bytes. Only growth can fail.
    fn resize(&mut self, claimant: &Claimant, before: usize, after: usize, allowance: Allowance) -> Result<(), MemoryExhaustion> {
        let of_account = self.of_accounts.get(&claimant.account).copied().unwrap_or(0);
        let own = self.of_claimants.get(claimant).copied().unwrap_or(0);
        let left_to_account = self.bytes_max - (self.held_bytes - of_account);
        let account_max = left_to_account / 4 * if claimant.account.is_some() { 3 } else { 1 };
        let own_max = account_max.saturating_sub(of_account - own) * allowance as usize / 6;
        if after > before && own - before + after > own_max {
            return Err(MemoryExhaustion);
        }
        self.held_bytes = self.held_bytes - before + after;
        set_held(&mut self.of_accounts, &claimant.account, of_account - before + after);
        set_held(&mut self.of_claimants, claimant, own - before + after);
        Ok(())
    }

    fn line_of(&mut self, claimant: &Claimant) -> Arc<runtime::sync::Mutex<()>> {
        self.lines.retain(|_, line| Arc::strong_count(line) > 1);
        self.lines.entry(claimant.clone()).or_default().clone()
    }
}

fn set_held<K: Ord + Clone>(held: &mut BTreeMap<K, usize>, key: &K, bytes: usize) {
    if bytes == 0 {
        held.remove(key);
    } else {
        held.insert(key.clone(), bytes);
    }
}

impl BudgetClaim {
    /// Make it `bytes` large, if the claimant's share allows that now. Otherwise it stays as it is.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> Result<(), MemoryExhaustion> {
        self.resize(bytes, Allowance::Usual)
    }

    /// The same for a response that has turned out larger than its claim. It may exceed the usual share a little, because the claimant's
    /// waiting requests keep that share full.
    pub(crate) fn try_stretch(&mut self, bytes: usize) -> Result<(), MemoryExhaustion> {
        self.resize(bytes, Allowance::Stretched)
    }

    /// The same `bytes`, which keep the claim until the last of them is dropped.
    pub(crate) fn attach_to(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ClaimedBytes { bytes, _claim: self })
    }

    fn resize(&mut self, bytes: usize, allowance: Allowance) -> Result<(), MemoryExhaustion> {
        let bytes = if bytes <= UNCOUNTED_BYTES_MAX { 0 } else { bytes };
        if bytes != self.bytes {
            self.budget.ledger().resize(&self.claimant, self.bytes, bytes, allowance)?;
        }
        if bytes < self.bytes {
            self.budget.released.notify_waiters();
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for BudgetClaim {
    fn drop(&mut self) {
        self.try_resize(0).expect("only growth can fail");
    }
}

struct ClaimedBytes {
    bytes: Bytes,
    _claim: BudgetClaim,
}

impl AsRef<[u8]> for ClaimedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::poll;
    use runtime::time::now;
    use std::pin::pin;
    use std::time::Duration;

    const MIB: usize = 1 << 20;

    fn claimant(account: Option<u64>, name: u8) -> Claimant {
        Claimant { account: account.map(AccountId), name: name.to_string() }
    }

    /// As many claims of 1 MiB as the claimant gets.
    fn exhaust(budget: &FairBudget, claimant: Claimant) -> Vec<BudgetClaim> {
        let claim = || {
            let mut claim = budget.empty_claim(claimant.clone());
            claim.try_resize(MIB).ok().map(|()| claim)
        };
        std::iter::from_fn(claim).collect()
    }

    #[test]
    fn greedy_users_leave_room_to_their_account_and_a_greedy_account_to_others() {
        let budget = FairBudget::new(64 * MIB);
        let users = [0, 1, 2].map(|name| exhaust(&budget, claimant(Some(1), name)));
        assert_eq!(users.each_ref().map(Vec::len), [32, 10, 4]);
        let _all: Vec<_> = (3..100).map(|name| exhaust(&budget, claimant(Some(1), name))).collect();
        assert_eq!(exhaust(&budget, claimant(Some(2), 0)).len(), 8);
    }

    #[test]
    fn strangers_share_a_quarter() {
        let budget = FairBudget::new(64 * MIB);
        let strangers: Vec<_> = (0..100).map(|name| exhaust(&budget, claimant(None, name))).collect();
        assert_eq!((strangers[0].len(), strangers[1].len(), budget.ledger().held_bytes), (10, 4, 15 * MIB));
    }

    #[test]
    fn new_sessions_and_addresses_of_one_network_gain_no_share() {
        let at = |address: &str| address.parse::<IpAddr>().unwrap();
        let session = |name: &str| Principal::Role { account: AccountId(1), role: "role".into(), session: name.into() };
        assert_eq!(Claimant::of(&session("a"), at("192.0.2.1")), Claimant::of(&session("b"), at("192.0.2.2")));
        let stranger = |address| Claimant::of(&Principal::Anonymous, at(address));
        assert_eq!(stranger("2001:db8::1"), stranger("2001:db8::2"));
        assert_ne!(stranger("::ffff:192.0.2.1"), stranger("::ffff:192.0.2.2"));
    }

    #[test]
    fn claims_wait_in_order_and_only_behind_their_own_claimant() {
        runtime::process::block_on(async {
            let budget = FairBudget::new(64 * MIB);
            let later = now() + Duration::from_mins(10);
            let claim = |name, bytes, deadline| budget.claim(claimant(Some(1), name), bytes, deadline);
            let mut held = exhaust(&budget, claimant(Some(1), 0));
            assert!(claim(0, MIB, now()).await.is_err());
            let mut large = pin!(claim(0, 2 * MIB, later));
            let mut behind = pin!(claim(0, MIB, later));
            assert!(poll!(&mut large).is_pending());
            held.pop();
            assert!(poll!(&mut large).is_pending() && poll!(&mut behind).is_pending());
            assert!(claim(0, UNCOUNTED_BYTES_MAX, later).await.is_ok() && claim(1, 2 * MIB, later).await.is_ok());
            held.pop();
            assert!(large.await.is_ok());
            assert!(behind.await.is_ok());
        });
    }

    #[test]
    fn a_response_stretches_the_share_and_holds_it_until_its_last_byte_is_gone() {
        let budget = FairBudget::new(64 * MIB);
        let mut held = exhaust(&budget, claimant(Some(1), 0));
        let mut claim = held.pop().unwrap();
        assert!(claim.try_resize(2 * MIB).is_err() && claim.try_stretch(10 * MIB).is_err() && claim.try_stretch(2 * MIB).is_ok());
        drop(held);
        let unsent = claim.attach_to(Bytes::from_static(b"page")).slice(3..);
        assert_eq!(budget.ledger().held_bytes, 2 * MIB);
        drop(unsent);
        assert_eq!(budget.ledger().held_bytes, 0);
    }

    quickcheck::quickcheck! {
        fn claims_stay_within_the_budget_and_all_comes_back(steps: Vec<(u8, u16, bool)>) -> bool {
            let budget = FairBudget::new(64 * MIB);
            let mut claims: Vec<_> = (0..32).map(|n| budget.empty_claim(claimant([None, Some(1), Some(2)][n % 3], n as u8 % 4))).collect();
            for (index, kib, stretches) in steps {
                let claim = &mut claims[usize::from(index) % 32];
                _ = claim.resize(usize::from(kib) << 8, if stretches { Allowance::Stretched } else { Allowance::Usual });
                let held_bytes = budget.ledger().held_bytes;
                assert!(held_bytes < 64 * MIB && held_bytes == claims.iter().map(|claim| claim.bytes).sum::<usize>());
            }
            drop(claims);
            let ledger = budget.ledger();
            ledger.held_bytes == 0 && ledger.of_accounts.is_empty() && ledger.of_claimants.is_empty()
        }
    }
}
