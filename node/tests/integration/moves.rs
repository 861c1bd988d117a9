//! What the root leader and the repairers do unasked after a change of the map, on three machines with one drive each.

mod slow {
    use crate::small_clusters::{put_with_retries, three_machines};
    use crate::three_zones::Zones;
    use drive::inspect::SlotView;
    use jepsen_like::s3::Content;
    use runtime::disk::{Open, open_folder};
    use runtime::process::block_on;
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::time::{Duration, Instant};

    const OBJECTS: u64 = 24;

    fn filled(folder: &Path) -> Zones {
        let (zones, _) = three_machines(folder, 1, "scheme = 'replicas(3)'");
        block_on(async {
            for seed in 0..OBJECTS {
                put_with_retries(&zones.clients()[0], "small", &seed.to_string(), Content::new(seed, 100_000)).await.unwrap();
            }
        });
        zones
    }

    fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
        let all = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        all.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
    }

    fn until(what: &str, holds: impl Fn() -> bool) {
        let end = Instant::now() + Duration::from_secs(120);
        while !holds() {
            assert!(Instant::now() < end, "never: {what}");
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    #[test]
    fn an_added_drive_gets_voters_and_slots_of_open_volumes() {
        let folder = crate::machines::roomy_folder();
        let zones = filled(folder.path());
        let added = zones.drive(1, 2);
        fs::create_dir(&added).unwrap();
        zones.keepstone(1, &["drive", "add", added.to_str().unwrap()]);
        until("slots come", || !files(&added.join("slots"), "slot").is_empty());
        until("voters come", || !files(&added.join("raft"), "manifest").is_empty());
        block_on(async {
            for seed in 0..OBJECTS {
                zones.clients()[0].get_stream("small", &seed.to_string()).await.unwrap().verify(Content::new(seed, 100_000)).await.unwrap();
            }
        });
    }

    #[test]
    fn after_a_change_of_address_other_nodes_refuse_writers_with_the_former_layouts() {
        let (folder, copies) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (zones, disk) = (filled(folder.path()), open_folder(copies.path()).unwrap());
        let is_fenced = |path: &PathBuf| {
            fs::copy(path, copies.path().join("slot")).unwrap();
            SlotView::open(&*disk.open("slot", Open::Existing).unwrap()).unwrap().is_ok_and(|slot| slot.sealed)
        };
        let slots = files(&zones.drive(1, 1).join("slots"), "slot");
        assert!(!slots.is_empty() && !slots.iter().any(is_fenced));
        // Any node that is down would keep the map from being stored.
        zones.keepstone(1, &["balance", "pause"]);
        zones.kill(3);
        let address = format!("localhost:{}", zones.rpc_port + 3);
        until("the address changes", || zones.try_keepstone(1, &["node", "set", "3", "--address", &address]).success);
        zones.start(3);
        until("the slots are fenced", || slots.iter().all(is_fenced));
    }
}
