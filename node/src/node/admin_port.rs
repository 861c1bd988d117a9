//! Gives a running node its admin port.

use super::{Error, Node};
use crate::admin::{self, AdminPort};
use crate::operator::Operator;
use crate::overview::ClusterView;
use gateway::secret_keys::SecretKeys;

impl Node {
    /// Opens the admin port unless it is off, and begins to answer `keepstone trace`, `keepstone console` and the audit lines of commands.
    /// It needs no quorum. Fails if a configured address is taken. Call it at most once.
    pub async fn serve_admin(&mut self, settings: admin::Settings) -> Result<AdminPort, Error> {
        let (founded, secrets) = (self.follower.founding.clone(), self.admissions.secrets.subscribe());
        let view = ClusterView {
            map: self.map_note().map_or_else(|| founded.map.clone(), |note| note.map.in_service()),
            partitions: founded.partitions.clone(),
            rpc: self.rpc.clone(),
            placement: self.clients.0.clone(),
            groups: self.host.client(),
        };
        let secret_keys = SecretKeys::new(&secrets.borrow().store, founded.map.cluster);
        let started = admin::start(settings, Operator::of_node(view, founded, secret_keys), &self.rpc, self.ready.clone(), secrets).await;
        let (port, task) = started.map_err(|(address, error)| Error::Listen { address, reason: error.to_string() })?;
        self.tasks.push(task);
        Ok(port)
    }
}
