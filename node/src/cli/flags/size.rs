//! Sizes on the command line.

/// Parses a number of bytes, with or without a unit. `G` and `GB` count in powers of 1000, `Gi` and `GiB` in powers of 1024.
pub(crate) fn parse(text: &str) -> Result<u64, &'static str> {
    parse_size::parse_size(text).map_err(|_| "give a size such as 500MB or 1.5TiB")
}
