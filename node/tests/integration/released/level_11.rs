//! The stores of level 11 that need more than a start and requests: their former root key, a command, or MinIO's master key.

use super::answers::ExpectedAnswers;
use super::{STORE, archive, features, nothing_wrong, release_named, releases};
use crate::accounts::Commands;
use crate::machines::eventually;
use crate::minio_drives::MASTER_KEY;
use crate::server::Up;
use runtime::process::block_on;

#[test]
fn a_rotated_root_key_and_the_audit_stream_are_kept() {
    let release = release_named("level-11");
    features::hold_remote(&release);
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&release.join(STORE), folder.path());
    let data = folder.path().join("data");
    // Any other pair would count as an edit, and replace the stored one.
    let up = Up::try_start_with(&data, &["--access-key", "released", "--secret-key", "released-secret"], &[]).unwrap();
    nothing_wrong(&release, &block_on(ExpectedAnswers::read(&release.join("want-root.json")).check(&up.client())));
    for bucket in ["saved", "logged"] {
        eventually(|| {
            // The kill has left a gap, so the command exits with 1.
            let said = Commands(&data).run(&format!("audit {bucket}/audited --json"));
            said.stdout.contains("DeleteObject").ok_or_else(|| format!("{said:?}"))
        });
    }
}

/// Unpacking gives MinIO's folders new times, so the start also compares today's digest of those files with the stored one.
#[test]
fn a_converted_drive_is_served_and_not_converted_again() {
    for release in releases("converted-killed.tar.zst") {
        let folder = tempfile::tempdir().unwrap();
        archive::unpack(&release.join("converted-killed.tar.zst"), folder.path());
        let up = crate::from_minio::server(folder.path(), "drive", &[MASTER_KEY]).unwrap();
        nothing_wrong(&release, &block_on(ExpectedAnswers::read(&release.join("want-converted.json")).check(&up.client())));
    }
}
