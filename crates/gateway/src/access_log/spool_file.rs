//! A spool file: the lines of one log object, on one drive. `docs/internals/formats/access-logs.md` has the layout.
//!
//! Always holds: a file is read up to its first frame that is cut or damaged. So an object holds only whole lines that were written.

use std::sync::Arc;

use protocol::wire;
use runtime::disk::{self, Disk, Open};

use crate::buckets::logging::LogObject;
use crate::frames::{frame, take_frame};

const FOLDER: &str = "access-logs";
/// More than a full object and a full queue together.
const READ_BYTES_MAX: u64 = 32 << 20;
/// Logs leave the last space of a drive to shards and metadata.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// Holds no descriptor: many buckets may be logged.
#[derive(Clone)]
pub(super) struct SpoolFile {
    disk: Arc<dyn Disk>,
    name: String,
    pub bytes: u64,
}

impl SpoolFile {
    /// The files that are on `disk`.
    pub(super) async fn list(disk: &Arc<dyn Disk>) -> disk::Result<Vec<SpoolFile>> {
        let listed = disk.clone();
        let entries = disk::run(disk, move || listed.list(FOLDER)).await?;
        let files = entries.into_iter().map(|it| SpoolFile { disk: disk.clone(), name: format!("{FOLDER}/{}", it.name), bytes: it.bytes });
        Ok(files.filter(|file| disk::is_sound_name(&file.name) && file.name.ends_with(".spool")).collect())
    }

    /// A new file with its first lines, durable.
    pub(super) async fn create(disk: Arc<dyn Disk>, object: &LogObject, lines: &str) -> disk::Result<SpoolFile> {
        let frames = [frame(&wire::encode(object)), frame(lines.as_bytes())].concat();
        let file = SpoolFile { disk, name: format!("{FOLDER}/{:016x}.spool", runtime::entropy::u64()), bytes: frames.len() as u64 };
        let create = move |disk: &dyn Disk, name: &str| {
            disk.create_folder(FOLDER)?;
            write(disk, name, Open::New, 0, &frames).inspect_err(|_| drop(disk.remove(name)))?;
            disk.sync_dir(FOLDER)
        };
        file.run(create).await?;
        Ok(file)
    }

    /// Add lines, durably.
    pub(super) async fn append(&mut self, lines: &str) -> disk::Result<()> {
        let (offset, frame) = (self.bytes, frame(lines.as_bytes()));
        let bytes = offset + frame.len() as u64;
        self.run(move |disk, name| write(disk, name, Open::Existing, offset, &frame)).await?;
        self.bytes = bytes;
        Ok(())
    }

    /// The object and its lines, unless the first frame is damaged; and whether all of the file was sound.
    pub(super) async fn read(&self) -> disk::Result<(Option<(LogObject, Vec<u8>)>, bool)> {
        let mut bytes = vec![0; usize::try_from(self.bytes.min(READ_BYTES_MAX)).expect("at most 32 MiB")];
        self.run(move |disk, name| disk.open(name, Open::Existing)?.read_at(0, &mut bytes).map(|()| decode(&bytes))).await
    }

    /// Not synced: a file that comes back after a crash finds its object there.
    pub(super) async fn remove(&self) -> disk::Result<()> {
        self.run(|disk, name| disk.remove(name)).await
    }

    async fn run<T: Send + 'static>(&self, work: impl FnOnce(&dyn Disk, &str) -> T + Send + 'static) -> T {
        let file = self.clone();
        disk::run(&self.disk, move || work(&*file.disk, &file.name)).await
    }
}

fn write(disk: &dyn Disk, name: &str, how: Open, offset: u64, bytes: &[u8]) -> disk::Result<()> {
    if disk.space()?.free < FREE_BYTES_MIN {
        return Err(disk::Error::Full { drive: disk.label().to_owned() });
    }
    let file = disk.open(name, how)?;
    file.write_at(offset, bytes)?;
    file.sync()
}

fn decode(mut bytes: &[u8]) -> (Option<(LogObject, Vec<u8>)>, bool) {
    let Some(object) = take_frame(&mut bytes).and_then(|first| wire::decode(first).ok()) else { return (None, false) };
    let mut lines = Vec::new();
    while let Some(more) = take_frame(&mut bytes) {
        lines.extend_from_slice(more);
    }
    (Some((object, lines)), bytes.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_or_damaged_file_gives_the_frames_before() {
        let object = LogObject { owner: access::AccountId(2), bucket: "b".into(), bucket_id: protocol::BucketId(5), key: "k".into() };
        assert_eq!(hex::encode(wire::encode(&object)), "0102016205016b");
        assert_eq!(hex::encode(frame(b"123456789")), "00000009ae8b14860a799888313233343536373839");
        let file = [frame(&wire::encode(&object)), frame(b"one\n"), frame(b"two\n")].concat();
        assert_eq!(decode(&file), (Some((object.clone(), b"one\ntwo\n".to_vec())), true));
        for at in 0..file.len() {
            let expected = match at {
                0..19 => None,
                19..35 => Some((object.clone(), Vec::new())),
                _ => Some((object.clone(), b"one\n".to_vec())),
            };
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert_eq!(decode(&file[..at]).0, expected, "cut at {at}");
            assert_eq!(decode(&damaged), (expected, false), "damaged at {at}");
        }
    }
}
