//! `keepstone export`, against what a client has written down. `released.rs` exports the data of earlier releases.

use crate::three_zones::said;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The folder of an export that has ended.
pub(crate) struct Exported {
    out: PathBuf,
    pub lines: Vec<Value>,
    pub summary: Value,
}

impl Exported {
    /// Panics if it changes the `drives`, or if its exit code, summary, index and files disagree.
    pub(crate) fn of(drives: &[PathBuf], out: &Path, flags: &[&str]) -> Exported {
        let look = |path: PathBuf| (path.metadata().unwrap().modified().unwrap(), erasure::checksum(&fs::read(&path).unwrap()), path);
        let state = || Vec::from_iter(drives.iter().flat_map(|drive| files_below(drive)).map(look));
        let (before, folders) = (state(), Vec::from_iter(drives.iter().map(|drive| drive.to_str().unwrap())));
        let output = said(&[&["export", "--json", "--to", out.to_str().unwrap()][..], flags, &folders[..]].concat());
        eprintln!("{output:?}");
        assert_eq!(state(), before);
        assert_eq!(fs::read_to_string(out.join("_summary.json")).unwrap(), output.stdout);
        let lines: Vec<Value> = fs::read_to_string(out.join("_index.jsonl")).unwrap().lines().map(|line| line.parse().unwrap()).collect();
        let (summary, skipped) =
            (output.stdout.parse::<Value>().unwrap(), lines.iter().filter(|line| line["outcome"] == "skipped").count());
        assert!(summary["skipped"] == skipped && output.success == (skipped == 0 && summary["doubts"][0].is_null()));
        assert_eq!(files_below(out).len(), lines.iter().filter(|line| line["path"].is_string()).count() + 2);
        Exported { out: out.to_owned(), lines, summary }
    }

    /// The line of a version, or else of the current one.
    pub(crate) fn line(&self, bucket: &str, key: &str, version: Option<&str>) -> Option<&Value> {
        let is_version = |line: &Value| version.map_or(line["is_current"] == true, |id| line["version"] == id);
        self.lines.iter().find(|line| line["bucket"] == bucket && line["key"] == key && is_version(line))
    }

    pub(crate) fn sha256(&self, line: &Value) -> Option<String> {
        Some(sha256(&fs::read(self.out.join(line["path"].as_str()?)).unwrap()))
    }

    /// Only objects with a customer's key may be missing.
    pub(crate) fn assert_whole(&self) {
        assert!(self.summary["doubts"][0].is_null(), "{}", self.summary);
        self.lines.iter().for_each(|line| assert!(line["reason"].as_str().is_none_or(|why| why.contains("SSE-C")), "{line}"));
    }

    fn doubts(&self, text: &str) -> bool {
        self.summary["doubts"].to_string().contains(text)
    }

    fn versions(&self) -> Versions {
        let text = |line: &Value, name: &str| line[name].as_str().unwrap().to_owned();
        let exported = self.lines.iter().filter(|line| line["outcome"] == "exported");
        exported.map(|line| ((text(line, "key"), text(line, "version")), self.sha256(line))).collect()
    }
}

/// The SHA-256 of each key and version id. A delete marker has none.
type Versions = BTreeMap<(String, String), Option<String>>;

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

mod slow {
    use super::*;
    use crate::machines::{Machines, eventually, roomy_folder};
    use crate::small_clusters::{put_with_retries, three_machines, until_it_says};
    use crate::three_zones::Zones;
    use jepsen_like::s3::{Client, Content, Request};
    use runtime::process::block_on;
    use std::os::unix::fs::FileExt;
    use std::process::Command;

    const BUCKET: &str = "records";
    const ENCRYPTION: &str = "x-amz-server-side-encryption";

    /// Writes versions, parts, encrypted objects and odd keys, before and after `split`.
    fn fill(client: &Client, split: impl FnOnce()) -> Versions {
        let mut versions = Versions::new();
        let mut put = |client: &Client, key: &str, bytes: u64| {
            let content = Content::new(versions.len() as u64, bytes);
            let id = block_on(client.put(BUCKET, key, content)).unwrap().version_id;
            versions.insert((key.to_owned(), id.unwrap_or("null".into())), Some(sha256(&content.bytes())));
        };
        block_on(client.create_bucket(BUCKET)).unwrap();
        (0..400).for_each(|number| put(client, &format!("many/{number:03}"), if number % 50 == 0 { 70_000 } else { 200 }));
        split();
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        block_on(client.call(&Request::bucket("PUT", BUCKET).query("versioning", "").source(enabled))).unwrap();
        let odd = [
            "../../outside",
            "/rooted",
            "a",
            "a/b",
            "A",
            "folder/",
            "two//slashes",
            "./dot",
            "line\n<é>",
            &"long".repeat(100),
            "_index.jsonl",
        ];
        odd.iter().chain(&["many/000", "many/399", "many/399"]).for_each(|key| put(client, key, 30_000));
        let forms = [
            ("plain", client.clone()),
            ("s3", client.with_header(ENCRYPTION, "AES256")),
            ("kms", client.with_header(ENCRYPTION, "aws:kms")),
        ];
        for (form, writer) in &forms {
            [0, 1, 5000, 65_520, (8 << 20) + 1].into_iter().for_each(|bytes| put(writer, &format!("{form}/{bytes}"), bytes));
        }
        block_on(async {
            for (form, writer) in &forms[..2] {
                let (key, mut parts, mut body) = (format!("{form}/parts"), Vec::new(), Vec::new());
                let upload = writer.create_upload(BUCKET, &key).await.unwrap();
                client.upload_part(BUCKET, &key, &upload, 3, "left out").await.unwrap();
                for (number, content) in [(2, Content::new(2, 5 << 20)), (7, Content::new(7, 99))] {
                    parts.push((number, client.upload_part(BUCKET, &key, &upload, number, content).await.unwrap()));
                    body.extend_from_slice(&content.bytes());
                }
                let id = client.complete_upload(BUCKET, &key, &upload, &parts).await.unwrap().version_id.unwrap();
                versions.insert((key, id), Some(sha256(&body)));
            }
            let deleted = client.call(&Request::object("DELETE", BUCKET, "many/001")).await.unwrap();
            versions.insert(("many/001".into(), deleted.header("x-amz-version-id").into()), None);
        });
        versions
    }

    /// XORed into the end of a row and what follows, it leaves the checksum of their page right. A debug build of redb reads all pages when
    /// it opens, so a wrong one would cost the whole replica.
    const CRC32C_POLYNOMIAL: [u8; 5] = [0xf1, 0x76, 0xec, 0x05, 0x01];

    /// Applies `mask` from the last byte of `text` on, wherever a file with this extension has that.
    fn rot(drive: &Path, extension: &str, text: &[u8], mask: &[u8]) {
        for path in files_below(drive).iter().filter(|path| path.extension().is_some_and(|own| own == extension)) {
            let (bytes, file) = (fs::read(path).unwrap(), fs::OpenOptions::new().write(true).open(path).unwrap());
            let found = (0..bytes.len()).filter(|at| bytes[*at] == text[0] && bytes[*at..].starts_with(text));
            for (at, bits) in found.flat_map(|at| (at + text.len() - 1..).zip(mask)) {
                file.write_all_at(&[bytes[at] ^ bits], at as u64).unwrap();
            }
        }
    }

    #[test]
    fn two_drives_give_all_that_was_written_despite_interruptions_and_rot() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --address a1.example.com:7100 /disks/1 /disks/2");
        machines.serve("a1", "keepstone node");
        machines.until("a1", "keepstone status", &format!("\nlevel {}\n", control::level::LEVEL));
        let written = fill(&machines.client("a1"), || {
            (1..=4).for_each(|group| machines.until("a1", &format!("keepstone partition split {group}"), ""))
        });
        machines.run("a1", "keepstone encryption-key export > /secret");
        machines.run("a1", "chmod 600 /secret");
        machines.refuses("a1", "keepstone export /disks --to /out", "stop its node");
        machines.stop("a1", "KILL");
        machines.refuses("a1", "keepstone export /disks --to /disks/2/out", "only to be read");
        machines.refuses("a1", "keepstone export /disks --to /etc", "not empty");
        machines.refuses("a1", "keepstone export /disks/3 --to /none", "none of these folders");
        machines.run("a1", "keepstone export /disks --to /with-the-secret-of-the-node");

        let path = |name: &str| machines.path("a1", name);
        let (drives, secret, out) = ([path("disks/1"), path("disks/2")], path("secret"), path("out"));
        let all = ["--versions", "--store-secret-file", secret.to_str().unwrap()];
        let first = Exported::of(&drives, &out, &[]);
        assert!(first.summary["skipped"] == 11 && first.summary["older_versions"] == 4, "it has no secret");
        assert!(first.line(BUCKET, "many/399", None).unwrap()["path"] == "records/many/399" && !out.join("records/many/001").exists());
        // A crash leaves files that the index lacks, and half a line.
        let index = fs::read(out.join("_index.jsonl")).unwrap();
        fs::write(out.join("_index.jsonl"), &index[..index.len() / 2]).unwrap();
        let second = Exported::of(&drives, &out, &all);
        assert!(second.summary["complete"] == true && second.summary["kept"].as_u64() > Some(100) && !path("outside").exists());
        assert_eq!((second.versions(), second.lines.len()), (written.clone(), written.len()));
        assert_eq!(second.summary["newest_ms"].as_u64(), second.lines.iter().filter_map(|line| line["modified_ms"].as_u64()).max());
        assert!(Exported::of(&drives, &out, &[]).doubts("an earlier run"));
        fs::write(out.join("records/many/007"), [0; 200]).unwrap();
        machines.refuses("a1", "keepstone export /disks --to /out --versions", "many/007\": it has changed");
        fs::remove_file(out.join("records/many/007")).unwrap();
        assert!(machines.run("a1", "keepstone export /disks --to /out --versions").contains(" 1 file written"));

        let alone = Exported::of(&drives[1..], &path("alone"), &all);
        assert!(alone.doubts("may have gone on alone") && alone.versions() == written);

        for (drive, (large, small)) in drives.iter().zip([(50, 120), (100, 280)]) {
            rot(drive, "slot", &Content::new(large, 70_000).bytes()[..32], &[1]);
            rot(drive, "redb", &Content::new(small, 200).bytes(), &CRC32C_POLYNOMIAL);
        }
        assert_eq!(Exported::of(&drives, &path("mended"), &all).versions(), written);
        let rotten = Exported::of(&drives[1..], &path("rotten"), &["--versions"]);
        assert!(rotten.summary["remarks"].to_string().contains("cannot be read in full"));
        assert!((250..400).filter(|number| rotten.line(BUCKET, &format!("many/{number}"), None).is_none()).count() <= 3);
        assert!(!path("rotten/records/many/100").exists());
        assert!(rotten.versions().iter().all(|(id, hash)| written[id] == *hash));

        // This fails the checksum of a page. The other drive stands in for all but its own rotten row.
        rot(&drives[0], "redb", &Content::new(330, 200).bytes()[..32], &[1]);
        let both = Exported::of(&drives, &path("page"), &all);
        assert!(!both.doubts("may have gone on alone"));
        let both = both.versions();
        assert!(both.keys().any(|(key, _)| key == "many/330") && both.len() + 3 >= written.len());
        assert!(both.iter().all(|(id, hash)| written[id] == *hash));
        machines.refuses("a1", "keepstone export /disks/1 --to /page-alone", "WARNING: partition");
    }

    #[test]
    fn the_state_folder_tells_whether_the_drives_of_a_mirror_are_current() {
        let mut machines = Machines::new();
        machines.run("a1", "keepstone init --address a1.example.com:7100 --state /state /disks/1 /disks/2");
        machines.serve("a1", "keepstone node");
        let client = machines.client("a1");
        let put =
            |key| eventually(|| block_on(put_with_retries(&client, BUCKET, key, Content::new(1, 100))).map_err(|why| why.to_string()));
        block_on(client.create_bucket(BUCKET)).unwrap();
        put("first");
        machines.until("a1", "keepstone status", "all is well");
        machines.until("a1", "ls /state/recoveries /state/reached", "");
        machines.stop("a1", "KILL");
        assert!(machines.run("a1", "keepstone export /disks/2 --to /one").contains(" 1 file written"));

        machines.run("a1", "cp -a /disks /snapshots");
        machines.serve("a1", "keepstone node");
        put("second");
        put("third");
        // A stop writes the note.
        machines.stop("a1", "TERM");
        ["mv /disks /current", "mv /snapshots /disks"].iter().for_each(|line| _ = machines.run("a1", line));
        machines.refuses("a1", "keepstone export /disks --to /old", "the state folder knows of later ones");

        ["rm -r /disks/1 /disks/2", "mv /current/1 /disks/1"].iter().for_each(|line| _ = machines.run("a1", line));
        machines.start("a1", "keepstone node");
        machines.until("a1", "keepstone drive failover", "");
        put("fourth");
        machines.stop("a1", "KILL");
        machines.run("a1", "mv -T /current/2 /disks/2");
        machines.refuses("a1", "keepstone export /disks/2 --to /left-behind", "a failover has replaced");
        assert!(machines.run("a1", "keepstone export /disks/1 --to /last").contains(" 4 files written"));
    }

    fn drives_of(zones: &Zones) -> [PathBuf; 3] {
        [1, 2, 3].map(|node| zones.drive(node, 1))
    }

    fn kill(zones: &Zones, nodes: &[u16]) {
        nodes.iter().for_each(|node| zones.kill(*node));
        drives_of(zones).iter().for_each(|drive| crate::server::wait_until_unlocked(drive));
    }

    fn start(zones: &Zones, nodes: &[u16]) {
        nodes.iter().for_each(|node| zones.start(*node));
        nodes.iter().for_each(|node| zones.serves(*node));
    }

    fn at_last_level(folder: &Path) -> Zones {
        let (zones, _) = three_machines(folder, 1, "scheme = 'rs(2,1)'\nbest_effort = true");
        until_it_says(&zones, &["status"], &format!("\nlevel {}\n", control::level::LEVEL));
        zones
    }

    #[test]
    fn any_two_of_three_machines_suffice_and_so_does_a_metadata_copy_from_before_a_move() {
        let folder = roomy_folder();
        let zones = at_last_level(folder.path());
        let run = |line: &[&str]| {
            eventually(|| Some(zones.try_keepstone(1, line)).filter(|said| !said.success).map_or(Ok(()), |said| Err(said.stderr)))
        };
        let written = fill(&zones.clients()[0], || run(&["partition", "split", "1"]));
        run(&["backup", "copy"]);
        kill(&zones, &[1, 2, 3]);
        let (drives, secret) = (drives_of(&zones), zones.data.join("secret"));
        let all = ["--versions", "--store-secret-file", secret.to_str().unwrap()];
        let export = |drives: &[PathBuf]| Exported::of(drives, tempfile::tempdir_in(folder.path()).unwrap().keep().as_path(), &all);
        for missing in &drives {
            let exported = export(&Vec::from_iter(drives.iter().filter(|drive| *drive != missing).cloned()));
            assert!(exported.summary["complete"] == true && exported.versions() == written);
        }
        let one = export(&drives[..1]);
        assert!(one.doubts("may lack changes") && one.summary["skipped"] != 0);

        let old_slots = Vec::from_iter(drives.iter().flat_map(|drive| files_below(&drive.join("slots"))));
        fs::rename(drives[0].join("metadata-copy"), folder.path().join("copy")).unwrap();
        start(&zones, &[1, 2, 3]);
        run(&["class", "set", "STANDARD", "--scheme", "replicas(3)", "--wait", "180"]);
        kill(&zones, &[1, 2, 3]);
        old_slots.iter().for_each(|slot| _ = fs::remove_file(slot));
        ["raft", "metadata-copy"].iter().for_each(|name| _ = fs::remove_dir_all(drives[0].join(name)));
        fs::rename(folder.path().join("copy"), drives[0].join("metadata-copy")).unwrap();
        let copied = export(&drives[..1]);
        assert!(copied.doubts("the metadata copy of") && copied.versions() == written);
    }

    #[test]
    fn a_branch_that_restored_snapshots_have_left_behind_is_reported_and_exported_on_request() {
        let folder = tempfile::tempdir().unwrap();
        let zones = at_last_level(folder.path());
        let drives = drives_of(&zones);
        kill(&zones, &[1, 2, 3]);
        let snapshot = folder.path().join("snapshot");
        assert!(Command::new("cp").arg("-a").args([&drives[1], &snapshot]).status().unwrap().success());
        let contents = [Content::new(1, 100), Content::new(2, 100)];
        let write = |nodes: &[u16], content| {
            start(&zones, nodes);
            // The second write tells the follower that the first is committed.
            (0..2).for_each(|_| {
                eventually(|| block_on(put_with_retries(&zones.clients()[1], "small", "key", content)).map_err(|error| error.to_string()))
            });
            kill(&zones, nodes);
        };
        write(&[1, 2], contents[0]);
        fs::remove_dir_all(&drives[1]).and_then(|()| fs::rename(&snapshot, &drives[1])).unwrap();
        write(&[2, 3], contents[1]);

        let exported = Exported::of(&drives, &folder.path().join("out"), &[]);
        let advice = exported.summary["doubts"].to_string();
        let mut found = Vec::from_iter(exported.versions().into_values());
        for replica in advice.split("--replica ").skip(1).filter_map(|rest| rest.split('"').next()) {
            found.extend(Exported::of(&drives, &folder.path().join(replica), &["--replica", replica]).versions().into_values());
        }
        assert!(contents.iter().all(|content| found.contains(&Some(sha256(&content.bytes())))), "{advice}");
    }
}
