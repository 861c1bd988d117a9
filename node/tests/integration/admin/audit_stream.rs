//! `keepstone audit` and its route, on a store with default settings.

use super::port::{Port, becomes};
use super::start;
use crate::machines::{Machines, eventually};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, keepstone};
use jepsen_like::s3::{Content, Credentials};
use runtime::process::block_on;
use serde_json::{Value, json};
use std::path::Path;

/// The exit code, stdout and stderr of a command.
fn run(data: &Path, words: &[&str]) -> (i32, String, String) {
    let output = keepstone().args(words).arg("--data").arg(data).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

/// The records of an answer that must have no gap.
fn records(data: &Path, words: &[&str]) -> Vec<Value> {
    let (code, stdout, stderr) = run(data, &[&["audit", "--json"][..], words].concat());
    assert_eq!(code, 0, "{stderr}");
    stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn texts<'a>(records: &'a [Value], field: &str) -> Vec<&'a str> {
    records.iter().map(|record| record[field].as_str().unwrap()).collect()
}

#[test]
fn a_deletion_at_a_full_quota_names_its_key_after_a_restart_and_only_a_kill_leaves_a_gap() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    let up = Up::try_start_with(data, &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY, "--admin", "0"], &[]).unwrap();
    let admin = Port::of(&up.printed);
    admin.ok("POST accounts", json!({ "name": "team" }));
    let pair = admin.ok("POST identities", json!({ "account": "team", "root": true }));
    let access_key = pair["access_key"].as_str().unwrap();
    let client = up.client().with_credentials(Credentials::new(access_key, pair["secret_key"].as_str().unwrap()));
    assert_eq!(admin.send("PUT /s3/work", &["x-keepstone-account: team"], "").status, 200);
    assert_eq!(admin.send("PUT /s3/work?key=plans/contract.pdf", &[], "bytes").status, 200);
    admin.ok("PUT accounts/team/quota", json!({ "bytes": 5 }));
    becomes(403, || admin.send("PUT /s3/work?key=more", &[], "bytes").status);
    block_on(async { client.delete("work", "plans/contract.pdf").await.unwrap() });
    up.stop();

    let up = Up::start(data);
    let of_object = records(data, &["work/plans/contract.pdf"]);
    // What the operator did through the admin port has a second record, which names the operator.
    let (of_operator, of_s3): (Vec<Value>, Vec<Value>) =
        of_object.iter().cloned().partition(|record| record["operation"] == "Administration");
    assert_eq!(texts(&of_s3, "operation"), ["CreateBucket", "PutObject", "DeleteObject"]);
    assert_eq!((of_operator.len(), of_s3[2]["access_key"].as_str()), (2, Some(access_key)));
    assert_eq!(records(data, &["work/plans/", "--prefix"]), of_object);
    assert_eq!(records(data, &["--access-key", access_key, "--since", "1h"]), of_s3[2..]);
    assert!(records(data, &["work", "--since", "2999-01-01T00:00:00Z"]).is_empty());
    assert!(texts(&records(data, &["--only", "administration"]), "change").iter().any(|change| change.contains("team/quota")));
    assert!(!run(data, &["status"]).1.contains("audit stream"));
    up.kill();

    let up = Up::start(data);
    let (code, stdout, stderr) = run(data, &["audit", "work/plans/contract.pdf"]);
    assert!(code == 1 && stdout.contains(access_key) && stderr.contains("gap: node 1 "), "{stdout}{stderr}");
    eventually(|| match run(data, &["status"]) {
        (0, stdout, _) if stdout.contains("the audit stream of node 1") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    up.stop();

    // Without its files, the node is like one that has just been upgraded from 0.5.0.
    for entry in std::fs::read_dir(data).unwrap() {
        let records = entry.unwrap().path().join("audit-records");
        if records.exists() {
            std::fs::remove_dir_all(records).unwrap();
        }
    }
    let _up = Up::start(data);
    let (code, _, stderr) = run(data, &["audit", "work", "--since", "1h"]);
    assert!(code == 1 && stderr.contains("gap: node 1 has no records of deletions from before"), "{stderr}");
}

#[test]
fn hostile_keys_stay_text_and_the_route_pages_through_a_batch() {
    let (admin, (up, folder)) = start();
    let hostile = "a\u{1b}[2J\u{9b}2J\u{202e}\nforged\"";
    let batch = Vec::from_iter((0..7).map(|number| format!("batch/{number}")));
    block_on(async {
        let client = up.client().with_header("user-agent", "agent\" key \"forged");
        client.create_bucket("work").await.unwrap();
        crate::small_clusters::put_with_retries(&client, "work", hostile, Content::new(1, 10)).await.unwrap();
        client.delete_objects("work", &batch).await.unwrap();
    });
    let path = format!("work/{hostile}");
    assert_eq!(records(folder.path(), &[&path]).last().unwrap()["key"], hostile);
    for form in [&["audit", "work"][..], &["audit", "work", "--json"]] {
        let (_, stdout, _) = run(folder.path(), form);
        assert!(stdout.chars().all(|character| character == '\n' || (' '..='~').contains(&character)), "{stdout:?}");
        assert!(stdout.contains(r#"\nforged\""#) && stdout.contains(r#"agent\" key \"forged"#), "{stdout}");
    }

    let mut found = Vec::new();
    let mut after = Some(String::new());
    while let Some(bookmark) = after {
        let page = admin.get(&format!("audit?bucket=work&prefix=batch/&limit=3&after={bookmark}"));
        assert!(page["gaps"] == json!([]) && page["records"].as_array().unwrap().len() <= 3, "{page}");
        found.extend(page["records"].as_array().unwrap().iter().cloned());
        after = page["next"].as_str().map(str::to_owned);
    }
    assert_eq!(found.pop().unwrap()["operation"], "CreateBucket");
    let mut keys = texts(&found, "key");
    keys.sort_unstable();
    assert_eq!(keys, batch);
    for query in ["key=a", "after=nonsense"] {
        assert_eq!(admin.status(&format!("GET /admin/v1/audit?{query}")), 400, "{query}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_silent_node_is_named_and_the_other_answers_without_a_quorum() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --zone a --address a1.example.com:7100 --admin off /disks/1");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone node invite > invitation", "");
        machines.serve("b1", "keepstone node join --token-file invitation --zone b --address b1.example.com:7100 --admin off /disks/1");
        block_on(async {
            machines.client("a1").create_bucket("work").await.unwrap();
            machines.client("b1").delete("work", "gone").await.unwrap();
        });
        let both = machines.run("a1", "keepstone audit work/gone");
        assert!(both.contains("node 1  CreateBucket") && both.contains("node 2  DeleteObject"), "{both}");

        machines.stop("a1", "KILL");
        let one = machines.attempt("b1", "keepstone audit work/gone").unwrap_err();
        for part in ["node 2  DeleteObject", "node 2 began to record at", "gap: the records of node 1 are missing"] {
            assert!(one.contains(part), "{one}");
        }
        machines.run("b1", "keepstone audit work/gone --node 2");
        machines.refuses("b1", "keepstone audit --node 3", "has no node 3");
    }
}
