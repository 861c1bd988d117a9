//! A store of an earlier release rises to the base level before it serves. These tests interrupt that rise, damage the store before it,
//! or object to it. The tests that read stores back check the undisturbed rise.

use super::answers::ExpectedAnswers;
use super::raft_logs::count_raises;
use super::rights::fetch;
use super::want::ExpectedContent;
use super::{STORE, archive, nothing_wrong, release_named, start_risen, status, stored_zones};
use crate::accounts::Commands;
use crate::machines::{Machines, eventually};
use crate::process::{Process, keepstone};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up};
use crate::three_zones::Zones;
use crate::watched::status_of;
use control::level::{BASE_LEVEL, HOLD_VARIABLE};
use jepsen_like::s3::{Client, Credentials, Request};
use protocol::{GroupId, ROOT};
use runtime::process::block_on;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The stored zones that the default tier interrupts. They have level 8, and a partition that has split.
const INTERRUPTED: &str = "2e20483";
/// A majority of the five voters that each group of the stored zones has.
const QUORUM: usize = 3;
/// Ends the refusal of a hold below the base level.
const HOLD_REFUSED: &str = "Remove the variable to upgrade";

#[test]
fn three_zones_finish_a_rise_in_which_all_nodes_were_killed() {
    interrupt_rise(&release_named(INTERRUPTED));
}

/// The choice of the running nodes sets the moment of the first two kills. In all stored zones, the root group has its voters on nodes 1
/// to 5. Partition 1 has none on node 4, partition 2 none on node 2, partition 3 none on node 5, and partition 4 none on node 3.
/// A fifth, where a split has made one, has none on node 1.
fn interrupt_rise(release: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let zones = stored_zones::unpack(release, folder.path());
    let drives = drives_of(&zones, &[1, 2, 3, 4, 5, 6]);
    let stored = count_raises(&drives);
    assert!(stored.values().all(|count| *count == 0), "{stored:?}");

    // Some partitions have risen, and the other groups have had no leader.
    let later = [GroupId(1), GroupId(3)];
    let first = Vec::from_iter(stored.into_keys().filter(|group| *group != ROOT && !later.contains(group)));
    kill_after_raises(&zones, &[4, 5, 6], &first, QUORUM);
    let raises = count_raises(&drives);
    assert!(raises[&ROOT] == 0 && later.iter().all(|group| raises[group] == 0), "{raises:?}");

    // Only the root group is left, and its first leader will enter the level.
    kill_after_raises(&zones, &[2, 3, 6], &later, QUORUM);
    assert_eq!(count_raises(&drives)[&ROOT], 0);

    // The entry of the level follows the root group's raise at once, so this kill falls just before it or just after it.
    kill_after_raises(&zones, &[1, 3, 5], &[ROOT], 1);

    zones.script(&["up"]);
    let ask = || zones.try_keepstone(1, &["status", "--json"]).stdout;
    status::assert_has_risen(ask);
    let clients = zones.clients();
    let want = ExpectedContent::read(&release.join("want-zones.json"));
    nothing_wrong(release, &block_on(want.check(&clients[0])));
    stored_zones::write(&clients[3]);
    stored_zones::assert_written(&clients[5]);
    nothing_wrong(release, &block_on(want.complete_uploads(&clients[4])));
    status::assert_no_doubt(ask);
}

fn drives_of(zones: &Zones, nodes: &[u16]) -> Vec<PathBuf> {
    Vec::from_iter(nodes.iter().flat_map(|node| [zones.drive(*node, 1), zones.drive(*node, 2)]))
}

/// Starts only `nodes`, and kills them together once that many `replicas` of each of the `groups` have logged their raise.
fn kill_after_raises(zones: &Zones, nodes: &[u16], groups: &[GroupId], replicas: usize) {
    let drives = drives_of(zones, nodes);
    nodes.iter().for_each(|node| zones.start(*node));
    let deadline = Instant::now() + Duration::from_secs(180);
    loop {
        let raises = count_raises(&drives);
        if groups.iter().all(|group| raises.get(group).is_some_and(|count| *count >= replicas)) {
            break;
        }
        assert!(Instant::now() < deadline, "nodes {nodes:?} do not raise {groups:?}: {raises:?}");
        std::thread::sleep(Duration::from_millis(10));
    }
    zones.kill_together(nodes);
}

#[test]
fn a_store_that_has_lost_a_partition_rises_and_serves_the_rest_and_its_old_backup_brings_that_back() {
    let release = release_named("level-6");
    let mut machines = Machines::new();
    let unpack = |name| archive::unpack(&release.join(name), &machines.path("a1", ""));
    let made_s = unpack(STORE).max(unpack("backups.tar.zst"));
    // No backup is restored before its date.
    machines.shift_clocks(made_s.saturating_sub(runtime::time::wall_ms() / 1000).div_ceil(86_400) as i64);
    // That partition has the versions in the bucket `imported`.
    machines.run("a1", "rm /data/drive-*/raft/g2-*");
    machines.serve("a1", &format!("keepstone up --data /data --access-key {ACCESS_KEY} --secret-key {SECRET_KEY}"));
    let data = machines.path("a1", "data");
    let ask = || status_of(&data, &["--json"]).stdout;
    status::assert_has_risen(ask);
    let client = Client::new(([127, 0, 0, 1], machines.port("a1") + 1).into(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
    fetch(&client, &Request::object("GET", "sender", "key"), 200);

    let restore = "keepstone metadata-group restore --backup /backups --data /data";
    machines.until("a1", restore, "group 2 has no quorum");
    machines.run("a1", &format!("{restore} --apply"));
    nothing_wrong(&release, &block_on(ExpectedAnswers::read(&release.join("want-access.json")).check(&client)));
    machines.until("a1", "keepstone metadata-group confirm --data /data --apply", "");
    status::assert_no_doubt(ask);
}

#[test]
fn an_upgrade_widens_no_stored_policy_until_it_is_put_again() {
    let release = release_named("level-8-policies");
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&release.join(STORE), folder.path());
    let data = folder.path().join("data");
    let up = start_risen(&data);
    let check = |name: &str| block_on(ExpectedAnswers::read(&release.join(name)).check(&up.client()));
    // The users `kept` and `renewed` are both denied. The last requests put the policies of `renewed` again, and change the rows of `kept`.
    nothing_wrong(&release, &check("want-policies.json"));
    let file = folder.path().join("policy.json");
    // To change a role's duration, an operator must give its trust policy again. That renews nothing.
    fs::write(&file, Commands(&data).ok("role get kept")).unwrap();
    Commands(&data).ok(&format!("role put kept {} --no-policy --max-duration 3h", file.display()));
    fs::write(&file, Commands(&data).ok("policy get renewed")).unwrap();
    Commands(&data).ok(&format!("policy put renewed {}", file.display()));

    // `kept` is asked last, so the gateway has seen all changes when it denies that user.
    eventually(|| {
        let wrong = check("want-renewed.json");
        if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
    });
}

#[test]
fn a_hold_of_level_9_stops_the_start_and_changes_nothing_but_only_warns_after_the_rise() {
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&release_named("level-9-lost").join(STORE), folder.path());
    let data = folder.path().join("data");
    let start_held = || Up::try_start_with(&data, &["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY], &[(HOLD_VARIABLE, "9")]);
    let before = digests(&data);
    let printed = start_held().err().expect("the store has started");
    assert!(printed.contains(HOLD_REFUSED), "{printed}");
    assert_eq!(digests(&data), before);

    let up = start_risen(&data);
    let note = data.join(format!("drive-1/level-{BASE_LEVEL}"));
    eventually(|| if note.exists() { Ok(()) } else { Err("the drive has no note of the level".to_owned()) });
    up.kill();
    let up = start_held().unwrap();
    assert!(up.printed.contains(&format!("already above {HOLD_VARIABLE}")), "{}", up.printed);
    fetch(&up.client(), &Request::object("GET", "rotten", "kept"), 200);
}

#[test]
fn a_node_of_the_first_release_is_not_upgraded_under_a_hold_or_beside_an_old_peer() {
    let folder = tempfile::tempdir().unwrap();
    let zones = stored_zones::unpack(&release_named("32541a8"), folder.path());
    let drives = zones.data.join("node-1");
    let before = digests(&drives);
    let assert_refused = |hold: Option<&str>, reason: &str| {
        let mut command = keepstone();
        command.arg("node").arg("--config").arg(zones.data.join("node-1.toml")).envs(hold.map(|level| (HOLD_VARIABLE, level)));
        let (mut node, _) = Process::start_until(command, reason).unwrap();
        assert!(!node.wait().success());
        assert_eq!(digests(&drives), before);
    };
    // These drives have no note of any level, and so they must not be taken for new ones.
    assert_refused(Some("9"), HOLD_REFUSED);

    let peer = TcpListener::bind(("127.0.0.1", zones.rpc_port + 4)).unwrap();
    std::thread::spawn(move || {
        for stream in peer.incoming().flatten() {
            greet_as_first_release(stream);
        }
    });
    assert_refused(None, "still runs on node 4.");
}

/// The first release hangs up on TLS. It welcomes a plain hello, with 0 in the byte in which later releases announce their level.
fn greet_as_first_release(mut stream: TcpStream) -> Option<()> {
    const HEAD: &[u8; 5] = b"KSHK\x01";
    let mut hello = [0; 72];
    stream.read_exact(&mut hello).ok().filter(|()| hello.starts_with(HEAD))?;
    let mut answer = [0; 40];
    answer[..HEAD.len()].copy_from_slice(HEAD);
    stream.write_all(&answer).ok()
}

/// The SHA-256 of each file below `folder`. That of a folder is empty.
fn digests(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(digests(&path));
            found.insert(path, String::new());
        } else {
            let digest = hex::encode(Sha256::digest(fs::read(&path).unwrap()));
            found.insert(path, digest);
        }
    }
    found
}

mod slow {
    use super::*;
    use crate::full::{Mount, SIZE};
    use crate::released::features::hold_remote;

    /// Unpacked files have holes where the release had reserved space for its logs and states.
    fn fill_holes(folder: &Path) {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                fill_holes(&path);
            } else {
                fs::write(&path, fs::read(&path).unwrap()).unwrap();
            }
        }
    }

    /// The operator of a full store must be able to delete objects, and so the rise must need no free space.
    fn rise_on_full_drives(name: &str) {
        let Some(mut mount) = Mount::new(SIZE) else { return };
        let release = release_named(name);
        hold_remote(&release);
        archive::unpack(&release.join(STORE), mount.folder.path());
        let data = mount.folder.path().join("data");
        fill_holes(&data);
        let has_address_file = data.join("rpc-address").exists();
        mount.fill();
        // A new address file needs space. Without one the store must still serve, and `status` must say why it fails until there is space.
        let start = || {
            let up = Up::start(&data);
            if has_address_file || !status_of(&data, &[]).stderr.contains("has no address file") {
                status::assert_has_risen(|| status_of(&data, &["--json"]).stdout);
            }
            up
        };

        let mut want = ExpectedContent::read(&release.join("want.json"));
        let up = start();
        block_on(want.delete_object(&up.client(), "plain", "sizes/1"));
        nothing_wrong(&release, &block_on(want.check(&up.client())));

        // The drives may have had no room for their notes of the rise.
        up.kill();
        let up = start();
        nothing_wrong(&release, &block_on(want.check(&up.client())));
        mount.free();
        status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
    }

    #[test]
    fn a_store_of_level_8_rises_on_full_drives_and_then_reads_and_deletes() {
        rise_on_full_drives("2e20483");
    }

    /// That release kept no spare log segment, no reserve and no address file.
    #[test]
    fn a_store_of_the_first_release_rises_on_full_drives_and_then_reads_and_deletes() {
        rise_on_full_drives("32541a8");
    }

    #[test]
    fn three_zones_finish_a_rise_in_which_all_nodes_were_killed() {
        // They have the levels 1, 2, 7 and 9.
        for name in ["32541a8", "c25eb23", "cadc43d", "c0f28a3"] {
            interrupt_rise(&release_named(name));
        }
    }
}
