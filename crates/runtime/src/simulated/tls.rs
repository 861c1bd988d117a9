//! A simulation has no TLS: the library draws entropy of its own, which would break replay.

use std::io;
use std::ops::Range;

use crate::io::Duplex;

/// None can exist.
pub(crate) enum Certificate {}

impl Certificate {
    pub fn parse(_chain: &str, _key: &str) -> io::Result<Certificate> {
        Err(unsupported())
    }

    pub fn valid_ms(&self) -> Range<u64> {
        match *self {}
    }

    pub fn covers(&self, _name: &str) -> bool {
        match *self {}
    }

    pub async fn accept(&self, _stream: Box<dyn Duplex>) -> io::Result<(Box<dyn Duplex>, &'static str)> {
        match *self {}
    }
}

pub(crate) fn self_signed(_names: &[String], _valid_ms: Range<u64>, _number: u64) -> io::Result<(String, String)> {
    Err(unsupported())
}

pub(crate) async fn connect(_stream: Box<dyn Duplex>, _name: &str, _trusted: &str) -> io::Result<Box<dyn Duplex>> {
    Err(unsupported())
}

fn unsupported() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "a simulation has no TLS")
}
