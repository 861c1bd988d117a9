//! The simulated cluster as the world of [`jepsen_like::margin`]. Use it on the clients' machine.

use crate::cluster::Cluster;
use jepsen_like::margin::{Loss, World};
use jepsen_like::s3::Client;
use protocol::NodeId;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for an overview.
const ANSWER: Duration = Duration::from_secs(10);

pub(crate) struct SimulatedWorld(pub Arc<Cluster>);

impl World for SimulatedWorld {
    fn clients(&self) -> Vec<Client> {
        self.0.members().map(|index| self.0.client(index)).collect()
    }

    async fn is_well(&self) -> Result<(), String> {
        let overview = self.0.operator().overview(time::now() + ANSWER).await;
        // Some seeds leave clocks apart for good.
        let status: serde_json::Value = serde_json::from_str(&overview.json()).map_err(|error| error.to_string())?;
        let is_of_clock = |trouble: &serde_json::Value| trouble.as_str().is_some_and(|text| text.starts_with("the clock of"));
        if status["troubles"].as_array().is_some_and(|troubles| troubles.iter().all(is_of_clock)) {
            Ok(())
        } else {
            Err(overview.to_string())
        }
    }

    async fn may_stop(&self, nodes: &[usize]) -> Result<(), String> {
        let ids: Vec<NodeId> = nodes.iter().filter_map(|node| self.0.id(*node)).collect();
        self.0.operator().brief_overview(&ids, time::now() + ANSWER).await.ok_to_stop(&ids).map(drop).map_err(|reasons| reasons.join("; "))
    }

    async fn claims(&self) -> Result<Vec<serde_json::Value>, String> {
        let operator = self.0.operator();
        let status = operator.brief_overview(&[], time::now() + ANSWER).await.json();
        let status: serde_json::Value = serde_json::from_str(&status).map_err(|error| error.to_string())?;
        let map = operator.control().seeded_map(time::now() + ANSWER).await.map_err(|error| error.to_string())?;
        Ok(vec![status["survival"].clone(), serde_json::json!(node_health::survival::Survival::of_store(&map))])
    }

    fn strike(&self, loss: &Loss) -> Result<(), String> {
        match loss {
            Loss::Nodes(nodes) => nodes.iter().for_each(|node| self.0.machines[*node].kill_silently()),
            Loss::Drive(place) => self.0.machines[place.node].drives()[place.drive].set_gone(Some("it was pulled")),
        }
        Ok(())
    }

    fn heal(&self, loss: &Loss) -> Result<(), String> {
        match loss {
            Loss::Nodes(nodes) => nodes.iter().for_each(|node| self.0.machines[*node].restart()),
            Loss::Drive(place) => {
                let machine = &self.0.machines[place.node];
                machine.drives()[place.drive].set_gone(None);
                machine.kill();
                machine.restart();
            }
        }
        Ok(())
    }
}
