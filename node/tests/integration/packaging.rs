//! What packages and images need of the binary.

use crate::server::{ACCESS_KEY, SECRET_KEY, Up, keepstone};
use crate::watched::{status_of, until};
use std::process::Command;
use tempfile::TempDir;

fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_binary_and_its_node_show_the_same_version_commit_and_level() {
    let (version, commit, level) = (env!("CARGO_PKG_VERSION"), env!("KEEPSTONE_COMMIT"), control::level::LEVEL);
    assert_eq!(printed(keepstone().arg("-V")), format!("keepstone {version}\n"));
    assert_eq!(printed(keepstone().arg("--version")), format!("keepstone {version} (commit {commit}, level {level})\n"));
    let data = TempDir::new().unwrap();
    let _up = Up::start(data.path());
    let lines = format!("\nversion {version} (commit {commit}) on 1 node\nlevel {level}\n");
    until(|| status_of(data.path(), &[]), |said| said.stdout.contains(&lines));
    let json: serde_json::Value = serde_json::from_str(&status_of(data.path(), &["--json"]).stdout).unwrap();
    assert_eq!(json["nodes"][0]["commit"].as_str(), Some(commit));
}

#[test]
fn subcommands_have_man_pages_and_complete_in_bash() {
    let folder = TempDir::new().unwrap();
    printed(keepstone().arg("manual").arg(folder.path()));
    assert!(folder.path().join("keepstone-drive-replace.1").exists());
    let script = folder.path().join("completions");
    std::fs::write(&script, printed(keepstone().args(["completions", "bash"]))).unwrap();
    let complete = r#"source "$0"; COMP_WORDS=(keepstone drive repl); COMP_CWORD=2; _keepstone keepstone repl drive; echo $COMPREPLY"#;
    assert_eq!(printed(Command::new("bash").args(["-c", complete]).arg(script)), "replace\n");
}

#[test]
fn a_container_logs_no_secret_key_and_is_healthy_only_while_it_serves() {
    let data = TempDir::new().unwrap();
    let flags = ["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY];
    let up = Up::try_start_with(data.path(), &flags, &[("KEEPSTONE_HIDE_SECRET_KEY", "1")]).unwrap();
    assert!(!up.printed.contains(SECRET_KEY));
    runtime::process::block_on(async { up.client().create_bucket("bucket").await.unwrap() });
    let address = up.address.to_string();
    assert_eq!(printed(keepstone().args(["health", &address])), "ready\n");
    assert_eq!(printed(keepstone().args(["health", "--live", &up.metrics().to_string()])), "live\n");
    up.kill();
    assert_eq!(keepstone().args(["health", &address]).output().unwrap().status.code(), Some(1));
}

#[test]
fn a_failure_has_a_priority_only_in_the_journal() {
    use std::os::unix::fs::MetadataExt;
    let folder = TempDir::new().unwrap();
    let log = folder.path().join("log");
    for (other_inode, start) in [(0, "<3>keepstone: "), (1, "keepstone: ")] {
        let file = std::fs::File::create(&log).unwrap();
        let stream = file.metadata().map(|file| format!("{}:{}", file.dev(), file.ino() + other_inode)).unwrap();
        keepstone().args(["node", "--config"]).arg(folder.path().join("none")).env("JOURNAL_STREAM", stream).stderr(file).status().unwrap();
        let said = std::fs::read_to_string(&log).unwrap();
        assert!(said.starts_with(start), "{said}");
    }
}

#[test]
fn the_debian_package_keeps_needrestart_from_restarting_the_node() {
    if Command::new("dpkg-shlibdeps").arg("--version").output().is_err() {
        // The test harness would capture `eprintln!`.
        let line = b"SKIPPED TEST the_debian_package_keeps_needrestart_from_restarting_the_node: it needs dpkg-dev\n";
        return std::io::Write::write_all(&mut std::io::stderr(), line).unwrap();
    }
    // A small stand-in for the binary: to compress the real one takes too long.
    let script = r#"set -e; mkdir bin out; ln -s /bin/true bin/strip; ln -s /bin/true bin/dpkg-shlibdeps
        printf '#!/bin/sh\ncase $1 in -V) echo keepstone 1.0;; manual) touch $2/keepstone.1;; esac\n' >binary; chmod +x binary
        PATH=$PWD/bin:$PATH sh "$0" binary out >&2
        dpkg-deb --info out/*.deb conffiles; dpkg-deb --extract out/*.deb root
        perl -e 'do "./root/etc/needrestart/conf.d/keepstone.conf"; $rules = $nrconf{override_rc};
            print map { $rules->{$_} } grep { "keepstone.service" =~ /$_/ } keys %$rules'"#;
    let (folder, build) = (TempDir::new().unwrap(), concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/debian/build.sh"));
    let said = printed(Command::new("sh").args(["-c", script, build]).current_dir(folder.path()));
    assert_eq!(said, "/etc/needrestart/conf.d/keepstone.conf\n0");
}
