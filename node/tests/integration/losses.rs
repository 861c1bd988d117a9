//! Three machines lose more than they can bear: Raft logs, the quorum of all groups, or more drives than there is parity.

mod slow {
    use crate::small_clusters::{put_with_retries, three_machines, until_it_says};
    use crate::three_zones::{Zones, said};
    use jepsen_like::s3::Content;
    use runtime::process::block_on;
    use serde_json::Value;
    use std::fs;
    use std::ops::Range;
    use std::os::unix::fs::FileExt;
    use std::time::{Duration, Instant};

    const BYTES: u64 = 20_000;

    fn put(zones: &Zones, node: usize, keys: Range<u64>) {
        let client = &zones.clients()[node - 1];
        block_on(async {
            for key in keys {
                put_with_retries(client, "small", &key.to_string(), Content::new(key, BYTES)).await.unwrap();
            }
        });
    }

    fn delete(zones: &Zones, keys: Range<u64>) {
        block_on(async {
            for key in keys {
                zones.clients()[0].delete("small", &key.to_string()).await.unwrap();
            }
        });
    }

    /// Waits until the status has `wanted` under `key`.
    fn until_status(zones: &Zones, key: &str, wanted: impl Into<Value>) {
        let (end, wanted) = (Instant::now() + Duration::from_secs(240), wanted.into());
        loop {
            let status: Value = serde_json::from_str(&zones.try_keepstone(1, &["status", "--json"]).stdout).unwrap();
            if status[key] == wanted {
                return;
            }
            assert!(Instant::now() < end, "{key} is {}, not {wanted}: {}", status[key], status["troubles"]);
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    #[test]
    fn replicas_whose_log_is_damaged_or_lost_are_replaced_on_their_own_drive() {
        let folder = tempfile::tempdir().unwrap();
        let (zones, _) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'");
        put(&zones, 1, 0..4);
        until_status(&zones, "level", control::level::LEVEL);
        let raft = zones.drive(3, 1).join("raft");
        // The second loss is of replicas that the bootstrap record does not name.
        for is_removed in [false, true] {
            zones.kill(3);
            for file in fs::read_dir(&raft).unwrap().map(Result::unwrap) {
                if is_removed {
                    fs::remove_file(file.path()).unwrap();
                } else if file.file_name().to_string_lossy().starts_with("log-") {
                    fs::File::options().write(true).open(file.path()).unwrap().write_all_at(&vec![0x55; 64 << 10], 0).unwrap();
                }
            }
            zones.start(3);
            if is_removed {
                until_it_says(&zones, &["metadata-group", "status"], "OUT OF SERVICE");
            }
            zones.serves(3);
            until_status(&zones, "well", true);
        }
        zones.kill(3);
        zones.start(3);
        until_status(&zones, "well", true);
        assert!(!zones.keepstone(1, &["status", "--json"]).stdout.contains("has to be replaced"));
        zones.kill(2);
        put(&zones, 3, 4..12);
        assert_eq!(block_on(zones.clients()[2].list_all("small", "", 100)).unwrap().len(), 12);
    }

    #[test]
    fn after_a_recovery_new_data_is_collected_at_once_and_older_data_when_it_is_confirmed() {
        let folder = tempfile::tempdir().unwrap();
        let (zones, _) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'");
        put(&zones, 1, 0..8);
        until_status(&zones, "level", control::level::LEVEL);
        until_it_says(&zones, &["node", "ok-to-stop", "1"], "stored as");
        // The survivor misses five objects, and their volumes.
        zones.kill(1);
        put(&zones, 2, 10..15);
        (2..=3).for_each(|node| zones.kill(node));
        (2..=3).for_each(|node| fs::remove_dir_all(zones.drive(node, 1).join("raft")).unwrap());
        zones.start(2);
        until_it_says(&zones, &["status"], ", zone z2) has lost its Raft log");
        zones.kill(2);
        for group in ["0", "1", "2", "3", "4"] {
            let drive = zones.drive(1, 1);
            let recover = ["metadata-group", "recover", "--group", group, "--apply", drive.to_str().unwrap()];
            let refusal = said(&recover).stderr;
            assert!(said(&[&recover[..], &["--lost", refusal.rsplit_once("--lost ").unwrap().1.trim()]].concat()).success);
        }
        (1..=2).for_each(|node| zones.start(node));
        until_it_says(&zones, &["status"], "the recovery of 5 metadata groups is not confirmed");
        until_it_says(&zones, &["metadata-group", "status"], "no drive is free");
        let refused = zones.try_keepstone(1, &["metadata-group", "confirm", "--apply"]);
        assert!(!refused.success && refused.stderr.contains("drive 196608 could not be checked"), "{refused:?}");
        zones.start(3);
        zones.keepstone(1, &["policy", "confirm", "--apply"]);
        until_status(&zones, "groups_short_of_voters", 0);

        put(&zones, 1, 20..36);
        delete(&zones, 0..6);
        delete(&zones, 20..36);
        until_status(&zones, "deleted_bytes", 6 * BYTES);
        let review = zones.group(1, &["confirm"]);
        let orphans: u64 = review.split_once("small: ").expect(&review).1.split(' ').next().unwrap().parse().unwrap();
        assert!(orphans >= 5 && review.contains("6 deleted, overwritten or re-encoded objects"), "{review}");
        assert!(zones.try_keepstone(1, &["lost-objects", "list"]).stdout.contains("NOT CHECKED: what group 1 forgot"));
        zones.group(1, &["confirm", "--apply"]);
        until_status(&zones, "deleted_bytes", 0);
        until_status(&zones, "well", true);
        zones.keepstone(1, &["lost-objects", "list"]);
        block_on(async { zones.clients()[1].get_stream("small", "7").await.unwrap().verify(Content::new(7, BYTES)).await.unwrap() });
    }

    #[test]
    fn all_lost_objects_are_listed_at_once_and_the_store_is_well_when_they_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let (zones, _) = three_machines(folder.path(), 2, "scheme = 'rs(5,1)'\nbest_effort = true");
        until_status(&zones, "well", true);
        put(&zones, 1, 0..30);
        let listed = |state: &str| {
            let output = zones.try_keepstone(1, &["lost-objects", "list", "--json"]);
            let lines = output.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            (
                output.success,
                lines.filter(|line| line["state"] == state && line["bucket"] == "small" && line["version_id"] == "null").count(),
            )
        };
        assert_eq!(listed("lost"), (true, 0));
        zones.kill(3);
        assert_eq!(listed("away"), (false, 30));
        (1..=2).for_each(|drive| fs::remove_dir_all(zones.drive(3, drive)).unwrap());
        assert!(zones.try_keepstone(3, &["bootstrap"]).stderr.contains("keepstone drive replace FOLDER"));
        let waiting = zones.try_keepstone(1, &["metadata-group", "replace", "--drive", "196608", "--wait", "15"]);
        assert!(waiting.stdout.contains("waiting: no drive is free"), "{waiting:?}");
        let replacing = [1, 2].map(|drive| {
            let drive = zones.drive(3, drive);
            fs::create_dir_all(&drive).unwrap();
            let mut command = crate::server::keepstone();
            command
                .args(["drive", "replace", "--wait", "400"])
                .arg(&drive)
                .stdout(std::process::Stdio::null())
                .stderr(std::process::Stdio::null());
            let mut child = crate::process::Process::start(&mut command);
            while fs::read_dir(&drive).unwrap().all(|entry| entry.unwrap().file_name() == "lock") && !child.has_ended() {
                std::thread::sleep(Duration::from_millis(100));
            }
            child
        });
        std::thread::sleep(Duration::from_secs(1));
        zones.start(3);
        zones.serves(3);
        assert_eq!(listed("lost"), (false, 30));
        until_status(&zones, "objects_lost", 30);
        let error = block_on(zones.clients()[0].get("small", "0")).unwrap_err();
        assert!(error.status() == Some(500) && !error.to_string().contains("Bring back"), "{error}");
        let status = zones.try_keepstone(1, &["status"]).stdout;
        assert!(status.contains("still to be rebuilt"), "volumes that objects need keep their layout: {status}");
        delete(&zones, 0..30);
        // Deleted data waits for a copy that is a minute younger. A busy machine would put that one off for many minutes.
        std::thread::sleep(Duration::from_secs(80));
        crate::watched::until(|| zones.try_keepstone(1, &["backup", "copy"]), |said| said.success);
        until_status(&zones, "well", true);
        until_status(&zones, "deleted_bytes", 0);
        replacing.into_iter().for_each(|mut child| assert!(child.wait().success()));
    }
}
