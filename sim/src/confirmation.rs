//! The operator's last step of a group recovery. A recovery of the root group may lose the withdrawal of a right. So until the operator
//! confirms the permissions, only the root key is served. Older data keeps its space until the recoveries are confirmed too.

use crate::cluster::Cluster;
use crate::judge::Judge;
use crate::violation::Violation;
use jepsen_like::s3::{Credentials, Request};
use runtime::time::{self, Instant};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for a command, and for gateways to obey it.
const WAIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);

/// A key that the root group knew before its recovery. Use it on the clients' machine.
pub(crate) struct Confirmation {
    cluster: Arc<Cluster>,
    key: Result<Credentials, control::Error>,
}

impl Confirmation {
    /// Issue the key, before any fault.
    pub(crate) async fn prepare(cluster: Arc<Cluster>) -> Confirmation {
        let operator = cluster.operator();
        let issue = async {
            operator.control().require_level_of(control::level::BASE_LEVEL, soon()).await?;
            operator.create_identity("from-before-the-recovery", soon()).await
        };
        Confirmation { key: issue.await.map(|issued| Credentials::new(issued.identity.access_key, issued.secret_key)), cluster }
    }

    /// All faults are healed: the key must not work, and must work once the permissions are confirmed.
    pub(crate) async fn confirm(self, judge: Arc<Judge>) -> Vec<Violation> {
        let key = match &self.key {
            Ok(key) => key,
            Err(error) => return vec![Violation::new("serves-at-start", format!("identity create fails: {error}"))],
        };
        let (mut found, gateways, is_doubted) = (Vec::new(), 0..self.cluster.machines.len(), judge.has_recovered_the_root());
        for gateway in gateways.clone() {
            if is_doubted && self.serves(gateway, key).await {
                let text = format!("node {} serves a key from before the recovery, which is not confirmed", gateway + 1);
                found.push(Violation::new("rights-wait-for-confirmation", text));
            }
        }
        if let Err(error) = self.cluster.operator().control().confirm_permissions(soon()).await {
            found.push(Violation::new("serves-after-faults", format!("policy confirm fails: {error}")));
            return found;
        }
        let deadline = soon();
        for gateway in gateways {
            while !self.serves(gateway, key).await {
                if time::now() >= deadline {
                    found.push(Violation::new("good-identity-served", format!("node {} refuses a key after policy confirm", gateway + 1)));
                    break;
                }
                time::sleep(PAUSE).await;
            }
        }
        let deadline = soon();
        while let Err(error) = self.confirm_recoveries().await {
            if time::now() >= deadline {
                found.push(Violation::new("serves-after-faults", format!("group confirm fails: {error}")));
                break;
            }
            time::sleep(PAUSE).await;
        }
        found
    }

    async fn confirm_recoveries(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let operator = self.cluster.operator();
        let inventory = operator.inventory(soon()).await?;
        let review = inventory.review_losses().await?;
        inventory.reattach(true).await?;
        // Another fault of the run may have taken a drive for good, which the operator's command would wait for.
        Ok(operator.control().confirm_recoveries(review.unconfirmed, review.orphans, soon()).await?)
    }

    async fn serves(&self, gateway: usize, key: &Credentials) -> bool {
        self.cluster.client(gateway).with_credentials(key.clone()).call_whole(&Request::new("GET", "/")).await.is_ok()
    }
}

fn soon() -> Instant {
    time::now() + WAIT
}
