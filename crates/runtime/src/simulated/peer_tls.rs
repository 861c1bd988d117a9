//! Stands in for TLS between nodes: one byte, and then the plain stream. The handshake above it still proves the secret.

use sha2::{Digest, Sha256};
use std::io;

use crate::io::{AsyncReadExt, AsyncWriteExt, Duplex};

pub(crate) const FIRST_BYTE: u8 = 0x16;

pub(crate) struct PeerTls {
    public_keys: Vec<Vec<u8>>,
}

impl PeerTls {
    pub(crate) fn new(seeds: &[[u8; 32]]) -> PeerTls {
        PeerTls { public_keys: seeds.iter().map(|seed| Sha256::digest(seed).to_vec()).collect() }
    }

    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.public_keys[0].clone()
    }

    pub(crate) async fn accept_anonymous(&self, mut stream: impl Duplex + 'static) -> io::Result<Box<dyn Duplex>> {
        let mut wanted = vec![0; 32];
        stream.read_exact(&mut wanted).await?;
        if !self.public_keys.contains(&wanted) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Box::new(stream))
    }

    pub(crate) async fn connect(&self, mut stream: impl Duplex + 'static, _index: usize) -> io::Result<(Box<dyn Duplex>, [u8; 32])> {
        stream.write_all(&[FIRST_BYTE]).await?;
        Ok((Box::new(stream), [0; 32]))
    }

    pub(crate) async fn accept(&self, stream: impl Duplex + 'static) -> io::Result<(Box<dyn Duplex>, [u8; 32])> {
        Ok((Box::new(stream), [0; 32]))
    }
}

pub(crate) async fn connect_pinned(mut stream: impl Duplex + 'static, public_key: &[u8]) -> io::Result<Box<dyn Duplex>> {
    stream.write_all(public_key).await?;
    Ok(Box::new(stream))
}
