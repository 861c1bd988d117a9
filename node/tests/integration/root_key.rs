//! The root key is replaced on running nodes, and no file brings the old one back.

use crate::identities::{holding, printed};
use crate::machines::{Machines, eventually};
use jepsen_like::s3::Credentials;
use runtime::process::block_on;
use std::fs;

const FILE: &str = "etc/keepstone/credentials.toml";

/// Waits until the machine's node accepts `valid`. It must then refuse `replaced`.
fn accepts_only(machines: &Machines, machine: &str, valid: &Credentials, replaced: &Credentials) {
    let status = |keys: &Credentials| {
        block_on(machines.client_with(machine, keys.clone()).head_bucket("absent")).err().and_then(|error| error.status())
    };
    eventually(|| if status(valid) == Some(404) { Ok(()) } else { Err(format!("{machine} does not accept {}", valid.access_key)) });
    assert_eq!(status(replaced), Some(403), "{machine}");
}

fn edit(machines: &Machines, machine: &str, keys: &Credentials) {
    let text = format!("access_key = '{}'\nsecret_key = '{}'\n", keys.access_key, keys.secret_key);
    fs::write(machines.path(machine, FILE), text).unwrap();
}

/// The pair that a rotation has printed among its remarks.
fn rotated(output: &str) -> Credentials {
    printed(&Vec::from_iter(output.lines().filter(|line| line.contains("_key = "))).join("\n"))
}

fn founded() -> Machines {
    let mut machines = Machines::new();
    machines.run("a1", "keepstone init --zone a1 --address a1.example.com:7100 /disks/1");
    machines.serve("a1", "keepstone node");
    machines.until("a1", "keepstone access-key list", "its root key");
    machines
}

#[test]
fn a_rotation_outlasts_a_restart_and_an_edit_needs_none() {
    let mut machines = founded();
    let first = machines.root_key("a1");
    let second = rotated(&machines.run("a1", &format!("keepstone access-key rotate {}", first.access_key)));
    accepts_only(&machines, "a1", &second, &first);
    machines.stop("a1", "KILL");
    machines.serve("a1", "keepstone node");
    accepts_only(&machines, "a1", &second, &first);
    assert_eq!(holding(&machines.path("a1", ""), &second.secret_key), [""; 0]);

    let third = Credentials::new("EDITED", "a-secret-of-an-edit");
    edit(&machines, "a1", &third);
    accepts_only(&machines, "a1", &third, &second);
    assert!(machines.run("a1", "keepstone access-key list").contains("its root key, EDITED"));
    machines.refuses("a1", "keepstone access-key remove EDITED", "is the root key");

    edit(&machines, "a1", &first);
    machines.stop("a1", "KILL");
    machines.serve("a1", "keepstone node");
    accepts_only(&machines, "a1", &third, &first);
}

#[test]
fn the_status_names_a_refused_edit_until_the_file_is_corrected() {
    let mut machines = Machines::new();
    machines.serve("a1", "keepstone up --data /data --folders 1 --admin off");
    let file = machines.path("a1", "data/credentials.toml");
    let valid = fs::read(&file).unwrap();
    let refusal = "the root key stays as it is";
    let status = "keepstone status --data /data";

    fs::write(&file, "access_key = 'EDITED'\nsecret_key = a-secret-without-quotes\n").unwrap();
    machines.until("a1", status, refusal);
    assert!(!machines.run("a1", status).contains("without-quotes"));

    fs::write(&file, valid).unwrap();
    eventually(|| machines.attempt("a1", status).and_then(|text| if text.contains(refusal) { Err(text) } else { Ok(()) }));
}

mod slow {
    use super::*;

    #[test]
    fn a_pair_that_a_failed_start_has_generated_replaces_no_root_key() {
        let mut machines = Machines::new();
        let up = "keepstone up --data /data --folders 1 --admin off --rpc a1.example.com:7100";
        machines.serve("a1", up);
        machines.until("a1", "keepstone settings set audit_days=9 --data /data", "");
        machines.run("a1", "keepstone node invite --data /data > invitation");
        machines.serve("g1", "keepstone node join --token-file invitation --address g1.example.com:7100");
        let first = machines.root_key("g1");
        machines.stop("a1", "TERM");

        let file = machines.path("a1", "data/credentials.toml");
        fs::remove_file(&file).unwrap();
        machines.refuses("a1", &format!("{up} --tls-certificate /absent.pem --tls-key /absent.key"), "absent.");
        let generated = rotated(&fs::read_to_string(&file).unwrap());
        machines.serve("a1", up);
        accepts_only(&machines, "a1", &first, &generated);
    }

    #[test]
    fn a_join_brings_the_current_pair_and_a_rotation_names_the_node_that_misses_it() {
        let mut machines = founded();
        let first = machines.root_key("a1");
        let rotate = format!("keepstone access-key rotate {}", first.access_key);
        let second = rotated(&machines.run("a1", &rotate));
        let join = "keepstone node join --token-file invitation --address g1.example.com:7100";
        machines.run("a1", "keepstone node invite > invitation");
        machines.serve("g1", join);
        assert_eq!(machines.root_key("g1").secret_key, second.secret_key);
        accepts_only(&machines, "g1", &second, &first);

        machines.stop("g1", "KILL");
        let output = machines.attempt("a1", &rotate).unwrap_err();
        assert!(output.contains("not confirmed by node 2"), "{output}");
        let third = rotated(&output);
        machines.serve("g1", "keepstone node");
        accepts_only(&machines, "g1", &third, &second);
    }
}
