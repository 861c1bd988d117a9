//! `keepstone import DIR`: what an export has written comes back.

mod slow {
    use crate::export::Exported;
    use crate::import::{BUCKET, Site, object, put};
    use crate::process::Process;
    use crate::server::{Up, keepstone};
    use jepsen_like::s3::{Content, Request};
    use runtime::process::block_on;
    use serde_json::Value;
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;
    use std::process::Command;
    use std::time::{Duration, Instant};

    const ENCRYPTION: &str = "x-amz-server-side-encryption";
    const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

    /// Gives `work` the folder that holds `data`.
    fn while_stopped<T>(Site { up, folder }: Site, work: impl FnOnce(&Path) -> T) -> (Site, T) {
        up.stop();
        let result = work(folder.path());
        (Site { up: Up::start(&folder.path().join("data")), folder }, result)
    }

    fn export(folder: &Path, flags: &[&str]) -> Exported {
        let exported = Exported::of(&[folder.join("data")], &folder.join("out"), flags);
        exported.assert_whole();
        exported
    }

    /// Each line with the digest of its file in the place of `hash`, which names a write in one store.
    fn tree(exported: &Exported) -> BTreeSet<String> {
        let described = |mut line: Value| {
            line["hash"] = exported.sha256(&line).into();
            line.to_string()
        };
        exported.lines.iter().cloned().map(described).collect()
    }

    fn put_in_parts(site: &Site, key: &str) {
        block_on(async {
            let client = site.up.client();
            let upload = client.create_upload(BUCKET, key).await.unwrap();
            let mut parts = Vec::new();
            for (number, bytes) in [(2, (5 << 20) + 1), (7, 10)] {
                parts.push((number, client.upload_part(BUCKET, key, &upload, number, Content::new(3, bytes)).await.unwrap()));
            }
            client.complete_upload(BUCKET, key, &upload, &parts).await.unwrap();
        });
    }

    #[track_caller]
    fn assert_serves(site: &Site, request: Request, seed: u64) {
        assert!(site.ask(&request).unwrap().1 == Content::new(seed, 20_000).bytes());
    }

    fn flip_a_bit(file: &Path) {
        let mut bytes = fs::read(file).unwrap();
        bytes[9] ^= 1;
        fs::write(file, bytes).unwrap();
    }

    #[test]
    fn export_import_and_export_again_give_the_same_tree() {
        let old = Site::start();
        old.run("encryption-key create named", 0, "");
        old.change(Request::bucket("PUT", "empty"));
        old.change(Request::bucket("PUT", BUCKET));
        for key in ["a//../b +%?\u{1}ü", "folder/", "line\n", "key"] {
            old.change(put(key, 1));
        }
        old.set("", "versioning", VERSIONING);
        old.set("", "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>");
        let id =
            old.change(put("key", 2).header("content-encoding", "gzip").header("x-amz-meta-a", "b").header("x-amz-tagging", "a%20b=c%2B"));
        let until = remote::format_time(runtime::time::wall_ms() + 86_400_000);
        old.set("key", "retention", &format!("<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>"));
        old.set("key", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>");
        old.change(object("DELETE", "key"));
        old.change(put("s3", 3).header(ENCRYPTION, "AES256").header("x-amz-storage-class", "STANDARD_IA"));
        old.change(put("kms", 4).header(ENCRYPTION, "aws:kms").header("x-amz-server-side-encryption-aws-kms-key-id", "named"));
        old.change(object("PUT", "nothing").source(""));
        put_in_parts(&old, "parts");
        old.up.stop();
        let first = export(old.folder.path(), &["--versions"]);

        let new = Site::start();
        let out = old.folder.path().join("out");
        let import = |flags: &str, code, expected| new.run(&format!("import {} {flags}", out.display()), code, expected);
        import("--dry-run", 1, "its encryption key \"named\" does not exist here");
        new.run("encryption-key create named", 0, "");
        import("--delete", 1, "deletes nothing");
        import("--dry-run", 0, "would copy 10 versions");
        let damaged = ["moved/kms", "moved/parts"].map(|path| out.join(path));
        damaged.iter().for_each(|file| flip_a_bit(file));
        assert_eq!(import("", 1, "no owners, policies, ACLs").matches("has changed since it was exported").count(), 2);
        damaged.iter().for_each(|file| flip_a_bit(file));
        import("--verify", 0, "8 already here, 10 compared");
        assert_serves(&new, object("GET", "key").query("versionId", id), 2);
        new.up.stop();
        let second = export(new.folder.path(), &["--versions"]);
        assert_eq!(tree(&second), tree(&first));
        assert_eq!(second.summary["buckets"], first.summary["buckets"]);
    }

    #[test]
    fn an_import_goes_on_after_a_kill_of_node_and_command_and_no_older_version_passes_for_the_current_one() {
        let old = Site::start();
        old.change(Request::bucket("PUT", BUCKET));
        old.set("", "versioning", VERSIONING);
        for seed in [1, 2] {
            for number in 10..50 {
                old.change(put(&format!("k{number}"), seed).header(ENCRYPTION, "AES256"));
            }
        }
        old.change(object("DELETE", "k11"));
        old.up.stop();
        let first = export(old.folder.path(), &["--versions"]);
        let out = old.folder.path().join("out");
        flip_a_bit(&out.join("moved/k49"));

        let new = Site::start();
        let import = format!("import {}", out.display());
        let one_by_one = format!("{import} --parallel 1 --data data");
        let command = Process::start(keepstone().current_dir(&new.folder).args(one_by_one.split_whitespace()));
        let deadline = Instant::now() + Duration::from_secs(120);
        while new.ask(&object("GET", "k12")).is_err() {
            assert!(Instant::now() < deadline, "the import copies nothing");
            std::thread::sleep(Duration::from_millis(5));
        }
        let Site { up, folder } = new;
        up.kill();
        drop(command);

        let new = Site { up: Up::start(&folder.path().join("data")), folder };
        new.run(&import, 1, "it would pass for the current version");
        for key in ["k11", "k49"] {
            assert_eq!(new.ask(&object("GET", key)), Err(Some(404)));
        }
        flip_a_bit(&out.join("moved/k49"));
        new.run(&format!("{import} --verify"), 0, "79 already here, 81 compared");
        assert_eq!(new.run("access-key list", 0, ""), "");
        new.up.stop();
        assert_eq!(tree(&export(new.folder.path(), &["--versions"])), tree(&first));
    }

    #[test]
    fn an_export_of_a_backup_fills_the_gaps_of_a_live_store_and_spares_its_later_writes() {
        let site = Site::start();
        for bucket in [BUCKET, "deleted", "unchosen"] {
            site.change(Request::bucket("PUT", bucket));
            site.change(Request::object("PUT", bucket, "k/same").source(Content::new(1, 20_000)));
        }
        for key in ["k/overwritten", "unchosen"] {
            site.change(put(key, 1));
        }
        site.set("", "versioning", VERSIONING);
        let id = site.change(put("k/versions", 1));
        let backups = site.folder.path().join("backups");
        site.run(&format!("backup create {}", backups.display()), 0, "");
        site.change(put("k/versions", 2));
        site.change(object("DELETE", "k/versions").query("versionId", &id));
        site.set("", "versioning", &VERSIONING.replace("Enabled", "Suspended"));
        site.change(put("k/overwritten", 2));
        site.change(Request::object("DELETE", "deleted", "k/same"));
        site.change(Request::bucket("DELETE", "deleted"));

        let flags = ["--backup", backups.to_str().unwrap(), "--only-backup", "--bucket", "moved,deleted", "--prefix", "k/"];
        let (site, exported) = while_stopped(site, |folder| export(folder, &flags));
        assert_eq!(exported.lines.len(), 4);
        site.run("import out --verify", 0, "later writes of 1 key");
        site.run("import out", 0, "moved: nothing copied, 2 already here");
        assert_serves(&site, Request::object("GET", "deleted", "k/same"), 1);
        assert_serves(&site, object("GET", "k/versions").query("versionId", id), 1);
        assert_serves(&site, object("GET", "k/versions"), 2);
        assert_serves(&site, object("GET", "k/overwritten"), 2);
    }

    #[test]
    fn an_index_of_the_last_release_enters_a_finished_import_and_replaces_only_on_request() {
        let old = Site::start();
        let new = Site::start();
        old.change(Request::bucket("PUT", BUCKET));
        new.import(&old, "--finish", 0, "");
        new.change(put("key", 1));
        put_in_parts(&old, "parts");
        old.change(put("key", 2));
        old.up.stop();
        let mut index = String::new();
        for mut line in export(old.folder.path(), &[]).lines {
            line.as_object_mut().unwrap().remove("part_bytes");
            line["headers"].as_object_mut().unwrap().retain(|name, _| !name.starts_with("x-amz-checksum-"));
            index += &format!("{line}\n");
        }
        let out = old.folder.path().join("out");
        let import = |index: &str, flags: &str, code, expected| {
            fs::write(out.join("_index.jsonl"), index).unwrap();
            new.run(&format!("import {} {flags}", out.display()), code, expected)
        };
        import(&index.replace("moved/parts", "../out/moved/parts"), "", 1, "cannot be read");
        import(&index.replace("\"moved\"", "\"moved/key\""), "", 1, "2 lines of _index.jsonl cannot be read");
        import(&index, "--verify", 1, "give --replace-older");
        assert_serves(&new, object("GET", "key"), 1);
        import(&index, "--replace-older --verify", 0, "1 already here, 2 compared");
        assert_serves(&new, object("GET", "key"), 2);
        import(index.lines().next().unwrap(), "", 1, "lists 1 of the 2 objects");
    }

    #[test]
    fn an_export_that_an_editor_and_a_mac_have_saved_is_imported() {
        let site = Site::start();
        site.change(Request::bucket("PUT", BUCKET));
        for key in ["a", "caf\u{e9}/x", "nai\u{308}ve"] {
            site.change(put(key, 1));
        }
        let (site, _) = while_stopped(site, |folder| export(folder, &[]));
        for key in ["a", "caf\u{e9}/x", "nai\u{308}ve"] {
            site.change(object("DELETE", key));
        }
        let out = site.folder.path().join("out");
        for (from, to) in [("moved/caf\u{e9}", "moved/cafe\u{301}"), ("moved/nai\u{308}ve", "moved/na\u{ef}ve")] {
            fs::rename(out.join(from), out.join(to)).unwrap();
        }
        let [index, summary] = ["_index.jsonl", "_summary.json"].map(|name| fs::read_to_string(out.join(name)).unwrap());
        fs::write(out.join("_summary.json"), format!("\u{feff}{summary}")).unwrap();
        let import = |index: &[u8], code, expected| {
            fs::write(out.join("_index.jsonl"), index).unwrap();
            site.run("import out --verify", code, expected)
        };
        for line_end in ["\r\n", "\r", " \n\n"] {
            import(format!("\u{feff}{}\n\u{1a}", index.replace('\n', line_end)).as_bytes(), 0, "3 compared");
        }
        import(format!("\r\n{}x", index.replace('\n', "\r\n")).as_bytes(), 1, "line 5 is not one JSON object");
        import(index.replace("\"moved\"", "\"Moved\"").as_bytes(), 1, "no new bucket can have this name");
        import(&Vec::from_iter(format!("\u{feff}{index}").encode_utf16().flat_map(u16::to_le_bytes)), 1, "Save it as UTF-8");
    }

    #[test]
    fn a_replacement_yields_to_the_later_write_of_a_second_export() {
        let old = Site::start();
        let new = Site::start();
        for (site, seed) in [(&new, 1), (&old, 2)] {
            site.change(Request::bucket("PUT", BUCKET));
            site.change(put("key", seed));
        }
        let (old, _) = while_stopped(old, |folder| export(folder, &[]));
        let [first, second] = ["first", "out"].map(|name| old.folder.path().join(name));
        fs::rename(&second, &first).unwrap();
        old.change(put("key", 3));
        old.up.stop();
        export(old.folder.path(), &[]);

        let import = |out: &Path, flags: &str, code, expected| new.run(&format!("import {} {flags}", out.display()), code, expected);
        import(&first, "--replace-older --verify", 0, "1 compared");
        import(&second, "", 1, "give --replace-older");
        import(&second, "--replace-older --verify", 0, "1 compared");
        import(&first, "--replace-older", 0, "later writes of 1 key");
        assert_serves(&new, object("GET", "key"), 3);
        new.change(put("key", 4));
        import(&second, "--replace-older", 0, "later writes of 1 key");
    }

    #[test]
    fn an_object_that_is_too_large_for_the_target_ends_no_export() {
        let site = Site::start();
        site.change(Request::bucket("PUT", BUCKET));
        site.change(object("PUT", "large").source(Content::new(1, 33 << 20)));
        for key in ["a", "z"] {
            site.change(put(key, 1));
        }
        site.up.stop();
        let limited = "trap '' XFSZ; ulimit -f 32768; exec \"$0\" export data --to out";
        let output = Command::new("bash").args(["-c", limited]).arg(keepstone().get_program()).current_dir(&site.folder).output().unwrap();
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stdout).contains("1 skipped"), "{output:?}");
        assert_eq!(export(site.folder.path(), &[]).summary["kept"], 2);
    }
}
