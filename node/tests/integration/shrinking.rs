//! Drains, removals and `class set`, on machines with one drive each.

mod slow {
    use crate::machines::Machines;
    use crate::small_clusters::put_with_retries;
    use jepsen_like::s3::Content;
    use runtime::process::block_on;

    fn put(machines: &Machines, key: &str) {
        block_on(put_with_retries(&machines.client("a1"), "kept", key, Content::new(1, 200_000))).unwrap();
    }

    fn read(machines: &Machines, key: &str) {
        let client = machines.client("a1");
        block_on(async { client.get_stream("kept", key).await.unwrap().verify(Content::new(1, 200_000)).await.unwrap() });
    }

    fn says(machines: &Machines, line: &str, wanted: &str) {
        let text = machines.run("a1", line);
        eprintln!("$ {line}\n{text}");
        assert!(text.contains(wanted));
    }

    fn founded() -> Machines {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --zone a --address a1.example.com:7100 /disks/1");
        machines.serve("a1", "keepstone node");
        block_on(machines.client("a1").create_bucket("kept")).unwrap();
        put(&machines, "old");
        machines
    }

    fn join(machines: &mut Machines, machine: &str, zone: &str) {
        machines.run("a1", &format!("keepstone node invite --zone {zone} > invitation"));
        machines.serve(machine, &format!("keepstone node join --token-file invitation --address {machine}.example.com:7100 /disks/1"));
    }

    #[test]
    fn the_only_copy_outlives_a_drain_that_is_killed_and_the_wiping_of_its_drive() {
        let mut machines = founded();
        machines.refuses("a1", "keepstone drive drain 65536", "keepstone drive add");
        machines.refuses("a1", "keepstone zone drain x", "has no zone x");
        machines.run("a1", "keepstone drive add /disks/2");
        says(&machines, "keepstone balance pause --json", r#""balance_paused":true"#);
        says(&machines, "keepstone drive set 98304 --media ssd", "ssd");
        says(&machines, "keepstone drive drain 65536 --dry-run", "dry run");
        machines.refuses("a1", "keepstone drive remove 65536", "keepstone drive drain 65536");
        machines.refuses("a1", "keepstone node remove 1 --lost", "would keep 0 of its");
        says(&machines, "keepstone drive drain 65536 --no-wait", "is draining");
        machines.refuses("a1", "keepstone drive set 98304 --holds shards", "a metadata group needs");
        machines.stop("a1", "KILL");
        machines.serve("a1", "keepstone node");
        says(&machines, "keepstone drive drain 65536 --wait 180", "is drained");
        says(&machines, "keepstone drive remove 65536 --wait 180", "disks/1 on node 1) is safe to wipe");
        says(&machines, "keepstone drive remove 65536 --json", r#""safe_to_wipe":true"#);
        machines.stop("a1", "KILL");
        machines.run("a1", "rm -r /disks/1");
        machines.refuses("a1", "keepstone bootstrap", "is not founded again");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone status", "all is well");
        read(&machines, "old");
        machines.run("a1", "mkdir -p /disks/1");
        machines.run("a1", "keepstone drive add /disks/1");
        says(&machines, "keepstone drive remove 65536 --json", r#""safe_to_wipe":false"#);
    }

    #[test]
    fn a_file_that_stays_for_good_is_named_and_its_drive_is_never_called_safe() {
        let mut machines = founded();
        machines.run("a1", "keepstone balance pause");
        machines.run("a1", "keepstone drive add /disks/2");
        machines.stop("a1", "TERM");
        let slot = std::fs::read_dir(machines.path("a1", "disks/1/slots")).unwrap().next().unwrap().unwrap();
        let name = slot.file_name().into_string().unwrap();
        let (volume, rest) = name.split_once('-').unwrap();
        let unknown = machines.path("a1", &format!("disks/2/slots/{:0width$}-{rest}", 999, width = volume.len()));
        std::fs::copy(slot.path(), &unknown).unwrap();
        machines.serve("a1", "keepstone node");
        machines.run("a1", "keepstone drive drain 98304 --wait 180");
        crate::machines::eventually(|| {
            let told = machines.attempt("a1", "keepstone drive remove 98304 --wait 0").unwrap_err();
            if told.contains("unknown to the cluster") && told.contains("--lost") { Ok(()) } else { Err(told) }
        });
        says(&machines, "keepstone drive remove 98304 --lost --wait 180", "may hold last copies");
        assert!(unknown.exists());
    }

    #[test]
    fn one_drive_grows_to_three_zones_truthfully_and_a_dead_machine_is_given_up() {
        let mut machines = founded();
        join(&mut machines, "b1", "b");
        machines.refuses("a1", "keepstone status", "1 drive is waiting");
        join(&mut machines, "c1", "c");
        machines.refuses("a1", "keepstone class set STANDARD --survives zone", "--scheme 'replicas(3)'");
        says(&machines, "keepstone class set STANDARD --survives zone --scheme 'rs(2,1)' --wait 180", "all stored objects have the scheme");
        machines.until("a1", "keepstone status", "survive the loss of any one zone");
        says(&machines, "keepstone settings", "rs(2,1)");
        machines.refuses("a1", "keepstone node set 3 --address g1.example.com:7100", "still runs");
        machines.refuses("a1", "keepstone node set 3 --zone b", "2 of its 3 shards in one zone");
        machines.refuses("a1", "keepstone node set 3 --zone B", "look alike");
        machines.stop("c1", "KILL");
        says(&machines, "keepstone node set 3 --address g1.example.com:7100", "node 3: zone c");
        machines.refuses("a1", "keepstone node remove 3 --lost", "needs 3 drives");
        join(&mut machines, "a2", "c");
        says(&machines, "keepstone node remove 3 --lost --wait 180 --json", r#""safe_to_wipe":false"#);
        machines.until("a1", "keepstone status", "survive the loss of any one zone");
        says(&machines, "keepstone node list", "\n4     c ");
        read(&machines, "old");
    }
}
