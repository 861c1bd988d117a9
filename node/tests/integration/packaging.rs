//! What packages and images need of the binary.

use crate::server::{ACCESS_KEY, SECRET_KEY, Up, keepstone};
use std::process::Command;
use tempfile::TempDir;

fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn subcommands_have_man_pages_and_complete_in_bash() {
    let folder = TempDir::new().unwrap();
    printed(keepstone().arg("manual").arg(folder.path()));
    assert!(folder.path().join("keepstone-drive-replace.1").exists());
    let script = folder.path().join("completions");
    std::fs::write(&script, printed(keepstone().args(["completions", "bash"]))).unwrap();
    let complete = r#"source "$0"; COMP_WORDS=(keepstone drive repl); COMP_CWORD=2; _keepstone keepstone repl drive; echo $COMPREPLY"#;
    assert_eq!(printed(Command::new("bash").args(["-c", complete]).arg(&script)), "replace\n");
    let former = complete.replace("drive", "group");
    assert_eq!(printed(Command::new("bash").args(["-c", &former]).arg(script)), "replace\n");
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
fn the_debian_package_keeps_needrestart_from_restarting_the_node() {
    if Command::new("dpkg-shlibdeps").arg("--version").output().is_err() {
        return eprintln!("SKIPPED TEST the_debian_package_keeps_needrestart_from_restarting_the_node: it needs dpkg-dev");
    }
    // A small stand-in for the binary: to compress the real one takes too long.
    let script = r#"set -e; mkdir bin out; ln -s /bin/true bin/strip; ln -s /bin/true bin/dpkg-shlibdeps
        printf '#!/bin/sh\ncase $1 in --version) echo keepstone 1.0;; manual) touch $2/keepstone.1;; esac\n' >binary; chmod +x binary
        PATH=$PWD/bin:$PATH sh "$0" binary out >&2
        dpkg-deb --info out/*.deb conffiles; dpkg-deb --extract out/*.deb root
        perl -e 'do "./root/etc/needrestart/conf.d/keepstone.conf"; $rules = $nrconf{override_rc};
            print map { $rules->{$_} } grep { "keepstone.service" =~ /$_/ } keys %$rules'"#;
    let (folder, build) = (TempDir::new().unwrap(), concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/debian/build.sh"));
    let said = printed(Command::new("sh").args(["-c", script, build]).current_dir(folder.path()));
    assert_eq!(said, "/etc/needrestart/conf.d/keepstone.conf\n0");
}
