#![doc = include_str!("../README.md")]

pub mod calm;
pub mod check;
pub mod deadline;
pub mod history;
pub mod margin;
pub mod plan;
pub mod protection;
pub mod report;
pub mod s3;
pub mod scenario;
pub mod swarm;
pub mod tenants;
pub mod timeline;
pub mod violation;
pub mod workload;
