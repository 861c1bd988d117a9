//! `replication verify`, `wait` and `status` succeed only if the remote has what they say, also after a restore.

mod slow {
    use crate::machines::{Machines, eventually};
    use crate::server::{ACCESS_KEY, SECRET_KEY};
    use jepsen_like::s3::{Checksum, Client, Credentials, Request};
    use runtime::process::block_on;

    const BUCKET: &str = "photos";
    const HOLD: &str = "<LegalHold><Status>ON</Status></LegalHold>";
    const RETENTION: &str = "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>";
    const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>";

    /// Two stores of `keepstone up`, on the machines `a1` and `b1`. The first has a bucket with object lock.
    struct StorePair(Machines);

    impl StorePair {
        fn start(has_versions_at_b: bool) -> StorePair {
            let mut pair = StorePair(Machines::new());
            for (machine, has_lock) in [("a1", true), ("b1", has_versions_at_b)] {
                pair.up(machine, "Ctrl-C");
                pair.0.until(machine, "keepstone status --data /data", "all is well");
                pair.ask(machine, Request::bucket("PUT", BUCKET).header("x-amz-bucket-object-lock-enabled", has_lock.to_string()));
            }
            pair
        }

        fn up(&mut self, machine: &str, logged: &str) {
            self.0.start(machine, &format!("keepstone up --access-key {ACCESS_KEY} --secret-key {SECRET_KEY} --data /data"));
            self.0.logs(machine, logged);
        }

        fn run(&self, machine: &str, line: &str) -> String {
            self.0.run(machine, &format!("keepstone {line} --data /data"))
        }

        fn refuses(&self, machine: &str, line: &str, reasons: &[&str]) {
            let printed = self.0.attempt(machine, &format!("keepstone {line} --data /data")).expect_err(line);
            assert!(reasons.iter().all(|reason| printed.contains(reason)), "{line}: {printed}");
        }

        fn client(&self, machine: &str) -> Client {
            Client::new(([127, 0, 0, 1], self.0.port(machine) + 1).into(), Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1")
        }

        /// Returns the version id of the answer.
        fn ask(&self, machine: &str, request: Request) -> String {
            let (headers, _) = block_on(self.client(machine).call_whole(&request)).unwrap();
            headers.get("x-amz-version-id").map_or("", |id| id.to_str().unwrap()).to_owned()
        }

        fn put(&self, machine: &str, key: &str, setting: Option<&str>, body: &str) -> String {
            let request = setting.into_iter().fold(Request::object("PUT", BUCKET, key), |request, name| request.query(name, ""));
            self.ask(machine, request.header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes())).source(body.to_owned()))
        }

        fn put_uneven_parts(&self, machine: &str, key: &str) {
            let client = self.client(machine);
            let upload = block_on(client.create_upload(BUCKET, key)).unwrap();
            let parts = [(1, 5 << 20), (2, (5 << 20) + 3)].map(|(number, bytes)| {
                let part = Request::object("PUT", BUCKET, key).query("uploadId", &upload).query("partNumber", number.to_string());
                let (headers, _) = block_on(client.call_whole(&part.source("x".repeat(bytes)))).unwrap();
                (number, headers["etag"].to_str().unwrap().to_owned())
            });
            block_on(client.complete_upload(BUCKET, key, &upload, &parts)).unwrap();
        }

        fn read(&self, machine: &str, key: &str) -> Option<String> {
            block_on(self.client(machine).get(BUCKET, key)).ok().map(|(_, bytes)| String::from_utf8_lossy(&bytes).into_owned())
        }

        fn add_remote(&self, from: &str, to: &str, flags: &str) {
            self.0
                .run(to, &format!("keepstone access-key create --name {from} --policy bucket:{BUCKET}:replica --data /data > {from}.key"));
            self.0.run(to, &format!("chmod 600 {from}.key"));
            if flags.is_empty() {
                self.run(to, &format!("replication accept {BUCKET} --access-key {from}"));
            }
            self.run(
                from,
                &format!("remote add peer http://127.0.0.1:{}/{BUCKET} --credentials-file {from}.key {flags}", self.0.port(to) + 1),
            );
        }

        /// Without `ExistingObjectReplication` and `ReplicaModifications`.
        fn set_rule(&self, machine: &str, status: Option<&str>) {
            let request = |method| Request::bucket(method, BUCKET).query("replication", "");
            let Some(status) = status else { return drop(self.ask(machine, request("DELETE"))) };
            let rule = format!("<Status>{status}</Status><Prefix></Prefix><Destination><Bucket>arn:aws:s3:::peer</Bucket></Destination>");
            self.ask(
                machine,
                request("PUT").source(format!("<ReplicationConfiguration><Role/><Rule>{rule}</Rule></ReplicationConfiguration>")),
            );
        }

        fn link(&self, from: &str, to: &str, flags: &str) {
            self.add_remote(from, to, flags);
            self.set_rule(from, Some("Enabled"));
        }

        fn is_the_same(&self, machine: &str, flags: &str) {
            self.run(machine, "replication wait photos --timeout 2m");
            self.run(machine, &format!("replication verify photos --bytes {flags}"));
            assert!(self.run(machine, "replication status").contains("up to date"));
        }

        /// Removes `files` from the drives of `a1`, and restores it.
        fn restore(&mut self, files: &str) {
            self.0.stop("a1", "KILL");
            self.0.run("a1", &format!("rm -r /data/drive-*/{files}"));
            self.up("a1", "");
            self.0.until("a1", "keepstone metadata-group restore --backup /mnt/backups --apply --data /data", "is restored");
            self.0.until("a1", "keepstone policy confirm --apply --data /data", "in force");
            self.0.until("a1", "keepstone metadata-group confirm --apply --data /data", "");
            eventually(|| block_on(self.client("a1").list_buckets()).map(drop).map_err(|error| error.to_string()));
        }
    }

    #[test]
    fn changes_while_no_rule_applied_fail_every_check_until_they_are_sent() {
        let pair = StorePair::start(true);
        pair.link("a1", "b1", "");
        for (round, off) in [("disabled", Some("Disabled")), ("removed", None)] {
            let [deleted, replaced, held, new] = ["deleted", "replaced", "held", "new"].map(|name| format!("{round}/{name}"));
            [&deleted, &replaced, &held].iter().for_each(|key| _ = pair.put("a1", key, None, "old"));
            pair.is_the_same("a1", "");
            pair.set_rule("a1", off);
            pair.ask("a1", Request::object("DELETE", BUCKET, &deleted));
            [&replaced, &new].iter().for_each(|key| _ = pair.put("a1", key, None, "new"));
            pair.put("a1", &held, Some("legal-hold"), HOLD);
            pair.set_rule("a1", Some("Enabled"));
            // It does not wait for the cluster's own search.
            pair.refuses("a1", "replication status", &[]);
            eventually(|| match pair.0.attempt("a1", "keepstone status --data /data") {
                Err(printed) if printed.contains("keys that the remote lacks") => Ok(()),
                Ok(printed) | Err(printed) => Err(printed),
            });
            pair.refuses("a1", "replication wait photos", &[&deleted, &replaced, &new, "resync"]);
            pair.refuses("a1", "replication verify photos", &[&format!("unsent {deleted:?}"), &format!("unsent {new:?}"), "resync"]);
            pair.run("a1", "replication wait photos --accept unsent");
            pair.run("a1", "replication verify photos --accept unsent");
            pair.run("a1", "replication status");
            pair.run("a1", "replication resync photos");
            pair.is_the_same("a1", "");
            assert_eq!([deleted, replaced].map(|key| pair.read("b1", &key)), [None, Some("new".into())]);
            pair.ask("b1", Request::object("GET", BUCKET, &held).query("legal-hold", ""));
        }
        let ids = [("undone", "1"), ("undone", "2"), ("gone", "3")].map(|(key, body)| (key, pair.put("a1", key, None, body)));
        pair.is_the_same("a1", "");
        ids[1..].iter().for_each(|(key, id)| _ = pair.ask("a1", Request::object("DELETE", BUCKET, key).query("versionId", id)));
        let printed = pair.run("a1", "replication verify photos");
        assert!(printed.contains("rolled-back \"undone\"") && printed.contains("2 differing on purpose"), "{printed}");
        pair.put("b1", "foreign", None, "4");
        pair.refuses("a1", "replication verify photos", &["only-at-remote \"foreign\""]);
    }

    #[test]
    fn the_same_bytes_with_other_headers_differ_until_a_resync() {
        let pair = StorePair::start(false);
        pair.link("a1", "b1", "--unversioned");
        let put = || Request::object("PUT", BUCKET, "key").source("bytes");
        pair.ask("a1", put().header("content-type", "text/html").header("x-amz-meta-city", "Köln"));
        pair.is_the_same("a1", "");
        pair.ask("b1", put().header("cache-control", "no-store"));
        pair.refuses("a1", "replication verify photos", &["differs \"key\"", "cache-control, content-type, x-amz-meta-city"]);
        pair.run("a1", "replication resync photos");
        pair.is_the_same("a1", "");
    }

    #[test]
    fn a_refill_brings_back_locks_and_tags() {
        let mut pair = StorePair::start(true);
        pair.link("a1", "b1", "");
        pair.link("b1", "a1", "");
        let changes = [("kept", "retention", RETENTION), ("held", "legal-hold", HOLD), ("tagged", "tagging", TAGS)];
        let ids = changes.map(|(key, ..)| pair.put("a1", key, None, "evidence"));
        pair.is_the_same("a1", "");
        pair.run("a1", "backup create /mnt/backups");
        // One change is made during a failover, and the backup lacks the others.
        changes.iter().zip(["a1", "b1", "a1"]).for_each(|((key, setting, body), machine)| _ = pair.put(machine, key, Some(setting), body));
        pair.run("a1", "replication wait photos");
        pair.restore("raft");
        pair.refuses("a1", "replication verify photos", &["stronger-lock \"kept\"", "stronger-lock \"held\"", "tags \"tagged\""]);
        pair.refuses("b1", "replication verify photos --replicas", &["2 weaker-lock", "1 tags"]);
        pair.run("b1", "replication resync photos --replicas");
        pair.is_the_same("b1", "--replicas");
        for (key, id) in ["kept", "held"].iter().zip(ids) {
            let deleted = block_on(pair.client("a1").call_whole(&Request::object("DELETE", BUCKET, key).query("versionId", id)));
            assert_eq!(deleted.unwrap_err().code(), Some("AccessDenied"));
        }
    }

    #[test]
    fn a_restored_queue_overwrites_nothing_newer_at_a_remote_without_versions() {
        let mut pair = StorePair::start(false);
        pair.link("a1", "b1", "--unversioned");
        pair.run("a1", "replication pause photos");
        ["replaced", "unchanged"].iter().for_each(|key| _ = pair.put("a1", key, None, "old"));
        pair.run("a1", "backup create /mnt/backups");
        pair.run("a1", "replication resume photos");
        ["replaced", "lost"].iter().for_each(|key| _ = pair.put("a1", key, None, "new"));
        pair.is_the_same("a1", "");
        pair.restore("raft");
        pair.refuses("a1", "replication verify photos --accept pending", &["not-current \"replaced\"", "only-at-remote \"lost\""]);
        pair.run("a1", "replication resume photos");
        pair.refuses("a1", "replication wait photos --timeout 2m", &["1 version failed"]);
        assert!(pair.run("a1", "replication failed photos").contains("may be newer"));
        assert_eq!(pair.read("b1", "replaced").as_deref(), Some("new"));
        ["replaced", "lost"].iter().for_each(|key| _ = pair.put("a1", key, None, "new"));
        pair.is_the_same("a1", "");
        pair.put("b1", "unchanged", None, "bad");
        pair.refuses("a1", "replication verify photos", &["differs \"unchanged\""]);
    }

    #[test]
    fn a_restored_queue_undoes_no_deletion_and_no_tags_until_a_resync_and_knows_its_copy_with_other_parts() {
        let mut pair = StorePair::start(false);
        pair.link("a1", "b1", "--unversioned");
        pair.put("a1", "sent", None, "bytes");
        pair.is_the_same("a1", "");
        pair.run("a1", "replication pause photos");
        pair.put("a1", "sent", Some("tagging"), &TAGS.replace('1', "0"));
        ["deleted", "tagged"].iter().for_each(|key| _ = pair.put("a1", key, None, "bytes"));
        pair.put_uneven_parts("a1", "uneven");
        pair.run("a1", "backup create /mnt/backups");
        pair.run("a1", "replication resume photos");
        pair.ask("a1", Request::object("DELETE", BUCKET, "deleted"));
        ["sent", "tagged"].iter().for_each(|key| _ = pair.put("a1", key, Some("tagging"), TAGS));
        pair.run("a1", "replication wait photos --timeout 2m");
        pair.restore("raft");
        pair.run("a1", "replication resume photos");
        pair.refuses("a1", "replication wait photos --timeout 2m", &["3 versions failed"]);
        let failed = pair.run("a1", "replication failed photos");
        assert_eq!(["other tags", "deleted since"].map(|reason| failed.matches(reason).count()), [2, 1], "{failed}");
        assert_eq!(pair.read("b1", "deleted"), None);
        for key in ["sent", "tagged"] {
            let (_, tags) = block_on(pair.client("b1").call_whole(&Request::object("GET", BUCKET, key).query("tagging", ""))).unwrap();
            assert!(String::from_utf8_lossy(&tags).contains("<Value>1<"), "{key}");
        }
        pair.run("a1", "replication resync photos");
        pair.is_the_same("a1", "");

        // Nor does the backfill of a new link.
        pair.set_rule("a1", None);
        pair.put("b1", "tagged", Some("tagging"), TAGS);
        let rule = "<ReplicationConfiguration><Role/><Rule><Status>Enabled</Status><Priority>1</Priority><Filter><Prefix>t</Prefix></Filter>\
            <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
            <ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>\
            <Destination><Bucket>arn:aws:s3:::peer</Bucket></Destination></Rule></ReplicationConfiguration>";
        pair.ask("a1", Request::bucket("PUT", BUCKET).query("replication", "").source(rule.to_owned()));
        pair.refuses("a1", "replication wait photos --timeout 2m", &["1 version failed"]);
        pair.run("a1", "replication resync photos");
        pair.is_the_same("a1", "");
    }

    #[test]
    fn a_plain_remote_passes_only_with_the_bytes_and_keys_that_were_sent() {
        let pair = StorePair::start(false);
        pair.link("a1", "b1", "--unversioned");
        let [_, gone] = ["kept", "gone"].map(|key| pair.put("a1", key, None, "old"));
        pair.put("a1", "kept", Some("tagging"), TAGS);
        pair.is_the_same("a1", "");
        pair.ask("a1", Request::object("DELETE", BUCKET, "gone").query("versionId", gone));
        assert!(pair.run("a1", "replication verify photos").contains("1 differing on purpose"));
        ["kept", "foreign"].iter().for_each(|key| _ = pair.put("b1", key, None, "bad"));
        pair.refuses("a1", "replication verify photos --bytes --accept tags", &["differs \"kept\"", "only-at-remote \"foreign\""]);

        // A copy of the same size that cannot be read is not taken for the version.
        pair.set_rule("a1", Some("Disabled"));
        pair.put("a1", "kept", None, "new");
        pair.ask("b1", Request::object("PUT", BUCKET, "kept").header("x-amz-storage-class", "GLACIER").source("old".to_owned()));
        pair.set_rule("a1", Some("Enabled"));
        pair.refuses("a1", "replication wait photos", &["\"kept\"", "resync"]);
    }

    #[test]
    fn a_new_bucket_is_not_the_same_as_the_remote_of_a_former_one() {
        let pair = StorePair::start(true);
        pair.link("a1", "b1", "");
        let id = pair.put("a1", "key", None, "bytes");
        pair.is_the_same("a1", "");
        pair.ask("a1", Request::object("DELETE", BUCKET, "key").query("versionId", id));
        pair.ask("a1", Request::bucket("DELETE", BUCKET));
        // Listings give whole seconds.
        std::thread::sleep(std::time::Duration::from_secs(1));
        pair.ask("a1", Request::bucket("PUT", BUCKET).header("x-amz-bucket-object-lock-enabled", "true"));
        pair.set_rule("a1", Some("Enabled"));
        pair.refuses("a1", "replication verify photos", &["only-at-remote \"key\"", "older than this bucket"]);
    }

    #[test]
    fn a_link_that_a_restore_of_the_root_strands_is_reported_until_its_rule_is_put_again() {
        let mut pair = StorePair::start(true);
        pair.add_remote("a1", "b1", "");
        for (key, rule_since, words) in [("added", Some("Enabled"), "newer than the backup"), ("removed", None, "removed after the backup")]
        {
            pair.run("a1", "backup create /mnt/backups");
            pair.set_rule("a1", rule_since);
            pair.restore("raft/g0-*");
            pair.put("a1", key, None, "bytes");
            for line in ["status", "replication status", "replication wait photos", "replication verify photos"] {
                pair.refuses("a1", line, &["stranded by a restore", words]);
            }
            pair.set_rule("a1", Some("Enabled"));
            pair.run("a1", "replication resync photos");
            pair.is_the_same("a1", "");
            assert!(pair.read("b1", key).is_some());
        }
    }
}
