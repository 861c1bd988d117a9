//! Stores whose first start had a wrong clock.

use crate::machines::{Machines, eventually};
use jepsen_like::s3::{Checksum, Client, Request, iso_date};
use protocol::lifecycle::DAY_MS;
use runtime::process::block_on;
use runtime::time::wall_ms;

const DEFAULT: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
    <Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

/// A store that got its cluster time from a clock that was off by `days`, and runs with the true one.
fn founded_off_by(days: i64) -> Machines {
    let mut machines = Machines::new();
    machines.run("a1", "keepstone init --address a1.example.com:7100 --zone a /disks/1");
    machines.shift_clocks(days);
    machines.serve("a1", "keepstone node");
    machines.shift_clocks(0);
    machines.until("a1", "keepstone clock accept", "cluster time: 2");
    machines.stop("a1", "TERM");
    machines.serve("a1", "keepstone node");
    machines
}

fn create_vault(client: &Client) {
    let default = Request::bucket("PUT", "vault").query("object-lock", "").source(DEFAULT.to_owned());
    let default = default.header(Checksum::Crc32.header(), Checksum::Crc32.of(DEFAULT.as_bytes()));
    block_on(async {
        client.call(&Request::bucket("PUT", "vault").header("x-amz-bucket-object-lock-enabled", "true")).await.unwrap();
        client.call(&default).await.unwrap();
    });
}

fn put() -> Request {
    Request::object("PUT", "vault", "record").header(Checksum::Crc32.header(), Checksum::Crc32.of(b"x")).source("x".to_owned())
}

fn assert_stays_locked(client: &Client, put: &Request) {
    block_on(async {
        let id = client.call(put).await.unwrap().header("x-amz-version-id").to_owned();
        assert_eq!(client.send(&Request::object("DELETE", "vault", "record").query("versionId", id)).await.unwrap().status, 403);
    });
}

fn assert_acceptance_mends(machines: &Machines, doubt: &str) {
    assert!(machines.run("a1", "keepstone clock accept").contains("nothing was changed"));
    machines.refuses("a1", "keepstone status", doubt);
    let refusal = block_on(machines.client("a1").call_whole(&put())).unwrap_err();
    assert!(refusal.status() == Some(503) && refusal.to_string().contains("keepstone clock accept"), "{refusal}");
    machines.run("a1", "keepstone clock accept --apply");
    assert_stays_locked(&machines.client("a1"), &put());
    machines.until("a1", "keepstone status", "all is well");
    machines.refuses("a1", "keepstone clock accept --apply", "nothing to accept");
}

#[test]
fn a_first_clock_that_was_ahead_voids_no_lock_and_no_invitation() {
    let machines = founded_off_by(3650);
    create_vault(&machines.client("a1"));
    let dated = put().header("x-amz-object-lock-retain-until-date", iso_date(wall_ms() + 30 * DAY_MS));
    assert_stays_locked(&machines.client("a1"), &dated.header("x-amz-object-lock-mode", "COMPLIANCE"));
    machines.run("a1", "keepstone node invite --zone b > invitation");
    let join = "keepstone node join --dry-run --token-file invitation --address b1.example.com:7100 /disks/1";
    eventually(|| machines.attempt("b1", join).map(drop));
    assert_acceptance_mends(&machines, "days ahead of the clocks");
}

mod slow {
    use super::*;

    #[test]
    fn a_first_clock_that_was_behind_stops_default_retentions_only_until_it_is_accepted() {
        let machines = founded_off_by(-40);
        machines.until("a1", "keepstone status", "all is well");
        create_vault(&machines.client("a1"));
        let dated = put().header("x-amz-object-lock-mode", "COMPLIANCE");
        for lasts_ms in [5000, DAY_MS] {
            let put = dated.clone().header("x-amz-object-lock-retain-until-date", iso_date(wall_ms() + lasts_ms));
            assert_stays_locked(&machines.client("a1"), &put);
        }
        machines.until("a1", "keepstone clock accept", "end in this gap: 1 COMPLIANCE, 0 GOVERNANCE");
        assert_acceptance_mends(&machines, "days behind the clocks");
    }
}
