//! Three machines in three zones, with one or two drives each.

use crate::three_zones::{CommandOutput, Zones, said};
use jepsen_like::s3::{Client, Content, Error};
use runtime::process::block_on;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Starts a cluster whose file has these `settings`, with the bucket `small`. Also returns what `bootstrap` printed.
pub(crate) fn three_machines(folder: &Path, drives: u16, settings: &str) -> (Zones, String) {
    let zones = Zones::new(folder);
    fs::create_dir_all(&zones.data).unwrap();
    let write = |name: &str, text: &str| {
        fs::write(zones.data.join(name), text).unwrap();
        fs::set_permissions(zones.data.join(name), fs::Permissions::from_mode(0o600)).unwrap();
    };
    let random = || said(&["secret"]).stdout;
    write("secret", &random());
    write("credentials.toml", &format!("access_key = \"KSSMALL\"\nsecret_key = \"{}\"\n", &random()[..40]));
    let mut cluster = format!("id = '{}'\nsecret_file = 'secret'\n{settings}\n", &random()[..32]);
    for node in 1..=3 {
        cluster +=
            &format!("[[node]]\nid = {node}\nzone = 'z{node}'\naddress = '127.0.0.1:{}'\ndrives = {drives}\n", zones.rpc_port + node);
        let folders: Vec<_> = (1..=drives).map(|drive| zones.drive(node, drive)).collect();
        let ports = format!("[s3]\nlisten = '{}'\ncredentials_file = 'credentials.toml'\n[metrics]\nlisten = 'off'", zones.s3_port + node);
        write(&format!("node-{node}.toml"), &format!("cluster_file = 'cluster.toml'\nnode = {node}\ndrives = {folders:?}\n{ports}"));
    }
    write("cluster.toml", &cluster);
    let printed = (1..=3).map(|node| zones.keepstone(node, &["bootstrap"]).stdout).collect();
    (1..=3).for_each(|node| zones.start(node));
    (1..=3).for_each(|node| zones.serves(node));
    block_on(zones.clients()[0].create_bucket("small")).unwrap();
    (zones, printed)
}

/// A PUT that, like an SDK's, is tried five times while the answer is 503.
pub(crate) async fn put_with_retries(client: &Client, bucket: &str, key: &str, content: Content) -> Result<(), Error> {
    for pause_ms in [250, 500, 1000, 2000] {
        match client.put(bucket, key, content).await {
            Err(error) if error.status() == Some(503) => runtime::time::sleep(Duration::from_millis(pause_ms)).await,
            other => return other.map(drop),
        }
    }
    client.put(bucket, key, content).await.map(drop)
}

/// Repeats a command until it prints `wanted`.
pub(crate) fn until_it_says(zones: &Zones, arguments: &[&str], wanted: &str) -> CommandOutput {
    let end = Instant::now() + Duration::from_secs(90);
    loop {
        let output = zones.try_keepstone(1, arguments);
        if output.stdout.contains(wanted) {
            return output;
        }
        assert!(Instant::now() < end, "{arguments:?} does not say {wanted:?}: {output:?}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

#[test]
fn with_full_parity_only_inline_objects_are_taken_while_a_machine_is_off() {
    let folder = tempfile::tempdir().unwrap();
    let (zones, printed) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'\nstand_ins = 'full-parity'");
    assert!(printed.contains("reads survive the loss of any one zone; writes survive no further loss"), "{printed}");
    assert!(!until_it_says(&zones, &["node", "ok-to-stop", "3"], "writes could be refused").success);
    zones.kill(3);
    until_it_says(&zones, &["status"], "- writes are refused");
    block_on(async {
        let client = &zones.clients()[0];
        put_with_retries(client, "small", "inline", Content::new(1, 100)).await.unwrap();
        let error = client.put("small", "large", Content::new(2, 100_000)).await.unwrap_err();
        assert!(error.status() == Some(503) && error.to_string().contains("node 3"), "{error}");
    });
}

#[test]
fn slots_that_cannot_be_opened_are_named_and_count_as_away() {
    let folder = tempfile::tempdir().unwrap();
    let (zones, _) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'");
    block_on(put_with_retries(&zones.clients()[0], "small", "key", Content::new(1, 100_000))).unwrap();
    zones.kill(3);
    // Not even root may write to a program that runs.
    let slots = fs::read_dir(zones.drive(3, 1).join("slots")).unwrap().map(|entry| entry.unwrap().path());
    let slot = slots.filter(|path| path.extension().is_some_and(|extension| extension == "slot")).min().unwrap();
    let script = "rm \"$0\" && cp /bin/sh \"$0\" && exec \"$0\" -c 'echo; read _'";
    let mut program = Command::new("sh").args(["-c", script]).arg(&slot).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    program.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    zones.start(3);
    let status = until_it_says(&zones, &["status"], ", zone z3) serves no shards from 1 slot");
    assert!(!status.success && status.stdout.contains("survives the loss of 1 more drive"), "{status:?}");
    program.wait().unwrap();
}

#[test]
fn the_status_names_a_missing_store_secret() {
    let folder = tempfile::tempdir().unwrap();
    let (zones, _) = three_machines(folder.path(), 1, "scheme = 'replicas(3)'");
    let file = zones.data.join("cluster.toml");
    fs::write(&file, format!("store_secret_file = 'gone'\n{}", fs::read_to_string(&file).unwrap())).unwrap();
    assert!(!until_it_says(&zones, &["status"], "gone is missing, so node 1 cannot start again").success);
    assert!(zones.try_keepstone(1, &["encryption-key", "export"]).stderr.contains("copy it from another node"));
}

mod slow {
    use super::*;

    #[test]
    fn reads_and_writes_go_on_without_any_machine_that_is_ok_to_stop() {
        for (drives, class, stand_in, parity) in
            [(1, "replicas(3)", "replicas(2)", "1 drive instead of 2"), (2, "rs(3,3)", "rs(2,2)", "2 drives instead of 3")]
        {
            let folder = tempfile::tempdir().unwrap();
            let (zones, printed) = three_machines(folder.path(), drives, &format!("scheme = '{class}'"));
            assert!(printed.contains("reads and writes survive the loss of any one zone"), "{printed}");
            let content = |node: u16| Content::new(u64::from(node), 100_000);
            for (node, next) in [(1, 2), (2, 3), (3, 1)] {
                assert!(until_it_says(&zones, &["node", "ok-to-stop", &node.to_string()], &format!("stored as {stand_in}")).success);
                zones.kill(node);
                block_on(async {
                    let client = &zones.clients()[next - 1];
                    put_with_retries(client, "small", &node.to_string(), content(node)).await.unwrap();
                    for earlier in 1..=node {
                        client.get_stream("small", &earlier.to_string()).await.unwrap().verify(content(earlier)).await.unwrap();
                    }
                });
                assert!(!until_it_says(&zones, &["node", "ok-to-stop", &next.to_string()], "would have no majority").success);
                if node == 1 {
                    until_it_says(&zones, &["status"], &format!("during outages as {stand_in}, which survives the loss of {parity}"));
                }
                zones.start(node);
                zones.serves(node);
            }
            assert!(!until_it_says(&zones, &["status"], "less safe than their class").success);
        }
    }
}
