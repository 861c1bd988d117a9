//! [`RequestRules`]: the settings of the cluster, in the forms in which a request needs them.
//!
//! The settings can change while a request runs. If the gate read a host name under the old domains and s3s under the new ones, they would
//! see different buckets. So a request takes one snapshot when its head arrives, and all its steps use that.

use std::sync::Arc;

use control::settings::Behaviour;
use s3s::service::S3Service;

use super::dispatch::Dispatch;
use crate::gate::Gate;
use crate::website::port::SiteDomains;

/// All requests share one until the settings change.
pub(super) struct RequestRules {
    pub behaviour: Arc<Behaviour>,
    pub gate: Gate,
    /// It reads host names and signatures as `gate` does.
    pub service: S3Service,
    pub sites: SiteDomains,
}

impl RequestRules {
    pub(super) fn new(behaviour: Arc<Behaviour>, gate: Gate, dispatch: &Dispatch) -> Arc<RequestRules> {
        let service = dispatch.service(&gate);
        let sites = SiteDomains::new(&behaviour.website_domains);
        Arc::new(RequestRules { behaviour, gate, service, sites })
    }
}
