//! Queries through the public interface.

mod files;
mod fuzz;
mod sql;

use crate::*;
use std::io::Write;

const ALL: &str = "SELECT * FROM S3Object";

fn csv(sql: &str, header: Header) -> Request {
    let input = InputFormat::Csv { syntax: CsvSyntax::default(), header, comment: Some('#') };
    Request { input, output: OutputFormat::Csv { syntax: CsvSyntax::default(), always_quotes: false }, ..json(sql) }
}

fn json(sql: &str) -> Request {
    let output = OutputFormat::Json { record_delimiter: "\n".into() };
    Request { sql: sql.into(), compression: Compression::None, input: InputFormat::JsonLines, output, range: None, now_ms: 1500 }
}

fn in_pieces(request: &Request, object: &[u8], piece_bytes: usize) -> Result<String, Error> {
    let (mut scan, mut result) = (Scan::new(request.clone())?, String::new());
    loop {
        let state = scan.run()?;
        result += &String::from_utf8(scan.take_output()).unwrap();
        match (state, object.get(scan.wanted().start as usize..).unwrap_or_default()) {
            (State::Done, _) => return Ok(result),
            (State::Paused, _) => {}
            (State::NeedsInput, []) => scan.finish(),
            (State::NeedsInput, rest) => scan.feed(&rest[..piece_bytes.min(rest.len())]),
        }
    }
}

/// The result, which must be the same for any pieces.
fn run(request: &Request, object: impl AsRef<[u8]>) -> Result<String, Error> {
    let object = object.as_ref();
    let whole = in_pieces(request, object, usize::MAX);
    assert_eq!(whole, in_pieces(request, object, if object.len() < 1000 { 1 } else { 300_000 }), "{}", object.escape_ascii());
    whole
}

#[track_caller]
fn assert_fails(result: Result<String, Error>, words: &str) {
    let said = result.map_err(|error| format!("{} {error}", error.code())).expect_err(words);
    assert!(said.contains(words), "{said} lacks {words}");
}

fn compressed(compression: Compression, text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    match compression {
        Compression::None => bytes.write_all(text),
        Compression::Gzip => flate2::GzBuilder::new().filename("name").write(&mut bytes, flate2::Compression::best()).write_all(text),
        Compression::Bzip2 => bzip2::write::BzEncoder::new(&mut bytes, bzip2::Compression::fast()).write_all(text),
    }
    .unwrap();
    bytes
}
