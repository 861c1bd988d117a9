//! Three machines, of which one cannot reach the others, or cannot be reached, or has a copy.

mod slow {
    use crate::machines::{Machines, eventually};
    use crate::small_clusters::put_with_retries;
    use jepsen_like::s3::Content;
    use runtime::process::block_on;
    use std::collections::BTreeMap;
    use std::fs;
    use std::path::PathBuf;

    const NODE_FILE: &str = "etc/keepstone/node.toml";

    /// Nodes 1 to 3 on `a1`, `b1` and `c1`, with `replicas(3)` and the object `ledger/first`.
    fn three_zones() -> Machines {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --address a1.example.com:7100 /disks/1");
        machines.serve("a1", "keepstone node");
        for (machine, zone) in [("b1", "b"), ("c1", "c")] {
            machines.run("a1", "keepstone node invite > invitation");
            let flags = format!("--token-file invitation --address {machine}.example.com:7100 --zone {zone}");
            machines.serve(machine, &format!("keepstone node join {flags} /disks/1"));
        }
        machines.until("a1", "keepstone class set STANDARD --survives zone --scheme 'replicas(3)'", "");
        machines.until("a1", "keepstone status", "reads and writes survive the loss of any one zone");
        block_on(machines.client("a1").create_bucket("ledger")).unwrap();
        block_on(put_with_retries(&machines.client("a1"), "ledger", "first", Content::new(1, 50_000))).unwrap();
        machines
    }

    /// Restarts the node of `machine` with `from` replaced by `to` in its file.
    fn restart_with(machines: &mut Machines, machine: &str, from: &str, to: &str) {
        machines.stop(machine, "TERM");
        let file = machines.path(machine, NODE_FILE);
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
        machines.start(machine, "keepstone node");
    }

    fn until_status_says(machines: &Machines, machine: &str, parts: &[&str]) {
        eventually(|| {
            let text = machines.attempt(machine, "keepstone status").unwrap_or_else(|text| text);
            if text.lines().any(|line| parts.iter().all(|part| line.contains(part))) { Ok(()) } else { Err(text) }
        });
    }

    #[test]
    fn a_node_behind_a_closed_port_counts_as_away_until_the_port_is_open() {
        let mut machines = three_zones();
        let elsewhere = format!("[rpc]\nlisten = '{}'\n", machines.port("g1"));
        restart_with(&mut machines, "b1", "[rpc]\n", &elsewhere);
        until_status_says(&machines, "a1", &["- node 2 ", &format!("allow inbound TCP to port {}", machines.port("b1"))]);
        for machine in ["a1", "c1"] {
            block_on(put_with_retries(&machines.client(machine), "ledger", machine, Content::new(2, 50_000))).unwrap();
        }
        machines.refuses("a1", "keepstone node ok-to-stop 3", "NOT OK");
        restart_with(&mut machines, "b1", &elsewhere, "[rpc]\n");
        machines.until("a1", "keepstone status", "all is well");
    }

    #[test]
    fn a_node_that_cannot_dial_out_is_named_and_takes_no_other_out_of_service() {
        let mut machines = three_zones();
        let nowhere = format!("localhost:{}", machines.port("g1"));
        restart_with(&mut machines, "b1", "[rpc]\n", &format!("[rpc]\npeers.3 = '{nowhere}'\n"));
        eventually(|| {
            // Its gateway reports node 3.
            let _ = block_on(machines.client("b1").put("ledger", "b1", Content::new(2, 50_000)));
            let text = machines.attempt("a1", "keepstone status").unwrap_or_else(|text| text);
            let is_named = text.lines().any(|line| line.starts_with("- node 2 ") && line.contains("node 3") && line.contains("outbound"));
            if is_named && !text.contains("- node 3 ") { Ok(()) } else { Err(text) }
        });
        restart_with(&mut machines, "b1", "[rpc]\n", &format!("[rpc]\npeers.1 = '{nowhere}'\n"));
        until_status_says(&machines, "a1", &["- node 2 ", "its heartbeats do not reach", "allow outbound TCP"]);
        until_status_says(&machines, "a1", &["reads and writes survive no further loss"]);
        block_on(put_with_retries(&machines.client("c1"), "ledger", "c1", Content::new(2, 50_000))).unwrap();
    }

    #[test]
    fn an_address_that_only_the_files_have_is_recorded_while_its_node_runs() {
        let mut machines = three_zones();
        let listed = format!("[rpc]\npeers.2 = 'localhost:{}'\n", machines.port("g1"));
        ["a1", "b1", "c1"].into_iter().for_each(|machine| restart_with(&mut machines, machine, "[rpc]\n", &listed));
        until_status_says(&machines, "a1", &["of node 2", "node set"]);
        machines.until("a1", "keepstone recover --apply", "all is well");
        assert!(!machines.attempt("a1", "keepstone status").unwrap_or_else(|text| text).contains("node set"));
    }

    /// Stops the node of `machine`, and copies its files and drives to `a2`, where it listens on other ports.
    fn copy_to_a2(machines: &mut Machines, machine: &str) {
        machines.stop(machine, "TERM");
        let (original, copy) = (machines.path(machine, ""), machines.path("a2", ""));
        machines.run(machine, &format!("cp -a --sparse=always '{}.' '{}'", original.display(), copy.display()));
        let text = fs::read_to_string(machines.path("a2", NODE_FILE)).unwrap();
        let text = text.replace(original.to_str().unwrap(), copy.to_str().unwrap());
        let text = text.replace(&format!("{}\"", machines.port(machine) + 1), &format!("{}\"", machines.port("a2") + 1));
        fs::write(machines.path("a2", NODE_FILE), text.replace("[rpc]\n", &format!("[rpc]\nlisten = '{}'\n", machines.port("a2"))))
            .unwrap();
    }

    /// The files of the shards on a machine.
    fn slots(machines: &Machines, machine: &str) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(machines.path(machine, "disks/1/slots")).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|end| end == "slot")).map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    }

    #[test]
    fn a_copy_of_a_node_stops_beside_the_original_and_uses_no_drive_without_it() {
        let mut machines = three_zones();
        copy_to_a2(&mut machines, "b1");
        machines.serve("a2", "keepstone node");
        machines.logs("a2", "uses none of its drives and does not vote");
        let before = slots(&machines, "a2");
        let content = Content::new(2, 50_000);
        eventually(|| block_on(machines.client("a2").put("ledger", "copy", content)).map(drop).map_err(|error| error.to_string()));
        assert!(slots(&machines, "a2") == before, "the copy has stored a shard");

        machines.serve("b1", "keepstone node");
        for _ in 0..2 {
            machines.logs("a2", "another process answers as node 2");
            machines.stop("a2", "KILL");
            machines.start("a2", "keepstone node");
        }
        machines.until("a1", "keepstone status", "all is well");
        machines.until("a1", "keepstone scrub", "nothing damaged");
        block_on(async { machines.client("b1").get_stream("ledger", "copy").await.unwrap().verify(content).await.unwrap() });
    }

    #[test]
    fn a_copy_with_all_voters_serves_only_until_the_other_node_fails_to_reach_it() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --address a1.example.com:7100 /disks/1");
        machines.serve("a1", "keepstone node");
        machines.run("a1", "keepstone node invite > invitation");
        machines.serve("b1", "keepstone node join --token-file invitation --address b1.example.com:7100 --zone b /disks/1");
        machines.stop("b1", "TERM");
        copy_to_a2(&mut machines, "a1");
        machines.serve("a2", "keepstone node");
        machines.start("b1", "keepstone node");
        machines.logs("a2", "set `[rpc] peers.1`");
        assert!(block_on(machines.client("a2").create_bucket("ledger")).is_err());
        machines.serve("a1", "keepstone node");
        machines.logs("a2", "another process answers as node 1");
    }

    #[test]
    fn a_put_that_begins_as_a_node_freezes_gets_a_stand_in() {
        let machines = three_zones();
        let put = |key: &str| block_on(machines.client("a1").put("ledger", key, Content::new(2, 100_000)));
        // One of the two may lead the root group, and an election takes part of the PUT's time.
        let is_stored = ["b1", "c1"].into_iter().any(|frozen| {
            machines.until("a1", "keepstone status", "all is well");
            eventually(|| put("before").map(drop).map_err(|error| error.to_string()));
            machines.signal(frozen, "STOP");
            let outcome = put(frozen).inspect_err(|error| eprintln!("without {frozen}: {error}"));
            machines.signal(frozen, "CONT");
            outcome.is_ok()
        });
        assert!(is_stored);
    }

    #[test]
    fn the_first_machine_is_replaced_from_its_files_alone() {
        let mut machines = three_zones();
        machines.stop("a1", "KILL");
        until_status_says(&machines, "b1", &[&format!("- node 1 (localhost:{}, zone a) does not answer", machines.port("a1"))]);
        machines.until("b1", "keepstone drive list", machines.path("a1", "disks/1").to_str().unwrap());
        machines.run("a1", "rm -r /disks/1 /etc/keepstone/node.state");
        machines.run("a1", "mkdir /disks/1");
        machines.start("g1", &format!("keepstone drive replace '{}'", machines.path("a1", "disks/1").display()));
        eventually(|| fs::metadata(machines.path("a1", "disks/1/new-drive")).map(drop).map_err(|error| error.to_string()));
        machines.serve("a1", "keepstone node");
        machines.logs("a1", "knows no other node");
        machines.logs("g1", "the drive is replaced");
        block_on(async {
            machines.client("a1").get_stream("ledger", "first").await.unwrap().verify(Content::new(1, 50_000)).await.unwrap()
        });
    }

    #[test]
    fn a_node_that_finds_no_peer_where_it_knew_them_learns_the_map_from_their_calls() {
        let mut machines = three_zones();
        machines.run("a1", "keepstone node invite > invitation");
        machines.serve("a2", "keepstone node join --token-file invitation --address a2.example.com:7100 --zone a");
        machines.stop("a2", "KILL");
        // Each node moves to the port that the one before has left.
        let mut free = machines.port("g1");
        for (node, machine) in (1..).zip(["a1", "b1", "c1"]) {
            machines.stop(machine, "TERM");
            machines.until(machine, &format!("keepstone node set {node} --address localhost:{free}"), "");
            machines.serve(machine, "keepstone node");
            free = machines.port(machine);
        }
        machines.serve("a2", "keepstone node");
    }
}
