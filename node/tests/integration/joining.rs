//! What `init`, `node join` and `drive add` refuse, and what they do when they are repeated.

use crate::machines::Machines;

const INIT: &str = "keepstone init --address a1.example.com:7100 /disks/1";

#[test]
fn init_overwrites_nothing_and_finishes_what_it_began() {
    let machines = Machines::new();
    machines.refuses("a1", &format!("{INIT} /disks/1/"), "overlaps");
    machines.refuses("a1", &format!("{INIT} --scheme 'rs(4,2)'"), "needs 6 drives");
    assert!(machines.run("a1", &format!("{INIT} --dry-run")).contains("survive no further loss"));
    assert!(!machines.path("a1", "etc").exists());
    machines.run("a1", INIT);
    assert!(machines.run("a1", &format!("{INIT} --json")).contains(r#""changed":false"#));
    machines.refuses("a1", &format!("{INIT} /disks/2"), "keepstone drive add");
    machines.refuses("a1", &format!("{INIT} --data /other"), "is not empty");
    machines.run("a1", "mv /etc/keepstone/node.toml /etc/keepstone/node.unfinished-init");
    machines.run("a1", INIT);
    machines.run("a1", "rm -r /etc/keepstone/node.toml /disks/1");
    machines.refuses("a1", INIT, "is in the way");
}

mod slow {
    use super::*;
    use crate::small_clusters::put_with_retries;
    use jepsen_like::s3::Content;
    use runtime::process::block_on;

    const INVITE: &str = "keepstone node invite > invitation";
    const WELL: &str = "all is well";

    fn founded() -> Machines {
        let mut machines = Machines::new();
        machines.run("a1", INIT);
        machines.serve("a1", "keepstone node");
        machines.run("a1", INVITE);
        machines
    }

    fn join(machine: &str, more: &str) -> String {
        format!("keepstone node join --token-file - --address {machine}.example.com:7100 {more} < invitation")
    }

    #[test]
    fn an_interrupted_join_gives_the_same_node_and_a_wiped_machine_a_new_one() {
        let machines = founded();
        let line = join("b1", "--no-serve /disks/1");
        machines.refuses("b1", &format!("{line} --zone A"), "look alike");
        machines.refuses("b1", &format!("{line} --rpc-listen 0 --wait 1"), "cannot reach this machine");
        machines.refuses("b1", &join("a1", "--no-serve --rpc-listen 0 --wait 1"), "another process answers");
        assert!(machines.run("b1", &format!("{line} --dry-run")).contains("would join"));
        assert!(machines.run("b1", &line).contains("is node 2 "));
        machines.run("b1", "mv /etc/keepstone/node.toml /etc/keepstone/node.unfinished-join");
        assert!(machines.run("b1", &line).contains("is node 2 "));
        machines.run("b1", "rm /etc/keepstone/*.toml /etc/keepstone/*.secret");
        machines.refuses("b1", &line, "used up");
        machines.run("a1", INVITE);
        assert!(machines.run("b1", &line).contains("is node 3 "));
    }

    #[test]
    fn a_machine_without_a_certificate_joins_a_tls_cluster_only_if_it_says_so() {
        use std::os::unix::fs::PermissionsExt;
        let mut machines = Machines::new();
        machines.run("a1", INIT);
        let pem = runtime::tls::Pem::self_signed(&["localhost".to_owned()], 0..1000).unwrap();
        let both = machines.path("a1", "etc/keepstone/both.pem");
        std::fs::write(&both, format!("{}{}", pem.key, pem.chain)).unwrap();
        std::fs::set_permissions(&both, std::fs::Permissions::from_mode(0o600)).unwrap();
        add_to_s3(&machines, "a1", "tls_certificate = 'both.pem'\ntls_key = 'both.pem'");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone settings set s3.any_region=true", "confirmed");
        machines.run("a1", INVITE);

        machines.refuses("b1", &join("b1", "--dry-run"), "Give --tls-certificate");
        machines.refuses("b1", &join("b1", ""), "The invitation was not used");
        assert!(machines.run("b1", &join("b1", "--no-serve")).contains("Its S3 port stays closed"));
        for _ in 0..2 {
            machines.start("b1", "keepstone node");
            machines.logs("b1", "keeps its S3 and website ports closed");
            assert!(std::net::TcpStream::connect(("127.0.0.1", machines.port("b1") + 1)).is_err());
            machines.stop("b1", "KILL");
        }
        add_to_s3(&machines, "b1", "plain = true");
        machines.serve("b1", "keepstone node");

        machines.run("a1", INVITE);
        machines.serve("c1", &join("c1", "--plain"));
    }

    #[test]
    fn a_machine_that_joins_a_held_cluster_takes_the_lines_of_the_inviting_node_that_the_previous_release_reads() {
        let mut machines = Machines::new();
        machines.run("a1", INIT);
        add_to_s3(&machines, "a1", "domains = ['s3.test']");
        let file = machines.path("a1", "etc/keepstone/node.toml");
        std::fs::write(&file, format!("like_minio = true\n{}", std::fs::read_to_string(&file).unwrap())).unwrap();
        machines.serve("a1", "env KEEPSTONE_HOLD_LEVEL=10 keepstone node");
        machines.run("a1", INVITE);
        assert!(machines.run("b1", &join("b1", "--no-serve --plain")).contains("the cluster has no value for `s3.domains`"));
        let text = std::fs::read_to_string(machines.path("b1", "etc/keepstone/node.toml")).unwrap();
        let joined: node_local::config::NodeFile = toml::from_str(&text).unwrap();
        assert_eq!(joined.s3.domains, ["s3.test"]);
        assert!(!joined.like_minio && !joined.s3.plain, "{text}");
    }

    fn add_to_s3(machines: &Machines, machine: &str, lines: &str) {
        let file = machines.path(machine, "etc/keepstone/node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, text.replacen("\n[s3]\n", &format!("\n[s3]\n{lines}\n"), 1)).unwrap();
    }

    #[test]
    fn an_invitation_ends_with_the_cluster_secret_whichever_key_it_names() {
        use node_server::start::joining::Token;
        use protocol::wire;
        let mut machines = founded();
        let file = machines.path("a1", "../invitation");
        let read = || wire::encode(&Token::decode(&std::fs::read_to_string(&file).unwrap()).unwrap());
        let old = read();
        machines.stop("a1", "TERM");
        machines.run("a1", "keepstone secret > /etc/keepstone/cluster.secret");
        machines.serve("a1", "keepstone node");
        machines.run("a1", INVITE);
        machines.run("b1", &join("b1", "--dry-run"));
        let secret_at = old.len() - 32;
        let mixed: Token = wire::decode(&[&read()[..secret_at], &old[secret_at..]].concat()).unwrap();
        std::fs::write(&file, mixed.encode()).unwrap();
        machines.refuses("b1", &join("b1", "--dry-run"), "has expired");
    }

    #[test]
    fn a_founder_that_lost_its_drives_does_not_found_again_and_is_not_believed_if_it_does() {
        let mut machines = founded();
        machines.serve("g1", &join("g1", ""));
        // A gateway leaves the map, and returns.
        machines.stop("g1", "TERM");
        machines.until("a1", "keepstone status", WELL);
        machines.serve("g1", "keepstone node");
        machines.run("a1", INVITE);
        machines.run("b1", &join("b1", "--no-serve"));
        machines.stop("a1", "KILL");
        machines.run("a1", "rm -r /disks/1");
        machines.refuses("a1", "keepstone bootstrap", "is not founded again");
        machines.run("a1", "mv /etc/keepstone/node.state /state");
        machines.run("a1", "keepstone bootstrap");
        machines.serve("a1", "keepstone node");
        assert!(block_on(machines.client("g1").create_bucket("astray")).is_err());
        machines.refuses("g1", "keepstone access-key list", "founding mark");
        machines.stop("a1", "KILL");
        machines.run("a1", "cp /state/map /etc/keepstone/node.state");
        machines.start("a1", "keepstone node");
        machines.logs("a1", "is not founded again");
    }

    #[test]
    fn on_three_machines_with_a_drive_each_drives_are_added_replaced_and_let_go() {
        let mut machines = founded();
        for machine in ["b1", "c1"] {
            machines.serve(machine, &join(machine, &format!("--zone {machine} /disks/1")));
            machines.run(machine, INVITE);
        }
        machines.run("a1", "keepstone class set STANDARD --scheme 'replicas(3)' --survives zone");
        machines.until("a1", "keepstone status", "survive the loss of any one zone");
        let content = Content::new(1, 100_000);
        block_on(machines.client("a1").create_bucket("kept")).unwrap();
        block_on(put_with_retries(&machines.client("b1"), "kept", "key", content)).unwrap();

        machines.stop("c1", "KILL");
        machines.run("c1", "rm -r /disks/1/* /etc/keepstone/node.state");
        machines.start("c1", &join("c1", "/disks/1"));
        machines.logs("c1", "none of the drives can be used");
        machines.stop("c1", "KILL");
        std::fs::write(machines.path("c1", "disks/1/new-drive"), node_local::drives::replacement::print(runtime::time::wall_ms(), None))
            .unwrap();
        machines.serve("c1", "keepstone node");
        machines.until("c1", "keepstone status", WELL);

        machines.refuses("b1", "keepstone drive add /disks/1/raft", "overlaps");
        machines.run("b1", "keepstone drive add /disks/2");
        assert!(machines.run("b1", "keepstone drive add /disks/2").contains("was added before"));
        machines.stop("b1", "KILL");
        machines.run("b1", "rm -r /disks/2/*");
        machines.serve("b1", "keepstone node");
        machines.refuses("b1", "keepstone drive add /disks/2", "keepstone drive replace");
        machines.run("b1", "keepstone drive replace /disks/2 --wait 180");
        let first = 2 << 16 | 0x8000;
        machines.run("b1", &format!("keepstone drive drain {first}"));
        machines.run("b1", &format!("keepstone drive remove {first}"));
        // The scrub lets go last: it looks only every ten seconds.
        crate::machines::eventually(|| {
            runtime::disk::open_folder(&machines.path("b1", "disks/1")).map(drop).map_err(|why| why.to_string())
        });
        machines.stop("b1", "KILL");
        machines.run("b1", "rm -r /disks/1");
        machines.serve("b1", "keepstone node");
        machines.until("b1", "keepstone status", WELL);
        block_on(async { machines.client("c1").get_stream("kept", "key").await.unwrap().verify(content).await.unwrap() });
    }

    #[test]
    fn an_offline_recovery_of_a_mirror_raises_no_fence_at_a_later_start() {
        let mut machines = Machines::new();
        machines.run("a1", &format!("{INIT} /disks/2"));
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone status", WELL);
        let note = machines.path("a1", "etc/keepstone/node.state/recoveries");
        crate::machines::eventually(|| note.exists().ok_or_else(|| "there is no note".to_owned()));
        machines.stop("a1", "TERM");
        let before = std::fs::read(&note).unwrap();
        let told = machines.attempt("a1", "keepstone metadata-group recover --group 0 /disks/1").unwrap_err();
        let lost = told.rsplit_once("--lost ").unwrap().1.trim();
        machines.run("a1", &format!("keepstone metadata-group recover --group 0 --apply /disks/1 --lost {lost}"));
        machines.serve("a1", "keepstone node");
        crate::machines::eventually(|| (std::fs::read(&note).unwrap() != before).ok_or_else(|| "it is not noted".to_owned()));
        machines.stop("a1", "TERM");
        machines.serve("a1", "keepstone node");
        // Time to store a fence, which would pass for a missed restore.
        std::thread::sleep(std::time::Duration::from_secs(3));
        assert!(!machines.path("a1", "disks/1/fences").exists());
    }

    #[test]
    fn a_node_that_a_recovered_root_group_forgot_enters_again_under_its_ids() {
        let mut machines = Machines::new();
        machines.run("a1", &format!("{INIT} /disks/2 /disks/3"));
        machines.serve("a1", "keepstone node");
        machines.run("a1", INVITE);
        machines.stop("a1", "TERM");
        machines.run("a1", "cp -a /disks/1 /lagging");
        machines.serve("a1", "keepstone node");
        machines.serve("b1", &join("b1", "--holds shards /disks/1"));
        ["a1", "b1"].iter().for_each(|machine| machines.stop(machine, "KILL"));
        machines.run("a1", "rm -r /disks/1 /disks/2 /disks/3");
        machines.run("a1", "mv /lagging /disks/1");
        let told = machines.attempt("a1", "keepstone metadata-group recover --group 0 /disks/1").unwrap_err();
        machines.run(
            "a1",
            &format!(
                "keepstone metadata-group recover --group 0 --apply /disks/1 --lost {}",
                told.rsplit_once("--lost ").unwrap().1.trim()
            ),
        );
        machines.serve("a1", "keepstone node");
        machines.refuses("c1", &join("c1", "--no-serve"), "expired");
        machines.run("a1", INVITE);
        assert!(!machines.run("c1", &join("c1", "--no-serve")).contains("is node 2 "));
        machines.serve("b1", "keepstone node");
        assert!(machines.run("b1", "keepstone drive add /disks/1").contains(&format!("drive {} ", 2 << 16 | 0x8000)));
        machines.refuses("a1", "keepstone node remove 2 --dry-run", "keepstone metadata-group confirm");
    }
}
