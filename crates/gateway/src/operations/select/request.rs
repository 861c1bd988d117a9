//! From the document of SelectObjectContent to the request of the crate `select`. Its words may have any case.

use super::bad_request;
use s3s::dto::{CSVInput, InputSerialization, OutputSerialization, ScanRange, SelectObjectContentRequest};
use s3s::{S3Result, s3_error};
use select::{Compression, CsvSyntax, Header, InputFormat, OutputFormat, Request};
use std::ops::Range;

const INVALID: &str = "InvalidRequestParameter";
const CONFLICT: &str = "ObjectSerializationConflict";

pub(super) fn translate(document: &SelectObjectContentRequest, object_bytes: u64) -> S3Result<Request> {
    choose("InvalidExpressionType", "ExpressionType", Some(document.expression_type.as_str()), [("SQL", ())])?;
    let input = &document.input_serialization;
    if document.scan_range.is_some() && input.csv.as_ref().is_some_and(|csv| csv.allow_quoted_record_delimiter == Some(true)) {
        return Err(bad_request("UnsupportedScanRangeInput", "ScanRange cannot be used with AllowQuotedRecordDelimiter."));
    }
    let compression = input.compression_type.as_ref().map(|word| word.as_str());
    let compressions = [("NONE", Compression::None), ("GZIP", Compression::Gzip), ("BZIP2", Compression::Bzip2)];
    Ok(Request {
        sql: document.expression.clone(),
        input: input_format(input)?,
        compression: choose("InvalidCompressionFormat", "CompressionType", compression, compressions)?,
        output: output_format(&document.output_serialization)?,
        range: document.scan_range.as_ref().map(|asked| range(asked, object_bytes)).transpose()?,
        now_ms: runtime::time::wall_ms(),
    })
}

fn input_format(input: &InputSerialization) -> S3Result<InputFormat> {
    match (&input.csv, &input.json, &input.parquet) {
        (Some(csv), None, None) => csv_input(csv),
        (None, Some(json), None) => {
            let types = [("DOCUMENT", InputFormat::JsonDocument), ("LINES", InputFormat::JsonLines)];
            choose("InvalidJsonType", "Type", json.type_.as_ref().map(|word| word.as_str()), types)
        }
        (None, None, Some(_)) => Err(s3_error!(NotImplemented, "Select over Parquet is not implemented. Use a Parquet reader with GET.")),
        _ => Err(bad_request(CONFLICT, "InputSerialization must have exactly one of CSV and JSON.")),
    }
}

fn csv_input(csv: &CSVInput) -> S3Result<InputFormat> {
    let headers = [("NONE", Header::None), ("IGNORE", Header::Ignore), ("USE", Header::Use)];
    Ok(InputFormat::Csv {
        syntax: syntax([&csv.field_delimiter, &csv.record_delimiter, &csv.quote_character, &csv.quote_escape_character])?,
        header: choose("InvalidFileHeaderInfo", "FileHeaderInfo", csv.file_header_info.as_ref().map(|word| word.as_str()), headers)?,
        comment: match csv.comments.as_deref().unwrap_or("#") {
            "" => None,
            text => Some(text.parse().map_err(|_| bad_request(INVALID, "Comments must be one character, or empty."))?),
        },
    })
}

fn output_format(output: &OutputSerialization) -> S3Result<OutputFormat> {
    match (&output.csv, &output.json) {
        (Some(csv), None) => {
            let quoting = csv.quote_fields.as_ref().map(|word| word.as_str());
            Ok(OutputFormat::Csv {
                syntax: syntax([&csv.field_delimiter, &csv.record_delimiter, &csv.quote_character, &csv.quote_escape_character])?,
                always_quotes: choose("InvalidQuoteFields", "QuoteFields", quoting, [("ASNEEDED", false), ("ALWAYS", true)])?,
            })
        }
        (None, Some(json)) => Ok(OutputFormat::Json { record_delimiter: given_or(json.record_delimiter.as_deref(), "\n").into() }),
        _ => Err(bad_request(CONFLICT, "OutputSerialization must have exactly one of CSV and JSON.")),
    }
}

fn syntax(elements: [&Option<String>; 4]) -> S3Result<CsvSyntax> {
    let [field, record, quote, escape] = elements.map(Option::as_deref);
    let byte = |name: &str, text: &str| match text.as_bytes() {
        [] => Ok(None),
        [byte] => Ok(Some(*byte)),
        _ => Err(bad_request(INVALID, format!("{name} must be one ASCII character, or empty."))),
    };
    Ok(CsvSyntax {
        field_delimiter: given_or(field, ",").into(),
        record_delimiter: given_or(record, "\n").into(),
        quote: byte("QuoteCharacter", quote.unwrap_or("\""))?,
        escape: byte("QuoteEscapeCharacter", escape.unwrap_or(""))?,
    })
}

fn range(asked: &ScanRange, object_bytes: u64) -> S3Result<Range<u64>> {
    match (asked.start.map(u64::try_from), asked.end.map(u64::try_from)) {
        (Some(Ok(start)), Some(Ok(end))) if start <= end => Ok(start..end + 1),
        (Some(Ok(start)), None) => Ok(start..object_bytes.max(start)),
        (None, Some(Ok(suffix))) => Ok(object_bytes.saturating_sub(suffix)..object_bytes),
        _ => Err(bad_request(INVALID, "ScanRange needs Start, End or both. Neither can be negative, and End cannot be before Start.")),
    }
}

/// Some clients send an empty element for a setting that they leave alone.
fn given_or<'a>(given: Option<&'a str>, default: &'a str) -> &'a str {
    given.filter(|text| !text.is_empty()).unwrap_or(default)
}

/// The meaning of the word in `element`. The first choice is the default.
fn choose<T, const N: usize>(code: &'static str, element: &str, word: Option<&str>, choices: [(&'static str, T); N]) -> S3Result<T> {
    let words = choices.each_ref().map(|(word, _)| *word);
    let word = given_or(word.map(str::trim_ascii), words[0]);
    let chosen = choices.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(word));
    chosen.map(|(_, meaning)| meaning).ok_or_else(|| bad_request(code, format!("{element} must be {}.", words.join(" or "))))
}
