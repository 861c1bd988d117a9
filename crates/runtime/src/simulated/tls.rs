//! Stands in for TLS with clients: a greeting, the certificate, and then the plain stream. The real library draws entropy of its own, which
//! would break replay. Nothing is encrypted, but the code around TLS runs.

use std::io;
use std::ops::Range;

use crate::io::{AsyncReadExt, AsyncWriteExt, Duplex};

/// The first bytes of a real ClientHello.
const HELLO: [u8; 3] = [0x16, 3, 1];

/// Its text has these words: the number of its key, the first and the last time of validity, and the names.
pub(crate) struct Certificate {
    text: String,
    valid_ms: Range<u64>,
    names: Vec<String>,
}

impl Certificate {
    pub(crate) fn parse(chain: &str, key: &str) -> io::Result<Certificate> {
        let words: Vec<&str> = chain.split(' ').collect();
        match (&words[..], words.get(1).and_then(|word| word.parse().ok()), words.get(2).and_then(|word| word.parse().ok())) {
            ([number, _, _, names @ ..], Some(from), Some(to)) if *number == key => {
                Ok(Certificate { text: chain.to_owned(), valid_ms: from..to, names: names.iter().map(|name| (*name).to_owned()).collect() })
            }
            _ => Err(invalid("not a simulated certificate with its key")),
        }
    }

    pub(crate) fn valid_ms(&self) -> Range<u64> {
        self.valid_ms.clone()
    }

    pub(crate) fn covers(&self, name: &str) -> bool {
        self.names.iter().any(|covered| covered == name)
    }

    pub(crate) async fn accept(&self, mut stream: Box<dyn Duplex>) -> io::Result<(Box<dyn Duplex>, &'static str)> {
        let mut hello = [0; HELLO.len()];
        stream.read_exact(&mut hello).await?;
        if hello != HELLO {
            return Err(invalid("no greeting of TLS"));
        }
        stream.write_u16(u16::try_from(self.text.len()).map_err(io::Error::other)?).await?;
        stream.write_all(self.text.as_bytes()).await?;
        stream.flush().await?;
        Ok((stream, "1.3"))
    }
}

pub(crate) fn self_signed(names: &[String], valid_ms: Range<u64>, number: u64) -> io::Result<(String, String)> {
    Ok((format!("{number} {} {} {}", valid_ms.start, valid_ms.end, names.join(" ")), number.to_string()))
}

pub(crate) async fn connect(mut stream: Box<dyn Duplex>, name: &str, trusted: &str, is_pinned: bool) -> io::Result<Box<dyn Duplex>> {
    stream.write_all(&HELLO).await?;
    stream.flush().await?;
    let mut shown = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut shown).await?;
    match shown == trusted.as_bytes() && (is_pinned || trusted.split(' ').skip(3).any(|covered| covered == name)) {
        true => Ok(stream),
        false => Err(invalid("the certificate is not trusted for this name")),
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
