//! The log of a program that has whole nodes.

pub use sim_base::log::{sum_of_repair, warnings};

/// As [`sim_base::log::start`], and `filter` may name the node's modules as earlier releases did.
pub fn start(filter: Option<&str>) -> Result<(), String> {
    sim_base::log::start(filter.map(node::log_filter::expand).as_deref())
}
