//! Runs the commands of the manual's page "Replication": replicate, destroy the source, fail over, and fill a new cluster.

mod slow {
    use crate::events::ok;
    use crate::machines::Machines;
    use jepsen_like::s3::{Content, Request};
    use remote::Element;
    use runtime::process::block_on;
    use serde_json::Value;

    const PAGE: &str = include_str!("../../../docs/operating/replication.md");
    const BUCKET: &str = "photos";

    fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
        PAGE.split("```").filter_map(move |block| block.strip_prefix(language))
    }

    fn xml(name: &str, json: &Value) -> String {
        match json {
            Value::Array(items) => items.iter().map(|item| xml(name.trim_end_matches('s'), item)).collect(),
            Value::Object(fields) => format!("<{name}>{}</{name}>", String::from_iter(fields.iter().map(|(name, value)| xml(name, value)))),
            other => format!("<{name}>{}</{name}>", other.to_string().trim_matches('"')),
        }
    }

    fn s3(machines: &Machines, machine: &str, request: Request) -> String {
        block_on(async { ok(&machines.client(machine), request).await })
    }

    fn put(machines: &Machines, machine: &str, key: &str, bytes: u64) {
        block_on(machines.client(machine).put(BUCKET, key, Content::new(bytes, bytes))).unwrap();
    }

    fn url(machines: &Machines, cluster: &str) -> String {
        format!("http://127.0.0.1:{}", machines.port(&format!("{cluster}1")) + 1)
    }

    fn type_in(machines: &Machines, block: Option<(&str, &str)>) {
        let (machine, lines) = block.unwrap();
        for line in lines.lines() {
            let setting =
                |name, root, json| Request::bucket("PUT", BUCKET).query(name, "").source(xml(root, &serde_json::from_str(json).unwrap()));
            let local = |line: String, cluster| line.replace(&format!("https://s3.{cluster}.example.com"), &url(machines, cluster));
            let printed = match line.strip_prefix("aws s3api ").and_then(|rest| rest.split(' ').next()) {
                None => machines.run(machine, &["b", "c"].into_iter().fold(line.to_owned(), local)),
                Some("create-bucket") => s3(machines, machine, Request::bucket("PUT", BUCKET)),
                Some("put-bucket-versioning") => {
                    s3(machines, machine, setting("versioning", "VersioningConfiguration", r#"{"Status": "Enabled"}"#))
                }
                Some(_) => s3(machines, machine, setting("replication", "ReplicationConfiguration", blocks("json").next().unwrap())),
            };
            eprint!("{machine}$ {line}\n{printed}");
        }
    }

    /// Key, id, ETag and time of each version and marker.
    fn versions(machines: &Machines, machine: &str) -> Vec<[String; 4]> {
        let page = Element::parse(s3(machines, machine, Request::bucket("GET", BUCKET).query("versions", "")).as_bytes()).unwrap();
        let entries = page.children.iter().filter(|entry| entry.child("Key").is_some());
        entries.map(|entry| ["Key", "VersionId", "ETag", "LastModified"].map(|name| entry.text_of(name).unwrap_or("").to_owned())).collect()
    }

    fn delete_newest_by_id(machines: &Machines, machine: &str, key: &str) {
        let [_, id, ..] = versions(machines, machine).into_iter().find(|[listed, ..]| listed == key).unwrap();
        s3(machines, machine, Request::object("DELETE", BUCKET, key).query("versionId", id));
    }

    fn unsafe_remotes_are_refused(machines: &Machines) {
        let (a, b, own) = (url(machines, "a"), url(machines, "b"), "--credentials-file /etc/keepstone/credentials.toml");
        s3(machines, "a1", Request::bucket("PUT", "flat"));
        for (line, reason) in [
            (format!("add new {a}/flat {own}"), "no versioning"),
            (format!("add new {a}/flat {own} --backup"), "in this cluster"),
            (format!("add new {a}/photos {own}"), "replication accept"),
            (format!("add peer {a}/flat {own} --unversioned"), "exists"),
            (format!("add new {b}/photos/prefix --credentials-file b.key"), "must end with a bucket"),
            (format!("set peer {own}"), "InvalidAccessKeyId"),
            ("set peer --rate 1".into(), "at least"),
            ("remove peer".into(), BUCKET),
        ] {
            machines.refuses("a1", &format!("keepstone remote {line}"), reason);
        }
        machines.run("a1", &format!("keepstone remote set peer --rate 1GiB --url {}/photos", b.replace("127.0.0.1", "localhost")));
        assert!(machines.run("a1", "keepstone remote list").contains("photos   at most 1.0 GiB/s"));
    }

    fn a_paused_link_queues_and_is_not_complete(machines: &Machines) {
        machines.run("a1", "keepstone replication pause photos");
        [("a b+é", 300_000), ("a b+é", 0), ("deleted", 5), ("undeleted", 6)]
            .iter()
            .for_each(|(key, bytes)| put(machines, "a1", key, *bytes));
        ["deleted", "undeleted"].iter().for_each(|key| _ = s3(machines, "a1", Request::object("DELETE", BUCKET, key)));
        machines.refuses("a1", "keepstone replication wait photos", "paused");
        machines.until("a1", "keepstone status", "replication: 1 link (1 paused), 6 versions");
        machines.run("a1", "keepstone replication resume photos");
        machines.run("a1", "keepstone replication wait photos");
    }

    fn a_forgotten_and_an_undeleted_version_are_found(machines: &Machines) {
        delete_newest_by_id(machines, "b1", "before");
        machines.refuses("a1", "keepstone replication verify photos", "missing \"before\", current version null");
        machines.refuses("a1", "keepstone status", "1 key that the remote lacks");
        machines.run("a1", "keepstone replication resync photos");
        delete_newest_by_id(machines, "a1", "undeleted");
        assert!(machines.run("a1", "keepstone replication resync photos --json").contains(r#""kind":"rolled-back""#));
        put(machines, "a1", "undeleted", 6);
    }

    fn only_reading_the_bytes_again_clears_what_reading_found(machines: &Machines) {
        let deny = r#"{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject*","Resource":"arn:aws:s3:::photos/*"}]}"#;
        s3(machines, "c1", Request::bucket("PUT", BUCKET).query("policy", "").source(deny.to_owned()));
        machines.refuses("b1", "keepstone replication verify photos", "unreadable");
        s3(machines, "c1", Request::bucket("DELETE", BUCKET).query("policy", ""));
        let archiving = blocks("json").next().unwrap().replace(r#":::peer""#, r#":::peer", "StorageClass": "GLACIER""#);
        let rules = xml("ReplicationConfiguration", &serde_json::from_str(&archiving).unwrap());
        s3(machines, "b1", Request::bucket("PUT", BUCKET).query("replication", "").source(rules));
        put(machines, "b1", "archived", 7);
        machines.run("b1", "keepstone replication wait photos");
        machines.refuses("b1", "keepstone replication verify photos --bytes", "unreadable");
        delete_newest_by_id(machines, "b1", "archived");
        machines.run("b1", "keepstone replication verify photos");
        machines.refuses("b1", "keepstone status", "see `keepstone replication verify --bytes photos`");
        machines.run("b1", "keepstone replication verify --bytes photos");
        machines.run("b1", "keepstone replication status");
    }

    fn a_disabled_link_is_not_up_to_date(machines: &Machines) {
        let rules = serde_json::from_str(&blocks("json").next().unwrap().replacen("Enabled", "Disabled", 1)).unwrap();
        s3(machines, "b1", Request::bucket("PUT", BUCKET).query("replication", "").source(xml("ReplicationConfiguration", &rules)));
        machines.until("b1", "keepstone status", "replication: 1 link, all rules disabled");
        machines.refuses("b1", "keepstone replication wait photos", "all its rules are disabled");
    }

    #[test]
    fn the_page_leads_through_the_loss_of_a_cluster_and_keeps_every_version() {
        let (mut machines, mut steps) = (Machines::new(), crate::machines::documented_blocks(PAGE));
        for machine in ["a1", "b1", "c1"] {
            machines.run(machine, &format!("keepstone init --zone a --address {machine}.example.com:7100 /disks/1 /disks/2 /disks/3"));
            machines.serve(machine, "keepstone node");
        }
        s3(&machines, "a1", Request::bucket("PUT", BUCKET));
        put(&machines, "a1", "before", 20_000);
        (0..2).for_each(|_| type_in(&machines, steps.next()));
        unsafe_remotes_are_refused(&machines);
        a_paused_link_queues_and_is_not_complete(&machines);
        a_forgotten_and_an_undeleted_version_are_found(&machines);
        type_in(&machines, steps.next());
        machines.until("a1", "keepstone status", "replication: 1 link, up to date");
        machines.logs("a1", r#"change="keepstone replication pause photos" outcome="done""#);
        let at_source = versions(&machines, "a1");

        machines.stop("a1", "KILL");
        std::fs::remove_dir_all(machines.path("a1", "disks")).unwrap();
        type_in(&machines, steps.next());
        put(&machines, "b1", "a b+é", 9_000);
        (0..2).for_each(|_| type_in(&machines, steps.next()));
        assert_eq!(steps.next(), None);

        let filled = versions(&machines, "c1");
        assert_eq!(filled, versions(&machines, "b1"));
        assert!(at_source.iter().all(|version| version[1] == "null" || filled.contains(version)), "{at_source:?} {filled:?}");
        for (key, bytes) in [("before", 20_000), ("a b+é", 9_000), ("undeleted", 6)] {
            block_on(async { machines.client("c1").get_stream(BUCKET, key).await?.verify(Content::new(bytes, bytes)).await }).unwrap();
        }
        machines.run("b1", "keepstone replication accept photos --access-key from-a");
        let repoint = format!("keepstone remote set peer --url {}/photos --credentials-file b.key", url(&machines, "b"));
        machines.refuses("b1", &repoint, "another bucket");
        only_reading_the_bytes_again_clears_what_reading_found(&machines);
        a_disabled_link_is_not_up_to_date(&machines);
    }
}
