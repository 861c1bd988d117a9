//! The addresses of all simulated machines.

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
}

impl Site {
    pub(super) fn address(self, index: usize, port: u16) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 1, self as u8, index as u8 + 1)), port)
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
        }
    }
}

/// The machines that run no node. All are listed here, so that no two share an address.
#[derive(Clone, Copy)]
pub enum Outsider {
    Clients,
    Operator,
    Receiver,
    Drill,
    Caller,
    Callee,
    Proposer,
    Observer,
    Changer,
    GroupDrill,
    StoreDrill,
    CostDrill,
    StepDrill,
    FlakyDrill,
    MovesDrill,
    CacheDrill,
    CacheObserver,
    DriveDrill,
    HostDrill,
    LeaderDrill,
    RepairDrill,
    GatewayDrill,
    RowsDrill,
    Administrator,
}

impl Outsider {
    pub fn address(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 2, 0, self as u8 + 1))
    }
}
