//! What a process that has just started finds out about a quota that the free space does not show.

use runtime::disk::limit::{self, LimitCause};
use runtime::side::{self, CopyOnWrite, Settings, SimDrive};

/// Starts on a drive without ballast, and then counts its slots. Returns why it is full, and the bytes that the ballast has taken.
fn start_under(quota_bytes: Option<u64>) -> (Option<LimitCause>, u64) {
    let drive = SimDrive::new("drive", 4 << 30);
    drive.set_copy_on_write(CopyOnWrite::Btrfs);
    drive.set_hidden_quota(quota_bytes);
    let disk = limit::wrap(drive.mount());
    let limit = disk.limit().unwrap();
    limit.tend(limit.shown_space().unwrap());
    assert_eq!(limit.cause(), None, "there is room beside the ballast of an empty drive");
    limit.note_stored(140 << 20, true);
    limit.tend(limit.shown_space().unwrap());
    (limit.cause(), drive.used_bytes())
}

#[test]
fn a_start_does_not_count_the_room_that_the_ballast_lacks() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        let (_, ballast_bytes) = start_under(None);
        // The whole ballast fits under both quotas, but only the first leaves the 10 MiB that the test for room needs.
        assert_eq!(start_under(Some(ballast_bytes + (12 << 20))), (None, ballast_bytes));
        assert_eq!(start_under(Some(ballast_bytes + (8 << 20))).0, Some(LimitCause::Refusal));
    });
}
