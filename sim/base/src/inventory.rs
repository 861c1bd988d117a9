//! The probes, waypoints, planted bugs and shrinkable limits that the sources declare. The build script collects them.

include!(concat!(env!("OUT_DIR"), "/inventory.rs"));

/// Limits whose small values make a small cluster act as a large or old one. Runs that predict or count its work do not shrink them.
pub const SCALE_LIMITS: [&str; 12] = [
    "compaction-gain",
    "large-blob",
    "large-call",
    "large-slot",
    "large-state",
    "many-drives",
    "many-nodes",
    "many-watchers",
    "map-changes",
    "map-reply",
    "node-sample",
    "vacuum-gain",
];
/// The limit under which partitions split at 64 KiB. Limits whose names begin with it change that size. A scenario asks for them all.
pub const SPLIT_LIMIT: &str = "split-size";
/// Limits whose names begin with this leave a cache or a queue too small even for a light load. Only some runs ask for them.
pub const SCARCE_LIMIT: &str = "scarce-";

/// The names of the planted bugs. Fails if there are none, as in a build of the unedited source.
pub fn planted_bugs() -> Result<Vec<&'static str>, String> {
    let names: Vec<&str> = PLANTED.iter().map(|(name, _)| *name).collect();
    if names.is_empty() {
        return Err("this binary has no planted bugs; run the command through `cargo sim`, which builds one that has them".to_owned());
    }
    Ok(names)
}

/// Parse the name of a bug on the command line. Fails unless this binary has that bug.
pub fn planted_bug(name: &str) -> Result<String, String> {
    if !planted_bugs()?.contains(&name) {
        return Err(format!("no bug called `{name}` is planted; `cargo sim bugs --list` names them"));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stands_in_the_sources_is_here() {
        assert!(PROBES.iter().any(|(name, _)| *name == "commit-outcome-unknown"));
        assert!(LIMITS.iter().any(|(name, _)| *name == "part-bytes"));
    }
}
