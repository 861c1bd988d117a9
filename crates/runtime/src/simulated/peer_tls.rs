//! Stands in for TLS between nodes: one byte, and then the plain stream. The handshake above it still proves the secret.

use std::io;

use crate::io::{AsyncWriteExt, Duplex};

pub(crate) const FIRST_BYTE: u8 = 0x16;

pub(crate) struct PeerTls;

impl PeerTls {
    pub fn new(_seeds: &[[u8; 32]]) -> PeerTls {
        PeerTls
    }

    pub async fn connect(&self, mut stream: impl Duplex + 'static, _index: usize) -> io::Result<(Box<dyn Duplex>, [u8; 32])> {
        stream.write_all(&[FIRST_BYTE]).await?;
        Ok((Box::new(stream), [0; 32]))
    }

    pub async fn accept(&self, stream: impl Duplex + 'static) -> io::Result<(Box<dyn Duplex>, [u8; 32])> {
        Ok((Box::new(stream), [0; 32]))
    }
}
