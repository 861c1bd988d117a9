//! The addresses of the simulated machines that run no node.

use std::net::{IpAddr, Ipv4Addr};

/// The machines that run no node. All are listed here, so that no two share an address.
#[derive(Clone, Copy)]
pub enum Outsider {
    Clients,
    Operator,
    Receiver,
    Drill,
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
    PeerOperator,
    PlainStore,
    Archivist,
    Rescuer,
    Balancer,
}

impl Outsider {
    pub fn address(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 2, 0, self as u8 + 1))
    }
}
