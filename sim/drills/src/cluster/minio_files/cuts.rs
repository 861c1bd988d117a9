//! The removal of one batch, without a store, so that each of its steps can be tried in one run.

use super::drives::{Entries, MinioDrives, master_key};
use crate::{Verdict, demand, done, same};
use bytes::Bytes;
use crate_drills::deletion_token;
use minio_volume::KeyFiles;
use node_operator::freeing::Remover;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;

/// A key with versions in parts and inline, the key above `both/inner`, and the only key below its folder.
const BATCH: [(&str, &str); 3] = [("history", "doc"), ("files", "both"), ("files", "folder/inner")];

/// The process stops at each step in turn, and once more at a drawn step of its second try. The third must end as if it had never stopped.
pub(super) fn stop_at_each_step(start: &[Entries], random: &mut ChaCha12Rng) -> Verdict {
    let undisturbed = MinioDrives::of(start.to_vec());
    let whole = fetch_files(&open(&undisturbed)?)?;
    remove(&undisturbed)?;
    let end = undisturbed.entries();
    demand(end.iter().all(|entries| entries.contains_key("files/both/inner/xl.meta")), || "`both/inner` went with `both`".to_owned())?;
    demand(!end.iter().any(|entries| entries.contains_key("history/doc") || entries.contains_key("files/folder")), || {
        "the folder of a removed key stays".to_owned()
    })?;
    let mut step = 0;
    loop {
        let drives = MinioDrives::of(start.to_vec());
        drives.stop_after(step);
        if remove(&drives).is_ok() {
            return demand(step > 0, || "a removal takes no step".to_owned());
        }
        drives.restart(random.random(), random);
        let remover = open(&drives)?;
        for (left, whole) in fetch_files(&remover)?.iter().zip(&whole) {
            let is_safe = left == whole || (remover.was_closed() && (remover.is_begun(left) || left.drives.is_empty()));
            demand(is_safe, || format!("after a stop at step {step}, {} is cut without a note, or MinIO could serve it", left.folder))?;
        }
        drives.stop_after(random.random_range(0..2 * step + 1));
        let _ = remove(&drives);
        drives.restart(true, random);
        remove(&drives)?;
        drives.restart(true, random);
        demand(drives.entries() == end, || format!("after a stop at step {step}, the removal ends with other files"))?;
        step += 1;
    }
}

/// A MinIO that still runs overwrites a key between its comparison and its removal. The first drive misses that write.
pub(super) fn change_after_the_comparison(start: &[Entries]) -> Verdict {
    let drives = MinioDrives::of(start.to_vec());
    let remover = open(&drives)?;
    done("closing", remover.close(deletion_token()))?;
    let compared = done("listing files", remover.volume().key_files("files", "both-x"))?;
    for (drive, entries) in start.iter().enumerate().skip(1) {
        drives.put(drive, &compared.container(), entries["files/both-y/xl.meta"].clone().expect("it is a file"));
    }
    let are_gone = done("a removal", remover.remove(std::slice::from_ref(&compared), deletion_token()))?;
    let copies = drives.entries().iter().filter(|entries| entries.contains_key(&compared.container())).count();
    same("whether a key that has changed is removed, and its copies", (are_gone, copies), (vec![false], start.len()))
}

/// The last drive is not mounted, and a start has made the store's folder in its mount point. Then it is replaced.
pub(super) fn lose_a_drive(start: &[Entries]) -> Verdict {
    let last = start.len() - 1;
    let mut entries = start.to_vec();
    entries[last] = Entries::from([(".keepstone".to_owned(), None)]);
    let drives = MinioDrives::of(entries);
    demand(open(&drives).is_err(), || "a bare mount point passes for a replaced disk".to_owned())?;
    drives.put(last, ".keepstone/cluster-copy.toml", Bytes::new());
    open(&drives).map(drop)
}

/// Each drive in turn fails while the versions of a key are read. The others would make up for it, but may lack a version.
pub(super) fn fail_a_read(start: &[Entries]) -> Verdict {
    let drives = MinioDrives::of(start.to_vec());
    let remover = open(&drives)?;
    let files = done("listing files", remover.volume().key_files("history", "doc"))?;
    for read in 1..=start.len() as u64 {
        drives.fail_reads(&[read]);
        demand(remover.read_versions(&files).is_err(), || format!("a key is judged although read {read} has failed"))?;
    }
    done("reading versions", remover.read_versions(&files)).map(drop)
}

fn remove(drives: &MinioDrives) -> Verdict {
    let remover = open(drives)?;
    done("closing", remover.close(deletion_token()))?;
    let mut batch = fetch_files(&remover)?;
    batch.retain(|files| !files.drives.is_empty() || remover.is_begun(files));
    done("a removal", remover.remove(&batch, deletion_token()))?;
    done("the note", remover.write_note())
}

fn open(drives: &MinioDrives) -> Result<Remover, String> {
    Remover::open(drives.folders(), Some(master_key()))
}

fn fetch_files(remover: &Remover) -> Result<Vec<KeyFiles>, String> {
    BATCH.iter().map(|(bucket, key)| done("listing files", remover.volume().key_files(bucket, key))).collect()
}
