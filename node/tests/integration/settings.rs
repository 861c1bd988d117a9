//! The cluster's settings through the real commands and files. The drill `settings` has the faults, restores and rotations.

use crate::machines::{Machines, eventually};
use control::level::LEVEL;
use jepsen_like::s3::{Client, Error};
use runtime::process::block_on;
use runtime::time::wall_ms;
use runtime::tls::Pem;
use std::fs;
use std::net::TcpStream;
use std::time::{Duration, Instant};

const INIT: &str = "keepstone init --address a1.example.com:7100 /disks/1";
const JOIN: &str = "keepstone node join --token-file invitation --address b1.example.com:7100";
const BUCKET: &str = "photos";
/// With a path-style request, this names a key in a bucket that does not exist.
const FOLDER: &str = "no-bucket";
const NAME: &str = "object";

/// Stores the object that [`has_domain`] reads.
pub(crate) fn store_object(client: &Client) {
    block_on(client.create_bucket(BUCKET)).unwrap();
    eventually(|| block_on(client.put(BUCKET, &format!("{FOLDER}/{NAME}"), "content")).map(drop).map_err(|error| error.to_string()));
}

/// Whether the first answer of a gateway takes a host below `domain` for a bucket. It asks so often that it is a new port's first client.
pub(crate) fn has_domain(client: &Client, domain: &str) -> bool {
    let client = client.with_host(format!("{BUCKET}.{domain}"));
    let end = Instant::now() + Duration::from_secs(180);
    block_on(async {
        loop {
            match client.get(FOLDER, NAME).await {
                Ok(_) => return true,
                Err(error) if error.code() == Some("NoSuchBucket") => return false,
                Err(Error::Unsent(_) | Error::Refused { status: 503, .. }) if Instant::now() < end => {}
                Err(error) => panic!("{domain} at {}: {error}", client.endpoint()),
            }
            runtime::time::sleep(Duration::from_millis(5)).await;
        }
    })
}

/// Adds `lines` to the section `[s3]` of a machine's node file.
pub(crate) fn add_s3_lines(machines: &Machines, machine: &str, lines: &str) {
    let path = machines.path(machine, "etc/keepstone/node.toml");
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains("\n[s3]\n"), "{text}");
    fs::write(path, text.replace("\n[s3]\n", &format!("\n[s3]\n{lines}\n"))).unwrap();
}

/// The value and the source of `s3.domains`.
pub(crate) fn shown_domains(machines: &Machines, machine: &str) -> (Option<String>, String) {
    let shown: serde_json::Value = machines.run(machine, "keepstone settings --json").parse().unwrap();
    let text = |field: &str| shown["settings"]["s3.domains"][field].as_str().map(str::to_owned);
    (text("value"), text("source").unwrap())
}

fn serve_at_the_newest_level(machines: &mut Machines) {
    machines.serve("a1", "keepstone node");
    machines.until("a1", "keepstone status", &format!("\nlevel {LEVEL}\n"));
}

#[test]
fn a_command_or_an_edit_changes_all_nodes_and_a_joined_node_has_the_domain_from_its_first_request() {
    let mut machines = Machines::new();
    machines.run("a1", INIT);
    serve_at_the_newest_level(&mut machines);
    let first = machines.client("a1");
    store_object(&first);
    assert!(!has_domain(&first, "set.test"));
    machines.run("a1", "keepstone settings set s3.domains=set.test");
    eventually(|| has_domain(&first, "set.test").ok_or_else(|| "the command has no effect".to_owned()));

    machines.run("a1", "keepstone node invite > invitation");
    machines.run("b1", &format!("{JOIN} --no-serve"));
    let joined = machines.client("b1");
    machines.start("b1", "keepstone node");
    assert!(has_domain(&joined, "set.test"));

    machines.stop("a1", "TERM");
    add_s3_lines(&machines, "a1", "domains = ['edited.test']");
    machines.serve("a1", "keepstone node");
    eventually(|| has_domain(&joined, "edited.test").ok_or_else(|| "the edit does not reach the other node".to_owned()));
    assert!(!has_domain(&joined, "set.test"));
    assert_eq!(shown_domains(&machines, "b1"), (Some("edited.test".to_owned()), "node 1".to_owned()));

    // The line is unchanged now, so a restart does not undo a later command.
    machines.run("b1", "keepstone settings set s3.domains=later.test");
    machines.stop("a1", "KILL");
    machines.start("a1", "keepstone node");
    let restarted = machines.client("a1");
    assert!(has_domain(&restarted, "later.test") && !has_domain(&restarted, "edited.test"));
}

#[test]
fn a_node_without_a_certificate_serves_no_s3_in_a_cluster_with_tls_until_its_file_says_plain() {
    let mut machines = Machines::new();
    machines.run("a1", INIT);
    let pem = Pem::self_signed(&["localhost".to_owned()], 0..2 * wall_ms()).unwrap();
    fs::write(machines.path("a1", "etc/keepstone/s3.pem"), format!("{}{}", pem.key, pem.chain)).unwrap();
    machines.run("a1", "chmod 600 /etc/keepstone/s3.pem");
    add_s3_lines(&machines, "a1", "tls_certificate = 's3.pem'\ntls_key = 's3.pem'");
    serve_at_the_newest_level(&mut machines);
    machines.run("a1", "keepstone node invite > invitation");

    machines.refuses("b1", JOIN, "--tls-certificate");
    // The invitation has one use, so this also shows that the refusal has not spent it.
    let printed = machines.run("b1", &format!("{JOIN} --no-serve"));
    assert!(printed.contains("stays closed"), "{printed}");
    machines.start("b1", "keepstone node");
    eventually(|| match machines.attempt("a1", "keepstone status") {
        Err(status) if status.contains("has no certificate") => Ok(()),
        other => Err(format!("the status does not fail for the closed port: {other:?}")),
    });
    // A node lists a job once it has begun it.
    eventually(|| match machines.attempt("a1", "keepstone status --json") {
        Err(status) if status.matches("deliver-events").count() >= 2 => Ok(()),
        other => Err(format!("the node with the closed port does not run the gateway's jobs: {other:?}")),
    });
    assert!(TcpStream::connect(machines.client("b1").endpoint()).is_err());

    machines.stop("b1", "TERM");
    add_s3_lines(&machines, "b1", "plain = true");
    machines.serve("b1", "keepstone node");
    store_object(&machines.client("b1"));
    machines.until("a1", "keepstone status", "all is well");
}
