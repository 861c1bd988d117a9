//! Former replicas of restored groups come back: after an interrupted restore, and as a majority that has missed one.

mod slow {
    use crate::machines::{eventually, roomy_folder};
    use crate::small_clusters::{put_with_retries, three_machines};
    use crate::takeover::{operator, read_secret};
    use crate::three_zones::Zones;
    use futures::future::{AbortHandle, Abortable};
    use jepsen_like::s3::Content;
    use node_backup::{Backup, Store};
    use node_recovery::restore::RestoreRequest;
    use runtime::process::block_on;
    use std::fs;
    use std::path::Path;

    fn content() -> Content {
        Content::new(1, 20_000)
    }

    /// Repeats a command until it prints `wanted`, whatever its exit code.
    fn until(zones: &Zones, arguments: &[&str], wanted: &str) {
        eventually(|| {
            let output = zones.try_keepstone(1, arguments);
            output.stdout.contains(wanted).ok_or_else(|| format!("{output:?}"))
        });
    }

    fn succeeds(zones: &Zones, arguments: &[&str]) {
        eventually(|| {
            Some(zones.try_keepstone(1, arguments)).filter(|output| !output.success).map_or(Ok(()), |output| Err(format!("{output:?}")))
        });
    }

    fn put(zones: &Zones, node: u16, bucket: &str, key: &str) -> Result<(), String> {
        block_on(put_with_retries(&zones.clients()[usize::from(node) - 1], bucket, key, content())).map_err(|error| error.to_string())
    }

    fn reads(zones: &Zones, bucket: &str, key: &str) {
        let read = || block_on(async { zones.clients()[0].get_stream(bucket, key).await?.verify(content()).await });
        eventually(|| read().map(drop).map_err(|error| format!("{bucket}/{key}: {error}")));
    }

    fn cluster(folder: &Path) -> Zones {
        let (zones, _) = three_machines(folder, 1, "scheme = 'replicas(3)'\npartitions = 2");
        eventually(|| put(&zones, 1, "small", "before"));
        for note in ["map".to_owned(), format!("level-{}", control::level::LEVEL)] {
            eventually(|| (1..=3).all(|node| zones.drive(node, 1).join(&note).exists()).ok_or_else(|| note.clone()));
        }
        zones
    }

    /// Restores until `last` is reported, and kills all nodes right then. Returns the node that the root group was to start on.
    fn restore_until(zones: &Zones, backups: &Path, last: &str) -> u16 {
        let (secret, mut host) = (zones.data.join("secret"), 0);
        eventually(|| {
            block_on(async {
                let store = Store::folder(runtime::disk::open_folder(backups).unwrap());
                let backup = Backup::open(&store, None, &read_secret(&secret).0).await.unwrap();
                let (operator, (handle, registration)) = (operator(&zones.drive(1, 1), &secret, &secret), AbortHandle::new_pair());
                let report = |line: &str| {
                    if let Some((_, rest)) = line.split_once(" of node ").filter(|_| line.starts_with("group 0 has no quorum")) {
                        host = rest[..1].parse().unwrap();
                    }
                    if line.starts_with(last) {
                        (1..=3).for_each(|node| zones.kill(node));
                        handle.abort();
                    }
                };
                let request = RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
                Abortable::new(operator.restore(request, report), registration).await.map_or(Ok(()), |ended| Err(format!("{ended:?}")))
            })
        });
        host
    }

    /// The two nodes without the restored root group get their former folders back, and start alone.
    fn loses_no_write_if_interrupted_after(last: &str) {
        let folder = tempfile::tempdir().unwrap();
        let (zones, backups) = (cluster(folder.path()), folder.path().join("backups"));
        succeeds(&zones, &["backup", "create", backups.to_str().unwrap()]);
        let rename = |node, from: &str, to: &str| fs::rename(zones.drive(node, 1).join(from), zones.drive(node, 1).join(to)).unwrap();
        (1..=3).for_each(|node| zones.kill(node));
        (1..=3).for_each(|node| rename(node, "raft", "former"));
        (1..=3).for_each(|node| zones.start(node));
        let host = restore_until(&zones, &backups, last);

        let others: Vec<u16> = (1..=3).filter(|node| *node != host).collect();
        for node in &others {
            rename(*node, "raft", "newer");
            rename(*node, "former", "raft");
            zones.start(*node);
        }
        let is_fenced =
            |node: &u16| fs::read_to_string(zones.data.join(format!("node-{node}.log"))).unwrap().contains("from before a restore");
        let mut is_acknowledged = false;
        eventually(|| {
            if others.iter().all(is_fenced) {
                return Ok(());
            }
            let _ = block_on(zones.clients()[usize::from(others[0]) - 1].create_bucket("meanwhile"));
            put(&zones, others[0], "meanwhile", "key").map(|()| is_acknowledged = true)
        });
        assert_eq!(is_acknowledged, last.ends_with("is loaded"), "former replicas serve until the root group is fenced");

        zones.start(host);
        succeeds(&zones, &["metadata-group", "restore", "--apply", "--backup", backups.to_str().unwrap()]);
        reads(&zones, "small", "before");
        if is_acknowledged {
            reads(&zones, "meanwhile", "key");
        }
        eventually(|| put(&zones, host, "small", "after"));
        assert!(!zones.try_keepstone(1, &["status"]).stdout.contains("missed the restore"));
    }

    #[test]
    fn no_write_is_lost_if_a_restore_is_interrupted_before_the_root_group_starts() {
        ["group 2 is loaded", "group 0 is fenced"].into_iter().for_each(loses_no_write_if_interrupted_after);
    }

    #[test]
    fn no_write_is_lost_if_a_restore_is_interrupted_after_the_root_group_has_started() {
        ["group 0 is restored", "group 1 is fenced", "group 1 is restored"].into_iter().for_each(loses_no_write_if_interrupted_after);
    }

    #[test]
    fn a_second_majority_stops_before_an_informed_node_listens_and_is_reported_until_it_is_confirmed() {
        let folder = roomy_folder();
        let zones = cluster(folder.path());
        (2..=3).for_each(|node| zones.kill(node));
        succeeds(&zones, &["metadata-group", "restore", "--allow-absent=most", "--apply"]);
        zones.kill(1);
        (2..=3).for_each(|node| zones.start(node));
        eventually(|| put(&zones, 2, "small", "split"));

        zones.start(1);
        eventually(|| std::net::TcpStream::connect(("127.0.0.1", zones.rpc_port + 1)).map(drop).map_err(|error| error.to_string()));
        assert!((2..=3).all(|node| zones.drive(node, 1).join("fences").exists()));
        let is_acknowledged = put(&zones, 2, "small", "late").is_ok();

        for node in 2..=3 {
            until(&zones, &["status"], &format!("node {node} missed the restore"));
            until(&zones, &["lost-objects", "list"], &format!("NOT CHECKED: node {node} missed the restore"));
        }
        until(&zones, &["metadata-group", "confirm"], "missed the restore");
        succeeds(&zones, &["policy", "confirm", "--apply"]);
        succeeds(&zones, &["metadata-group", "confirm", "--apply"]);
        if is_acknowledged {
            reads(&zones, "small", "late");
        }
        // The node finds its former replicas again, and must not report them anew.
        zones.kill(3);
        // Its only copy: it takes those of its peers.
        fs::write(zones.drive(3, 1).join("fences"), "rotten").unwrap();
        zones.start(3);
        until(&zones, &["status"], "all is well");
        zones.keepstone(1, &["lost-objects", "list"]);
    }
}
