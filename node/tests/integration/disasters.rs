//! Disasters strike one machine with two drives, and three machines with one each. An operator types the commands of
//! `docs/operating/recover.md`, and those that the plans print.

use crate::machines::Machines;

#[test]
fn recover_says_what_it_lacks() {
    let machines = Machines::new();
    machines.refuses("a1", "keepstone recover", "name the drives");
    machines.refuses("a1", "keepstone recover /disks/1", "Keepstone drive");
    machines.refuses("a1", "keepstone recover --accept 0", "--apply");
}

#[test]
fn recover_plans_for_the_drives_of_a_data_folder_that_was_copied() {
    let mut machines = Machines::new();
    machines.start("a1", "keepstone up --data /data");
    machines.logs("a1", "Ctrl-C");
    machines.stop("a1", "TERM");
    machines.run("a1", "cp -a /data /copied");
    machines.refuses("a1", "env -u KEEPSTONE_CONFIG keepstone recover /copied/drive-1", "recover the groups on these drives");
}

mod slow {
    use crate::machines::{Machines, eventually};
    use crate::small_clusters::put_with_retries;
    use jepsen_like::s3::{Content, Credentials};
    use runtime::process::block_on;
    use std::fs;

    const MANUAL: &str = include_str!("../../../docs/operating/recover.md");
    const OBJECTS: u64 = 12;

    struct Store {
        machines: Machines,
        /// The drive folders of each machine.
        folders: &'static str,
        /// It outlasts the files that it was read from.
        root_key: Credentials,
    }

    fn content(key: u64) -> Content {
        Content::new(key, if key < OBJECTS / 2 { 100 } else { 50_000 })
    }

    impl Store {
        fn on(folders: &'static str, others: &[&str]) -> Store {
            let mut machines = Machines::new();
            machines.run("a1", &format!("keepstone init --zone a1 --address a1.example.com:7100 {folders}"));
            machines.serve("a1", "keepstone node");
            for name in others {
                machines.run("a1", &format!("keepstone node invite --zone {name} > invitation"));
                machines.serve(name, &format!("keepstone node join --token-file invitation --address {name}.example.com:7100 {folders}"));
            }
            if !others.is_empty() {
                machines.until("a1", "keepstone class set STANDARD --survives zone --scheme 'replicas(3)'", "");
            }
            machines.until("a1", "keepstone recover", "all is well");
            let client = machines.client("a1");
            block_on(client.create_bucket("kept")).unwrap();
            (0..OBJECTS).for_each(|key| block_on(put_with_retries(&client, "kept", &key.to_string(), content(key))).unwrap());
            Store { root_key: machines.root_key("a1"), machines, folders }
        }

        /// Waits until the plan has `wanted`.
        fn plans(&self, machine: &str, line: &str, wanted: &str) -> String {
            let mut plan = String::new();
            eventually(|| {
                plan = self.machines.attempt(machine, line).unwrap_or_else(|text| text);
                plan.contains(wanted).ok_or_else(|| plan.clone())
            });
            eprintln!("{machine}$ {line}\n{plan}");
            plan
        }

        /// Types the commands of a section. Each plan must have `wanted`. Returns what the last command has printed.
        fn follow(&self, machine: &str, heading: &str, wanted: &str) -> String {
            let (section, mut printed) = (MANUAL.split("\n## ").find(|part| part.starts_with(heading)).unwrap(), String::new());
            for line in section.lines().map(str::trim).filter(|line| line.starts_with("keepstone ")) {
                let digest = printed.split_once("--accept ").and_then(|(_, rest)| rest.lines().next()).unwrap_or_default();
                let line = line.replace("DIGEST", digest).replace("/disks/1 /disks/2", self.folders);
                let line =
                    if printed.contains("--apply --token-file") { line.replace("--store-secret-file", "--token-file") } else { line };
                printed = match line.as_str() {
                    "keepstone lost-objects list" => self.plans(machine, &line, "0 objects lost, 0 on drives"),
                    _ if line.contains("recover") && !line.contains("--apply") => self.plans(machine, &line, wanted),
                    _ => self.machines.run(machine, &line),
                };
            }
            printed
        }

        fn reads_all(&self, machine: &str) {
            let client = self.machines.client_with(machine, self.root_key.clone());
            for key in 0..OBJECTS {
                let check = |(_, bytes)| assert!(bytes == content(key).bytes(), "{key}");
                eventually(|| block_on(client.get("kept", &key.to_string())).map(check).map_err(|error| format!("{key}: {error}")));
            }
        }

        fn is_whole(&self, machine: &str) {
            self.machines.until(machine, "keepstone status", "all is well");
            self.reads_all(machine);
        }

        fn swap(&self, machine: &str, folder: &str) {
            let folder = self.machines.path(machine, folder);
            fs::rename(&folder, folder.with_extension("dead")).unwrap();
            fs::create_dir(folder).unwrap();
        }

        fn lose_system_disk(&mut self, machine: &str) {
            self.machines.run("a1", "sh -c 'umask 77; keepstone encryption-key export > FILE'");
            self.machines.stop(machine, "KILL");
            self.machines.run(machine, "rm -r /etc");
            let asking = format!("keepstone recover {}", self.folders);
            self.machines.refuses(machine, &format!("{asking} --apply"), "--store-secret-file");
            let plan = self.plans(machine, &asking, "node adopt");
            match plan.lines().map(str::trim).find(|line| line.starts_with("keepstone node invite")) {
                Some(line) => self.machines.until("a1", line, ""),
                None => self.machines.refuses(machine, "keepstone recover /disks/1 --apply --store-secret-file FILE", "--accept"),
            }
            self.follow(machine, "The system disk is lost", "node adopt");
            let file = self.machines.path(machine, "etc/keepstone/node.toml");
            let text = fs::read_to_string(&file).unwrap().replace(":9000\"", &format!(":{}\"", self.machines.port(machine) + 1));
            fs::write(file, text.replace("[metrics]", "[metrics]\nlisten = \"off\"")).unwrap();
            self.machines.serve(machine, "keepstone node");
            self.is_whole(machine);
        }

        fn lose_all_metadata(&mut self, names: &[&str]) {
            self.machines.until("a1", "keepstone backup copy", "");
            names.iter().for_each(|name| self.machines.stop(name, "KILL"));
            names.iter().for_each(|name| _ = self.machines.run(name, "rm -r /disks/?/raft"));
            names.iter().for_each(|name| self.machines.start(name, "keepstone node"));
            self.follow("a1", "A group has no quorum", "Restore the metadata from the metadata copy.");
            self.reads_all("a1");
            self.follow("a1", "Finish", "--accept");
            self.is_whole("a1");
        }

        fn export(&mut self, names: &[&str]) {
            names.iter().for_each(|name| self.machines.stop(name, "TERM"));
            self.folders = if names.len() > 1 { "a1/disks/1 b1/disks/1" } else { self.folders };
            self.follow("a1", "Take the objects out", "");
            let file = |key| fs::read(self.machines.path("a1", &format!("mnt/objects/kept/{key}"))).unwrap();
            (0..OBJECTS).for_each(|key| assert!(file(key) == content(key).bytes(), "{key}"));
        }
    }

    #[test]
    fn one_machine_with_two_drives_comes_back_by_the_manual() {
        let mut store = Store::on("/disks/1 /disks/2", &[]);
        store.lose_system_disk("a1");

        store.swap("a1", "disks/2");
        store.plans("a1", "keepstone status", "run `keepstone recover`");
        store.reads_all("a1");
        store.plans("a1", "keepstone recover --json", r#""kind":"replace""#);
        store.machines.refuses("a1", "keepstone recover --apply", "no step was carried out");
        store.machines.refuses("a1", "keepstone recover --apply --accept 000000000000", "nothing was given up");
        assert_eq!(store.machines.run("a1", "ls /disks/2"), "");
        store.follow("a1", "A drive is dead", "but no object");
        store.is_whole("a1");

        // The replacement is not mounted at a start.
        store.machines.stop("a1", "TERM");
        store.machines.run("a1", "mv /disks/2 /disks/elsewhere");
        store.plans("a1", "keepstone recover /disks/1 /disks/elsewhere --json", r#""kind":"drive-moved""#);
        store.machines.start("a1", "keepstone node");
        let status = store.plans("a1", "keepstone status", "is offline: the folder is missing");
        assert!(!status.contains("drive 65537 "), "that is the retired drive: {status}");
        store.machines.stop("a1", "TERM");
        store.machines.run("a1", "mv /disks/elsewhere /disks/2");
        store.machines.serve("a1", "keepstone node");
        store.is_whole("a1");

        store.lose_all_metadata(&["a1"]);
        store.export(&["a1"]);
    }

    #[test]
    fn each_plan_for_stopped_drives_names_a_newer_copy_and_its_commands_bring_the_objects_back() {
        let mut store = Store::on("/disks/1 /disks/2 /disks/3", &[]);
        store.machines.stop("a1", "TERM");
        store.machines.run("a1", "cp -r /disks/3/raft old-raft");
        store.machines.serve("a1", "keepstone node");
        let client = store.machines.client("a1");
        (OBJECTS..2 * OBJECTS).for_each(|key| block_on(put_with_retries(&client, "kept", &key.to_string(), content(key))).unwrap());
        store.machines.until("a1", "keepstone backup copy", "");
        store.machines.stop("a1", "TERM");
        store.machines.run("a1", "rm -r /disks/?/raft");
        store.machines.run("a1", "mv old-raft /disks/3/raft");

        let asking = format!("keepstone recover {}", store.folders);
        // Each path gets the machine's root again when it is typed.
        let root = store.machines.path("a1", "").display().to_string();
        let plan = store.plans("a1", &asking, "is newer than").replace(&root, "/");
        assert!(plan.contains("LOSES the changes that only the metadata copy") && plan.contains("moved to Vault"), "{plan}");
        let printed = |start: &str| plan.lines().find_map(|line| Some(&line[line.find(start)?..])).unwrap();
        for line in [&format!("keepstone metadata-group inspect {}", store.folders), printed("keepstone metadata-group recover")] {
            let preview = store.machines.run("a1", &line.replace(" --apply", ""));
            assert_eq!(preview.matches("is newer than").count(), 3, "{preview}");
        }
        store.machines.run("a1", printed("keepstone export"));
        store.machines.run("a1", &format!("{asking} {}", printed("--apply --accept")));
        store.machines.serve("a1", "keepstone node");
        store.plans("a1", "keepstone status", "has changes that the store has lost");
        store.machines.until("a1", "keepstone policy confirm --apply", "");
        store.machines.until("a1", printed("keepstone import"), "");
        store.machines.until("a1", "keepstone metadata-group confirm --apply", "the metadata copies that are ahead");
        store.is_whole("a1");
        for key in OBJECTS..2 * OBJECTS {
            assert!(block_on(client.get("kept", &key.to_string())).unwrap().1 == content(key).bytes(), "{key}");
        }
    }

    #[test]
    fn a_start_and_the_plan_agree_on_an_address_that_the_machine_lacks() {
        let machines = Machines::new();
        machines.run("a1", "keepstone init --address a1.example.com:7100 /disks/1");
        let file = machines.path("a1", "etc/keepstone/node.toml");
        // An address for documentation. It is only bound, never dialled.
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("[rpc]\n", "[rpc]\nlisten = '192.0.2.1:7100'\n")).unwrap();
        for line in ["timeout 60 keepstone node", "keepstone recover"] {
            machines.refuses("a1", line, "Give the machine that address back");
        }
    }

    #[test]
    fn three_machines_with_one_drive_each_come_back_by_the_manual() {
        const ALL: [&str; 3] = ["a1", "b1", "c1"];
        let mut store = Store::on("/disks/1", &ALL[1..]);
        store.lose_system_disk("b1");
        store.lose_all_metadata(&ALL);

        store.machines.stop("b1", "KILL");
        store.machines.refuses("b1", "keepstone recover /disks/1", "other nodes of this store answer");
        store.machines.stop("c1", "KILL");
        store.follow("a1", "A group has no quorum", "--allow-absent=most");
        store.reads_all("a1");
        for name in &ALL[1..] {
            store.swap(name, "disks/1");
            assert!(store.follow(name, "A drive is dead", "format the empty").contains("Start this machine's node"));
            store.machines.serve(name, "keepstone node");
        }
        store.machines.run("a1", "rm -rf /mnt/salvage");
        store.follow("a1", "Finish", "--accept");
        store.is_whole("c1");
        store.export(&ALL);
    }
}
