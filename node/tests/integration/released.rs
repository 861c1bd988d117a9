//! Today's binary on what earlier releases stored, and on what their users typed. `tests/released/README.md` describes the data.

mod answers;
pub(crate) mod archive;
mod features;
mod help;
mod level_10;
mod level_11;
mod people;
mod raft_logs;
mod rights;
mod rise;
mod status;
mod stored_zones;
mod upgrade;
pub(crate) mod want;

use crate::export::Exported;
use crate::server::Up;
use crate::watched::{status_of, until};
use answers::ExpectedAnswers;
use jepsen_like::s3::Content;
use node_local::config;
use rights::ExpectedRights;
use runtime::process::block_on;
use std::path::{Path, PathBuf};
use want::ExpectedContent;

/// The folders of the release from which users upgrade. The long tests read all others only in `slow`.
const LAST_RELEASE: [&str; 2] = ["be7d72d", "level-10"];
/// With these, and with the stores that single tests name, the default tier raises a store of each earlier level.
const EARLIER_ACCESS: [&str; 4] = ["level-3", "level-4", "level-5", "level-7"];
/// The same for three zones. The first release has level 1.
const EARLIER_ZONES: &str = "32541a8";
const STORE: &str = "one-process-killed.tar.zst";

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

fn release_named(name: &str) -> PathBuf {
    releases(STORE).into_iter().find(|release| release.ends_with(name)).unwrap()
}

/// The text of a file that only some releases have.
fn optional(release: &Path, name: &str) -> Option<String> {
    releases(name).iter().any(|other| other == release).then(|| std::fs::read_to_string(release.join(name)).unwrap())
}

/// Starts a stored `data` folder, which must have the base level by the time it serves.
fn start_risen(data: &Path) -> Up {
    let up = Up::start(data);
    status::assert_has_risen(|| status_of(data, &["--json"]).stdout);
    up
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
        archive::unpack(&release.join(STORE), folder.path());
        let data = folder.path().join("data");
        let want = ExpectedContent::read(&release.join("want.json"));
        want.assert_exported(&export(&crate::server::folders(&data)[2..], folder.path(), &[]));
        lose_identity_and_adopt(&data, &folder.path().join("secret"));
        let up = start_risen(&data);
        assert!(!up.printed.contains("REFUSED") && !up.printed.contains("WITHOUT METADATA"), "{}", up.printed);
        let new = Content::new(1, 300_000);
        block_on(async {
            nothing_wrong(&release, &want.check(&up.client()).await);
            nothing_wrong(&release, &want.complete_uploads(&up.client()).await);
            up.client().put("empty", "new", new).await.unwrap();
        });
        if let Some(text) = optional(&release, "access.json") {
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

#[test]
fn stores_of_earlier_levels_rise_and_give_the_same_answers() {
    check_access(EARLIER_ACCESS.map(release_named).into());
}

fn check_access(folders: Vec<PathBuf>) {
    for release in folders {
        features::hold_remote(&release);
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join(STORE), folder.path());
        let want = ExpectedAnswers::read(&release.join("want-access.json"));
        let data = folder.path().join("data");
        want.assert_exported(&export(std::slice::from_ref(&data), folder.path(), &[]));
        let up = start_risen(&data);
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
        archive::unpack(&release.join(STORE), folder.path());
        let (want, data) = (ExpectedAnswers::read(&release.join("want-damaged.json")), folder.path().join("data"));
        let up = start_risen(&data);
        want.assert_reports(&data);
        block_on(async { nothing_wrong(&release, &want.check(&up.client()).await) });
        status::assert_no_doubt(|| status_of(&data, &["--json"]).stdout);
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
        let made_s = unpack(STORE).max(unpack("backups.tar.zst"));
        // No backup is restored before its date.
        machines.shift_clocks(made_s.saturating_sub(runtime::time::wall_ms() / 1000).div_ceil(86_400) as i64);
        machines.run("a1", "rm -r /data/drive-*/raft");
        machines.start("a1", "keepstone up --data /data");
        machines.until("a1", &format!("keepstone metadata-group restore {source} --data /data"), "has no quorum");
        machines.run("a1", &format!("keepstone metadata-group restore {source} --data /data --apply"));
        machines.until("a1", "keepstone policy confirm --data /data --apply", "");
        machines.stop("a1", "TERM");
        machines.refuses("a1", "keepstone export /data --to /exported", "restore is not confirmed");
        let up = start_risen(&machines.path("a1", "data"));
        let wrong = if release.join("want.json").exists() {
            block_on(ExpectedContent::read(&release.join("want.json")).check(&up.client()))
        } else {
            block_on(ExpectedAnswers::read(&release.join("want-access.json")).check(&up.client()))
        };
        nothing_wrong(&release, &wrong);
    }
}

#[test]
fn what_three_zones_stored_is_read_back_while_one_zone_and_then_another_is_absent() {
    of_last_release("want-zones.json").iter().for_each(|release| stored_zones::read_back(release));
}

#[test]
fn three_zones_of_the_first_release_rise_while_one_zone_is_absent() {
    stored_zones::read_back(&release_named(EARLIER_ZONES));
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
    let release = release_named("c25eb23");
    let mut machines = crate::machines::Machines::new();
    archive::unpack(&release.join(STORE), &machines.path("a1", ""));
    let up = format!("keepstone up --data /data --access-key {} --secret-key {}", crate::server::ACCESS_KEY, crate::server::SECRET_KEY);
    machines.serve("a1", &up);
    status::assert_has_risen(|| status_of(&machines.path("a1", "data"), &["--json"]).stdout);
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
        let mut folders = of_other_releases("want-access.json");
        folders.retain(|folder| !EARLIER_ACCESS.iter().any(|name| folder.ends_with(name)));
        check_access(folders);
    }

    #[test]
    fn what_three_zones_stored_is_read_back_while_one_zone_and_then_another_is_absent() {
        for release in of_other_releases("want-zones.json").iter().filter(|release| !release.ends_with(EARLIER_ZONES)) {
            stored_zones::read_back(release);
        }
    }

    #[test]
    fn a_backup_is_restored() {
        restore_each(of_other_releases("backups.tar.zst"), "--backup /backups");
    }
}
