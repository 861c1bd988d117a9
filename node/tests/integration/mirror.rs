//! One machine with two drives, of which each holds all metadata.

use crate::admin::port::Port;
use crate::machines::{Machines, eventually};
use jepsen_like::s3::Content;
use runtime::process::block_on;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;

const FAILOVER: &str = "keepstone drive failover";

struct Mirror {
    machines: Machines,
    objects: Vec<(String, Content)>,
}

impl Mirror {
    /// A store that waits for the operator.
    fn on(folders: &str) -> (Mirror, String) {
        Mirror::with("auto_failover = false", folders)
    }

    /// A store on `folders`, with objects in all partitions, and with `keys` in its node file.
    fn with(keys: &str, folders: &str) -> (Mirror, String) {
        let mut machines = Machines::new();
        let printed = machines.run("a1", &format!("keepstone init --address a1.example.com:7100 {folders}"));
        let file = machines.path("a1", "etc/keepstone/node.toml");
        fs::write(&file, format!("{keys}\n{}", fs::read_to_string(&file).unwrap())).unwrap();
        machines.serve("a1", "keepstone node");
        eventually(|| block_on(machines.client("a1").create_bucket("mirror")).map_err(|error| error.to_string()));
        let mut mirror = Mirror { machines, objects: Vec::new() };
        mirror.put(100);
        (mirror, printed)
    }

    fn put(&mut self, bytes: u64) {
        let client = self.machines.client("a1");
        for number in self.objects.len()..self.objects.len() + 12 {
            let (key, content) = (number.to_string(), Content::new(number as u64, bytes));
            eventually(|| block_on(client.put("mirror", &key, content)).map(drop).map_err(|error| error.to_string()));
            self.objects.push((key, content));
        }
    }

    fn reads_all(&self) {
        let client = self.machines.client("a1");
        for (key, content) in &self.objects {
            eventually(|| match block_on(client.get("mirror", key)) {
                Err(error) if error.status() != Some(404) => Err(error.to_string()),
                found => found.map(|(_, bytes)| assert!(bytes == content.bytes(), "{key}")).map_err(|error| panic!("{key}: {error}")),
            });
        }
    }

    fn until_well(&self) {
        self.machines.until("a1", "keepstone status", "all is well");
    }

    fn until_status_fails_with(&self, wanted: &str) {
        eventually(|| match self.machines.attempt("a1", "keepstone status") {
            Err(text) if text.contains(wanted) => Ok(()),
            Ok(text) | Err(text) => Err(text),
        });
    }

    /// Leaves an empty mount point.
    fn unplug(&self, disk: u8) {
        let folder = self.machines.path("a1", &format!("disks/{disk}"));
        fs::rename(&folder, folder.with_extension("away")).unwrap();
        fs::create_dir(folder).unwrap();
    }

    fn plug(&self, disk: u8) {
        let folder = self.machines.path("a1", &format!("disks/{disk}"));
        fs::remove_dir_all(&folder).unwrap();
        fs::rename(folder.with_extension("away"), folder).unwrap();
    }

    /// Overwrites some bytes of the disk's copy of an object.
    fn spoil(&self, disk: u8, content: Content) {
        let piece = &content.bytes()[1000..1032];
        for slot in fs::read_dir(self.machines.path("a1", &format!("disks/{disk}/slots"))).unwrap().map(|slot| slot.unwrap().path()) {
            if let Some(at) = fs::read(&slot).unwrap().windows(piece.len()).position(|found| found == piece) {
                fs::OpenOptions::new().write(true).open(slot).unwrap().write_all_at(&[0; 32], at as u64).unwrap();
            }
        }
    }

    fn restart(&mut self, meanwhile: impl FnOnce(&Mirror)) {
        self.machines.stop("a1", "KILL");
        meanwhile(self);
        self.machines.start("a1", "keepstone node");
        self.machines.logs("a1", "waiting for a quorum");
    }

    /// Damages every kind of note in `folder`. Those that only some stores have are made up.
    fn rot_notes(&self, folder: &str, made_up: &[&str]) {
        let folder = self.machines.path("a1", folder);
        let found = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        let notes: BTreeSet<_> = found.chain(made_up.iter().map(|name| folder.join(name))).collect();
        for note in notes.iter().filter(|path| !path.ends_with("superblock-a") && !path.ends_with("superblock-b")) {
            let mut content = fs::read(note).unwrap_or_default();
            let last = content.pop().unwrap_or(0);
            content.push(!last);
            fs::write(note, content).unwrap();
        }
    }

    fn fail_over(&mut self) {
        self.machines.logs("a1", "out of service, so the store has stopped");
        let printed = self.machines.run("a1", FAILOVER);
        assert!(printed.contains("no metadata was lost"), "{printed}");
        self.reads_all();
    }
}

mod slow {
    use super::*;

    fn assert_two_voters(machines: &Machines, store_flag: &str) {
        let printed = machines.run("a1", &format!("keepstone metadata-group status --json {store_flag}"));
        let status: serde_json::Value = serde_json::from_str(printed.lines().next().unwrap()).unwrap();
        let groups = status["groups"].as_array().unwrap();
        assert!(groups.len() > 1 && groups.iter().all(|group| group["voters"].as_array().unwrap().len() >= 2), "{printed}");
    }

    #[test]
    fn a_new_node_on_two_drives_answers_a_client_only_when_both_hold_all_metadata() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --address a1.example.com:7100 /disks/1 /disks/2");
        machines.start("a1", "keepstone node");
        eventually(|| block_on(machines.client("a1").create_bucket("mirror")).map_err(|error| error.to_string()));
        assert_two_voters(&machines, "--config /etc/keepstone/node.toml");
    }

    #[test]
    fn after_an_early_join_neither_node_answers_a_client_before_two_drives_hold_all_metadata() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --zone a --address a1.example.com:7100 /disks/1 /disks/2");
        machines.start("a1", "keepstone node");
        machines.until("a1", "keepstone node invite > invitation", "Keep this secret");
        machines.start("b1", "keepstone node join --token-file invitation --zone b --address b1.example.com:7100 /disks/1 /disks/2");
        machines.logs("b1", "waiting for a quorum");
        // Both are asked at once, because a node that holds its client back would hide one that answers early.
        std::thread::scope(|scope| {
            for machine in ["a1", "b1"] {
                let machines = &machines;
                scope.spawn(move || {
                    let bucket = format!("mirror-{machine}");
                    eventually(|| block_on(machines.client(machine).create_bucket(&bucket)).map_err(|error| error.to_string()));
                    assert_two_voters(machines, "--config /etc/keepstone/node.toml");
                });
            }
        });
    }

    #[test]
    fn a_new_node_on_two_drives_answers_the_console_only_when_both_hold_all_metadata() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --admin 0 --address a1.example.com:7100 /disks/1 /disks/2");
        machines.start("a1", "keepstone node");
        machines.until("a1", "keepstone console", "#token=");
        assert_eq!(Port::of(&machines.run("a1", "keepstone console")).status("PUT /s3/mirror"), 200);
        assert_two_voters(&machines, "--config /etc/keepstone/node.toml");
    }

    #[test]
    fn a_new_store_on_two_drives_serves_only_when_both_hold_all_metadata() {
        let up = "keepstone up --folders 2 --admin 0 --data /data";
        for signal in [None, Some("KILL"), Some("TERM")] {
            let mut machines = Machines::new();
            if let Some(signal) = signal {
                machines.start("a1", up);
                machines.logs("a1", "waiting until both drives hold the metadata");
                machines.stop("a1", signal);
            }
            machines.serve("a1", up);
            assert_two_voters(&machines, "--data /data");

            machines.stop("a1", "TERM");
            machines.serve("a1", up);
            assert!(!fs::read_to_string(machines.path("a1", "log")).unwrap().contains("waiting until both drives"));
        }
    }

    #[test]
    fn one_command_serves_everything_after_either_drive_dies_and_a_new_drive_restores_the_mirror() {
        let (mut mirror, printed) = Mirror::on("/disks/1 /disks/2");
        assert!(printed.contains(FAILOVER) && printed.contains("`single_copy_writes = true`"), "{printed}");
        mirror.until_well();
        assert!(mirror.machines.run("a1", FAILOVER).contains("nothing to do"));
        for disk in [1, 2] {
            mirror.put(50_000);
            if disk == 1 {
                mirror.restart(|mirror| mirror.unplug(disk));
                mirror.machines.logs("a1", "If S3 does not start in two minutes, run `keepstone drive failover`");
            } else {
                mirror.unplug(disk);
                mirror.until_status_fails_with("has stopped: bring that drive back");
            }
            mirror.fail_over();
            mirror.put(100);
            mirror.machines.run("a1", &format!("keepstone drive replace --wait 170 /disks/{disk}"));
            let groups = mirror.machines.run("a1", "keepstone metadata-group status");
            assert!(!groups.contains("TOO FEW"), "the rebuild is complete, but: {groups}");
            mirror.until_well();
        }
        mirror.reads_all();
    }

    #[test]
    fn reads_resume_without_a_command_and_writes_with_a_new_drive() {
        let (mut mirror, _) = Mirror::with("", "/disks/1 /disks/2");
        mirror.put(50_000);
        mirror.until_well();
        mirror.unplug(1);
        mirror.machines.logs("a1", "the store serves only reads");
        mirror.restart(|_| {});
        mirror.reads_all();
        mirror.until_status_fails_with("the store serves only reads");
        let refusal = block_on(mirror.machines.client("a1").delete("mirror", "0")).unwrap_err();
        assert!(refusal.status() == Some(503) && refusal.to_string().contains("only reads"), "{refusal}");
        assert!(refusal.to_string().contains("--single-copy-writes"), "{refusal}");
        mirror.machines.refuses("a1", "keepstone account create other", "only reads");
        mirror.machines.run("a1", "keepstone drive replace --wait 170 /disks/1");
        mirror.put(50_000);
        mirror.until_well();
        mirror.reads_all();
    }

    #[test]
    fn single_copies_are_taken_on_request_and_are_mirrored_once_the_status_is_well() {
        let (mut mirror, _) = Mirror::with("auto_failover = false\nsingle_copy_writes = true", "/disks/1 /disks/2");
        mirror.until_well();
        mirror.unplug(1);
        mirror.fail_over();
        mirror.put(50_000);
        mirror.restart(|mirror| mirror.plug(1));
        mirror.until_well();
        mirror.restart(|mirror| mirror.unplug(2));
        mirror.fail_over();
    }

    #[test]
    fn with_the_commands_of_the_manual_either_of_two_machines_may_fail() {
        let mut machines = Machines::new();
        let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operating/two-sites.md")).unwrap();
        for (machine, lines) in crate::machines::documented_blocks(&page).take(4) {
            for line in lines.lines() {
                if line == "keepstone node" || line.starts_with("keepstone node join") {
                    machines.serve(machine, line);
                } else {
                    machines.run(machine, line);
                }
            }
        }
        eventually(|| block_on(machines.client("a1").create_bucket("mirror")).map_err(|error| error.to_string()));
        let content = Content::new(1, 50_000);
        for (lost, left, written) in [("a1", "b1", &["b1"][..]), ("b1", "a1", &["b1", "a1"])] {
            machines.until(left, "keepstone status", "all is well");
            machines.stop(lost, "KILL");
            let client = machines.client(left);
            eventually(|| block_on(client.put("mirror", left, content)).map(drop).map_err(|error| error.to_string()));
            for key in written {
                let read = || block_on(client.get("mirror", key)).map_err(|error| error.to_string());
                eventually(|| read().map(|(_, bytes)| assert!(bytes == content.bytes())));
            }
            machines.serve(lost, "keepstone node");
        }
        assert_eq!(fs::read_dir(machines.path("c1", "disks/1/slots")).map_or(0, Iterator::count), 0);
    }

    #[test]
    fn both_drives_are_rebuilt_in_turn_although_an_object_is_lost() {
        let (mut mirror, _) = Mirror::on("/disks/1 /disks/2");
        mirror.put(50_000);
        mirror.until_well();
        let (key, content) = mirror.objects.remove(12);
        mirror.machines.stop("a1", "TERM");
        mirror.spoil(2, content);
        mirror.unplug(1);
        mirror.machines.start("a1", "keepstone node");
        mirror.fail_over();
        mirror.machines.refuses("a1", "keepstone drive replace --wait 170 /disks/1", "objects that cannot be read");
        // The new slot learns that it lacks a shard, so its list no longer counts as complete.
        assert!(mirror.machines.attempt("a1", "keepstone scrub").is_err());
        mirror.unplug(2);
        mirror.until_status_fails_with("has stopped: bring that drive back");
        mirror.fail_over();
        mirror.machines.refuses("a1", "keepstone drive replace --wait 170 /disks/2", "objects that cannot be read");
        mirror.until_status_fails_with(&format!("mirror/{key}"));
        eventually(|| block_on(mirror.machines.client("a1").delete("mirror", &key)).map_err(|error| error.to_string()));
        mirror.until_well();
        mirror.reads_all();
    }

    #[test]
    fn a_withdrawn_replacement_leaves_the_disk_empty_and_can_be_repeated() {
        let (mirror, _) = Mirror::on("/disks/1 /disks/2");
        mirror.until_well();
        mirror.unplug(2);
        mirror.until_status_fails_with("has stopped: bring that drive back");
        mirror.machines.refuses("a1", "keepstone drive replace --wait 2 /disks/2", "so it was withdrawn");
        // The node has read the request, and still waits for the root group.
        mirror.machines.run("a1", FAILOVER);
        std::thread::sleep(std::time::Duration::from_secs(3));
        mirror.machines.run("a1", "keepstone drive replace --wait 170 /disks/2");
        mirror.until_well();
        mirror.reads_all();
    }

    #[test]
    fn a_drive_that_was_left_behind_never_overrides_the_newer_one() {
        let (mut mirror, _) = Mirror::on("/disks/1 /disks/2");
        mirror.until_well();
        mirror.restart(|mirror| mirror.unplug(2));
        mirror.fail_over();
        mirror.put(100);

        mirror.restart(|mirror| {
            mirror.plug(2);
            mirror.unplug(1);
        });
        mirror.machines.logs("a1", "the metadata here is outdated");
        mirror.machines.refuses("a1", &format!("{FAILOVER} --unchecked"), "was left behind");
        assert!(mirror.machines.run("a1", "keepstone metadata-group restore --allow-absent").contains("predates its restore"));
        // A state folder without its notes does not vouch for the drive. The last start has copied its fences there.
        mirror.restart(|mirror| {
            fs::remove_file(mirror.machines.path("a1", "disks/2/fences")).unwrap();
            let state = mirror.machines.path("a1", "etc/keepstone/node.state");
            ["recoveries", "mirror", "reached"].into_iter().for_each(|note| fs::remove_file(state.join(note)).unwrap());
        });
        mirror.machines.refuses("a1", FAILOVER, "has no record in its state folder");

        mirror.restart(|mirror| mirror.plug(1));
        mirror.until_well();
        mirror.reads_all();
        mirror.restart(|mirror| mirror.unplug(1));
        mirror.fail_over();
    }

    #[test]
    fn one_intact_copy_of_a_note_is_enough_and_fences_without_one_stop_the_node() {
        const STATE: &str = "etc/keepstone/node.state";
        let (mut mirror, _) = Mirror::on("/disks/1 /disks/2");
        mirror.until_well();
        mirror.restart(|mirror| mirror.unplug(2));
        mirror.fail_over();
        mirror.put(100);

        // Both former voters are back, and only the state folder knows their fence.
        let rare = ["partitions", "slots-removed", "scrubbed", "full-scrub", "objects-lost", "new-drive", "replaces", "left-to-rebuild"];
        mirror.restart(|mirror| {
            mirror.plug(2);
            mirror.rot_notes("disks/1", &rare);
        });
        mirror.machines.logs("a1", "from before a restore");
        mirror.reads_all();
        mirror.until_well();

        mirror.machines.stop("a1", "KILL");
        let fences = mirror.machines.path("a1", "disks/2/fences");
        let intact = fs::read(&fences).unwrap();
        mirror.rot_notes(STATE, &["join", "added-drives", "waiting"]);
        mirror.rot_notes("disks/2", &rare);
        fs::write(mirror.machines.path("a1", "disks/1/fences"), "").unwrap();
        mirror.machines.refuses("a1", "timeout 180 keepstone node", "metadata from before a restore or failover might be served");

        fs::write(fences, intact).unwrap();
        mirror.machines.serve("a1", "keepstone node");
        mirror.reads_all();
        mirror.until_well();
    }

    #[test]
    fn of_two_machines_one_goes_on_only_if_the_operator_vouches_for_it() {
        let (mut mirror, _) = Mirror::on("/disks/1");
        mirror.until_well();
        let machines = &mut mirror.machines;
        machines.run("a1", "keepstone node invite > invitation");
        machines.serve("b1", "keepstone node join --token-file invitation --zone b --address b1.example.com:7100 /disks/1");
        machines.until("a1", "keepstone node list", "--witness");
        machines.refuses("a1", "keepstone class set STANDARD 'replicas(2)' --survives nothing", "To go on without a witness");
        machines.until("a1", "keepstone class set STANDARD --survives nothing --best-effort --no-wait", "STANDARD");
        mirror.until_well();
        mirror.machines.stop("b1", "KILL");
        mirror.machines.refuses("a1", FAILOVER, "node 2 does not answer, so nothing shows");
        assert!(mirror.machines.run("a1", &format!("{FAILOVER} --unchecked")).contains("those changes are LOST"));
        mirror.until_status_fails_with("is not confirmed");
        mirror.put(100);

        mirror.machines.start("b1", "keepstone node");
        mirror.until_status_fails_with("node 2 missed the restore");
        mirror.machines.until("a1", "keepstone metadata-group confirm --apply", "confirmed");
        mirror.until_well();
        mirror.reads_all();
    }

    #[test]
    fn after_both_machines_have_failed_over_the_plan_counts_the_losing_writes_and_brings_them_back() {
        let (mut mirror, _) = Mirror::on("/disks/1");
        mirror.until_well();
        mirror.machines.run("a1", "keepstone node invite > invitation");
        mirror.machines.serve("b1", "keepstone node join --token-file invitation --zone b --address b1.example.com:7100 /disks/1");
        let advised = "keepstone class set STANDARD --survives nothing --scheme 'replicas(2)' --best-effort --no-wait";
        eventually(|| mirror.machines.attempt("a1", advised).map(|text| assert!(text.contains("the store keeps all data"), "{text}")));
        mirror.until_well();
        let unchecked = format!("{FAILOVER} --unchecked");
        mirror.machines.stop("b1", "KILL");
        mirror.machines.until("a1", &unchecked, "those changes are LOST");
        // These leave no orphan blob.
        mirror.put(100);
        mirror.machines.stop("a1", "KILL");
        mirror.machines.start("b1", "keepstone node");
        mirror.machines.until("b1", &unchecked, "those changes are LOST");
        mirror.machines.start("a1", "keepstone node");
        mirror.until_status_fails_with("node 1 missed the restore");

        let plan_with = |mirror: &Mirror, wanted: &str| {
            let mut plan = String::new();
            eventually(|| {
                let _ = mirror.machines.attempt("a1", "keepstone policy confirm --apply");
                plan = mirror.machines.attempt("a1", "keepstone recover --finish").unwrap_or_else(|text| text);
                plan.contains(wanted).ok_or_else(|| plan.clone())
            });
            plan
        };
        let plan = plan_with(&mirror, "LOSES 12 object versions");
        let printed = |start: &'static str| plan.lines().map(str::trim).filter(move |line| line.starts_with(start));
        mirror.machines.stop("a1", "TERM");
        for line in printed("keepstone export") {
            mirror.machines.run("a1", &line.replace("DIR...", "/disks/1"));
        }
        mirror.machines.serve("a1", "keepstone node");
        for line in printed("keepstone import") {
            eventually(|| mirror.machines.attempt("a1", line).map(drop));
        }
        let plan = plan_with(&mirror, "metadata-group confirm --apply");
        assert!(!plan.contains("keepstone export"), "{plan}");
        mirror.reads_all();
    }

    #[test]
    fn a_store_with_one_voter_becomes_a_mirror_on_two_drives_and_needs_no_command_on_three() {
        let (mut mirror, _) = Mirror::on("/disks/1");
        mirror.until_well();
        mirror.machines.run("a1", "keepstone drive add /disks/2");
        mirror.until_well();
        mirror.restart(|mirror| mirror.unplug(1));
        mirror.fail_over();

        mirror.restart(|mirror| mirror.plug(1));
        mirror.machines.logs("a1", "serves S3");
        mirror.machines.run("a1", "keepstone drive add /disks/3");
        mirror.until_well();
        mirror.restart(|mirror| mirror.unplug(2));
        mirror.reads_all();
    }
}
