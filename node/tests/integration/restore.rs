//! The metadata is lost, and an operator types the commands of `docs/reference/recovery.md`.

mod slow {
    use crate::machines::{Machines, eventually};
    use crate::server::{ACCESS_KEY, SECRET_KEY};
    use crate::small_clusters::put_with_retries;
    use crate::takeover::read_secret;
    use consensus::client::{Error, Session};
    use jepsen_like::s3::{Client, Content, Credentials, Request};
    use node_local::discovery::Contacts;
    use node_local::notes::map_note::MapNote;
    use node_local::secrets::Secrets;
    use protocol::{CommandId, GroupId, WriterId};
    use runtime::process::block_on;
    use std::collections::BTreeSet;
    use std::ops::Range;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    const MANUAL: &str = include_str!("../../../docs/reference/recovery.md");
    const RESTORE: &str = "keepstone metadata-group restore --backup /mnt/backups --apply";
    const BYTES: u64 = 50_000;

    /// One `keepstone up`, or three machines with one drive each.
    struct Store {
        machines: Machines,
        is_up: bool,
    }

    impl Store {
        fn up() -> Store {
            let mut store = Store { machines: Machines::new(), is_up: true };
            store.start("Ctrl-C");
            store.until_well();
            store
        }

        fn first_machine() -> Store {
            let mut machines = Machines::new();
            machines.run("a1", "keepstone init --zone a1 --address a1.example.com:7100 /disks/1");
            machines.serve("a1", "keepstone node");
            Store { machines, is_up: false }
        }

        fn grow(&mut self) {
            for name in ["b1", "c1"] {
                self.run("keepstone node invite > invitation");
                let join =
                    format!("keepstone node join --token-file - --zone {name} --address {name}.example.com:7100 /disks/1 < invitation");
                self.machines.serve(name, &join);
            }
            self.run("keepstone class set STANDARD --survives zone --scheme 'replicas(3)' --no-wait");
            self.until_voters();
        }

        fn names(&self) -> &'static [&'static str] {
            if self.is_up { &["a1"] } else { &["a1", "b1", "c1"] }
        }

        fn line(&self, line: &str) -> String {
            if self.is_up { format!("{line} --data /data") } else { line.to_owned() }
        }

        fn run(&self, line: &str) -> String {
            self.machines.run("a1", &self.line(line))
        }

        fn until_well(&self) {
            self.machines.until("a1", &self.line("keepstone status"), "all is well");
        }

        fn until_voters(&self) {
            eventually(|| {
                let status = self.machines.attempt("a1", &self.line("keepstone metadata-group status"))?;
                if status.contains("TOO FEW") { Err(status) } else { Ok(()) }
            });
        }

        fn client(&self) -> Client {
            let own = || {
                Client::new(([127, 0, 0, 1], self.machines.port("a1") + 1).into(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1")
            };
            if self.is_up { own() } else { self.machines.client("a1") }
        }

        fn start(&mut self, logged: &str) {
            let up = format!("keepstone up --access-key {ACCESS_KEY} --secret-key {SECRET_KEY} --data /data");
            self.names().iter().for_each(|name| self.machines.start(name, if self.is_up { &up } else { "keepstone node" }));
            self.names().iter().for_each(|name| self.machines.logs(name, logged));
        }

        /// Kills all nodes, removes `files` from the drives of `machines`, and starts the nodes.
        fn lose(&mut self, machines: &[&str], files: &str, logged: &str) {
            self.names().iter().for_each(|name| self.machines.stop(name, "KILL"));
            let drives = if self.is_up { "/data/drive-*" } else { "/disks/1" };
            machines.iter().for_each(|name| _ = self.machines.run(name, &format!("rm -r {drives}/{files}")));
            self.start(logged);
            self.machines.until("a1", &self.line("keepstone metadata-group restore --empty"), "has no quorum");
        }

        /// Runs the manual's steps, and returns what they print.
        fn follow_manual(&self) -> String {
            let run = |line: &str| match self.machines.attempt("a1", &self.line(line)) {
                Err(printed) if line == "keepstone lost-objects list" => printed,
                outcome => outcome.unwrap_or_else(|printed| panic!("{line}\n{printed}")),
            };
            let printed: String = MANUAL.lines().map(str::trim).filter(|line| line.starts_with("keepstone ")).map(run).collect();
            eprintln!("{printed}");
            assert!(printed.contains("0 objects lost, 0 on drives"));
            self.until_well();
            eventually(|| block_on(self.client().list_buckets()).map(drop).map_err(|error| error.to_string()));
            printed
        }

        fn put(&self, bucket: &str, key: &str, seed: u64) {
            block_on(put_with_retries(&self.client(), bucket, key, Content::new(seed, BYTES))).unwrap();
        }

        fn has(&self, bucket: &str, key: &str, seed: u64) -> bool {
            block_on(self.client().get(bucket, key)).is_ok_and(|(_, bytes)| bytes == Content::new(seed, BYTES).bytes())
        }

        fn create(&self, bucket: &str) {
            block_on(self.client().create_bucket(bucket)).unwrap();
        }

        fn enable_versioning(&self, bucket: &str) {
            let document = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned();
            block_on(self.client().call_whole(&Request::bucket("PUT", bucket).query("versioning", "").source(document))).unwrap();
        }

        /// Twelve versions of six keys, with and without blobs.
        fn put_versions(&self, bucket: &str) -> Vec<(String, String, Content)> {
            let put = |seed: u64| {
                let (key, content) = ((seed % 6).to_string(), Content::new(seed, if seed < 4 { 100 } else { BYTES }));
                (block_on(self.client().put(bucket, &key, content)).unwrap().version_id.unwrap(), key, content)
            };
            (0..12).map(put).collect()
        }

        fn reads(&self, bucket: &str, versions: &[(String, String, Content)]) {
            for (id, key, content) in versions {
                let (_, bytes) = block_on(self.client().call_whole(&Request::object("GET", bucket, key).query("versionId", id))).unwrap();
                assert!(bytes == content.bytes(), "{key} {id}");
            }
        }
    }

    fn restores_one_backup_twice(store: &mut Store, after_backup: fn(&mut Store)) {
        ["plain", "versioned"].iter().for_each(|bucket| store.create(bucket));
        store.enable_versioning("versioned");
        let (versions, is_done) = (store.put_versions("versioned"), AtomicBool::new(false));
        store.put("plain", "hot", 0);
        let overwrites = std::thread::scope(|scope| {
            let seeds = (1..5000).take_while(|_| !is_done.load(Ordering::Relaxed));
            let writer = scope.spawn(|| seeds.inspect(|seed| store.put("plain", "hot", *seed)).count() as u64);
            store.run("keepstone backup create /mnt/backups");
            is_done.store(true, Ordering::Relaxed);
            writer.join().unwrap()
        });
        after_backup(store);
        let mut ids = BTreeSet::new();
        for life in [10_000, 10_001] {
            ids.extend(store.put_versions("versioned").into_iter().map(|(id, key, _)| (id, key)));
            store.put("plain", "hot", life);
            store.lose(store.names(), "raft", "keepstone recover");
            store.machines.refuses("a1", &store.line("keepstone status"), "keepstone recover");
            store.machines.refuses("a1", &store.line("keepstone metadata-group restore --apply"), "Add --backup");
            assert!(store.follow_manual().contains("outdated plain \"hot\""));
            store.reads("versioned", &versions);
            assert!((0..=overwrites).any(|seed| store.has("plain", "hot", seed)));
            let mut salvaged = std::fs::read_dir(store.machines.path("a1", "mnt/salvage/plain")).unwrap();
            assert!(salvaged.any(|file| std::fs::read(file.unwrap().path()).unwrap() == Content::new(life, BYTES).bytes()));
            assert!(store.run(RESTORE).contains("nothing to restore"));
        }
        assert!(store.machines.path("a1", "mnt/salvage/_index-2.jsonl").exists());
        assert!(store.put_versions("versioned").into_iter().all(|(id, key, _)| ids.insert((id, key))));
        store.run("keepstone backup create /mnt/backups");
    }

    #[test]
    fn backups_from_before_and_after_two_splits_restore_as_one_group_or_all() {
        let mut store = Store::up();
        let key = |number: u64| format!("{}-{number}", number % 7);
        let put = |store: &Store, numbers: Range<u64>| numbers.for_each(|number| store.put("split", &key(number), number));
        let holds = |store: &Store, numbers: Vec<u64>| {
            numbers.iter().for_each(|number| assert!(store.has("split", &key(*number), *number), "{number}"));
            assert_eq!(block_on(store.client().list_all("split", "", 1000)).unwrap().len(), numbers.len());
        };
        let split = |store: &Store, parent: u64| {
            store.machines.run("a1", &format!("keepstone partition split {parent} --json --data /data > answer"));
            let answer = std::fs::read(store.machines.path("", "answer")).unwrap();
            serde_json::from_slice::<serde_json::Value>(&answer).unwrap()["child"].as_u64().unwrap()
        };
        store.create("split");
        put(&store, 0..64);
        store.run("keepstone backup create /mnt/before");
        let child = split(&store, 1);
        let grandchild = split(&store, child);

        store.lose(&["a1"], &format!("raft/g{grandchild}-*.redb"), "Ctrl-C");
        let printed = store.run("keepstone metadata-group restore --backup /mnt/before --apply");
        assert!(printed.contains("of its ancestor") && printed.contains("restored 1 group"), "{printed}");
        store.machines.until("a1", &store.line("keepstone metadata-group confirm --apply"), "confirmed");
        holds(&store, (0..64).collect());

        put(&store, 64..96);
        assert!(store.run("keepstone backup create /mnt/backups").contains("7 groups"));
        store.lose(&["a1"], "raft", "keepstone recover");
        assert!(!store.follow_manual().contains("ancestor"));
        holds(&store, (0..96).collect());

        store.machines.run("a1", "rm -r /mnt/backups");
        store.machines.run("a1", "mv /mnt/before /mnt/backups");
        store.lose(&["a1"], "raft", "keepstone recover");
        let printed = store.follow_manual();
        assert!(printed.contains("from the backup of its ancestor 1") && printed.contains("restored 7 groups"), "{printed}");
        put(&store, 96..128);
        holds(&store, (0..64).chain(96..128).collect());
        assert!(store.run("keepstone backup create /mnt/after").contains("7 groups"));
        assert!(store.run("keepstone backup release --all").contains("released"));
    }

    /// Sends a command without effect as a gateway that outlives all restores, and that has finished all commands below `counter`.
    fn propose(machines: &Machines, group: u64, counter: u64) -> Result<(), Error> {
        let note = MapNote::decode(&std::fs::read(machines.path("a1", "disks/1/map")).unwrap()).unwrap();
        let secrets = Secrets::undivided(read_secret(&machines.path("a1", "etc/keepstone/cluster.secret")));
        let session = Session { id: CommandId { writer: WriterId(1 << 20), counter }, lowest_unfinished: counter };
        block_on(async {
            let rpc = Contacts { note: Some(note.clone()), ..Contacts::of(&note.founding, secrets) }.connect();
            let groups = consensus::Client::new(rpc.clone(), node_local::raft_groups::groups(&note.founding));
            let deadline = runtime::time::now() + Duration::from_secs(60);
            // It makes the children known to `groups`.
            control::Client::new(rpc, groups.clone()).partition_table_now(deadline).await.unwrap();
            groups.propose(GroupId(group), Some(session), "no command".into(), deadline).await.map(drop)
        })
    }

    #[test]
    fn a_child_that_is_restored_from_its_ancestors_file_has_none_of_its_sessions() {
        let Store { mut machines, .. } = Store::first_machine();
        machines.until("a1", "keepstone partition list", "");
        block_on(machines.client("a1").create_bucket("split")).unwrap();
        crate::splits::fill(&machines.client("a1"), "split", 64);
        propose(&machines, 1, 9).unwrap();
        machines.until("a1", "keepstone backup create /mnt/backups", "");
        machines.run("a1", "keepstone partition split 1 --json > answer");
        let answer: serde_json::Value = serde_json::from_slice(&std::fs::read(machines.path("", "answer")).unwrap()).unwrap();

        machines.stop("a1", "KILL");
        machines.run("a1", "rm -r /disks/1/raft");
        machines.start("a1", "keepstone node");
        machines.until("a1", "keepstone metadata-group restore --empty", "has no quorum");
        assert!(machines.run("a1", RESTORE).contains("from the backup of its ancestor 1"));
        assert!(matches!(propose(&machines, 1, 1), Err(Error::TooOld { .. })), "the file has the session");
        // A writer counts from 1 in each group.
        propose(&machines, answer["child"].as_u64().unwrap(), 1).unwrap();
    }

    #[test]
    fn a_restored_store_replicates_only_after_it_is_resumed_and_confirmed() {
        let mut store = Store::up();
        for bucket in ["source", "copy"] {
            store.create(bucket);
            store.enable_versioning(bucket);
        }
        store.machines.run("a1", "keepstone access-key create --name in --policy bucket:copy:replica --data /data > key");
        store.machines.run("a1", "chmod 600 key");
        store.run("keepstone replication accept copy --access-key in");
        store.run(&format!("keepstone remote add dr http://127.0.0.1:{}/copy --credentials-file key", store.machines.port("a1") + 1));
        let rule = "<Rule><Status>Enabled</Status><Prefix></Prefix><Destination><Bucket>arn:aws:s3:::dr</Bucket></Destination></Rule>";
        let document = format!("<ReplicationConfiguration><Role></Role>{rule}</ReplicationConfiguration>");
        block_on(store.client().call_whole(&Request::bucket("PUT", "source").query("replication", "").source(document))).unwrap();
        store.run("keepstone backup create /mnt/backups");
        store.lose(&["a1"], "raft", "keepstone recover");
        store.run(RESTORE);
        let until_status = |wanted: &str| {
            eventually(|| {
                let (Ok(text) | Err(text)) = store.machines.attempt("a1", &store.line("keepstone replication status source"));
                if text.contains(wanted) { Ok(()) } else { Err(text) }
            });
        };
        until_status("paused");
        assert!(store.run("keepstone policy confirm").contains("remote dr of account"));
        store.run("keepstone policy confirm --apply");
        store.run("keepstone replication resume source");
        eventually(|| block_on(store.client().list_buckets()).map(drop).map_err(|error| error.to_string()));
        store.put("source", "key", 1);
        until_status("keepstone recover --finish");
        assert!(!store.has("copy", "key", 1));
        store.run("keepstone metadata-group confirm --apply");
        store.run("keepstone replication wait source --timeout 1m");
        assert!(store.has("copy", "key", 1));
    }

    #[test]
    fn former_folders_serve_nothing_but_undo_an_empty_restore() {
        let mut store = Store::up();
        store.create("kept");
        store.put("kept", "key", 1);
        store.machines.stop("a1", "KILL");
        let rename = |store: &Store, from: &str, to: &str| {
            for drive in (1..=6).map(|drive| store.machines.path("a1", &format!("data/drive-{drive}"))) {
                std::fs::rename(drive.join(from), drive.join(to)).unwrap();
            }
        };
        rename(&store, "raft", "former");
        store.start("keepstone recover");
        store.machines.until("a1", &store.line("keepstone metadata-group restore --empty --apply"), "is restored");
        eventually(|| block_on(store.client().create_bucket("new")).map_err(|error| error.to_string()));
        assert!(format!("{:?}", block_on(store.client().delete_bucket("new"))).contains("recover --finish"));
        store.put("new", "key", 2);

        store.machines.stop("a1", "KILL");
        rename(&store, "raft", "newer");
        rename(&store, "former", "raft");
        store.start("from before a restore");
        store.machines.until("a1", &store.line("keepstone metadata-group restore"), "predates its restore");
        assert!(!store.has("kept", "key", 1));
        store.run("keepstone metadata-group restore --apply");
        eventually(|| store.has("kept", "key", 1).ok_or_else(String::new));
        assert!(store.run("keepstone metadata-group confirm --apply").contains("stay in raft/"));
        block_on(store.client().delete("kept", "key")).unwrap();
        block_on(store.client().delete_bucket("kept")).unwrap();

        store.run("keepstone backup create /mnt/backups");
        store.run("keepstone backup release --all");
        store.lose(&["a1"], "raft/g1-*.redb", "");
        let plan = store.run("keepstone metadata-group restore --backup /mnt/backups");
        assert!(plan.contains("of the Raft log of replica 1:") && plan.contains(".redb not found"), "{plan}");
        store.lose(&["a1"], "raft/g1-*", "");
        let plan = store.run("keepstone metadata-group restore --backup /mnt/backups");
        assert!(plan.contains("hold was released") && !plan.contains("predates"), "{plan}");
    }

    /// The survivor may lack the deletion of a key with a leading slash.
    #[test]
    fn a_restore_without_a_backup_demands_a_new_scan_for_leading_slashes() {
        let mut store = Store::first_machine();
        store.grow();
        store.create("kept");
        store.machines.until("a1", "keepstone settings set s3.drop_leading_slash=true", "");
        store.until_well();
        ["b1", "c1"].iter().for_each(|name| store.machines.stop(name, "KILL"));
        store.run("keepstone metadata-group restore --allow-absent=most --apply");
        eventually(|| {
            let (Ok(status) | Err(status)) = store.machines.attempt("a1", "keepstone status");
            if status.contains("until the store is scanned") { Ok(()) } else { Err(status) }
        });
    }

    #[test]
    fn former_majority_learns_of_the_restore_from_a_peer() {
        let mut store = Store::first_machine();
        store.grow();
        store.create("kept");
        store.until_well();
        ["b1", "c1"].iter().for_each(|name| store.machines.stop(name, "KILL"));
        store.run("keepstone metadata-group restore --allow-absent=most --apply");
        store.machines.stop("a1", "TERM");
        // The first hears of it while it runs, the second at its start.
        ["b1", "a1"].iter().for_each(|name| store.machines.start(name, "keepstone node"));
        eventually(|| store.machines.path("b1", "disks/1/fences").exists().ok_or_else(String::new));
        store.machines.stop("a1", "TERM");
        store.machines.start("c1", "keepstone node");
        store.machines.logs("c1", "from before a restore");
        store.machines.start("a1", "keepstone node");
        store.machines.until("a1", "keepstone policy confirm --apply", "");
        eventually(|| {
            let (Ok(status) | Err(status)) = store.machines.attempt("a1", "keepstone status");
            if status.matches("missed the restore").count() == 2 { Ok(()) } else { Err(status) }
        });
        store.machines.until("a1", "keepstone metadata-group confirm --apply", "");
        store.until_well();
    }

    #[test]
    fn a_dry_run_finds_a_damaged_backup_and_the_status_shows_at_once_what_is_listed_as_lost() {
        let mut store = Store::up();
        store.create("kept");
        (0..2).for_each(|key| store.put("kept", &key.to_string(), key));
        let password = store.run("keepstone operator create ann --scope view").lines().next().unwrap().to_owned();
        store.run("keepstone backup create /mnt/backups");
        store.machines.stop("a1", "KILL");
        store.machines.run("a1", "rm -r /data/drive-*/raft /data/drive-*/slots/*");
        store.start("keepstone recover");
        store.machines.until(
            "a1",
            &store.line("keepstone metadata-group restore --backup /mnt/backups"),
            "the backup of group 1 is intact",
        );
        store.machines.run("a1", "cp -r /mnt/backups /mnt/damaged");
        store.machines.run("a1", "truncate -s -1 /mnt/damaged/*.g1-*");
        store.machines.refuses("a1", &store.line("keepstone metadata-group restore --backup /mnt/damaged"), "--empty=1");

        store.run(RESTORE);
        assert!(store.run("keepstone policy confirm").contains("ann  view operator"));
        store.run("keepstone policy confirm --apply");
        let console = crate::admin::port::Port::of(&store.run("keepstone console")).with("");
        console.ok("POST session/password", serde_json::json!({ "name": "ann", "password": password }));
        let listed = store.machines.attempt("a1", &store.line("keepstone lost-objects list")).unwrap_err();
        assert!(listed.contains("0 on drives that are away, 2 whose data") && listed.contains("Do not delete"), "{listed}");
        assert!(!listed.contains("or delete them"), "{listed}");
        store.until_voters();
        store.machines.until("a1", &store.line("keepstone metadata-group confirm --apply"), "");
        store.machines.refuses("a1", &store.line("keepstone lost-objects list"), "or delete them");
        store.machines.refuses("a1", &store.line("keepstone status"), "keepstone lost-objects list");
        eventually(|| {
            let status = store.machines.attempt("a1", &store.line("keepstone status")).unwrap_err();
            if status.contains("2 objects cannot be read") { Ok(()) } else { Err(status) }
        });
        (0..2).for_each(|key| block_on(store.client().delete("kept", &key.to_string())).unwrap());
        store.until_well();
    }

    #[test]
    fn one_machine_restores_one_backup_twice() {
        restores_one_backup_twice(&mut Store::up(), |_| {});
    }

    #[test]
    fn three_machines_restore_a_backup_from_before_two_had_joined_and_then_prefer_a_survivor() {
        let mut store = Store::first_machine();
        restores_one_backup_twice(&mut store, Store::grow);
        let newer = store.put_versions("versioned");
        store.until_well();
        store.lose(&["a1", "b1"], "raft", "");
        store.machines.stop("c1", "KILL");
        store.machines.refuses("a1", RESTORE, "may hold newer metadata");
        store.machines.start("c1", "keepstone node");
        store.machines.until("a1", "keepstone metadata-group restore", "surviving replica");
        let both = std::thread::scope(|scope| {
            let other = scope.spawn(|| store.machines.attempt("b1", "keepstone metadata-group restore --apply"));
            format!("{:?}", [store.machines.attempt("a1", RESTORE), other.join().unwrap()])
        });
        assert!(both.matches("group 0 is restored").count() == 1 && !both.contains("from the backup"), "{both}");
        store.follow_manual();
        store.reads("versioned", &newer);
    }

    #[test]
    fn one_restored_group_learns_the_buckets_of_the_others() {
        let mut store = Store::up();
        ["kept", "deleted"].iter().for_each(|bucket| store.create(bucket));
        (0..16).for_each(|key| store.put("deleted", &key.to_string(), key));
        store.run("keepstone backup create /mnt/backups");
        (0..16).for_each(|key| block_on(store.client().delete("deleted", &key.to_string())).unwrap());
        block_on(store.client().delete_bucket("deleted")).unwrap();
        store.create("new");
        ["kept", "new"].iter().for_each(|bucket| store.enable_versioning(bucket));

        store.lose(&["a1"], "raft/g1-*", "Ctrl-C");
        assert!(store.follow_manual().contains("the restored objects of 1 bucket that clients had deleted"));
        let (kept, new) = (store.put_versions("kept"), store.put_versions("new"));
        for restore in [RESTORE, "keepstone metadata-group restore --empty --apply"] {
            store.lose(&["a1"], "raft/g0-*", "");
            assert!(store.run(restore).contains("bucket new was found"));
            store.follow_manual();
            assert_eq!(block_on(store.client().list_buckets()).unwrap(), ["kept", "new"]);
            store.reads("kept", &kept);
            store.reads("new", &new);
            let (_, versioning) = block_on(store.client().call_whole(&Request::bucket("GET", "kept").query("versioning", ""))).unwrap();
            assert!(String::from_utf8_lossy(&versioning).contains("Enabled"));
        }

        // A clean stop brings the state files up to date. On one drive, a crash has interrupted the exchange of the log.
        store.machines.stop("a1", "TERM");
        store.machines.run("a1", "rm /data/drive-[1-5]/raft/log-*");
        store.machines.run("a1", "touch /data/drive-6/raft/abandoned.segments");
        store.start("keepstone recover");
        store.machines.until("a1", &store.line("keepstone metadata-group restore"), "surviving replica");
        assert!(!store.follow_manual().contains("from the backup"));
        store.reads("new", &new);

        store.machines.stop("a1", "KILL");
        store.machines.run("a1", "rm -r /data/drive-*");
        store.start("Ctrl-C");
        eventually(|| {
            let outcome = format!("{:?}", store.machines.attempt("a1", &store.line(RESTORE)));
            if outcome.contains("of another cluster") { Ok(()) } else { Err(outcome) }
        });
        eventually(|| store.machines.attempt("a1", &store.line("keepstone backup create /mnt/backups --keep 1")).map(drop));
        assert_eq!(
            store.run("keepstone backup list /mnt/backups").lines().filter(|line| !line.starts_with("ID")).count(),
            2,
            "the other cluster's backup stays"
        );
    }
}
