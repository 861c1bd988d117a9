//! Stand-ins return to their class, classes get drives of their own, and emptied volumes go. The slot files are the evidence.

mod slow {
    use crate::machines::roomy_folder;
    use crate::small_clusters::{put_with_retries, three_machines, until_it_says};
    use crate::three_zones::Zones;
    use jepsen_like::s3::Content;
    use runtime::process::block_on;
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::PathBuf;
    use std::time::{Duration, Instant};

    const SETTINGS: &str = "scheme = 'replicas(3)'";
    const OBJECTS: u64 = 6;

    fn put_all(zones: &Zones) {
        for seed in 0..OBJECTS {
            block_on(put_with_retries(&zones.clients()[0], "small", &seed.to_string(), Content::new(seed, 300_000))).unwrap();
        }
    }

    fn read_all(zones: &Zones) {
        for seed in 0..OBJECTS {
            let client = &zones.clients()[2];
            block_on(async {
                client.get_stream("small", &seed.to_string()).await.unwrap().verify(Content::new(seed, 300_000)).await.unwrap()
            });
        }
    }

    /// The slot files on one drive of each machine that are longer than `bytes`.
    fn slot_files(zones: &Zones, drive: u16, bytes: u64) -> BTreeSet<PathBuf> {
        let entries = (1..=3).flat_map(|node| fs::read_dir(zones.drive(node, drive).join("slots"))).flatten().flatten();
        let paths = entries.filter(|entry| entry.metadata().is_ok_and(|file| file.len() > bytes)).map(|entry| entry.path());
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "slot")).collect()
    }

    fn until_gone(files: &BTreeSet<PathBuf>) {
        assert!(!files.is_empty());
        // The grace period of garbage and two slot counts take a minute each.
        let end = Instant::now() + Duration::from_mins(7);
        while let Some(file) = files.iter().find(|file| file.exists()) {
            assert!(Instant::now() < end, "{} stays", file.display());
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    fn run(zones: &Zones, line: &str, succeeds: bool, wanted: &str) {
        let output = zones.try_keepstone(1, &line.split(' ').collect::<Vec<_>>());
        let text = output.stderr + &output.stdout;
        eprintln!("$ {line}\n{text}");
        assert!(output.success == succeeds && text.contains(wanted));
    }

    #[test]
    fn what_was_written_without_a_machine_gets_full_parity_and_its_volumes_go() {
        let folder = roomy_folder();
        let (zones, _) = three_machines(folder.path(), 1, SETTINGS);
        until_it_says(&zones, &["class", "list"], "like STANDARD");
        // Restoring parity is no optional move.
        run(&zones, "balance pause", true, "paused");
        zones.kill(3);
        put_all(&zones);
        let stand_ins = slot_files(&zones, 1, 300_000);
        zones.start(3);
        until_gone(&stand_ins);
        until_it_says(&zones, &["status"], "each survives the loss of 2 more drives");
        // Only the machine that was off keeps its shards.
        zones.kill(1);
        zones.kill(2);
        slot_files(&zones, 1, 0).iter().filter(|file| file.starts_with(zones.drive(2, 1))).for_each(|file| fs::remove_file(file).unwrap());
        zones.start(2);
        until_it_says(&zones, &["status", "--json"], r#""partitions_silent":[]"#);
        read_all(&zones);
    }

    #[test]
    fn a_class_changes_its_scheme_and_drives_across_a_crash_and_leaves_no_file_behind() {
        let folder = roomy_folder();
        let (zones, _) = three_machines(folder.path(), 2, SETTINGS);
        until_it_says(&zones, &["class", "list"], "like STANDARD");
        put_all(&zones);
        let former = &slot_files(&zones, 1, 0) | &slot_files(&zones, 2, 0);
        run(&zones, "class set STANDARD rs(2,1)", false, "--weaken");
        run(&zones, "class set STANDARD rs(8,4)", false, "needs 12 drives");
        run(&zones, "class set STANDARD rs(2,1) --weaken --dry-run", true, "less on the drives");
        run(&zones, "drive set 65537 131073 196609 --media hdd", true, "hdd");
        run(&zones, "balance pause", true, "paused");
        run(&zones, "class set STANDARD rs(2,1) --media hdd --weaken --wait 1", false, "The work goes on");
        let status = until_it_says(&zones, &["status"], "1.7 MiB left; waiting: optional moves are paused").stdout;
        assert!(!status.contains("outages"), "{status}");
        // The crash comes before the moves resume. One that cuts a move leaves an orphan blob, which keeps its volume for a day.
        (1..=3).for_each(|node| zones.kill(node));
        (1..=3).for_each(|node| zones.start(node));
        (1..=3).for_each(|node| zones.serves(node));
        run(&zones, "balance resume", true, "on");
        run(&zones, "class set STANDARD rs(2,1) --wait 180 --json", true, r#""reencoded":true"#);
        // The old copies are still on the drives, and count no more.
        run(&zones, "class set STANDARD rs(2,1) --dry-run", true, "nothing to re-encode");
        until_it_says(&zones, &["status"], "each survives the loss of 1 more drive");
        until_gone(&former);
        assert_eq!(slot_files(&zones, 1, 0), BTreeSet::new());
        read_all(&zones);
        // This seals the volumes, and nothing reopens them.
        run(&zones, "class set GLACIER replicas(3) --wait 180", true, "on hdd drives");
        let last = slot_files(&zones, 2, 0);
        (0..OBJECTS).for_each(|seed| block_on(zones.clients()[0].delete("small", &seed.to_string())).unwrap());
        until_gone(&last);
    }
}
