//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::{ChildGroup, Error, GroupSpec, Host, HostDrive, HostMemory, Settings, StateMachine};
use protocol::{DriveId, GroupId};
use runtime::rpc::Rpc;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Host {
    /// [`Host::open_with_children`] with the default settings, and without children or fences.
    pub async fn open(
        rpc: Rpc,
        drives: Vec<HostDrive>,
        groups: Vec<GroupSpec>,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send + Sync + 'static,
    ) -> (Host, Vec<(DriveId, Error)>) {
        Host::open_with(Settings::default(), rpc, drives, groups, machine).await
    }

    /// [`Host::open`] with settings.
    pub async fn open_with(
        settings: Settings,
        rpc: Rpc,
        drives: Vec<HostDrive>,
        groups: Vec<GroupSpec>,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send + Sync + 'static,
    ) -> (Host, Vec<(DriveId, Error)>) {
        Host::open_fenced(settings, rpc, drives, groups, BTreeMap::new(), machine).await
    }

    /// [`Host::open_with`], with [fences](Host::raise_fences) that hold before any replica runs.
    pub async fn open_fenced(
        settings: Settings,
        rpc: Rpc,
        drives: Vec<HostDrive>,
        groups: Vec<GroupSpec>,
        fences: BTreeMap<GroupId, u64>,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send + Sync + 'static,
    ) -> (Host, Vec<(DriveId, Error)>) {
        Host::open_with_children(settings, rpc, drives, groups, Vec::new(), fences, machine).await
    }

    /// [`Host::open_with_memory`] that knows only `children` and `fences`.
    pub async fn open_with_children(
        settings: Settings,
        rpc: Rpc,
        drives: Vec<HostDrive>,
        groups: Vec<GroupSpec>,
        children: Vec<ChildGroup>,
        fences: BTreeMap<GroupId, u64>,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send + Sync + 'static,
    ) -> (Host, Vec<(DriveId, Error)>) {
        Host::open_with_memory(settings, rpc, drives, groups, HostMemory { children, fences, ..HostMemory::default() }, machine).await
    }
}
