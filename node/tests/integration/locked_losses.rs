//! Lost versions that an object lock keeps from being deleted.

mod slow {
    use crate::server::{Up, folders};
    use crate::three_zones::said;
    use crate::watched::{status_of, until};
    use jepsen_like::s3::{Checksum, Request, iso_date};
    use protocol::lifecycle::DAY_MS;
    use runtime::process::block_on;
    use runtime::time::wall_ms;
    use serde_json::Value;
    use std::path::Path;
    use std::process::Command;

    /// Returns the version id.
    fn put(up: &Up, key: &str, is_locked: bool) -> String {
        let body = "x".repeat(50_000);
        let mut put = Request::object("PUT", "vault", key).header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes()));
        if is_locked {
            let until = iso_date(wall_ms() + DAY_MS);
            put = put.header("x-amz-object-lock-mode", "COMPLIANCE").header("x-amz-object-lock-retain-until-date", until);
        }
        block_on(async { up.client().call(&put.source(body)).await.unwrap().header("x-amz-version-id").to_owned() })
    }

    fn answer(up: &Up, method: &'static str, key: &str, id: &str) -> u16 {
        block_on(async { up.client().send(&Request::object(method, "vault", key).query("versionId", id)).await.unwrap().status })
    }

    /// Stops the store, moves the folder `slots` of each drive to `aside`, and copies `back` into its place.
    fn swap_slots(up: Up, data: &Path, aside: &str, back: &str) -> Up {
        up.stop();
        for drive in folders(data) {
            let stored = |name: &str| data.with_file_name(name).with_extension(drive.file_name().unwrap());
            std::fs::rename(drive.join("slots"), stored(aside)).unwrap();
            assert!(Command::new("cp").arg("-a").arg(stored(back)).arg(drive.join("slots")).status().unwrap().success());
        }
        Up::start(data)
    }

    fn await_losses(data: &Path, unacknowledged: u64, has_warning: bool) {
        let is_so = |status: Value| {
            let result =
                |code: &str| status["checks"].as_array().unwrap().iter().find(|row| row["code"] == code).unwrap()["result"].clone();
            status["objects_lost"] == unacknowledged
                && result("objects-readable") == if unacknowledged == 0 { "passed" } else { "failed" }
                && result("locked-objects-readable") == if has_warning { "failed" } else { "passed" }
        };
        until(|| status_of(data, &["--json"]), |said| is_so(serde_json::from_str(&said.stdout).unwrap()));
    }

    #[test]
    fn an_acknowledged_loss_keeps_its_lock_and_hides_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let ask = |arguments: &[&str]| said(&[&["lost-objects"], arguments, &["--data", data.to_str().unwrap()]].concat());
        let up = Up::start(&data);
        let create = Request::bucket("PUT", "vault").header("x-amz-bucket-object-lock-enabled", "true");
        block_on(async { up.client().call(&create).await.map(drop) }).unwrap();
        let sound = put(&up, "record", true);
        let up = swap_slots(up, &data, "early", "early");
        let locked = [put(&up, "record", true), put(&up, "record", true)];
        let unlocked = put(&up, "draft", false);
        let up = swap_slots(up, &data, "late", "early");
        assert_eq!(answer(&up, "GET", "record", &locked[0]), 500);
        await_losses(&data, 3, false);

        assert!(ask(&["acknowledge", "vault", "record", &sound]).stderr.contains("not recorded as lost"));
        assert!(ask(&["acknowledge", "vault", "draft", &unlocked]).stderr.contains("no lock keeps"));
        assert!(ask(&["acknowledge", "vault", "draft", &locked[0]]).stderr.contains("has no version"));
        for (id, left) in [(&locked[0], 2), (&locked[0], 2), (&locked[1], 1)] {
            assert!(ask(&["acknowledge", "vault", "record", id]).success);
            await_losses(&data, left, true);
        }
        assert_eq!([answer(&up, "HEAD", "record", &locked[0]), answer(&up, "DELETE", "record", &locked[0])], [200, 403]);
        let listed = ask(&["list"]);
        assert!(!listed.success && locked.iter().all(|id| listed.stdout.contains(id)), "{listed:?}");

        // The versions can be read again, so their second loss is a new one.
        let up = swap_slots(up, &data, "unused", "late");
        await_losses(&data, 0, false);
        let up = swap_slots(up, &data, "later", "early");
        assert_eq!(answer(&up, "GET", "record", &locked[0]), 500);
        await_losses(&data, 3, false);
    }
}
