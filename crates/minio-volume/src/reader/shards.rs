//! Joins the shards of one part.
//!
//! MinIO cuts a part into *blocks*, and each block into equal *pieces*, to which it adds parity. A shard holds one piece of every block,
//! each behind its hash. Pieces are chosen block by block, so a part survives rot on all drives if no block has too much of it.

use super::{Stage, StoredObject};
use crate::container::{self, HASH_BYTES, InlineShard};
use crate::drives::Drive;
use crate::error::Error;
use crate::folder::DriveFile;
use crate::record::{ShardClaim, StoredPart};
use bytes::Bytes;
use highway::{HighwayHash, HighwayHasher, Key};
use std::sync::Arc;

/// The same in every MinIO.
const HASH_KEY: Key = Key([0xcd8a_238e_fa34_e74b, 0x5285_96bb_e683_3e26, 0x1444_9fa3_5d93_0f04, 0xa036_de22_139d_e097]);

/// One drive's share of a version.
pub(crate) struct ShardSource {
    pub drive: Arc<Drive>,
    pub claim: ShardClaim,
    pub inline: Option<InlineShard>,
}

/// The stored bytes of one part, block by block.
pub(super) struct Blocks {
    object: Arc<StoredObject>,
    part: StoredPart,
    block: u64,
    /// Data shards come first, because they need no computing.
    shards: Vec<Shard>,
}

struct Shard {
    /// Its position among the object's sources.
    source: usize,
    /// Its number in the code, from 0.
    index: usize,
    /// `None` until it is needed.
    file: Option<Result<ShardFile, Error>>,
    has_failed: bool,
}

struct ShardFile {
    file: Box<dyn DriveFile>,
    start: u64,
}

impl Blocks {
    pub(super) fn new(object: Arc<StoredObject>, position: usize, first_block: u64) -> Blocks {
        let part = object.layout.parts[position];
        let mut shards = Vec::new();
        for (source, ShardSource { drive, claim, .. }) in object.shards.iter().enumerate() {
            match object.layout.shard_at(drive.position, *claim) {
                Ok(index) => shards.push(Shard { source, index, file: None, has_failed: false }),
                Err(error) => drive.note_fault(&part_path(&object, &part), &error),
            }
        }
        shards.sort_by_key(|shard| shard.index);
        Blocks { object, part, block: first_block, shards }
    }

    /// Returns a place for each shard of the code, of which as many are filled as the code has data shards.
    fn read_pieces(&mut self, piece_bytes: usize) -> Result<Vec<Option<Bytes>>, Error> {
        let Blocks { object, part, block, shards } = self;
        let code = object.layout.code;
        let offset = *block * (HASH_BYTES + object.layout.block_bytes.div_ceil(code.data)) as u64;
        let mut pieces = vec![None; code.total()];
        let mut intact = 0;
        // A failing drive may take seconds for each read, so it is asked only if the others do not suffice.
        shards.sort_by_key(|shard| shard.has_failed);
        for shard in shards {
            let source = &object.shards[shard.source];
            let file = shard.file.get_or_insert_with(|| source.open(object, part));
            match file.as_ref().map_err(Error::clone).and_then(|file| file.read_piece(offset, piece_bytes)) {
                Ok(piece) => {
                    pieces[shard.index] = Some(piece);
                    intact += 1;
                }
                Err(error) => {
                    shard.has_failed = true;
                    source.drive.note_fault(&part_path(object, part), &error);
                }
            }
            if intact == code.data {
                return Ok(pieces);
            }
        }
        Err(Error::TooFewShards { part: part.number, block: *block, intact, needed: code.data })
    }
}

impl Stage for Blocks {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let code = self.object.layout.code;
        let whole_block_bytes = self.object.layout.block_bytes as u64;
        let block_bytes = self.part.stored_bytes.saturating_sub(self.block * whole_block_bytes).min(whole_block_bytes) as usize;
        if block_bytes == 0 {
            return Ok(None);
        }
        let pieces = self.read_pieces(block_bytes.div_ceil(code.data))?;
        self.block += 1;
        let data_piece = |index: usize| match &pieces[index] {
            Some(piece) => piece.clone(),
            None => erasure::rebuild_one(code, block_bytes, &pieces, index).expect("enough pieces of the right length were read"),
        };
        let mut block = if code.data == 1 { data_piece(0) } else { Vec::from_iter((0..code.data).map(data_piece)).concat().into() };
        block.truncate(block_bytes);
        Ok(Some(block))
    }
}

impl ShardSource {
    fn open(&self, object: &StoredObject, part: &StoredPart) -> Result<ShardFile, Error> {
        // MinIO has a flag for inline shards, but early releases did not set it, and a copy inherits it even if it has a file. The file
        // comes first because its folder belongs to this write alone, whereas all writes of the null version share an inline name.
        let inline = match (self.drive.folder.open(&part_path(object, part)).map_err(Error::from), self.inline) {
            (Err(Error::Missing), Some(inline)) => inline,
            (opened, _) => return Ok(ShardFile { file: opened?, start: 0 }),
        };
        if object.layout.parts.len() != 1 || inline.bytes != shard_bytes(object, part) {
            return Err(Error::Damaged("an inline shard has the wrong length"));
        }
        let file = self.drive.folder.open(&format!("{}/{}", object.folder, container::FILE_NAME))?;
        if file.read(inline.offset, HASH_BYTES)? != inline.first_hash {
            return Err(Error::Damaged("xl.meta has changed since it was listed"));
        }
        Ok(ShardFile { file, start: inline.offset })
    }
}

impl ShardFile {
    fn read_piece(&self, offset: u64, piece_bytes: usize) -> Result<Bytes, Error> {
        let mut piece = Bytes::from(self.file.read(self.start.saturating_add(offset), HASH_BYTES + piece_bytes)?);
        let expected = piece.split_to(HASH_BYTES);
        if expected != hash(&piece)[..] {
            return Err(Error::Damaged("the hash of a shard is wrong"));
        }
        Ok(piece)
    }
}

fn hash(piece: &[u8]) -> Vec<u8> {
    HighwayHasher::new(HASH_KEY).hash256(piece).map(u64::to_le_bytes).concat()
}

fn part_path(object: &StoredObject, part: &StoredPart) -> String {
    format!("{}/{}/part.{}", object.folder, object.layout.folder, part.number)
}

fn shard_bytes(object: &StoredObject, part: &StoredPart) -> u64 {
    let block_bytes = object.layout.block_bytes as u64;
    let hashed_piece = |bytes: u64| if bytes == 0 { 0 } else { HASH_BYTES as u64 + bytes.div_ceil(object.layout.code.data as u64) };
    part.stored_bytes / block_bytes * hashed_piece(block_bytes) + hashed_piece(part.stored_bytes % block_bytes)
}
