//! Upgrades from the binary of an earlier release, going back to it, and the growth of stores after their upgrade.

mod slow {
    use crate::accounts::Commands;
    use crate::machines::{Machines, eventually};
    use crate::released::answers::ExpectedAnswers;
    use crate::released::rights::ExpectedRights;
    use crate::released::want::ExpectedContent;
    use crate::released::{STORE, archive, nothing_wrong, optional, release_named, start_risen};
    use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
    use crate::settings::{add_s3_lines, has_domain, shown_domains, store_object};
    use crate::splits;
    use crate::watched::status_of;
    use crate::webhook::Webhook;
    use control::level::{BASE_LEVEL, HOLD_VARIABLE, LEVEL};
    use jepsen_like::s3::{Client, Content, Credentials, Error, List, ListKind, Request, Tamper};
    use runtime::process::block_on;
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::sync::{Arc, Mutex, Weak};
    use std::time::Duration;

    /// Names the binary to upgrade from.
    const BINARY_VARIABLE: &str = "KEEPSTONE_RELEASED";
    const FOUNDERS: [&str; 3] = ["a1", "b1", "c1"];
    /// More nodes than a group has voters.
    const SIX: [&str; 6] = ["a1", "b1", "c1", "a2", "b2", "c2"];
    const CONFIG: &str = "--config /etc/keepstone/node.toml";
    const BUCKET: &str = "ledger";
    const SURVIVES_A_ZONE: &str = "survive the loss of any one zone";
    /// Today's binary applies it while all nodes but one run the earlier release.
    const DECLARATION: &str = "[[webhook]]\nname = 'hook'\nurl = 'URL'\n\
        [[bucket]]\nname = 'declared'\nevents = [{ webhook = 'hook', on = ['s3:ObjectCreated:*'] }]\n\
        [[key]]\naccess_key = 'app-key'\nroot = true\nsecret_key_variable = 'APP_SECRET'\n";

    #[derive(Default)]
    struct Ledger {
        acknowledged: Vec<u64>,
        /// The acknowledged writes after which their gateway also gave an earlier object, and listed it.
        served: Vec<u64>,
        /// Wrong answers, and those that a client would not retry.
        faults: Vec<String>,
    }

    fn content(number: u64) -> Content {
        Content::new(number, if number.is_multiple_of(4) { 2000 } else { 60_000 })
    }

    /// Gets temporary credentials from `issuer`, and with them stores an encrypted object through `gateway`.
    async fn put(issuer: &Client, gateway: &Client, number: u64) -> Result<(), Error> {
        let call = Request::new("POST", "/").query("Action", "GetSessionToken");
        let (_, answer) = issuer.call_whole(&call.tamper(Tamper { service: Some("sts".into()), ..Tamper::default() })).await?;
        let answer = String::from_utf8_lossy(&answer);
        let text = |element: &str| answer.split_once(element).unwrap().1.split_once('<').unwrap().0;
        let holder = gateway.with_credentials(Credentials::new(text("<AccessKeyId>"), text("<SecretAccessKey>")));
        let holder = holder.with_header("x-amz-security-token", text("<SessionToken>"));
        holder.with_header("x-amz-server-side-encryption", "AES256").put(BUCKET, &number.to_string(), content(number)).await.map(drop)
    }

    /// One write, then a read and a listing of an acknowledged object.
    async fn round(clients: &[Client; 3], number: u64, ledger: &Mutex<Ledger>) -> Result<(), Error> {
        let gateway = &clients[number as usize % 3];
        put(&clients[number as usize / 3 % 3], gateway, number).await?;
        let earlier = {
            let mut ledger = ledger.lock().unwrap();
            ledger.acknowledged.push(number);
            ledger.acknowledged[(number.wrapping_mul(0x9e37_79b9) >> 16) as usize % ledger.acknowledged.len()]
        };
        let key = earlier.to_string();
        let is_read = gateway.get(BUCKET, &key).await?.1 == content(earlier).bytes();
        let page = gateway.list(BUCKET, ListKind::V2, &List { prefix: key.clone(), keys_max: Some(1), ..List::default() }).await?;
        let is_listed = page.objects.first().is_some_and(|object| object.key == key);
        let mut ledger = ledger.lock().unwrap();
        if is_read && is_listed {
            ledger.served.push(number);
        } else {
            ledger.faults.push(format!("object {key}: has its bytes: {is_read}, is listed: {is_listed}"));
        }
        Ok(())
    }

    /// Goes through each pair of nodes in turn, until the ledger is dropped.
    async fn load(clients: [Client; 3], ledger: Weak<Mutex<Ledger>>) {
        for number in 1.. {
            let Some(ledger) = ledger.upgrade() else { return };
            match round(&clients, number, &ledger).await {
                Ok(()) => {}
                Err(error @ (Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 503, .. })) => {
                    eprintln!("round {number}: {error}");
                }
                Err(error) => ledger.lock().unwrap().faults.push(format!("round {number}: {error}")),
            }
            runtime::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits for a new round through each of so many pairs.
    fn await_pairs(ledger: &Mutex<Ledger>, pairs: usize) {
        let before = ledger.lock().unwrap().served.len();
        eventually(|| {
            let Ledger { served, faults, .. } = &*ledger.lock().unwrap();
            assert!(faults.is_empty(), "{faults:?}");
            let serving = (0..9).filter(|pair| served[before..].iter().any(|number| number % 9 == *pair)).count();
            if serving >= pairs { Ok(()) } else { Err(format!("{serving} of {pairs} pairs of nodes serve")) }
        });
    }

    /// Reads and lists all that is acknowledged by now.
    fn assert_kept(client: &Client, ledger: &Mutex<Ledger>) {
        let acknowledged = ledger.lock().unwrap().acknowledged.clone();
        eprintln!("{} writes were acknowledged", acknowledged.len());
        let keys = splits::listed(client, BUCKET, None);
        assert!(keys.is_sorted_by(|one, next| one < next), "{keys:?}");
        for number in acknowledged {
            assert!(keys.binary_search(&number.to_string()).is_ok(), "{number} is not listed");
            block_on(async { client.get_stream(BUCKET, &number.to_string()).await.unwrap().verify(content(number)).await.unwrap() });
        }
    }

    /// Three zones, from the files that were written by hand before `init` existed.
    fn found(binary: &str, names: &[&str], drives: u16, scheme: &str) -> Machines {
        let mut machines = Machines::new();
        let secret = machines.run("a1", "keepstone secret");
        let mut cluster = format!("id = '{}'\nsecret_file = 'secret'\nscheme = '{scheme}'\npartitions = 2\n", "5e".repeat(16));
        for (name, id) in names.iter().zip(1_usize..) {
            let zone = FOUNDERS[(id - 1) % 3];
            cluster += &format!("[[node]]\nid = {id}\nzone = '{zone}'\naddress = '127.0.0.1:{}'\ndrives = {drives}\n", machines.port(name));
        }
        let keys = format!("access_key = '{ACCESS_KEY}'\nsecret_key = '{SECRET_KEY}'\n");
        for (name, id) in names.iter().zip(1..) {
            let folders: Vec<_> = (1..=drives).map(|disk| machines.path(name, &format!("disks/{disk}"))).collect();
            let port = machines.port(name) + 1;
            let ports = format!("[s3]\nlisten = '127.0.0.1:{port}'\ncredentials_file = 'credentials.toml'\n[metrics]\nlisten = 'off'");
            let node = format!("cluster_file = 'cluster.toml'\nnode = {id}\ndrives = {folders:?}\n{ports}");
            machines.run(name, "mkdir -p /etc/keepstone");
            for (file, text) in [("secret", &secret), ("cluster.toml", &cluster), ("credentials.toml", &keys), ("node.toml", &node)] {
                let path = machines.path(name, "etc/keepstone").join(file);
                std::fs::write(&path, text).unwrap();
                std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
            }
            machines.run(name, &format!("{binary} bootstrap {CONFIG}"));
            machines.start(name, &format!("{binary} node {CONFIG}"));
        }
        names.iter().for_each(|name| machines.logs(name, "serves S3"));
        machines
    }

    fn join(machines: &mut Machines, name: &str, zone: &str) {
        let flags = format!("--token-file invitation --zone {zone} --address {name}.example.com:7100");
        machines.serve(name, &format!("keepstone node join {flags} /disks/1 /disks/2"));
    }

    /// `None` if none is named, or if it cannot run beside today's binary: the upgrade of `what` is then skipped.
    fn earlier_binary(what: &str) -> Option<String> {
        let has_base_level = |binary: &String| {
            let version = std::process::Command::new(binary).arg("--version").output().unwrap().stdout;
            String::from_utf8_lossy(&version).contains(&format!("level {BASE_LEVEL})"))
        };
        let binary = std::env::var(BINARY_VARIABLE).ok().filter(has_base_level);
        if binary.is_none() {
            let reason = format!("{BINARY_VARIABLE} names no earlier binary of level {BASE_LEVEL}");
            _ = writeln!(std::io::stderr(), "SKIPPED TEST rolling upgrade of {what}: {reason}");
        }
        binary
    }

    /// Today's binary with the hold that keeps the way back open.
    fn held_binary() -> String {
        format!("env {HOLD_VARIABLE}={BASE_LEVEL} keepstone")
    }

    /// The load goes on while the ledger lives.
    fn start_load(clients: [Client; 3]) -> Arc<Mutex<Ledger>> {
        let ledger = Arc::<Mutex<Ledger>>::default();
        let loaded = Arc::downgrade(&ledger);
        block_on(clients[0].create_bucket(BUCKET)).unwrap();
        clients.iter().for_each(|client| eventually(|| block_on(put(client, client, 0)).map_err(|error| error.to_string())));
        std::thread::spawn(move || block_on(load(clients, loaded)));
        ledger
    }

    /// Restarts node `id` of `SIX` with `binary`, once the cluster can do without it.
    fn restart(machines: &mut Machines, ledger: &Mutex<Ledger>, id: usize, binary: &str) {
        let name = SIX[id - 1];
        machines.until(name, &format!("keepstone node ok-to-stop {id}"), "ok to stop");
        machines.stop(name, "TERM");
        machines.serve(name, &format!("{binary} node {CONFIG}"));
        await_pairs(ledger, 9);
    }

    /// Founds a cluster with the earlier binary, and upgrades it as `docs/operating/upgrade.md` says. The load goes on while the ledger
    /// lives. `None` if no earlier binary is named.
    fn upgrade_under_load(drives: u16, scheme: &str) -> Option<(Machines, Arc<Mutex<Ledger>>)> {
        let old = earlier_binary(scheme)?;
        let mut machines = found(&old, &FOUNDERS, drives, scheme);
        let ledger = start_load(FOUNDERS.map(|name| machines.client(name)));
        let level = format!("\nlevel {LEVEL}\n");
        for (name, id) in FOUNDERS.iter().zip(1..) {
            await_pairs(&ledger, 9);
            machines.until(name, &format!("{old} status {CONFIG}"), "all is well");
            machines.until(name, "keepstone status", "all is well");
            machines.until(name, "keepstone status", &format!("\nlevel {BASE_LEVEL}, "));
            machines.until(name, &format!("keepstone node ok-to-stop {id}"), "ok to stop");
            machines.stop(name, "TERM");
            await_pairs(&ledger, 4);
            machines.serve(name, "keepstone node");
        }
        FOUNDERS.iter().for_each(|name| machines.until(name, "keepstone status", &level));
        await_pairs(&ledger, 9);
        Some((machines, ledger))
    }

    #[test]
    fn three_drives_serve_throughout_a_rolling_upgrade_and_their_partitions_then_split() {
        let Some((mut machines, ledger)) = upgrade_under_load(1, "replicas(3)") else { return };
        for partition in [1, 2] {
            machines.run("b1", &format!("keepstone partition split {partition} --wait 3m"));
            await_pairs(&ledger, 9);
        }
        let list: serde_json::Value = machines.run("c1", "keepstone partition list --json").parse().unwrap();
        assert_eq!(list["partitions"].as_array().unwrap().len(), 4, "{list}");
        machines.until("a1", "keepstone status", "all is well");
        assert_kept(&machines.client("a1"), &ledger);
        machines.stop("a1", "KILL");
        await_pairs(&ledger, 4);
        assert_kept(&machines.client("c1"), &ledger);
        await_pairs(&ledger, 4);
    }

    #[test]
    fn sessions_and_encrypted_writes_work_throughout_a_rolling_upgrade_and_a_join() {
        let Some((mut machines, ledger)) = upgrade_under_load(3, "rs(3,3)") else { return };
        machines.until("a1", "keepstone node invite > invitation", "Keep this secret");
        join(&mut machines, "a2", "a1");
        await_pairs(&ledger, 9);
        machines.until("a2", "keepstone status", SURVIVES_A_ZONE);
        machines.stop("b1", "KILL");
        await_pairs(&ledger, 4);
        assert_kept(&machines.client("a2"), &ledger);
        await_pairs(&ledger, 4);
    }

    #[test]
    fn three_nodes_go_back_from_a_rolling_upgrade() {
        let Some(old) = earlier_binary("three nodes") else { return };
        let mut machines = found(&old, &FOUNDERS, 3, "rs(3,3)");
        let ledger = start_load(FOUNDERS.map(|name| machines.client(name)));
        for binary in [held_binary(), old] {
            (1..=3).for_each(|id| restart(&mut machines, &ledger, id, &binary));
            machines.until("a1", &format!("{binary} status {CONFIG}"), "all is well");
            assert_kept(&machines.client("b1"), &ledger);
        }
        await_pairs(&ledger, 9);
    }

    /// Three nodes of the `old` binary under load, each with its own line `domains`.
    fn found_with_domains(old: &str, domains: [&str; 3]) -> (Machines, Arc<Mutex<Ledger>>) {
        let mut machines = found(old, &FOUNDERS, 1, "replicas(3)");
        let ledger = start_load(FOUNDERS.map(|name| machines.client(name)));
        store_object(&machines.client("a1"));
        for (domain, id) in domains.into_iter().zip(1..) {
            add_s3_lines(&machines, FOUNDERS[id - 1], &format!("domains = ['{domain}']"));
            restart(&mut machines, &ledger, id, old);
        }
        (machines, ledger)
    }

    /// Each founder answers by its entry of `domains`, and by no other.
    fn assert_domains(machines: &Machines, domains: [&str; 3]) {
        for (name, own) in FOUNDERS.into_iter().zip(domains) {
            for domain in ["one.test", "other.test"] {
                assert_eq!(has_domain(&machines.client(name), domain), domain == own, "{name} and {domain}");
            }
        }
    }

    #[test]
    fn a_rolling_upgrade_makes_the_value_of_agreeing_files_that_of_the_cluster() {
        let Some(old) = earlier_binary("files that agree") else { return };
        let (mut machines, ledger) = found_with_domains(&old, ["one.test"; 3]);
        for id in 1..=3 {
            restart(&mut machines, &ledger, id, "keepstone");
            assert_domains(&machines, ["one.test"; 3]);
        }
        let settled = (Some("one.test".to_owned()), "all nodes".to_owned());
        eventually(|| (shown_domains(&machines, "a1") == settled).ok_or_else(|| "the domain is not settled".to_owned()));
        machines.until("a1", "keepstone status", "all is well");
        await_pairs(&ledger, 9);
        assert_kept(&machines.client("b1"), &ledger);
    }

    #[test]
    fn differing_files_keep_their_values_through_a_held_rolling_upgrade_the_way_back_and_the_rise() {
        let Some(old) = earlier_binary("files that differ") else { return };
        let differing = ["one.test", "one.test", "other.test"];
        let (mut machines, ledger) = found_with_domains(&old, differing);
        let set = "keepstone settings set s3.domains=other.test";
        (1..=3).for_each(|id| restart(&mut machines, &ledger, id, &held_binary()));
        machines.refuses("a1", set, "level");
        assert_domains(&machines, differing);
        (1..=3).for_each(|id| restart(&mut machines, &ledger, id, &old));
        machines.until("a1", &format!("{old} status {CONFIG}"), "all is well");
        assert_domains(&machines, differing);

        (1..=3).for_each(|id| restart(&mut machines, &ledger, id, "keepstone"));
        eventually(|| match machines.attempt("a1", "keepstone status") {
            Err(status) if status.contains(&format!("\nlevel {LEVEL}\n")) && status.contains("settings set s3.domains=") => Ok(()),
            other => Err(format!("the status does not fail for the differing files: {other:?}")),
        });
        assert_eq!(shown_domains(&machines, "a1"), (None, "unsettled".to_owned()));
        assert_domains(&machines, differing);
        machines.until("a1", &format!("{set} --json"), r#""unconfirmed":[]"#);
        assert_domains(&machines, ["other.test"; 3]);
        machines.until("a1", "keepstone status", "all is well");
        await_pairs(&ledger, 9);
        assert_kept(&machines.client("b1"), &ledger);
    }

    #[test]
    fn six_nodes_go_back_from_a_rolling_upgrade() {
        let Some(old) = earlier_binary("six nodes") else { return };
        let mut machines = found(&old, &SIX, 1, "replicas(3)");
        let ledger = start_load(FOUNDERS.map(|name| machines.client(name)));
        let webhook = Webhook::start(200);
        std::fs::write(machines.path("a1", "etc/keepstone/store.toml"), DECLARATION.replace("URL", &webhook.url)).unwrap();
        let apply = format!("env APP_SECRET=a-long-enough-secret keepstone apply /etc/keepstone/store.toml {CONFIG}");
        machines.until("a1", "keepstone status", "all is well");
        restart(&mut machines, &ledger, 6, &held_binary());
        machines.until("a1", &format!("{apply} --dry-run"), "this makes 4 changes");
        machines.run("a1", &apply);
        (1..=5).for_each(|id| restart(&mut machines, &ledger, id, &held_binary()));
        machines.run("a1", "keepstone partition split 1 --wait 3m");

        (1..=6).for_each(|id| restart(&mut machines, &ledger, id, &old));
        machines.until("a1", &format!("{old} status {CONFIG}"), "all is well");
        assert_kept(&machines.client("c2"), &ledger);

        (1..=6).for_each(|id| restart(&mut machines, &ledger, id, "keepstone"));
        machines.until("a1", "keepstone status", &format!("\nlevel {LEVEL}\n"));
        assert_kept(&machines.client("a1"), &ledger);
    }

    #[test]
    fn a_rolling_upgrade_is_refused_beside_nodes_that_hold_level_9_and_goes_on_once_they_have_stopped() {
        let Some(old) = earlier_binary("nodes that hold level 9") else { return };
        // The quotes keep `Machines` from moving the path onto a machine.
        let held = format!("env {HOLD_VARIABLE}=9 '{old}'");
        let mut machines = found(&held, &FOUNDERS, 1, "replicas(3)");
        let ledger = start_load(FOUNDERS.map(|name| machines.client(name)));
        await_pairs(&ledger, 9);
        machines.until("a1", &format!("{old} status {CONFIG}"), "\nlevel 9, ");
        machines.stop("a1", "TERM");
        machines.start("a1", "keepstone node");
        machines.logs("a1", "holds level 9 on node 2, node 3.");
        machines.stop("a1", "KILL");

        machines.serve("a1", &format!("{held} node {CONFIG}"));
        machines.until("a1", &format!("{old} status {CONFIG}"), "going back to a release of level 9 is possible");
        await_pairs(&ledger, 9);

        FOUNDERS.iter().for_each(|name| machines.stop(name, "TERM"));
        FOUNDERS.iter().for_each(|name| machines.start(name, "keepstone node"));
        machines.until("a1", "keepstone status", &format!("\nlevel {LEVEL}\n"));
        await_pairs(&ledger, 9);
        assert_kept(&machines.client("b1"), &ledger);
    }

    #[test]
    fn one_node_goes_back_from_a_rolling_upgrade_even_after_a_restore() {
        let Some(old) = earlier_binary("one node") else { return };
        let status = format!("\nlevel {BASE_LEVEL}");
        let earlier = old.as_str();
        let held = held_binary();
        let upgraded = held.as_str();
        // The second store is founded by today's binary, and loses its metadata.
        for (lives, is_restored) in [(vec![earlier, upgraded, earlier, upgraded], false), (vec![upgraded, earlier], true)] {
            let mut machines = Machines::new();
            let port = machines.port("a1") + 1;
            let mut ledger = Arc::<Mutex<Ledger>>::default();
            for (binary, life) in lives.into_iter().zip(0_u64..) {
                // `Machines` adds the ports only to a line that begins with today's binary.
                let ports = format!("--listen {port} --metrics off");
                let up = format!("{binary} up --data /data --access-key {ACCESS_KEY} --secret-key {SECRET_KEY} {ports}");
                machines.serve("a1", &up);
                machines.until("a1", &format!("{binary} status --data /data"), &status);
                let client = Client::new(([127, 0, 0, 1], port).into(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
                // A restore would lose what a load writes after the backup, so only the first store has one.
                match (life, is_restored) {
                    (0, true) => block_on(client.create_bucket(BUCKET)).unwrap(),
                    (0, false) => ledger = start_load([(); 3].map(|()| client.clone())),
                    _ => {}
                }
                for number in 4 * life..4 * (life + 1) {
                    eventually(|| block_on(put(&client, &client, number)).map_err(|error| error.to_string()));
                    ledger.lock().unwrap().acknowledged.push(number);
                }
                assert_kept(&client, &ledger);
                if binary == upgraded {
                    machines.until("a1", "keepstone backup copy --data /data", "");
                    machines.run("a1", "keepstone backup create /backups --data /data");
                    machines.run("a1", "keepstone encryption-key export --data /data > store-secret");
                    machines.run("a1", "chmod 600 store-secret");
                    machines.run("a1", &format!("{old} backup verify /backups --store-secret-file store-secret"));
                    if is_restored {
                        lose_metadata_and_restore(&mut machines, &up);
                        machines.until("a1", "keepstone status --data /data", &status);
                    }
                }
                if !is_restored {
                    await_pairs(&ledger, 9);
                }
                machines.stop("a1", "KILL");
            }
        }
    }

    /// `up` starts the store of `a1`, which has a backup.
    fn lose_metadata_and_restore(machines: &mut Machines, up: &str) {
        machines.stop("a1", "KILL");
        machines.run("a1", "rm -r /data/drive-*/raft");
        machines.start("a1", up);
        machines.until("a1", "keepstone metadata-group restore --backup /backups --data /data", "has no quorum");
        machines.run("a1", "keepstone metadata-group restore --backup /backups --data /data --apply");
        machines.until("a1", "keepstone policy confirm --data /data --apply", "");
        machines.until("a1", "keepstone metadata-group confirm --data /data --apply", "");
    }

    /// Starts today's binary on what `release` stored, and splits these `partitions`. `check` must pass before, after, and after a kill.
    fn split_stored(release: &Path, partitions: &[u64], prepare: impl Fn(&Client), check: impl Fn(&Client)) {
        let folder = crate::machines::roomy_folder();
        archive::unpack(&release.join(STORE), folder.path());
        let data = folder.path().join("data");
        let up = start_risen(&data);
        let commands = Commands(&data);
        prepare(&up.client());
        check(&up.client());
        partitions.iter().for_each(|partition| _ = commands.ok(&format!("partition split {partition} --wait 3m")));
        assert_eq!(commands.ok("partition list").lines().count(), 4 + partitions.len());
        check(&up.client());
        up.kill();
        let up = Up::start(&data);
        check(&up.client());
        crate::released::status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
    }

    #[test]
    fn a_store_of_level_7_splits_after_its_upgrade() {
        let release = release_named("level-7");
        let want = ExpectedAnswers::read(&release.join("want-access.json"));
        // It has too few keys for that.
        let fill = |client: &Client| splits::fill(client, "tiers", 64);
        split_stored(&release, &[1, 2, 3, 4], fill, |client| {
            nothing_wrong(&release, &block_on(want.check(client)));
            splits::assert_read(client, "tiers", 0..64);
        });
    }

    #[test]
    fn the_versions_and_uploads_of_an_early_release_are_divided_by_splits() {
        let release = release_named("c25eb23");
        let want = ExpectedContent::read(&release.join("want.json"));
        // One key has nearly all bytes of partition 2.
        split_stored(&release, &[1, 3, 4], |_| (), |client| nothing_wrong(&release, &block_on(want.check(client))));
    }

    #[test]
    fn what_one_process_stored_spreads_over_three_zones_and_is_read_without_that_process() {
        let release = release_named("c25eb23");
        let mut machines = Machines::new();
        archive::unpack(&release.join(STORE), &machines.path("a1", ""));
        let keys = format!("--access-key {ACCESS_KEY} --secret-key {SECRET_KEY}");
        machines.serve("a1", &format!("keepstone up --data /data {keys} --rpc a1.example.com:7100 --zone a"));
        machines.run("a1", "keepstone node invite --data /data --uses 2 > invitation");
        join(&mut machines, "b1", "b");
        join(&mut machines, "c1", "c");
        machines.run("b1", "keepstone class set STANDARD --survives zone");
        machines.until("b1", "keepstone status", SURVIVES_A_ZONE);
        machines.stop("a1", "TERM");
        nothing_wrong(&release, &block_on(ExpectedContent::read(&release.join("want.json")).check(&machines.client("b1"))));
        serde_json::from_str::<ExpectedRights>(&optional(&release, "access.json").unwrap()).unwrap().assert_kept(&machines.client("c1"));
    }
}
