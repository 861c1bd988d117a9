//! The addresses of all simulated nodes.

use node_local::secrets::Secrets;
use runtime::rpc::Secret;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The clusters of one simulation. Each has names and addresses of its own.
#[derive(Clone, Copy)]
pub enum Site {
    Run,
    Drill,
    CostDrill,
    StepDrill,
    FlakyDrill,
    MovesDrill,
    CacheDrill,
    GatewayDrill,
    /// Runs beside another one, so it also has its own cluster id, secret and keys.
    Peer,
}

impl Site {
    pub(super) fn address(self, index: usize, port: u16) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 1, self as u8, index as u8 + 1)), port)
    }

    pub(super) fn cluster_id(self) -> &'static str {
        if matches!(self, Site::Peer) { "fee2fee2fee2fee2fee2fee2fee2fee2" } else { "5eed5eed5eed5eed5eed5eed5eed5eed" }
    }

    pub fn secrets(self) -> Secrets {
        let secret =
            if matches!(self, Site::Peer) { "the secret of the simulated peer cluster" } else { "the secret of a simulated cluster" };
        Secrets::undivided(Secret(secret.as_bytes().into()))
    }

    /// The access key and the secret key in its nodes' configuration.
    pub fn keys(self) -> (&'static str, &'static str) {
        if matches!(self, Site::Peer) { ("SIMULATEDPEER", "simulated-peer-secret") } else { ("SIMULATED", "simulated-secret") }
    }

    /// What the names of its machines begin with.
    pub(super) fn machines(self) -> &'static str {
        match self {
            Site::Run => "node",
            Site::Drill => "store-drill-node",
            Site::CostDrill => "cost-drill-node",
            Site::StepDrill => "step-drill-node",
            Site::FlakyDrill => "flaky-drill-node",
            Site::MovesDrill => "moves-drill-node",
            Site::CacheDrill => "cache-drill-node",
            Site::GatewayDrill => "gateway-drill-node",
            Site::Peer => "peer-node",
        }
    }
}
