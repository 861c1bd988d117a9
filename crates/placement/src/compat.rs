//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::{RebuildDelays, Service};
use consensus::Host;
use control::policy::stand_in::{StandInRules, StandIns};
use control::{Bootstrap, Changes};
use runtime::rpc::Rpc;
use std::sync::Arc;

impl Service {
    /// [`Service::start_configured`] on a node that holds no level.
    pub fn start_with_rules(
        rpc: Rpc,
        host: Arc<Host>,
        bootstrap: Bootstrap,
        changes: Changes,
        rebuild_after: RebuildDelays,
        stand_ins: StandInRules,
    ) -> Service {
        Service::start_configured(rpc, host, bootstrap, changes, crate::service::ServiceOptions::new(rebuild_after, stand_ins))
    }

    /// [`start_with_rules`](Self::start_with_rules) with the default stand-in schemes.
    pub fn start(rpc: Rpc, host: Arc<Host>, bootstrap: Bootstrap, changes: Changes, rebuild_after: impl Into<RebuildDelays>) -> Service {
        Service::start_with(rpc, host, bootstrap, changes, rebuild_after.into(), StandIns::default())
    }

    /// As [`start`](Self::start), with the stand-in schemes that this node allows while it leads.
    pub fn start_with(
        rpc: Rpc,
        host: Arc<Host>,
        bootstrap: Bootstrap,
        changes: Changes,
        rebuild_after: RebuildDelays,
        stand_ins: StandIns,
    ) -> Service {
        Service::start_with_rules(rpc, host, bootstrap, changes, rebuild_after, StandInRules::new(stand_ins, false))
    }
}
