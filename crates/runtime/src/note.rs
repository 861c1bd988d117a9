//! [`Note`]: a kind of small file at the root of a drive or of a state folder. It is read without a quorum.
//!
//! Always holds: a note reads as [absent](Reading::Absent) only if the drive says that there is no such file. Each reader decides what
//! damage means for its kind: `docs/internals/formats/drive.md` lists the answers.

use crate::disk::{self, Disk, Open};
use crc_fast::{CrcAlgorithm, checksum};
use protocol::wire;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::sync::Arc;

/// More than the largest note, a map, takes.
const BYTES_MAX: u64 = protocol::limits::FRAME_BODY_BYTES_MAX as u64;

/// A note's name, its encoding, and how its copies merge. Declare each as a constant.
pub struct Note<T> {
    name: &'static str,
    form: Form<T>,
    merge: fn(T, T) -> T,
    is_renamed: bool,
}

enum Form<T> {
    Framed(fn(&[u8]) -> Result<T, wire::Error>, fn(&T) -> Vec<u8>),
    Text(fn(&str) -> Option<T>, fn(&T) -> String),
    Mark(fn() -> T),
}

/// What one copy of a note says, or all of them. It is exhaustive, so that a reader must answer each case.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub enum Reading<T> {
    Present(T),
    Absent,
    /// It may have said anything. The text names the file and the fault.
    Damaged(String),
}

/// The merge of copies that are all alike, and of a note that speaks only for its own folder.
pub fn first<T>(one: T, _other: T) -> T {
    one
}

impl<T: Serialize + DeserializeOwned> Note<T> {
    /// The form for new notes: a CRC-32C of the rest (4 bytes, little endian), and the [`wire`] encoding. It is [renamed](Self::renamed).
    pub const fn framed(name: &'static str, merge: fn(T, T) -> T) -> Self {
        Note { name, form: Form::Framed(wire::decode::<T>, wire::encode::<T>), merge, is_renamed: true }
    }
}

impl Note<()> {
    /// An empty file. Only its name counts.
    pub const fn mark(name: &'static str) -> Self {
        Note { name, form: Form::Mark(|| ()), merge: first, is_renamed: false }
    }
}

impl Note<String> {
    /// Any [text](Self::text) but what an interrupted write leaves: nothing, or zeros.
    pub const fn plain(name: &'static str) -> Self {
        let parse = |text: &str| (!text.is_empty() && !text.contains(['\0', char::REPLACEMENT_CHARACTER])).then(|| text.to_owned());
        Note::text(name, parse, String::clone, first)
    }
}

impl<T> Note<T> {
    /// Text that is overwritten in place. `parse` returns `None` for damage; bytes that are not UTF-8 reach it as U+FFFD.
    pub const fn text(name: &'static str, parse: fn(&str) -> Option<T>, print: fn(&T) -> String, merge: fn(T, T) -> T) -> Self {
        Note { name, form: Form::Text(parse, print), merge, is_renamed: false }
    }

    /// Has the note written as `NAME.new` and then renamed, so that no crash damages it. Damage to such a note is logged.
    pub const fn renamed(self) -> Self {
        Note { is_renamed: true, ..self }
    }

    /// The name of the file.
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// The copy on `disk`. A drive that fails counts as damage.
    pub fn read_blocking(self, disk: &Arc<dyn Disk>) -> Reading<T> {
        self.try_read_blocking(disk).unwrap_or_else(|error| self.damaged(&error))
    }

    /// The copy on `disk`. Fails if the drive is closed or does not open the file, which then may not even exist.
    pub fn try_read_blocking(self, disk: &Arc<dyn Disk>) -> disk::Result<Reading<T>> {
        let file = match disk.open(self.name, Open::Existing) {
            Err(disk::Error::NotFound { .. }) => return Ok(Reading::Absent),
            opened => opened?,
        };
        let reading = match if matches!(self.form, Form::Mark(_)) { 0 } else { file.len()? } {
            0 => self.decode(&[]),
            bytes @ 1..=BYTES_MAX => match file.read_new(0, bytes as usize) {
                Err(error @ disk::Error::Io { .. }) => self.damaged(&error),
                content => self.decode(&content?),
            },
            bytes => self.damaged(&format!("it is {bytes} bytes long")),
        };
        if let (Reading::Damaged(why), true) = (&reading, self.is_renamed) {
            tracing::warn!(drive = disk.label(), "{why}");
        }
        Ok(reading)
    }

    /// What a command finds that reads the file by its path, because a node has the folder open.
    pub fn decode_file(self, content: io::Result<Vec<u8>>) -> Reading<T> {
        match content {
            Ok(content) => self.decode(&content),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Reading::Absent,
            Err(error) => self.damaged(&error),
        }
    }

    /// What a file with this content says.
    pub fn decode(self, content: &[u8]) -> Reading<T> {
        let decoded = match self.form {
            Form::Framed(decode, _) => match content.split_at_checked(4) {
                Some((sum, encoded)) if *sum == sum_of(encoded) => decode(encoded).map_err(|error| error.to_string()),
                _ => Err("it fails its checksum".to_owned()),
            },
            Form::Text(parse, _) => parse(&String::from_utf8_lossy(content)).ok_or_else(|| "its text is malformed".to_owned()),
            Form::Mark(value) => Ok(value()),
        };
        decoded.map_or_else(|why| self.damaged(&why), Reading::Present)
    }

    /// The content of the file.
    pub fn encode(self, value: &T) -> Vec<u8> {
        match self.form {
            Form::Framed(_, encode) => {
                let encoded = encode(value);
                [&sum_of(&encoded)[..], &encoded[..]].concat()
            }
            Form::Text(_, print) => print(value).into_bytes(),
            Form::Mark(_) => Vec::new(),
        }
    }

    /// The intact `copies`, merged. Without one, the note is damaged if any copy is.
    pub fn merge(self, copies: impl IntoIterator<Item = Reading<T>>) -> Reading<T> {
        copies.into_iter().fold(Reading::Absent, |all, copy| match (all, copy) {
            (Reading::Present(one), Reading::Present(other)) => Reading::Present((self.merge)(one, other)),
            (Reading::Absent, copy) | (_, copy @ Reading::Present(_)) => copy,
            (all, _) => all,
        })
    }

    /// Replaces the copy on `disk`, durably.
    pub fn keep_blocking(self, disk: &Arc<dyn Disk>, value: &T) -> disk::Result<()> {
        write(disk, self.name, &self.encode(value), self.is_renamed)
    }

    /// Removes the copy on `disk`, if it has one, durably.
    pub fn remove_blocking(self, disk: &Arc<dyn Disk>) -> disk::Result<()> {
        match disk.remove(self.name) {
            Ok(()) | Err(disk::Error::NotFound { .. }) => disk.sync_dir(""),
            Err(error) => Err(error),
        }
    }

    fn damaged(self, why: &dyn std::fmt::Display) -> Reading<T> {
        Reading::Damaged(format!("the file `{}` is damaged: {why}", self.name))
    }
}

/// The same on a thread of the drive. The caller bounds the wait.
impl<T: Send + 'static> Note<T> {
    pub async fn read(self, disk: &Arc<dyn Disk>) -> Reading<T> {
        self.try_read(disk).await.unwrap_or_else(|error| self.damaged(&error))
    }

    pub async fn try_read(self, disk: &Arc<dyn Disk>) -> disk::Result<Reading<T>> {
        let own = disk.clone();
        disk::run(disk, move || self.try_read_blocking(&own)).await
    }

    pub async fn keep(self, disk: &Arc<dyn Disk>, value: T) -> disk::Result<()> {
        let own = disk.clone();
        disk::run(disk, move || self.keep_blocking(&own, &value)).await
    }
}

impl<T> Reading<T> {
    /// The value, for a reader whose safe answer to damage is the same as to absence.
    pub fn intact(self) -> Option<T> {
        self.undamaged().ok().flatten()
    }

    /// The value if there is one. Damage is the error.
    pub fn undamaged(self) -> Result<Option<T>, String> {
        match self {
            Reading::Present(value) => Ok(Some(value)),
            Reading::Absent => Ok(None),
            Reading::Damaged(why) => Err(why),
        }
    }

    pub fn is_damaged(&self) -> bool {
        matches!(self, Reading::Damaged(_))
    }
}

// Derived ones would ask the same of `T`.
impl<T> Copy for Note<T> {}
impl<T> Copy for Form<T> {}

impl<T> Clone for Note<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Clone for Form<T> {
    fn clone(&self) -> Self {
        *self
    }
}

fn write(disk: &Arc<dyn Disk>, name: &str, content: &[u8], is_renamed: bool) -> disk::Result<()> {
    let written = if is_renamed { format!("{name}.new") } else { name.to_owned() };
    let file = disk.open(&written, Open::OrNew)?;
    // A note of a fixed length keeps its sector: it is replaced as a whole, also on a full drive.
    if is_renamed || ![0, content.len() as u64].contains(&file.len()?) {
        file.set_len(0)?;
    }
    if !content.is_empty() {
        file.write_at(0, content)?;
    }
    file.sync()?;
    if is_renamed {
        disk.rename(&written, name)?;
        crate::probe::blocking_waypoint("note-renamed");
    }
    disk.sync_dir("")
}

fn sum_of(encoded: &[u8]) -> [u8; 4] {
    (checksum(CrcAlgorithm::Crc32Iscsi, encoded) as u32).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::Reading::{Absent, Damaged, Present};
    use super::*;

    #[test]
    fn an_intact_copy_outweighs_a_damaged_one_and_that_outweighs_none() {
        let (note, damaged) = (Note::framed("n", u64::max), || Damaged(String::new()));
        assert_eq!(note.merge([damaged(), Present(3), Absent, Present(5), Present(4), damaged()]), Present(5));
        assert_eq!(note.merge([Absent, damaged(), Absent]), damaged());
        assert_eq!(note.merge([Absent, Absent]), Absent);
    }
}
