//! What commands say while they wait.

use crate::machines::Machines;

const INIT: &str = "keepstone init --address a1.example.com:7100 /disks/1";

#[test]
fn a_command_names_the_address_that_does_not_answer() {
    let mut machines = Machines::new();
    machines.run("a1", INIT);
    let file = machines.path("a1", "etc/keepstone/node.toml");
    machines.start("g1", &format!("keepstone node set 1 --address localhost:1 --config '{}'", file.display()));
    machines.logs("g1", &format!("node 1 unreachable: localhost:{}", machines.port("a1")));
    machines.logs("g1", "peers.ID");
}

#[test]
fn drive_commands_print_why_the_node_cannot_use_their_folder() {
    let mut machines = Machines::new();
    machines.run("a1", INIT);
    machines.serve("a1", "keepstone node");
    // Not even root can open a folder as its lock file.
    machines.run("a1", "mkdir /disks/2/lock");
    let cause = "waiting: the node cannot use the folder";
    machines.refuses("a1", "keepstone drive add /disks/2 --wait 4", cause);
    machines.refuses("a1", "keepstone drive replace /disks/2 --wait 4", cause);
    machines.logs("a1", "Is a directory");
    machines.run("a1", "rmdir /disks/2/lock");
    assert!(machines.run("a1", "keepstone drive add /disks/2").contains("was added"));
}

#[test]
fn init_as_root_says_that_the_owner_of_its_folder_cannot_open_the_files() {
    let machines = Machines::new();
    if machines.attempt("a1", "install -d -o 65534 /etc/keepstone").is_err() {
        // The test harness would capture `eprintln!`.
        let line = b"SKIPPED TEST init_as_root_says_that_the_owner_of_its_folder_cannot_open_the_files: it needs root\n";
        return std::io::Write::write_all(&mut std::io::stderr(), line).unwrap();
    }
    assert!(machines.run("a1", INIT).contains("chown -R 65534"));
}
