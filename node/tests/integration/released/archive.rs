//! Unpacks the data of a release, without a program that a machine may lack.

use std::fs::{self, File, Permissions};
use std::io::{BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const BLOCK: usize = 512;
/// Zeros become holes in pieces of this size: most of what is stored is room that is kept.
const PIECE: usize = 4096;

/// Unpack a tar file, compressed with zstd, below `folder`. Returns the time of its newest entry, in seconds since 1970.
pub(crate) fn unpack(archive: &Path, folder: &Path) -> u64 {
    let file = BufReader::new(File::open(archive).unwrap());
    let mut tar = ruzstd::decoding::StreamingDecoder::new(file).unwrap();
    let mut newest_s = 0;
    loop {
        let mut header = [0; BLOCK];
        tar.read_exact(&mut header).unwrap();
        if header == [0; BLOCK] {
            return newest_s;
        }
        let text = |from: usize, to: usize| std::str::from_utf8(&header[from..to]).unwrap().trim_matches(['\0', ' ']).to_string();
        let number = |from: usize, to: usize| u64::from_str_radix(&text(from, to), 8).unwrap();
        newest_s = newest_s.max(number(136, 148));
        // A name of over 100 bytes begins in the field `prefix`.
        let path = folder.join(text(345, 500)).join(text(0, 100));
        match header[156] {
            b'5' => fs::create_dir_all(&path).unwrap(),
            b'0' | 0 => copy(&mut tar, number(124, 136) as usize, &path),
            other => panic!("{}: an entry of type {other}", path.display()),
        }
        fs::set_permissions(&path, Permissions::from_mode(number(100, 108) as u32)).unwrap();
    }
}

fn copy(tar: &mut impl Read, bytes: usize, path: &Path) {
    let mut file = File::create(path).unwrap();
    let mut left = bytes;
    while left > 0 {
        let mut piece = vec![0; left.min(PIECE)];
        tar.read_exact(&mut piece).unwrap();
        if piece.iter().all(|byte| *byte == 0) {
            file.seek(SeekFrom::Current(piece.len() as i64)).unwrap();
        } else {
            file.write_all(&piece).unwrap();
        }
        left -= piece.len();
    }
    file.set_len(bytes as u64).unwrap();
    let filling = bytes.next_multiple_of(BLOCK) - bytes;
    tar.read_exact(&mut vec![0; filling]).unwrap();
}
