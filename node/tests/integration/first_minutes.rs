//! What people meet first: typed, pasted, piped into `head`, started twice.

use crate::ports;
use crate::process::Process;
use crate::server::{Up, folders, keepstone};
use jepsen_like::s3::{Client, Credentials};
use runtime::process::block_on;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Whether `keepstone` succeeded with a closed stdout, and its stderr.
fn unread(arguments: &[&str]) -> (bool, String) {
    let mut child = keepstone().args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn an_address_may_be_short_and_a_key_may_have_dashes() {
    let folder = tempfile::tempdir().unwrap();
    for (round, host) in ["", ":", "localhost:"].into_iter().enumerate() {
        let port = ports::reserve();
        let mut command = keepstone();
        command.args(["up", "--listen", &format!("{host}{port}"), "--data"]).arg(folder.path().join("data"));
        command.args(["--access-key", "my-app_1", "--secret-key", "it's/a-secret", "--metrics", "127.0.0.1:0"]);
        let (_running, printed) = Process::start_until(command, "Ctrl-C").unwrap();
        assert!(printed.contains(&format!("AWS_ENDPOINT_URL=http://127.0.0.1:{port}\n")), "{printed}");
        assert!(!printed.contains("ERROR"), "another port than last time is no error: {printed}");
        let client = Client::new(SocketAddr::from(([127, 0, 0, 1], port)), Credentials::new("my-app_1", "it's/a-secret"), "us-east-1");
        block_on(async { client.create_bucket(&format!("round-{round}")).await.unwrap() });
    }
}

#[test]
fn an_address_that_is_taken_is_named_with_the_flag_that_changes_it_and_without_colours() {
    let folder = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let mut command = keepstone();
    command.args(["up", "--log", "info", "--listen", &address, "--data"]).arg(folder.path().join("data"));
    let printed = Process::start_until(command, "Ctrl-C").expect_err("somebody else listens there");
    assert!(printed.contains(&address) && printed.contains("in use") && printed.contains("--listen"), "{printed}");
    assert!(printed.contains("INFO") && !printed.contains('\u{1b}'), "{printed}");
}

#[test]
fn a_folder_in_use_is_said_to_be_by_a_keepstone_and_drives_are_named_once() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let _up = Up::start(&data);
    let second = Up::try_start(&data).err().expect("the first has it");
    let drive = folders(&data)[0].to_str().unwrap().to_string();
    let (_, inspected) = unread(&["metadata-group", "inspect", &drive]);
    for said in [second, inspected] {
        assert!(said.contains("Keepstone may be running already"), "{said}");
        let line = said.lines().find(|line| line.contains(&drive)).unwrap_or_else(|| panic!("{said}"));
        assert_eq!(line.matches("drive-1").count(), 1, "{line}");
    }
}

/// The configuration of a cluster of one node.
fn one_node(folder: &Path) -> String {
    let private = |name: &str, text: String| {
        fs::write(folder.join(name), text).unwrap();
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o600)).unwrap();
    };
    private("secret", "1351bf6569d4d6c61da5a8145a2af05ad4a38ca76dabc57e9fcf5c586d9b1d3a".to_string());
    private("keys", "access_key = \"node\"\nsecret_key = \"node-secret\"\n".to_string());
    let (rpc, s3) = (ports::reserve(), ports::reserve());
    let cluster = format!(
        "id = \"18ba52be72d7bf780396d3b9d45bd8a3\"\nsecret_file = \"secret\"\nscheme = \"rs(4,2)\"\nbest_effort = true\npartitions = 1\n\
         [[node]]\nid = 1\nzone = \"a\"\naddress = \"127.0.0.1:{rpc}\"\ndrives = 6\n"
    );
    fs::write(folder.join("cluster.toml"), cluster).unwrap();
    let node = format!(
        "cluster_file = \"cluster.toml\"\nnode = 1\ndrives = [\"1\", \"2\", \"3\", \"4\", \"5\", \"6\"]\n\
         [s3]\nlisten = \"localhost:{s3}\"\ncredentials_file = \"keys\"\n[metrics]\nlisten = \"127.0.0.1:0\"\n"
    );
    fs::write(folder.join("node.toml"), node).unwrap();
    folder.join("node.toml").to_str().unwrap().to_string()
}

#[test]
fn a_reader_that_has_seen_enough_ends_no_command() {
    let folder = tempfile::tempdir().unwrap();
    let config = one_node(folder.path());
    let (ended_well, said) = unread(&["bootstrap", "--config", &config]);
    assert!(ended_well && !said.contains("panicked"), "{said}");
    let mut command = keepstone();
    command.args(["node", "--config", &config]);
    let _running = Process::start_until(command, "serves S3").unwrap();
    for arguments in [&["metadata-group", "status"][..], &["settings"], &["access-key", "list"], &["access-key", "create"]] {
        let (ended_well, said) = unread(&[arguments, &["--config", &config]].concat());
        assert!(ended_well && !said.contains("panicked"), "{arguments:?}: {said}");
    }
    // What could not be written for another reason may have been a key that is shown once.
    let full = fs::File::options().write(true).open("/dev/full").unwrap();
    let output = keepstone().args(["access-key", "create", "--config", &config]).stdout(full).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("cannot write to standard output"), "{said}");
}

#[test]
fn a_server_whose_output_nobody_reads_serves_on() {
    let folder = tempfile::tempdir().unwrap();
    let port = ports::reserve();
    let mut command = keepstone();
    command.args(["up", "--log", "info", "--listen", &port.to_string(), "--access-key", "key", "--secret-key", "unread-secret"]);
    command.args(["--metrics", "127.0.0.1:0", "--data"]);
    let mut running = Process::start(command.arg(folder.path().join("data")).stdout(Stdio::piped()).stderr(Stdio::piped()));
    running.close_output();
    let client = Client::new(SocketAddr::from(([127, 0, 0, 1], port)), Credentials::new("key", "unread-secret"), "us-east-1");
    let deadline = Instant::now() + Duration::from_secs(120);
    block_on(async {
        while let Err(error) = client.create_bucket("bucket").await {
            assert!(!running.has_ended(), "it ended");
            assert!(Instant::now() < deadline, "{error}");
            runtime::time::sleep(Duration::from_millis(200)).await;
        }
        client.put("bucket", "key", "text").await.unwrap();
    });
}

#[test]
fn the_example_keeps_the_logs_of_earlier_starts() {
    let folder = tempfile::tempdir().unwrap();
    // Stands for the binary: only the script is tried.
    let stub = folder.path().join("keepstone");
    fs::write(&stub, "#!/bin/sh\n[ \"$1\" = node ] || exit 0\necho \"start $$; serves S3\"\nexec sleep 600\n").unwrap();
    fs::set_permissions(&stub, fs::Permissions::from_mode(0o755)).unwrap();
    let data = folder.path().join("data");
    let script = |argument: &str| {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/three-zones/start.sh");
        let mut command = Command::new("bash");
        command.arg(script).arg(argument).env("KEEPSTONE", &stub).env("KEEPSTONE_DATA", &data);
        let output = command.stdout(Stdio::null()).stderr(Stdio::piped()).output().unwrap();
        assert!(output.status.success(), "{argument}: {}", String::from_utf8_lossy(&output.stderr));
    };
    // `up` again while all run changes nothing.
    ["up", "up", "down", "up", "down"].into_iter().for_each(script);
    for node in 1..=6 {
        let log = fs::read_to_string(data.join(format!("node-{node}.log"))).unwrap();
        assert_eq!(log.matches("serves S3").count(), 2, "node {node}: {log}");
    }
}
