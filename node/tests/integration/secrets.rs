//! What the binary does with secrets: what it takes, what it prints, and to whom.

use crate::ports;
use crate::process::Process;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Output;
use std::time::Duration;
use tempfile::TempDir;

fn keepstone(arguments: &[&str]) -> Output {
    crate::process::keepstone().args(arguments).output().unwrap()
}

fn write_secret(path: &Path, content: &str) {
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

#[test]
fn a_new_cluster_needs_a_secret_that_was_drawn() {
    let folder = TempDir::new().unwrap();
    let at = |name: &str| folder.path().join(name);
    let port = ports::reserve();
    let cluster = format!(
        "id = \"00112233445566778899aabbccddeeff\"\nsecret_file = \"secret\"\nscheme = \"rs(4,2)\"\nbest_effort = true\n\
         [[node]]\nid = 1\nzone = \"a\"\naddress = \"127.0.0.1:{port}\"\ndrives = 6\n"
    );
    fs::write(at("cluster.toml"), cluster).unwrap();
    let node = "cluster_file = \"cluster.toml\"\nnode = 1\ndrives = [\"1\", \"2\", \"3\", \"4\", \"5\", \"6\"]\n\
         [s3]\nlisten = \"127.0.0.1:0\"\ncredentials_file = \"credentials.toml\"\nconnections_max = 100\n";
    fs::write(at("node.toml"), node).unwrap();
    write_secret(&at("credentials.toml"), "access_key = \"KEY\"\nsecret_key = \"secretsecret\"\n");
    let config = at("node.toml").display().to_string();

    write_secret(&at("secret"), &"0".repeat(64));
    let refused = keepstone(&["bootstrap", "--config", &config]);
    let reason = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success() && reason.contains("keepstone secret"), "{reason}");
    assert!(!at("1").exists(), "folders were made for a cluster that was refused");

    let drawn = String::from_utf8(keepstone(&["secret"]).stdout).unwrap();
    assert_eq!(drawn.trim().len(), 64, "{drawn}");
    write_secret(&at("secret"), &drawn);
    let founded = keepstone(&["bootstrap", "--config", &config]);
    assert!(founded.status.success(), "{}", String::from_utf8_lossy(&founded.stderr));
}

#[test]
fn the_log_cannot_be_made_to_tell_signatures() {
    for filter in ["warn,s3s::ops=debug", "s3s=trace", "s3s"] {
        let refused = keepstone(&["--log", filter, "secret"]);
        assert_eq!(refused.status.code(), Some(2), "{filter}");
    }
    for filter in ["warn,gateway=debug", "info,s3s=off"] {
        assert!(keepstone(&["--log", filter, "secret"]).status.success(), "{filter}");
    }
}

#[test]
fn a_journal_never_sees_the_secret_key_and_programs_do() {
    for is_journal in [false, true] {
        let folder = TempDir::new().unwrap();
        let (data, printed) = (folder.path().join("data"), folder.path().join("printed"));
        let output = File::create(&printed).unwrap();
        let identity = output.metadata().unwrap();
        let mut up = crate::process::keepstone();
        up.args(["up", "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--data"]).arg(&data).stdout(output);
        // As systemd sets it for a service; another number is what a program inherits whose output goes elsewhere.
        let inode = if is_journal { identity.ino() } else { identity.ino() + 1 };
        let up = Process::start(up.env("JOURNAL_STREAM", format!("{}:{inode}", identity.dev())));
        let mut text = String::new();
        for _ in 0..600 {
            text = fs::read_to_string(&printed).unwrap();
            if text.contains("Ctrl-C") {
                break;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        drop(up);
        let credentials = fs::read_to_string(data.join("credentials.toml")).unwrap();
        let secret = credentials.split('"').nth(3).unwrap();
        assert!(text.contains("Keepstone serves S3"), "{text}");
        assert_eq!(text.contains(secret), !is_journal, "{text}");
    }
}
