//! The console's port of `keepstone server`, when it names other interfaces and has no TLS.
//!
//! 127.0.0.2 stands for another interface. A connection to it comes from 127.0.0.1, as one does that a container engine forwards.

use crate::admin::port::Port;
use crate::from_minio::server;
use crate::ports;
use crate::process::keepstone;
use crate::server::Up;
use std::io::Write;
use std::net::TcpListener;

/// Starts a store, and returns a client of its console that has an operator's token.
fn start(folder: &tempfile::TempDir, flags: &str) -> (Up, Port) {
    let up = server(folder.path(), &format!("data --console-address {flags}"), &[]).unwrap();
    let link = keepstone().args(["console", "--data", "data"]).current_dir(folder).output().unwrap();
    let console = Port::of(&String::from_utf8_lossy(&link.stdout));
    (up, console)
}

fn at(console: &Port, host: &str) -> Port {
    Port { address: format!("{host}:{}", console.address.rsplit_once(':').unwrap().1), ..console.clone() }
}

fn assert_healthy(port: &Port) {
    for check in ["live", "ready", "cluster", "cluster/read"] {
        let answer = port.with("").send(&format!("GET /minio/health/{check}"), &[], "");
        assert_eq!((answer.status, answer.body.as_str()), (200, ""), "{check} at {}", port.address);
    }
    assert_ne!(port.status("GET /minio/health/cluster?maintenance=true"), 200);
}

fn assert_console(port: &Port) {
    assert_eq!(port.status("GET /admin/v1/accounts"), 200, "{}", port.address);
    assert_healthy(port);
}

fn assert_notice(port: &Port) {
    let page = port.send("GET /", &[], "");
    assert!(page.status == 200 && page.body.contains("--tls") && page.body.contains("--admin-plain"), "{page:?}");
    for line in ["GET /admin/v1/accounts", "POST /admin/v1/accounts", "PUT /s3/bucket", "POST /iam", "GET /index.html", "POST /"] {
        let answer = port.send(line, &["x-forwarded-for: 127.0.0.1", "x-forwarded-host: 127.0.0.1"], "");
        assert_eq!((answer.status, &answer.body), (403, &page.body), "{line} at {}", port.address);
    }
    assert_healthy(port);
}

#[test]
fn only_a_connection_to_localhost_gets_the_console_and_all_get_health_checks() {
    let folder = tempfile::tempdir().unwrap();
    let port = ports::reserve();
    let (up, console) = start(&folder, &format!(":{port}"));
    assert_eq!(console.address, format!("127.0.0.1:{port}"));
    assert_console(&console);
    assert_notice(&at(&console, "127.0.0.2"));
    up.kill();

    let (_up, console) = start(&folder, &format!(":{port} --admin-plain"));
    assert_console(&at(&console, "127.0.0.2"));
}

#[test]
fn a_listener_on_both_families_tells_localhost_from_other_addresses() {
    if runtime::net::all_interfaces().is_ipv4() {
        // Not `eprintln!`, whose text the harness hides.
        _ = writeln!(
            std::io::stderr(),
            "SKIPPED TEST a_listener_on_both_families_tells_localhost_from_other_addresses: this machine has no IPv6"
        );
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (_up, console) = start(&folder, &format!("[::]:{}", ports::reserve()));
    assert_console(&console);
    assert_console(&at(&console, "[::1]"));
    assert_notice(&at(&console, "127.0.0.2"));
}

#[test]
fn an_address_that_cannot_be_had_leaves_the_console_on_localhost() {
    let folder = tempfile::tempdir().unwrap();
    let port = ports::reserve();
    let _taken = TcpListener::bind(("127.0.0.2", port)).unwrap();
    let websites = format!("0.0.0.0:{0} --website 127.0.0.2:{0}", port + 1);
    // The second address is reserved for documentation, so no interface has it.
    for flags in [format!("0.0.0.0:{port}"), format!("203.0.113.1:{port}"), websites] {
        let (up, console) = start(&folder, &flags);
        assert!(up.printed.contains(&format!("cannot listen on {}", flags.split(' ').next().unwrap())), "{}", up.printed);
        assert_console(&console);
        up.kill();
    }
}
