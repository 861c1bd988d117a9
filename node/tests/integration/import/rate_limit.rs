//! The commands that copy finish although the store is slow. A rate limit stands for a slow link or busy disks.

mod slow {
    use crate::import::{BUCKET, Site, object};
    use crate::server::keepstone;
    use jepsen_like::s3::{Content, Request};
    use std::time::Duration;

    /// Eight copies share 1 MB/s, so each is silent for over 30 s. They are too small for a retry to join them.
    #[test]
    fn a_restore_and_an_import_outwait_writes_that_are_silent_for_long() {
        const BYTES: u64 = 6 << 20;
        let keys = Vec::from_iter((0..8).map(|number| number.to_string()));
        let [old, new] = [(); 2].map(|()| Site::start());
        old.change(Request::bucket("PUT", BUCKET));
        old.set("", "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
        keys.iter().for_each(|key| drop(old.change(object("PUT", key).source(Content::new(1, BYTES)))));
        for site in [&old, &new] {
            site.run("rate-limit set --account keepstone --write 1MB", 0, "");
        }
        let then = remote::format_time(runtime::time::wall_ms());
        // Versions are dated in whole seconds.
        std::thread::sleep(Duration::from_secs(2));
        let line = format!("import http://{} --credentials-file keys --parallel 8 --data data --log info", old.up.address);
        let output = keepstone().current_dir(&new.folder).args(line.split(' ')).output().unwrap();
        assert!(output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("no answer within"), "{output:?}");
        keys.iter().for_each(|key| drop(old.change(object("DELETE", key))));
        old.run(&format!("bucket restore {BUCKET} --time {then} --apply"), 0, "8 undeleted");
        assert!(old.ask(&object("GET", "7")).unwrap().1 == Content::new(1, BYTES).bytes());
    }
}
