//! Today's binary on what earlier releases stored, and on what their users typed. `tests/released/README.md` describes the data.

mod answers;
pub mod archive;
mod features;
mod help;
mod level_10;
mod people;
mod rights;
mod status;
mod upgrade;
pub mod want;

use crate::accounts::becomes;
use crate::export::Exported;
use crate::server::Up;
use crate::three_zones::Zones;
use crate::watched::{status_of, until};
use answers::ExpectedAnswers;
use jepsen_like::s3::{Content, Credentials, Request};
use node_local::config;
use rights::ExpectedRights;
use runtime::process::block_on;
use std::path::{Path, PathBuf};
use want::ExpectedContent;

/// The folders of the release from which users upgrade. The long tests read all others only in `slow`.
const LAST_RELEASE: [&str; 2] = ["be7d72d", "level-10"];

/// The folder of each release that has the file `name`. At least one must, so that a wrong name cannot switch a check off.
fn releases(name: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let mut folders: Vec<PathBuf> =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.join(name).exists()).collect();
    folders.sort();
    assert!(!folders.is_empty(), "no release has {name}");
    folders
}

fn of_last_release(name: &str) -> Vec<PathBuf> {
    let mut folders = releases(name);
    folders.retain(|folder| LAST_RELEASE.iter().any(|last| folder.ends_with(last)));
    assert!(!folders.is_empty(), "the last release has no {name}");
    folders
}

/// The text of a file that only some releases have.
fn optional(release: &Path, name: &str) -> Option<String> {
    releases(name).iter().any(|other| other == release).then(|| std::fs::read_to_string(release.join(name)).unwrap())
}

/// A store from another date may be well only once the clocks are accepted.
fn accept_clocks(data: &Path) {
    let accept = || crate::three_zones::said(&["clock", "accept", "--apply", "--data", data.to_str().unwrap()]);
    until(accept, |said| said.success || said.stderr.contains("nothing to accept"));
}

/// Exports all versions, before today's binary has run on the `drives`.
fn export(drives: &[PathBuf], folder: &Path, flags: &[&str]) -> Exported {
    let exported = Exported::of(drives, &folder.join("exported"), &[flags, &["--versions"]].concat());
    exported.assert_whole();
    exported
}

/// The file must come back as it was. `copy` gets the secret.
fn lose_identity_and_adopt(data: &Path, copy: &Path) {
    let file = data.join("cluster.toml");
    let former = std::fs::read_to_string(&file).unwrap();
    std::fs::rename(&file, copy).unwrap();
    std::fs::write(copy, former.parse::<toml::Table>().unwrap()["secret"].as_str().unwrap()).unwrap();
    let said = crate::three_zones::said(&[
        "node",
        "adopt",
        data.to_str().unwrap(),
        "--data",
        data.to_str().unwrap(),
        "--store-secret-file",
        copy.to_str().unwrap(),
    ]);
    assert_eq!(std::fs::read_to_string(&file).ok(), Some(former), "{}", said.stderr);
    // No release before `--folders` wrote it, and the start must be tested without it.
    std::fs::remove_file(data.join("drives.toml")).unwrap();
}

fn nothing_wrong(release: &Path, wrong: &[String]) {
    assert!(wrong.is_empty(), "{}:\n{}", release.display(), wrong.join("\n"));
}

#[test]
fn what_one_killed_process_stored_is_read_back_and_added_to() {
    read_back_one_process(of_last_release("want.json"));
}

fn read_back_one_process(folders: Vec<PathBuf>) {
    for release in folders {
        features::hold_remote(&release);
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("one-process-killed.tar.zst"), folder.path());
        let data = folder.path().join("data");
        let want = ExpectedContent::read(&release.join("want.json"));
        want.assert_exported(&export(&crate::server::folders(&data)[2..], folder.path(), &[]));
        lose_identity_and_adopt(&data, &folder.path().join("secret"));
        let up = Up::start(&data);
        assert!(!up.printed.contains("REFUSED") && !up.printed.contains("WITHOUT METADATA"), "{}", up.printed);
        let new = Content::new(1, 300_000);
        block_on(async {
            nothing_wrong(&release, &want.check(&up.client()).await);
            nothing_wrong(&release, &want.complete_uploads(&up.client()).await);
            up.client().put("empty", "new", new).await.unwrap();
        });
        if let Some(text) = optional(&release, "access.json") {
            until(|| status_of(&data, &[]), |said| said.stdout.contains(&format!("\nlevel {}\n", control::level::LEVEL)));
            let rights = serde_json::from_str::<ExpectedRights>(&text).unwrap();
            rights.assert_kept(&up.client());
            if release.ends_with("c25eb23") {
                assert!(crate::events::done(&data, &["uploads"]).contains("are kept"), "an upgrade must not abort uploads");
                rights.assert_user_id_is_by_name(&up.client());
            }
        }
        if let Some(text) = optional(&release, "features.json") {
            features::assert_kept(&text.parse().unwrap(), &up.client(), |noun| crate::events::done(&data, &[noun, "list"]));
        }
        if let Some(text) = optional(&release, "people.json") {
            people::assert_kept(&text.parse().unwrap(), &up.client(), &crate::events::done(&data, &["operator", "list"]));
            answers::assert_signs_in(&data, "auditor", "released-password");
        }
        if let Some(text) = optional(&release, "status.json") {
            accept_clocks(&data);
            // A link that was paused then is far behind by now, so that store is not well.
            let has_link = release.join("features.json").exists();
            // Only a list with an entry shows its keys. A copy is space that returns, and an unfinished upload is held space.
            let copy = || crate::three_zones::said(&["backup", "copy", "--data", data.to_str().unwrap()]);
            until(copy, |said| said.success);
            let upload = block_on(up.client().create_upload("empty", "held")).unwrap();
            block_on(up.client().upload_part("empty", "held", &upload, 1, "a part")).unwrap();
            crate::machines::eventually(|| {
                let today = until(|| status_of(&data, &["--json"]), |said| said.success || (has_link && said.stdout.contains("is paused")));
                let missing = status::missing(&text.parse().unwrap(), &today.stdout.parse().unwrap());
                missing.is_empty().ok_or_else(|| format!("{}: the status lacks {missing:?}", release.display()))
            });
            block_on(up.client().abort_upload("empty", "held", &upload)).unwrap();
        }
        status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
        up.stop();
        // What today's binary made of it is whole, too.
        let up = Up::start(&data);
        block_on(async {
            let client = up.client();
            client.get_stream("empty", "new").await.unwrap().verify(new).await.unwrap();
            client.delete("empty", "new").await.unwrap();
            nothing_wrong(&release, &want.check(&client).await);
        });
        status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
    }
}

#[test]
fn permissions_and_locks_still_hold_and_encrypted_objects_are_read_back() {
    check_access(of_last_release("want-access.json"));
}

fn check_access(folders: Vec<PathBuf>) {
    for release in folders {
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("one-process-killed.tar.zst"), folder.path());
        let want = ExpectedAnswers::read(&release.join("want-access.json"));
        let data = folder.path().join("data");
        want.assert_exported(&export(std::slice::from_ref(&data), folder.path(), &[]));
        let up = Up::start(&data);
        accept_clocks(&data);
        want.assert_reports(&data);
        block_on(async { nothing_wrong(&release, &want.check(&up.client()).await) });
        status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
    }
}

#[test]
fn a_damaged_store_remembers_what_it_has_lost_and_serves_the_rest() {
    for release in releases("want-damaged.json") {
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("one-process-killed.tar.zst"), folder.path());
        let (want, data) = (ExpectedAnswers::read(&release.join("want-damaged.json")), folder.path().join("data"));
        let up = Up::start(&data);
        want.assert_reports(&data);
        block_on(async { nothing_wrong(&release, &want.check(&up.client()).await) });
        // The level of a mirror waits for the end of its pause.
        if !release.ends_with("level-9-mirror") {
            status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
        }
    }
}

#[test]
fn a_backup_is_restored() {
    restore_each(of_last_release("backups.tar.zst"), "--backup /backups");
}

#[test]
fn a_metadata_copy_is_restored() {
    restore_each(releases("metadata-copy.txt"), "--copy");
}

/// The store in each of the `folders` loses its metadata, and gets it back from what the flag `source` names.
fn restore_each(folders: Vec<PathBuf>, source: &str) {
    for release in folders {
        features::hold_remote(&release);
        let mut machines = crate::machines::Machines::new();
        let unpack = |name| archive::unpack(&release.join(name), &machines.path("a1", ""));
        let made_s = unpack("one-process-killed.tar.zst").max(unpack("backups.tar.zst"));
        // No backup is restored before its date.
        machines.shift_clocks(made_s.saturating_sub(runtime::time::wall_ms() / 1000).div_ceil(86_400) as i64);
        machines.run("a1", "rm -r /data/drive-*/raft");
        machines.start("a1", "keepstone up --data /data");
        machines.until("a1", &format!("keepstone metadata-group restore {source} --data /data"), "has no quorum");
        machines.run("a1", &format!("keepstone metadata-group restore {source} --data /data --apply"));
        machines.until("a1", "keepstone policy confirm --data /data --apply", "");
        machines.stop("a1", "TERM");
        machines.refuses("a1", "keepstone export /data --to /exported", "restore is not confirmed");
        let up = Up::start(&machines.path("a1", "data"));
        let wrong = if release.join("want.json").exists() {
            block_on(ExpectedContent::read(&release.join("want.json")).check(&up.client()))
        } else {
            block_on(ExpectedAnswers::read(&release.join("want-access.json")).check(&up.client()))
        };
        nothing_wrong(&release, &wrong);
    }
}

#[test]
fn what_three_zones_stored_is_read_back() {
    read_back_three_zones(of_last_release("want-zones.json"));
}

fn read_back_three_zones(folders: Vec<PathBuf>) {
    for release in folders {
        features::hold_remote(&release);
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("three-zones-stopped.tar.zst"), folder.path());
        let zones = Zones::new(folder.path());
        for entry in std::fs::read_dir(&zones.data).unwrap().map(Result::unwrap) {
            if entry.path().extension().is_some_and(|extension| extension == "toml") {
                let text = std::fs::read_to_string(entry.path()).unwrap();
                let moved = (1..=6).fold(text, |text, node| {
                    text.replace(&format!(":{}\"", 7440 + node), &format!(":{}\"", zones.rpc_port + node))
                        .replace(&format!(":{}\"", 9440 + node), &format!(":{}\"", zones.s3_port + node))
                });
                let mut config: toml::Table = toml::from_str(&moved).unwrap();
                if config.contains_key("s3") {
                    // No test may take a fixed metrics port, the default included.
                    config.extend(toml::from_str::<toml::Table>("[metrics]\nlisten = \"127.0.0.1:0\"").unwrap());
                }
                std::fs::write(entry.path(), toml::to_string(&config).unwrap()).unwrap();
            }
        }
        let want = ExpectedContent::read(&release.join("want-zones.json"));
        let two_zones = Vec::from_iter((3..=6).map(|node| zones.data.join(format!("node-{node}"))));
        let secret = ["store.secret", "cluster.secret"].map(|name| zones.data.join(name)).into_iter().find(|file| file.exists()).unwrap();
        want.assert_exported(&export(&two_zones, folder.path(), &["--store-secret-file", secret.to_str().unwrap()]));
        zones.script(&["up"]);
        block_on(async {
            let clients = zones.clients();
            nothing_wrong(&release, &want.check(&clients[0]).await);
            nothing_wrong(&release, &want.complete_uploads(&clients[4]).await);
        });
        status::assert_no_doubt(|| zones.try_keepstone(1, &["status", "--json"]).stdout);
        if let Some(text) = optional(&release, "access-zones.json") {
            serde_json::from_str::<ExpectedRights>(&text).unwrap().assert_kept(&zones.clients()[2]);
        }
        if let Some(text) = optional(&release, "features-zones.json") {
            features::assert_kept(&text.parse().unwrap(), &zones.clients()[3], |noun| zones.keepstone(1, &[noun, "list"]).stdout);
        }
        if let Some(text) = optional(&release, "people-zones.json") {
            people::assert_kept(&text.parse().unwrap(), &zones.clients()[1], &zones.keepstone(1, &["operator", "list"]).stdout);
        }
        if let Some(text) = optional(&release, "zones-identity.toml") {
            assert_root_until_restricted(&zones, &config::parse(Path::new("zones-identity.toml"), &text).unwrap());
        }
    }
}

fn assert_root_until_restricted(zones: &Zones, identity: &config::Credentials) {
    let made = zones.clients()[2].with_credentials(Credentials::new(&identity.access_key, &identity.secret_key));
    assert_eq!(block_on(made.get("plain", "sizes/1")).unwrap().1.len(), 1);
    // This waits for level 2, at which the identity of that time may still do everything, until it is restricted.
    zones.keepstone(1, &["account", "create", "later"]);
    assert!(
        zones
            .keepstone(1, &["access-key", "list"])
            .stdout
            .lines()
            .any(|row| row.starts_with(&identity.access_key) && row.contains("(root)"))
    );
    let put = Request::object("PUT", "plain", "later").source("x".to_string());
    becomes(&made, &Request::bucket("PUT", "later"), 200);
    becomes(&made, &put, 200);
    zones.keepstone(1, &["access-key", "restrict", &identity.access_key, "--policy", "read-only"]);
    becomes(&made, &put, 403);
    becomes(&made, &Request::object("GET", "plain", "later"), 200);
}

#[test]
fn every_command_and_flag_is_still_taken() {
    for release in of_last_release("help.txt") {
        let text = std::fs::read_to_string(release.join("help.txt")).unwrap();
        nothing_wrong(&release, &help::missing(&text, |arguments| crate::three_zones::said(arguments).stdout));
    }
}

#[test]
fn every_key_of_the_configuration_is_still_taken() {
    for release in releases("node.toml") {
        let text = |name: &str| std::fs::read_to_string(release.join(name)).unwrap();
        // The binary parses both files before it misses the secrets.
        let said = crate::three_zones::said(&["status", "--config", release.join("node.toml").to_str().unwrap()]);
        assert!(said.stderr.contains("the file is missing"), "{said:?}");
        let node: config::NodeFile = config::parse(&release.join("node.toml"), &text("node.toml")).unwrap();
        assert_eq!((node.s3.bytes_max, node.s3.presigned_v2, node.metadata.bytes_max), (100_000_000, false, 50_000_000));
        let cluster: config::ClusterFile = config::parse(&release.join("cluster.toml"), &text("cluster.toml")).unwrap();
        assert_eq!((cluster.partitions, cluster.region.as_str(), cluster.node[0].rack.as_deref()), (8, "eu-central-1", Some("a1")));
        node_local::settings::bootstrap(&cluster).unwrap();
    }
}

#[test]
fn a_machine_joins_what_one_process_stored() {
    let release = releases("want.json").into_iter().find(|release| release.ends_with("c25eb23")).unwrap();
    let mut machines = crate::machines::Machines::new();
    archive::unpack(&release.join("one-process-killed.tar.zst"), &machines.path("a1", ""));
    let up = format!("keepstone up --data /data --access-key {} --secret-key {}", crate::server::ACCESS_KEY, crate::server::SECRET_KEY);
    machines.serve("a1", &up);
    machines.refuses("a1", "keepstone node invite --data /data", "--rpc");
    machines.stop("a1", "KILL");
    machines.serve("a1", &format!("{up} --rpc a1.example.com:7100 --zone a"));
    machines.run("a1", "keepstone node invite --data /data --zone b > invitation");
    let join = "keepstone node join --token-file invitation --address b1.example.com:7100 /disks/1";
    // If today is before the store's date, the invitation counts from the first mark of time on.
    machines.until("b1", &format!("{join} --dry-run"), "");
    machines.serve("b1", join);
    machines.stop("a1", "KILL");
    machines.serve("a1", &up);
    machines.refuses("a1", "keepstone node ok-to-stop 1 --data /data", "NOT OK TO STOP");
    assert!(machines.run("b1", "keepstone metadata-group status").contains("zone a"));
    nothing_wrong(&release, &block_on(ExpectedContent::read(&release.join("want.json")).check(&machines.client("b1"))));
    machines.stop("a1", "KILL");
    machines.run("a1", "rm -r /data/drive-*");
    machines.start("a1", &up);
    machines.logs("a1", "is not founded again");
}

mod slow {
    use super::*;

    fn of_other_releases(name: &str) -> Vec<PathBuf> {
        let last = of_last_release(name);
        releases(name).into_iter().filter(|folder| !last.contains(folder)).collect()
    }

    #[test]
    fn what_one_killed_process_stored_is_read_back_and_added_to() {
        read_back_one_process(of_other_releases("want.json"));
    }

    #[test]
    fn permissions_and_locks_still_hold_and_encrypted_objects_are_read_back() {
        check_access(of_other_releases("want-access.json"));
    }

    #[test]
    fn what_three_zones_stored_is_read_back() {
        read_back_three_zones(of_other_releases("want-zones.json"));
    }

    #[test]
    fn a_backup_is_restored() {
        restore_each(of_other_releases("backups.tar.zst"), "--backup /backups");
    }
}
