//! A node with more slots than the system lets it open files.

use crate::ports;
use crate::process::{BINARY, Process};
use crate::server::{ACCESS_KEY, SECRET_KEY, Up, folders, wait_until_unlocked};
use drive::SlotFile;
use jepsen_like::s3::{Client, Content, Credentials};
use protocol::layout::SlotAddress;
use protocol::{Epoch, Generation, Scheme, SlotIndex, VolumeId};
use runtime::disk::open_folder;
use runtime::process::block_on;
use std::net::SocketAddr;
use std::process::Command;

const FILES: u64 = 600;

mod slow {
    use super::*;

    #[test]
    fn all_slots_are_served_and_leave_files_for_connections() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        Up::start(&data).stop();
        let scheme = Scheme::ReedSolomon { k: 4, m: 2 };
        for (slot, folder) in (0..).zip(folders(&data)) {
            let disk = open_folder(&folder).unwrap();
            for volume in 0..FILES / 4 {
                // Older than all that the node makes, so that these are read last.
                let at = SlotAddress { volume: VolumeId(volume), generation: Generation(7), slot: SlotIndex(slot) };
                SlotFile::create(&disk, at, Epoch(1), scheme).unwrap();
            }
        }
        folders(&data).iter().for_each(|folder| wait_until_unlocked(folder));
        let address = SocketAddr::from(([127, 0, 0, 1], ports::reserve()));
        let mut command = Command::new("sh");
        command.args(["-c", &format!("ulimit -n {FILES}; exec \"$0\" \"$@\""), BINARY]);
        command.arg("up").arg("--data").arg(&data).arg("--listen").arg(address.to_string());
        command.args(["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY, "--metrics", "127.0.0.1:0"]);
        let (server, _) = Process::start_until(command, "Ctrl-C").unwrap();
        block_on(async {
            let client = Client::new(address, Credentials::new(ACCESS_KEY, SECRET_KEY), "us-east-1");
            client.create_bucket("bucket").await.unwrap();
            for number in 0..20 {
                client.put("bucket", &number.to_string(), Content::new(number, 100_000)).await.unwrap();
                client.get("bucket", &number.to_string()).await.unwrap();
            }
        });
        let is_well = (0..100).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(300));
            let status = crate::three_zones::said(&["status", "--data", data.to_str().unwrap()]);
            status.success
        });
        let open = std::fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap().count() as u64;
        assert!(is_well, "some slots are not read");
        assert!(open < FILES / 2, "{open} files are open");
    }
}
