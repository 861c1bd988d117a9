//! Drives that hang, rot or were replaced, as `status`, `scrub` and `drive list` show them.

use crate::server::{Up, folders};
use crate::three_zones::{CommandOutput, said};
use crate::watched::{status_of, until};
use jepsen_like::s3::Content;
use runtime::process::block_on;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

fn ask(data: &Path, arguments: &[&str]) -> CommandOutput {
    said(&[arguments, &["--data", data.to_str().unwrap()]].concat())
}

fn json(data: &Path, arguments: &[&str]) -> Value {
    serde_json::from_str(&ask(data, &[arguments, &["--json"]].concat()).stdout).unwrap()
}

/// A store with 24 objects of 200 kB and an inline one.
fn filled(data: &Path) -> Up {
    let up = Up::start(data);
    let client = up.client();
    block_on(async {
        client.create_bucket("bucket").await.unwrap();
        client.put("bucket", "inline", Content::new(0, 100)).await.unwrap();
        for number in 0..24 {
            client.put("bucket", &number.to_string(), Content::new(number, 200_000)).await.unwrap();
        }
    });
    up
}

/// Damages the last shard of each slot that has some.
fn rot(drive: &Path) {
    for slot in fs::read_dir(drive.join("slots")).unwrap().map(Result::unwrap) {
        let bytes = slot.metadata().unwrap().len();
        if bytes > 50_000 {
            fs::OpenOptions::new().write(true).open(slot.path()).unwrap().write_all_at(&[0x55; 16], bytes - 20_000).unwrap();
        }
    }
}

mod slow {
    use super::*;
    use crate::jobs::until_overview;
    use crate::server::remove_drive;
    use crate::small_clusters::put_with_retries;
    use jepsen_like::s3::{Client, Credentials};
    use node_health::overview::{DriveCondition, Overview};
    use node_operator::operator::Operator;
    use runtime::disk::intercept::{Call, CallKind, Interceptor, wrap};
    use std::sync::{Arc, Weak};
    use std::time::Duration;

    #[test]
    fn a_folder_that_is_put_back_is_used_again_without_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (data, away) = (folder.path().join("data"), folder.path().join("away"));
        let _up = filled(&data);
        let drives = folders(&data);
        // The first folder leaves twice.
        for drive in [&drives[0], &drives[1], &drives[0]] {
            fs::rename(drive, &away).unwrap();
            until(|| status_of(&data, &[]), |said| !said.success && said.stdout.contains("removed, replaced or unmounted"));
            fs::rename(&away, drive).unwrap();
            until(|| status_of(&data, &[]), |said| said.success);
        }
    }

    #[test]
    fn the_advised_command_replaces_a_drive_which_is_never_named_again() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let _up = filled(&data);
        let pull = |number: usize| fs::rename(&folders(&data)[number], folder.path().join(number.to_string())).unwrap();
        pull(1);
        fs::create_dir(&folders(&data)[1]).unwrap();
        until(|| status_of(&data, &[]), |said| said.stdout.contains("swap it and run `keepstone recover`"));
        let plan = until(|| ask(&data, &["recover"]), |said| said.stdout.contains("format the empty")).stdout;
        let digest = plan.split_once("--accept ").and_then(|(_, rest)| rest.lines().next()).unwrap();
        let replaced = ask(&data, &["recover", "--apply", "--accept", digest]);
        assert!(replaced.success, "{replaced:?}");
        [2, 3, 4, 5].into_iter().for_each(pull);
        // A status may have asked the node before its drives closed, and the root group afterwards.
        let is_current = |said: &CommandOutput| said.stdout.contains("no majority online") && said.stdout.contains("drive 65538 ");
        let status = until(|| status_of(&data, &[]), is_current).stdout;
        assert!(!status.contains("drive 65537 "), "{status}");
    }

    #[test]
    fn a_rebuild_that_lost_objects_is_not_called_complete_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let (up, drives) = (filled(&data), folders(&data));
        drives[..2].iter().for_each(|drive| rot(drive));
        fs::rename(&drives[2], folder.path().join("pulled")).unwrap();
        fs::create_dir(&drives[2]).unwrap();
        let (told, up) = std::thread::scope(|scope| {
            let replacing = scope.spawn(|| said(&["drive", "replace", drives[2].to_str().unwrap(), "--wait", "400"]));
            while !fs::read_to_string(drives[2].join(node_local::drives::replacement::LEFT))
                .is_ok_and(|left| left.contains("which objects are lost"))
            {
                assert!(!replacing.is_finished(), "{:?}", replacing.join());
                std::thread::sleep(Duration::from_millis(100));
            }
            // The node forgets both the lost objects and the rot.
            up.kill();
            let up = Up::start(&data);
            (replacing.join().unwrap(), up)
        });
        assert!(!told.success && told.stderr.contains("objects that cannot be read"), "{told:?}");
        up.kill();
        let up = Up::start(&data);
        let listed = ask(&data, &["lost-objects", "list", "--json"]).stdout;
        let unreadable = (0..24).filter(|number| block_on(up.client().get("bucket", &number.to_string())).is_err()).count();
        assert!(unreadable > 0 && listed.matches(r#""state":"lost""#).count() == unreadable, "{unreadable} GETs fail: {listed}");
    }

    #[test]
    fn a_restart_does_not_hide_lost_objects_once_all_drives_are_sound() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let (up, drives) = (filled(&data), folders(&data));
        drives[..3].iter().for_each(|drive| rot(drive));
        assert!(!ask(&data, &["scrub"]).success);
        for drive in &drives[..3] {
            assert!(!ask(&data, &["lost-objects", "list"]).success);
            remove_drive(drive);
            fs::create_dir(drive).unwrap();
            // The search that the listing has requested meets the missing drive, and must be repeated.
            std::thread::sleep(Duration::from_secs(12));
            let told = said(&["drive", "replace", drive.to_str().unwrap(), "--wait", "400"]);
            assert!(told.stderr.contains("objects that cannot be read"), "{told:?}");
        }
        // The second start follows a process that had no time to search.
        up.kill();
        Up::start(&data).kill();
        let up = Up::start(&data);
        let first = status_of(&data, &[]);
        let lost: Vec<String> =
            (0..24).map(|key| key.to_string()).filter(|key| block_on(up.client().get("bucket", key)).is_err()).collect();
        assert!(!lost.is_empty() && !first.success, "{lost:?} cannot be read: {first:?}");
        let counts_all = |said: &CommandOutput| {
            assert!(!said.success, "{lost:?} cannot be read: {said:?}");
            serde_json::from_str::<Value>(&said.stdout).unwrap()["objects_lost"] == lost.len()
        };
        for _ in 0..15 {
            counts_all(&status_of(&data, &["--json"]));
            std::thread::sleep(Duration::from_secs(1));
        }
        // This cuts short the three minutes between the two checks of a loss.
        assert!(!ask(&data, &["lost-objects", "list"]).success);
        until(|| status_of(&data, &["--json"]), counts_all);

        lost.iter().for_each(|key| block_on(up.client().delete("bucket", key)).unwrap());
        until(|| status_of(&data, &[]), |said| said.success && drives.iter().all(|drive| !drive.join("objects-lost").exists()));
    }

    #[test]
    fn a_scrub_names_the_rotten_drive_and_the_figures_count_inline_objects() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let _up = filled(&data);
        assert_eq!(json(&data, &["status"])["objects"], serde_json::json!({ "count": 25, "bytes": 4_800_100, "all_counted": true }));
        assert!(ask(&data, &["scrub", "--drive", "7"]).stderr.contains("there is no drive 7"));
        assert!(ask(&data, &["scrub"]).success);
        for drive in json(&data, &["drive", "list"])["drives"].as_array().unwrap() {
            assert!(drive["errors"] == 0 && drive["sync_us"].is_u64() && drive["scrub"]["ended_ms"].is_u64(), "{drive}");
            assert!(drive["metadata_bytes"].as_u64() > Some(0), "{drive}");
        }
        rot(&folders(&data)[1]);
        let found = ask(&data, &["scrub"]);
        let damaged: Vec<&str> = found.stdout.lines().filter(|line| line.ends_with("DAMAGED")).collect();
        assert!(!found.success && damaged.len() == 1 && damaged[0].starts_with("drive 65537"), "{found:?}");
        until(|| status_of(&data, &[]), |said| said.success);
        assert!(ask(&data, &["scrub", "--drive", "65537"]).success);
    }

    #[test]
    fn damage_in_one_slot_has_the_whole_drive_repaired_before_all_is_well() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let up = filled(&data);
        // A read meets the rot in a data slot, and never that in a parity slot.
        let is_first_data_slot =
            |slot: fs::DirEntry| slot.path().to_string_lossy().ends_with("-00.slot") && slot.metadata().unwrap().len() > 50_000;
        let at =
            folders(&data).iter().position(|drive| fs::read_dir(drive.join("slots")).unwrap().flatten().any(is_first_data_slot)).unwrap();
        rot(&folders(&data)[at]);
        block_on(async {
            for number in 0..24 {
                up.client().get("bucket", &number.to_string()).await.unwrap();
            }
        });
        let read_bytes =
            |said: &CommandOutput| serde_json::from_str::<Value>(&said.stdout).unwrap()["drives"][at]["scrub"]["read_bytes"].as_u64();
        until(|| ask(&data, &["drive", "list", "--json"]), |said| read_bytes(said) >= Some(24 * 50_000));
        until(|| status_of(&data, &[]), |said| said.success);
        assert!(ask(&data, &["scrub"]).success);
    }

    #[test]
    fn a_restart_does_not_hide_objects_that_rot_has_destroyed() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let up = filled(&data);
        folders(&data)[..3].iter().for_each(|drive| rot(drive));
        assert!(!ask(&data, &["scrub"]).success);
        until(|| status_of(&data, &[]), |said| said.stdout.contains("except for the parts of lost objects"));
        let list = || ask(&data, &["lost-objects", "list"]);
        let is_final = |said: &CommandOutput| !said.stdout.contains("NOT CHECKED");
        let before = until(list, is_final);
        assert!(before.stdout.starts_with("lost bucket"), "{before:?}");
        up.kill();
        let _up = Up::start(&data);
        let status = status_of(&data, &[]);
        assert!(!status.success, "{status:?}");
        assert_eq!(until(list, is_final).stdout, before.stdout);
    }

    /// While the file `$TRIGGER` exists, it blocks the opening of `$FOLDER`, and syncs below it.
    const HANGING_SHIM: &str = r#"#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
static void hang(const char *path) {
    while (strstr(path, getenv("FOLDER")) && !access(getenv("TRIGGER"), F_OK)) usleep(50000);
}
int open64(const char *path, int flags, int mode) {
    hang(path);
    return ((int (*)(const char *, int, ...))dlsym(RTLD_NEXT, "open64"))(path, flags, mode);
}
int fdatasync(int file) {
    char link[40], path[4096] = "";
    sprintf(link, "/proc/self/fd/%d", file);
    if (readlink(link, path, 4095) > 0) hang(path);
    return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(file);
}
"#;

    #[test]
    fn a_process_stops_and_starts_beside_a_hung_drive_which_joins_when_it_answers() {
        let folder = tempfile::tempdir().unwrap();
        let [data, source, shim, trigger] = ["data", "shim.c", "shim.so", "trigger"].map(|name| folder.path().join(name));
        fs::write(&source, HANGING_SHIM).unwrap();
        let built = std::process::Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&shim, &source]).arg("-ldl").status();
        assert!(built.unwrap().success());
        let keys = ["--access-key", crate::server::ACCESS_KEY, "--secret-key", crate::server::SECRET_KEY];
        let variables = [("LD_PRELOAD", shim.to_str().unwrap()), ("FOLDER", "/data/drive-1"), ("TRIGGER", trigger.to_str().unwrap())];
        let content = Content::new(1, 100_000);

        let up = Up::try_start_with(&data, &keys, &variables).unwrap();
        block_on(up.client().create_bucket("bucket")).unwrap();
        until(|| status_of(&data, &[]), |said| said.success && data.join("state/map").exists());
        fs::write(&trigger, "").unwrap();
        block_on(put_with_retries(&up.client(), "bucket", "during", content)).unwrap();
        up.stop();

        let up = Up::try_start_with(&data, &keys, &variables).unwrap();
        block_on(async { up.client().get_stream("bucket", "during").await.unwrap().verify(content).await.unwrap() });
        until(|| status_of(&data, &[]), |said| said.stdout.contains("drive-1, zone here) hangs"));
        fs::remove_file(&trigger).unwrap();
        until(|| status_of(&data, &[]), |said| said.success);
    }

    #[test]
    fn a_copy_whose_slots_are_older_than_its_metadata_fails_the_scrub_and_keeps_the_former_contents() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let up = filled(&data);
        let files =
            || folders(&data).into_iter().flat_map(|drive| fs::read_dir(drive.join("slots")).unwrap()).map(|file| file.unwrap().path());
        let older = Vec::from_iter(files().filter_map(|file| Some((fs::read(&file).ok()?, file))));
        let client = up.client();
        block_on(async { client.put("bucket", "7", Content::new(99, 200_000)).await.unwrap() });
        drop(up);
        files().for_each(|file| fs::remove_file(file).unwrap());
        older.iter().for_each(|(bytes, file)| fs::write(file, bytes).unwrap());

        let _up = Up::start(&data);
        until(|| status_of(&data, &[]), |said| said.stdout.contains("missing from intact drives"));
        let scrub = ask(&data, &["scrub"]);
        assert!(!scrub.success && scrub.stdout.contains("24 checked, 1 unreadable"), "{scrub:?}");
        let plan = ask(&data, &["recover", "--finish"]);
        assert!(plan.stdout.contains("LOSES 1 former version, which may be the LAST COPIES"), "{plan:?}");
        assert!(!plan.success && plan.stderr.contains("this is only the plan"), "{plan:?}");
        let saved = folder.path().join("saved");
        assert!(ask(&data, &["lost-objects", "salvage", saved.to_str().unwrap()]).stdout.contains("1 blob with former contents"));
        let mut blobs = fs::read_dir(saved.join("bucket")).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
        assert!(blobs.any(|blob| blob[..] == Content::new(7, 200_000).bytes()[..]));
    }

    /// Blocks writes while its token lives, as `fsfreeze` does. A failing test drops the token, so that the drive's threads end.
    #[derive(Default)]
    struct Freezer(std::sync::Mutex<Weak<()>>);

    impl Interceptor for Freezer {
        fn before(&self, call: Call<'_>) -> runtime::disk::Result<()> {
            while call.kind == CallKind::Write && self.0.lock().unwrap().strong_count() > 0 {
                std::thread::sleep(Duration::from_millis(20));
            }
            Ok(())
        }
    }

    #[test]
    fn idle_drives_that_hang_count_as_away_until_they_thaw() {
        let folder = tempfile::tempdir().unwrap();
        let mut settings = crate::slow_slots::settings();
        settings.configured.map.nodes[0].address.set_port(crate::ports::reserve());
        settings.listens = node_local::settings::ListenPolicy::Always;
        let freezers: [Arc<Freezer>; 6] = Default::default();
        let open = |(path, freezer): (std::path::PathBuf, &Arc<Freezer>)| {
            fs::create_dir(&path).unwrap();
            Ok(wrap(runtime::disk::open_folder(&path).unwrap(), freezer.clone()))
        };
        let drives: Vec<_> = folders(folder.path()).into_iter().zip(&freezers).map(open).collect();
        node_local::drives::bootstrap(settings.configured.map.cluster, settings.node, &drives).unwrap();
        block_on(async {
            let [operator, newcomer] = [(); 2].map(|()| Operator::new(&settings.configured, settings.secrets.clone()));
            let node = node::Node::start(settings, drives).await.unwrap();
            let keys = Credentials::new(crate::server::ACCESS_KEY, crate::server::SECRET_KEY);
            let client = Client::new(node.ready().await.unwrap(), keys, "us-east-1");
            client.create_bucket("bucket").await.unwrap();
            put_with_retries(&client, "bucket", "before", Content::new(1, 100_000)).await.unwrap();
            let all = until_overview(&operator, Overview::is_well).await.drives();

            // One has no replica of the root group, which writes by itself. The other leads a partition.
            let replicas = |at: usize| node.host().status().into_iter().filter(|one| one.drive == all[at].drive).collect::<Vec<_>>();
            let leads = |at: usize| replicas(at).iter().any(|one| one.group != protocol::ROOT && one.leader == Some(one.replica));
            let idle = (0..6).find(|at| replicas(*at).iter().all(|one| one.group != protocol::ROOT)).unwrap();
            let (hung, token) = ([idle, (0..6).find(|at| leads(*at)).unwrap()], Arc::new(()));
            hung.iter().for_each(|at| *freezers[*at].0.lock().unwrap() = Arc::downgrade(&token));
            let is_away = |overview: &Overview, at: usize| {
                let is_named = overview.to_string().contains(&format!("drive-{}, zone here) hangs", at + 1));
                is_named && overview.drives()[at].state == DriveCondition::Hung && !leads(at)
            };
            let status = until_overview(&operator, |overview| hung.iter().all(|at| is_away(overview, *at))).await.to_string();
            assert!(!status.contains("each survives the loss of 2 more"), "{status}");
            put_with_retries(&client, "bucket", "during", Content::new(2, 100_000)).await.unwrap();

            drop(token);
            until_overview(&operator, Overview::is_well).await;
            for (key, seed) in [("before", 1), ("during", 2)] {
                client.get_stream("bucket", key).await.unwrap().verify(Content::new(seed, 100_000)).await.unwrap();
            }

            // A new client asks the replica on the first drive first, and must not do so for each of its reads.
            let token = Arc::new(());
            *freezers[0].0.lock().unwrap() = Arc::downgrade(&token);
            until_overview(&newcomer, |overview| is_away(overview, 0) && !overview.to_string().contains("no majority")).await;
            drop(token);
            node.shut_down().await;
        });
    }
}
