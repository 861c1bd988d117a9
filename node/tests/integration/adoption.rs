//! Machines lose their system disks and their metadata, and an operator types the manual's commands.

mod slow {
    use crate::machines::{Machines, eventually};
    use crate::server::{ACCESS_KEY, SECRET_KEY};
    use crate::small_clusters::put_with_retries;
    use jepsen_like::s3::{Client, Content, Credentials};
    use runtime::process::block_on;

    const MANUAL: &str = concat!(include_str!("../../../docs/operating/adopt.md"), include_str!("../../../docs/operating/backup.md"));
    const LOSE_FILES: &str = "rm -r /etc";
    /// As if the command had ended before its last step.
    const INTERRUPT: &str = "mv /etc/keepstone/node.toml /etc/keepstone/node.unfinished-adopt";

    /// The manual's first command with these words.
    fn manual(words: &str) -> &'static str {
        let line = MANUAL.lines().find(|line| line.starts_with("keepstone ") && line.contains(words)).expect(words);
        line.split(" #").next().unwrap()
    }

    fn adopt(machines: &Machines, name: &str, line: &str) -> String {
        machines.run(name, &format!("{line} --listen {} --metrics off --admin off", machines.port(name) + 1))
    }

    fn objects() -> impl Iterator<Item = (String, Content)> {
        (0..33).map(|seed| (format!("key-{seed}"), Content::new(seed, if seed % 3 == 0 { 100 } else { 50_000 })))
    }

    fn fill(client: &Client) {
        block_on(client.create_bucket("kept")).unwrap();
        objects().for_each(|(key, content)| block_on(put_with_retries(client, "kept", &key, content)).unwrap());
    }

    fn read_all(client: &Client) {
        for (key, content) in objects() {
            eventually(|| {
                block_on(client.get("kept", &key)).map(|(_, bytes)| assert!(bytes == content.bytes())).map_err(|why| why.to_string())
            });
        }
    }

    /// The nodes are starting without their metadata.
    fn restore(machines: &Machines, client: &Client) {
        machines.until("a1", "keepstone metadata-group restore --copy", "two hours after this copy");
        machines.refuses("a1", "keepstone status", " old, ");
        machines.run("a1", manual("--copy --apply"));
        read_all(client);
        machines.refuses("a1", "keepstone backup copy", "confirm");
        machines.run("a1", "keepstone policy confirm --apply");
        machines.until("a1", "keepstone metadata-group confirm --apply", "confirm");
        machines.until("a1", "keepstone status", "all is well");
    }

    #[test]
    fn two_drives_and_the_store_secret_are_enough() {
        let (mut machines, init) = (Machines::new(), "keepstone init --address a1.example.com:7100 /disks/1 /disks/2");
        machines.run("a1", init);
        machines.serve("a1", "keepstone node");
        fill(&machines.client("a1"));
        machines.until("a1", "keepstone status", "all is well");
        machines.until("a1", manual("backup copy"), "on 2 drives");
        machines.run("a1", "cp -p /etc/keepstone/store.secret store-secret.copy");
        machines.run("a1", "cp -p /etc/keepstone/cluster.secret wrong");
        let line = manual("/disks/2 --store-secret-file");
        machines.refuses("a1", line, "another process");
        machines.stop("a1", "KILL");
        let former_client = machines.client("a1");
        machines.run("a1", "rm -r /etc /disks/1/raft /disks/2/raft");

        machines.refuses("a1", init, "keepstone node adopt");
        let before = machines.run("a1", "ls -lR --full-time /disks");
        machines.refuses("a1", "keepstone node adopt /disks", "--store-secret-file");
        machines.refuses("a1", "keepstone node adopt /disks --store-secret-file wrong", "fingerprint");
        machines.refuses("a1", &line.replace(" /disks/2", ""), "--unchecked");
        machines.refuses("a1", &format!("{line} /disks/3"), "holds no Keepstone drive");
        machines.run("a1", &format!("{line} --dry-run"));
        assert!(!machines.path("a1", "etc").exists());
        adopt(&machines, "a1", line);
        machines.run("a1", INTERRUPT);
        assert!(adopt(&machines, "a1", line).contains("adopted 2 drives") && adopt(&machines, "a1", line).contains("exists already"));
        assert_eq!(machines.run("a1", "ls -lR --full-time /disks"), before);
        machines.start("a1", "keepstone node");
        restore(&machines, &former_client);

        machines.stop("a1", "KILL");
        machines.run("a1", LOSE_FILES);
        let printed = adopt(&machines, "a1", manual("--secret-lost"));
        machines.start("a1", "keepstone node");
        machines.until("a1", printed.lines().find_map(|line| line.split_once("you run: ")).unwrap().1, "the configured secret");
        read_all(&machines.client("a1"));
        machines.until("a1", manual("copy --off"), "deleted");
        assert_eq!(machines.run("a1", "find /disks -path '*metadata-copy/*'"), "");
        machines.refuses("a1", "keepstone backup copy", "--on");
        machines.until("a1", "keepstone backup copy --on", "on 2 drives");
    }

    #[test]
    fn members_return_by_an_invitation_or_by_both_secrets() {
        let (mut machines, names) = (Machines::new(), ["a1", "b1", "c1"]);
        machines.run("a1", "keepstone init --zone a1 --address a1.example.com:7100 /disks/1");
        machines.serve("a1", "keepstone node");
        for name in &names[1..] {
            machines.run("a1", "keepstone node invite > invitation");
            machines.serve(
                name,
                &format!("keepstone node join --token-file invitation --zone {name} --address {name}.example.com:7100 /disks/1"),
            );
        }
        machines.run("a1", "keepstone class set STANDARD --survives zone --scheme 'replicas(3)' --no-wait");
        fill(&machines.client("a1"));
        machines.until("a1", "keepstone status", "all is well");

        let former_client = machines.client("b1");
        machines.stop("b1", "KILL");
        machines.run("b1", LOSE_FILES);
        machines.refuses("b1", "keepstone node adopt /disks/1", "node invite --adopt 2");
        machines.run("a1", manual("invite --adopt"));
        machines.refuses("g1", "keepstone node join --token-file invitation --address g1.example.com:7100", "invitation");
        machines.refuses("b1", &format!("{} --address a2.example.com:7100", manual("--token-file")), "node set 2");
        let elsewhere = format!("{} --data /elsewhere", manual("--token-file"));
        machines.run("b1", &format!("{elsewhere} --dry-run"));
        adopt(&machines, "b1", manual("--token-file"));
        machines.refuses("b1", &elsewhere, "is used up");
        machines.run("b1", INTERRUPT);
        assert!(adopt(&machines, "b1", manual("--token-file")).contains("adopted 1 drive"));
        machines.serve("b1", "keepstone node");
        read_all(&former_client);
        machines.until("b1", "keepstone status", "all is well");

        machines.until("b1", manual("backup copy"), "on 3 drives");
        names.iter().for_each(|name| machines.stop(name, "KILL"));
        names.iter().for_each(|name| _ = machines.run(name, "rm -r /disks/1/raft"));
        // The machine that restores has no copy of its own.
        machines.run("a1", "rm -r /disks/1/metadata-copy");
        machines.run("c1", "cp -p /etc/keepstone/store.secret /etc/keepstone/cluster.secret .");
        for name in &names[..2] {
            machines.run(name, LOSE_FILES);
            adopt(&machines, name, manual("--cluster-secret-file"));
        }
        names.iter().for_each(|name| machines.start(name, "keepstone node"));
        restore(&machines, &former_client);
        assert!(!machines.run("a1", "keepstone status").contains("configur"));
    }

    #[test]
    fn a_founder_that_was_set_up_by_hand_returns_with_the_host_names() {
        let (mut machines, names) = (Machines::new(), ["a1", "b1", "c1"]);
        let secret = crate::three_zones::said(&["secret"]).stdout;
        let mut cluster = format!("id = '{}'\nsecret_file = 'secret'\nscheme = 'replicas(3)'\n", "5a".repeat(16));
        for (id, name) in (1..).zip(names) {
            cluster += &format!("[[node]]\nid = {id}\nzone = '{name}'\naddress = 'localhost:{}'\ndrives = 1\n", machines.port(name));
        }
        for (id, name) in (1..).zip(names) {
            let (drive, port) = (machines.path(name, "disks/1"), machines.port(name) + 1);
            let node = format!(
                "cluster_file = 'cluster.toml'\nnode = {id}\ndrives = [{drive:?}]\nmetrics.listen = 'off'\nadmin.listen = 'off'\n\
                 [s3]\nlisten = '{port}'\ncredentials_file = 'credentials.toml'"
            );
            let keys = format!("access_key = '{ACCESS_KEY}'\nsecret_key = '{SECRET_KEY}'");
            machines.run(name, "mkdir -p /etc/keepstone");
            for (file, text) in [("secret", &secret), ("cluster.toml", &cluster), ("node.toml", &node), ("credentials.toml", &keys)] {
                std::fs::write(machines.path(name, "etc/keepstone").join(file), text).unwrap();
            }
            machines.run(name, "chmod -R go= /etc");
            machines.run(name, "keepstone bootstrap");
        }
        names.iter().for_each(|name| machines.start(name, "keepstone node"));
        machines.until("a1", "keepstone status", "all is well");
        fill(&machines.client("a1"));
        machines.stop("b1", "KILL");
        machines.run("b1", LOSE_FILES);
        machines.run("a1", "cp -p /etc/keepstone/secret .");

        let line = manual("--peer");
        machines.refuses("b1", line.split(" --peer 3").next().unwrap(), "add --peer 3=");
        machines.refuses("b1", &line.replace("--peer 3", "--peer 4"), "no node 4");
        adopt(&machines, "b1", line);
        machines.serve("b1", "keepstone node");
        machines.until("b1", "keepstone status", "all is well");
        machines.stop("a1", "KILL");
        read_all(&machines.client_with("b1", Credentials::new(ACCESS_KEY, SECRET_KEY)));
    }

    #[test]
    fn up_and_server_start_as_before() {
        for is_server in [false, true] {
            let mut machines = Machines::new();
            let (port, folders) = (machines.port("a1") + 1, if is_server { "/data /disks/2 /disks/3" } else { "/data" });
            let start = if is_server {
                format!("server --metrics off --address {port} --console-address off")
            } else {
                "up --admin off --folders 3 --data".to_owned()
            };
            let start = format!("keepstone {start} {folders} --access-key {ACCESS_KEY} --secret-key {SECRET_KEY}");
            let client = || Client::new(([127, 0, 0, 1], port).into(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
            machines.start("a1", &start);
            machines.logs("a1", "Ctrl-C");
            machines.until("a1", "keepstone status --data /data", "all is well");
            machines.run("a1", "keepstone drive add /disks/4 --data /data");
            fill(&client());
            machines.run("a1", "keepstone encryption-key export --data /data > store-secret.copy");
            machines.run("a1", "chmod 600 store-secret.copy");
            machines.stop("a1", "KILL");
            machines.run("a1", &format!("find {folders} -mindepth 1 -maxdepth 1 ! -name 'drive-*' -exec rm -r {{}} +"));

            machines.refuses("a1", &start, "keepstone node adopt");
            machines.run("a1", &manual("adopt /data").replace("/data", &format!("{folders} /disks/4")));
            machines.start("a1", &start);
            read_all(&client());
            machines.until("a1", "keepstone status --data /data", "all is well");
        }
    }
}
