//! `keepstone partition`.

use crate::admin::port::Port;
use crate::machines::{Machines, eventually};
use crate::small_clusters::put_with_retries;
use control::partitions::SplitObstacle;
use jepsen_like::s3::{Client, Content, List, ListKind};
use runtime::process::block_on;
use serde_json::{Value, json};

/// Keys that follow each other in time lie far apart.
fn key(number: u64) -> String {
    format!("{:016x} <é>\n{number}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// Every eighth has shards.
fn content(number: u64) -> Content {
    Content::new(number, if number.is_multiple_of(8) { 20_000 } else { 200 })
}

pub(crate) fn fill(client: &Client, bucket: &str, keys: u64) {
    (0..keys).for_each(|number| block_on(put_with_retries(client, bucket, &key(number), content(number))).unwrap());
}

pub(crate) fn assert_read(client: &Client, bucket: &str, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        assert!(block_on(client.get(bucket, &key(number))).unwrap().1 == content(number).bytes(), "{number}");
    }
}

/// The keys from `token` on, in small pages.
pub(crate) fn listed(client: &Client, bucket: &str, token: Option<String>) -> Vec<String> {
    let (mut keys, mut list) = (Vec::new(), List { token, keys_max: Some(7), ..List::default() });
    loop {
        let page = block_on(client.list(bucket, ListKind::V2, &list)).unwrap();
        keys.extend(page.objects.into_iter().map(|object| object.key));
        if !page.truncated {
            return keys;
        }
        list.token = Some(page.next.unwrap());
    }
}

mod slow {
    use super::*;
    use crate::small_clusters::{three_machines, until_it_says};
    use crate::three_zones::Zones;
    use std::collections::{BTreeSet, VecDeque};
    use std::time::Duration;

    const BUCKET: &str = "small";
    const FIRST_KEYS: u64 = 400;
    const PARTITIONS: usize = 33;

    /// Writes through each node in turn, and reads earlier keys, until `is_over`. Returns the number of attempts, and those that were acknowledged.
    fn load(clients: &[Client], is_over: impl Fn() -> bool) -> (u64, Vec<u64>) {
        let (mut number, mut acknowledged) = (FIRST_KEYS, Vec::from_iter(0..FIRST_KEYS));
        let may_retry = |error: jepsen_like::s3::Error| assert!(error.status().is_none_or(|status| status == 503), "{error}");
        while !is_over() {
            let (client, earlier) = (&clients[number as usize % 3], acknowledged[number as usize * 31 % acknowledged.len()]);
            block_on(client.put(BUCKET, &key(number), content(number))).map_or_else(may_retry, |_| acknowledged.push(number));
            match block_on(client.get(BUCKET, &key(earlier))) {
                Ok((_, bytes)) => assert!(bytes == content(earlier).bytes(), "{earlier}"),
                Err(error) => may_retry(error),
            }
            number += 1;
            std::thread::sleep(Duration::from_millis(20));
        }
        (number, acknowledged)
    }

    /// Splits the oldest partitions first. In every third split a node dies, during the copy or the handover.
    fn grow(zones: &Zones) {
        let mut queue = VecDeque::from_iter(1..=4_u64);
        for round in 0..PARTITIONS as u16 - 4 {
            let parent = queue.pop_front().unwrap();
            let said = std::thread::scope(|scope| {
                let split = scope.spawn(|| zones.keepstone(1, &["partition", "split", &parent.to_string(), "--wait", "5m", "--json"]));
                if round % 3 == 0 {
                    let awaited = if round % 2 == 0 { "copying" } else { "handing" };
                    while !split.is_finished() && !zones.try_keepstone(1, &["partition", "list"]).stdout.contains(awaited) {}
                    let node = round / 3 % 3 + 1;
                    zones.kill(node);
                    zones.start(node);
                    zones.serves(node);
                }
                split.join().unwrap()
            });
            eprint!("{}", said.stderr);
            queue.extend([parent, serde_json::from_str::<Value>(&said.stdout).unwrap()["child"].as_u64().unwrap()]);
        }
    }

    #[test]
    fn one_bucket_grows_to_over_32_partitions_under_load_while_nodes_with_one_drive_are_killed() {
        let folder = crate::machines::roomy_folder();
        let (zones, _) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'");
        let clients = zones.clients();
        fill(&clients[0], BUCKET, FIRST_KEYS);
        let (attempts, acknowledged) = std::thread::scope(|scope| {
            let growth = scope.spawn(|| grow(&zones));
            load(&clients, || growth.is_finished())
        });
        eprintln!("{} of {attempts} writes were acknowledged", acknowledged.len());
        assert!(acknowledged.len() as u64 > FIRST_KEYS);
        until_it_says(&zones, &["status"], "all is well\n");
        assert_eq!(zones.keepstone(2, &["partition", "list"]).stdout.lines().count(), PARTITIONS);

        assert_read(&clients[1], BUCKET, acknowledged.iter().copied());
        let (keys, attempted) = (listed(&clients[2], BUCKET, None), BTreeSet::from_iter((0..attempts).map(key)));
        assert!(keys.is_sorted_by(|one, next| one < next) && keys.iter().all(|key| attempted.contains(key)));
        assert!(acknowledged.iter().all(|number| keys.binary_search(&key(*number)).is_ok()));
        until_it_says(&zones, &["status"], &format!(" in {} objects", keys.len()));
    }

    #[test]
    fn a_split_keeps_all_keys_and_tokens_and_shows_its_border_only_to_an_admin() {
        const KEYS: u64 = 64;
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --admin 0 --address a1.example.com:7100 /disks/1 /disks/2");
        machines.serve("a1", "keepstone node");
        for scope in ["admin", "view"] {
            machines.until("a1", &format!("keepstone token create {scope} --scope {scope} > {scope}"), "");
            machines.run("a1", &format!("chmod 600 {scope}"));
        }
        let (admin, client) = (Port::of(&machines.run("a1", "keepstone console")), machines.client("a1"));
        let remote = |scope: &str, line: &str| format!("keepstone {line} --endpoint http://{} --admin-token-file {scope}", admin.address);
        let json_of = |line: &str| -> Value {
            machines.run("a1", &format!("{line} --json > answer"));
            serde_json::from_slice(&std::fs::read(machines.path("", "answer")).unwrap()).unwrap()
        };
        machines.refuses("a1", "keepstone partition split 0", "root group");
        machines.refuses("a1", "keepstone partition split 99", "no partition 99");
        for line in ["partition split 1", "partition list --ranges"] {
            machines.refuses("a1", &remote("view", line), "needs the scope admin");
        }
        machines.refuses("a1", "keepstone partition split 4", &SplitObstacle::Indivisible.to_string());

        block_on(client.create_bucket("split")).unwrap();
        fill(&client, "split", KEYS);
        let mut keys: Vec<String> = (0..KEYS).map(key).collect();
        keys.sort();
        let token = block_on(client.list("split", ListKind::V2, &List { keys_max: Some(5), ..List::default() })).unwrap().next;
        let first = json_of(&remote("admin", "partition split 1"))["child"].clone();
        let mut step = json!({ "last_child": null });
        eventually(|| {
            step = admin.ok("POST splits", json!({ "partition": 2, "last_child": step["last_child"] }));
            if step["state"] == "done" { Ok(()) } else { Err(step.to_string()) }
        });
        assert_eq!(admin.ok("POST splits", json!({ "partition": 2, "last_child": 0 })), step, "a repeat splits nothing");

        let rows = json_of("keepstone partition list --ranges")["partitions"].as_array().unwrap().clone();
        let children: Vec<Value> = rows[4..].iter().map(|row| json!([row["partition"], row["parent"], row["above"]["bucket"]])).collect();
        assert_eq!(children, [json!([first, 1, "split"]), json!([step["child"], 2, "split"])]);
        let border = rows[4]["above"]["key"].as_str().unwrap();
        assert!(machines.run("a1", &remote("admin", "partition list --ranges")).contains(&format!("split {border:?}\n")));
        machines.until("a1", "keepstone status", "6 partitions: the largest has");
        let lines = ["partition list", "partition list --json", "status --json", "metadata-group status"];
        let seen = lines.map(|line| machines.attempt("a1", &remote("view", line)).unwrap_or_else(|text| text)).concat();
        let seen = seen + &admin.get("partitions").to_string();
        assert!(seen.contains(&format!("partition {first}: replica")) && !seen.contains(&border[..16]), "{seen}");

        let assert_whole = || {
            assert_read(&client, "split", 0..KEYS);
            assert_eq!((listed(&client, "split", None), listed(&client, "split", token.clone())), (keys.clone(), keys[5..].to_vec()));
        };
        assert_whole();
        machines.stop("a1", "KILL");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone status", &format!("in {KEYS} objects"));
        assert_whole();
    }
}
