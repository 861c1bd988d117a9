//! The memory limit that control groups of version 1 or 2 put on this process: see cgroups(7).

use super::mounts::{self, Mount};
use std::fs;
use std::path::{Component, Path};

/// Version 1 shows the lack of a limit as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// The lowest limit of the process's group and of those above it, on a machine whose files lie below `root`.
pub(super) fn memory_limit_bytes(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let of_mount = |mount: &Mount| {
        // A container sees only a part of the hierarchy.
        let group = group_in(&groups, mount)?.strip_prefix(&mount.root).ok()?;
        let top = root.join(mount.point.strip_prefix("/").ok()?);
        group.ancestors().filter_map(|group| limit_of(&top.join(group))).min()
    };
    mounts::read(root).iter().filter_map(of_mount).min()
}

/// The group that limits the process's memory, if `mount` is of that version.
fn group_in<'a>(groups: &'a str, mount: &Mount) -> Option<&'a Path> {
    let controller = match mount.kind.as_str() {
        "cgroup" => "memory",
        "cgroup2" => "",
        _ => return None,
    };
    let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, group) = lines.find(|(controllers, _)| controllers.split(',').any(|one| one == controller))?;
    // A group outside the process's namespace is not visible.
    Some(Path::new(group)).filter(|group| !group.components().any(|part| part == Component::ParentDir))
}

fn limit_of(group: &Path) -> Option<u64> {
    let [max, high, own, statistics] = ["memory.max", "memory.high", "memory.limit_in_bytes", "memory.stat"]
        .map(|name| fs::read_to_string(group.join(name)).unwrap_or_default());
    let inherited = statistics.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")).unwrap_or_default();
    [max.as_str(), &high, &own, inherited].iter().filter_map(|text| text.trim().parse().ok()).filter(|bytes| *bytes < UNLIMITED_BYTES).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hierarchy is mounted from the group `top` on.
    fn limit(kind: &str, top: &str, groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let (root, mount) = (tempfile::tempdir().unwrap(), format!("40 36 0:36 {top} /g rw - {kind} {kind} rw\n"));
        for (name, text) in [files, &[("proc/self/cgroup", groups), ("proc/self/mountinfo", &mount)]].concat() {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_limit_bytes(root.path())
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_nested_groups() {
        let files = [("g/memory.max", "900\n"), ("g/a/memory.max", "700\n"), ("g/a/b:c/memory.max", "max\n"), ("g/d/memory.high", "5\n")];
        let limits = ["0::/", "0::/a/b:c", "4:memory:/a\n0::/d", "0::/../x", ""].map(|groups| limit("cgroup2", "/", groups, &files));
        assert_eq!(limits, [Some(900), Some(700), Some(5), None, None]);
    }

    #[test]
    fn version_1_also_shows_the_limit_of_a_group_above_the_container() {
        let of = |files: &[(&str, &str)]| limit("cgroup", "/pod/box", "5:pids:/other\n4:cpu,memory:/pod/box/job\n0::/\n", files);
        let unlimited = ("g/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(of(&[unlimited]), None);
        assert_eq!(of(&[unlimited, ("g/job/memory.limit_in_bytes", "300\n")]), Some(300));
        assert_eq!(of(&[unlimited, ("g/memory.stat", "cache 1\nhierarchical_memory_limit 200\n")]), Some(200));
    }
}
