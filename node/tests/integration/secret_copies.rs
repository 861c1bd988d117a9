//! Each folder of `keepstone server` has the store's secret and keys, also after its disk was replaced.

use crate::accounts::Commands;
use crate::from_minio::server;
use crate::machines::{eventually, roomy_folder};
use std::fs;
use std::path::Path;

/// Waits until the status of the store in `root` has these words. Returns whether it is well.
fn await_status(root: &Path, words: &str) -> bool {
    let mut is_well = false;
    eventually(|| {
        let said = Commands(&root.join("d1")).run("status");
        is_well = said.success;
        said.stdout.contains(words).ok_or_else(|| format!("{said:?}"))
    });
    is_well
}

#[test]
fn another_secret_is_reported_and_kept_and_only_founding_drives_get_a_copy() {
    let folder = roomy_folder();
    let root = folder.path();
    let up = server(root, "d1 d2 d3", &[]).unwrap();
    let copy = root.join("d2/cluster-copy.toml");
    let own = fs::read_to_string(&copy).unwrap();
    await_status(root, "all is well");

    let other = own.replace(own.parse::<toml::Table>().unwrap()["secret"].as_str().unwrap(), &"5a".repeat(32));
    fs::write(&copy, &other).unwrap();
    assert!(!await_status(root, "another id or secret"));
    assert_eq!(fs::read_to_string(&copy).unwrap(), other);
    fs::remove_file(&copy).unwrap();
    await_status(root, "all is well");
    assert_eq!(fs::read_to_string(&copy).unwrap(), own);

    let added = root.join("added/drive-4");
    fs::create_dir_all(&added).unwrap();
    Commands(&root.join("d2")).ok(&format!("drive add {}", added.display()));
    up.kill();
    // A mount point without its disk, in which an empty folder was left.
    fs::remove_dir_all(root.join("d3")).unwrap();
    fs::create_dir_all(root.join("d3/drive-3")).unwrap();
    server(root, "d1 d2 d3", &[]).unwrap().kill();
    for name in ["added", "d3"] {
        assert_eq!(fs::read_dir(root.join(name)).unwrap().count(), 1, "{name}");
    }
}

#[test]
fn a_store_keeps_its_keys_without_its_first_disk_and_is_not_founded_again() {
    let folder = roomy_folder();
    let root = folder.path();
    let start = || server(root, "d1 d2 d3 --tls", &[("MINIO_ROOT_USER", ""), ("MINIO_ROOT_PASSWORD", "")]);
    let up = start().unwrap();
    let key = up.printed.lines().find(|line| line.starts_with("  access key")).unwrap().to_owned();
    await_status(root, "in 3 of 3 folders");
    eventually(|| fs::metadata(root.join("d1/state/map")).map(drop).map_err(|error| error.to_string()));
    up.kill();
    fs::rename(root.join("d1"), root.join("unmounted")).unwrap();
    fs::create_dir(root.join("d1")).unwrap();

    let up = start().unwrap();
    assert!(up.printed.contains(&key), "{}", up.printed);
    assert_eq!(fs::read(root.join("d2/self-signed.crt")).unwrap(), fs::read(root.join("unmounted/self-signed.crt")).unwrap());
    eventually(|| {
        let said = Commands(&root.join("d3")).run("status");
        said.stdout.contains("in 2 of 3 folders").ok_or_else(|| format!("{said:?}"))
    });
    up.kill();
    for drive in ["d2/drive-2", "d3/drive-3"] {
        fs::remove_dir_all(root.join(drive)).unwrap();
    }
    assert!(start().err().unwrap().contains("none of the drives"));
    assert_eq!(fs::read_dir(root.join("d1")).unwrap().count(), 0);
    fs::remove_dir_all(root.join("unmounted/drive-1")).unwrap();
    assert!(crate::server::Up::try_start(&root.join("unmounted")).err().unwrap().contains("none of the drives"));
}

#[test]
fn a_disk_of_another_store_does_not_decide_the_region() {
    let folder = roomy_folder();
    let root = folder.path();
    let up = server(root, "d1 d2 d3", &[("MINIO_REGION", "own")]).unwrap();
    await_status(root, "all is well");
    up.kill();
    server(root, "other", &[("MINIO_REGION", "foreign")]).unwrap().kill();
    fs::remove_dir_all(root.join("d1")).unwrap();
    fs::rename(root.join("other"), root.join("d1")).unwrap();
    let up = server(root, "d1 d2 d3", &[("MINIO_REGION", "foreign")]).unwrap();
    assert!(up.printed.contains("the region of its first start, own."), "{}", up.printed);
}

mod slow {
    use super::*;
    use crate::server::Up;
    use crate::three_zones::said;
    use jepsen_like::s3::Content;
    use runtime::process::block_on;
    use std::path::PathBuf;

    fn content() -> Content {
        Content::new(1, 50_000)
    }

    /// Starts a store, and gives it an encrypted object.
    fn filled(root: &Path, folders: &str) -> Up {
        let up = server(root, &format!("{folders} --bucket kept"), &[]).unwrap();
        block_on(up.client().with_header("x-amz-server-side-encryption", "AES256").put("kept", "key", content())).unwrap();
        await_status(root, "all is well");
        up
    }

    /// Puts an empty disk in the place of one, and returns the folder for its drive.
    fn swap_disk(root: &Path, number: u8) -> PathBuf {
        fs::rename(root.join(format!("d{number}")), root.join(format!("dead-{number}"))).unwrap();
        fs::create_dir(root.join(format!("d{number}"))).unwrap();
        root.join(format!("d{number}/drive-{number}"))
    }

    fn replace(drive: &Path) {
        let said = said(&["drive", "replace", drive.to_str().unwrap(), "--wait", "3m"]);
        assert!(said.success, "{said:?}");
    }

    #[test]
    fn the_new_disk_of_a_mirror_alone_gives_the_encrypted_objects() {
        let folder = roomy_folder();
        let root = folder.path();
        let up = filled(root, "d1 d2");
        let drive = swap_disk(root, 2);
        let first = root.join("d1");
        let commands = Commands(&first);
        eventually(|| {
            commands.run("recover --apply");
            let plan = commands.run("recover").stdout;
            if let Some(digest) = plan.split_once("--accept ").and_then(|(_, rest)| rest.lines().next()) {
                commands.run(&format!("recover --apply --accept {digest}"));
            }
            if drive.join("superblock-a").exists() && commands.run("status").success { Ok(()) } else { Err(plan) }
        });
        up.kill();
        fs::remove_dir_all(&first).unwrap();
        let said = said(&["export", root.join("d2").to_str().unwrap(), "--to", root.join("out").to_str().unwrap()]);
        assert!(fs::read(root.join("out/kept/key")).is_ok_and(|bytes| bytes == content().bytes()), "{said:?}");
    }

    #[test]
    fn a_store_starts_from_disks_that_were_all_replaced_while_it_ran() {
        let folder = roomy_folder();
        let root = folder.path();
        let up = filled(root, "d1 d2 d3");
        let drive = swap_disk(root, 2);
        // This fails the write for root too.
        let obstacle = root.join("d2/cluster-copy.draft");
        fs::create_dir(&obstacle).unwrap();
        let incomplete = said(&["drive", "replace", drive.to_str().unwrap(), "--wait", "3m"]);
        assert!(!incomplete.success && incomplete.stderr.contains("files of the store missing"), "{incomplete:?}");
        assert!(!await_status(root, "lacks a copy of the store's files"));
        fs::remove_dir(&obstacle).unwrap();
        for number in [3, 1] {
            await_status(root, "all is well");
            replace(&swap_disk(root, number));
        }
        for name in ["cluster.toml", "drives.toml"] {
            assert_eq!(fs::read(root.join("d1").join(name)).unwrap(), fs::read(root.join("dead-1").join(name)).unwrap());
        }
        // Commands find the store through the new first folder.
        await_status(root, "\nlevel ");

        up.kill();
        fs::remove_dir_all(root.join("d1")).unwrap();
        let up = server(root, "d1 d2 d3", &[]).unwrap();
        let check = |(_, bytes)| assert!(bytes == content().bytes());
        eventually(|| block_on(up.client().get("kept", "key")).map(check).map_err(|error| error.to_string()));
    }
}
