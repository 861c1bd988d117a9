//! Seeded inputs for all that this crate parses itself. Where a library reads the same format, it is the oracle.

use super::*;
use crate::number::Number;
use crate::timestamp::Timestamp;
use quickcheck::{QuickCheck, Testable};

/// Places, and what to do there.
type Edits = [(u16, u16); 3];

fn check(property: impl Testable) {
    QuickCheck::new().tests(3000).quickcheck(property);
}

fn pick<T: Copy>(choices: &[T], draw: impl Into<usize>) -> T {
    choices[draw.into() % choices.len()]
}

fn spelled(alphabet: &[&str], draws: &[u8], count_max: usize) -> String {
    draws.iter().take(draws.len() % count_max).map(|draw| pick(alphabet, *draw)).collect()
}

/// With one to three parts removed, replaced or inserted.
fn edited<T: Copy>(mut parts: Vec<T>, alphabet: &[T], edits: Edits) -> Vec<T> {
    for (place, draw) in edits.into_iter().take(pick(&[1, 1, 2, 3], edits[2].1)) {
        let at = usize::from(place) % parts.len();
        parts.splice(at..at + usize::from(draw % 4 > 0), (draw % 4 < 3).then(|| pick(alphabet, draw / 4)));
    }
    parts
}

#[test]
fn edited_sql_is_refused_or_gives_json() {
    fn property(line: u8, edits: Edits) {
        let lines: Vec<&str> = sql::VALUES.lines().map(|line| line.split_once(" => ").unwrap().0).collect();
        let extremes =
            ["9223372036854775807", "-9223372036854775808", "1e308", "79228162514264337593543950335", "`9999-12-31T23:59-23:59`"];
        let words: Vec<&str> = lines.iter().flat_map(|line| line.split_whitespace()).chain(extremes.repeat(40)).collect();
        let sql = format!("SELECT {} FROM S3Object s LIMIT 1", pick(&lines, line));
        let sql = edited(sql.split_whitespace().collect(), &words, edits).join(" ");
        let result = in_pieces(&Request { output: json("").output, ..csv(&sql, Header::Use) }, sql::TABLE.as_bytes(), 99);
        result.unwrap_or_default().lines().for_each(|line| drop(line.parse::<serde_json::Value>().unwrap()));
    }
    check(property as fn(_, _));
}

#[test]
fn csv_is_refused_or_read_as_the_library_reads_it() {
    fn property(draws: Vec<u8>) {
        // The library ends a row at any line break, so a file has only one kind.
        let end = pick(&["\n", "\r\n", "\r"], draws.len());
        let text = spelled(&["a", "é", ",", ",", "\"", "\"\"", "\n", "\n", ",\"é\"\"\n\","], &draws, 16).replace('\n', end);
        let output = OutputFormat::Csv { syntax: CsvSyntax::default(), always_quotes: true };
        let Ok(result) = run(&Request { output, ..csv(ALL, Header::None) }, &text) else { return assert!(text.contains('"')) };
        let (mut reader, mut expected, mut field, text) = (csv_core::Reader::new(), String::new(), [0; 200], text + "\n");
        let mut rest = text.as_bytes();
        while let (csv_core::ReadFieldResult::Field { record_end }, read, written) = reader.read_field(rest, &mut field) {
            expected += &format!("\"{}\"", str::from_utf8(&field[..written]).unwrap().replace('"', "\"\""));
            expected.push(if record_end { '\n' } else { ',' });
            rest = &rest[read..];
        }
        assert_eq!(result, expected);
    }
    check(property as fn(_));
}

#[test]
fn written_csv_is_read_back_in_any_syntax() {
    fn property(first: Vec<u8>, second: Vec<u8>, draws: [u8; 4]) {
        let field = |draws| spelled(&["a", ";", "|", "§", "¶", "'", "\"", "\\", "\n", "\r", "\t", "^"], draws, 6);
        let records = format!("{}\n", serde_json::json!({ "_1": field(&first), "_2": field(&second) })).repeat(2);
        let syntax = CsvSyntax {
            field_delimiter: pick(&[";", "\t", "§", "||"], draws[0]).into(),
            record_delimiter: pick(&["\n", "\r\n", "\r", "¶", "^^"], draws[1]).into(),
            quote: Some(pick(b"\"'", draws[2])),
            escape: pick(&[None, Some(b'\\'), Some(b'"')], draws[3]),
        };
        let text = run(&Request { output: OutputFormat::Csv { syntax: syntax.clone(), always_quotes: false }, ..json(ALL) }, &records);
        let input = InputFormat::Csv { syntax, header: Header::None, comment: None };
        assert_eq!(run(&Request { input, ..json(ALL) }, text.unwrap()), Ok(records));
    }
    check(property as fn(_, _, _));
}

#[test]
fn ranges_that_divide_an_object_give_each_record_once() {
    fn property(draws: Vec<u8>, [format, header, mark, first, second]: [u8; 5]) {
        let returns = CsvSyntax { record_delimiter: "\r\n".into(), ..CsvSyntax::default() };
        let header = pick(&[Header::None, Header::Ignore, Header::Use], header);
        let syntax = CsvSyntax { record_delimiter: "¶|".into(), ..CsvSyntax::default() };
        let (input, alphabet) = match format % 4 {
            0 => (InputFormat::JsonLines, ["{}", "[1]", " ", "\n", "\r\n", "\"é\""]),
            1 => (csv(ALL, header).input, ["a", "é", "#", "\n", "\r\n", "\r"]),
            2 => (InputFormat::Csv { syntax: returns, header, comment: None }, ["a", "é", "#", "\n", "\r\n", "\r"]),
            _ => (InputFormat::Csv { syntax, header, comment: None }, ["a", "§", "¶", "|", "¶|", "\n"]),
        };
        let text = pick(&["", "\u{feff}"], mark).to_owned() + &spelled(&alphabet, &draws, 20);
        let of = |range| run(&Request { input: input.clone(), range, ..json(ALL) }, &text).unwrap();
        let (first, second) = (u64::from(first % 13), u64::from(first % 13 + second % 13));
        assert_eq!([0..first, first..second, second..99].map(Some).map(of).concat(), of(None));
    }
    check(property as fn(_, _));
}

#[test]
fn numbers_and_timestamps_are_read_as_libraries_read_them() {
    fn property(draws: Vec<u8>, edits: Edits) {
        let text = spelled(&["0", "7", "123456789", "999999999", ".", "-", "+", "e", "_", "inf"], &draws, 7);
        assert_eq!(Number::parse(&text).map(Number::float), text.parse().ok().filter(|float: &f64| float.is_finite()));
        let text =
            String::from_iter(edited("2024-02-29T23:14:33.079-08:30".chars().collect(), &['0', '1', '9', '+', ':', 'Z', 'é'], edits));
        let parsed = |text: &str| Timestamp::parse(text).map(|timestamp| timestamp.at);
        assert_eq!(Timestamp::parse(&text).and_then(|timestamp| parsed(&timestamp.to_string())), parsed(&text));
        if let Ok(expected) = time::OffsetDateTime::parse(&text, &time::format_description::well_known::Rfc3339) {
            assert!(parsed(&text) == Some(expected) || !text.contains('T') || expected.year() == 0);
        }
    }
    check(property as fn(_, _));
}

mod slow {
    use super::*;

    #[test]
    fn a_list_of_constants_finds_what_its_comparisons_find() {
        fn property(draws: Vec<u8>, subject: u8, is_json: bool) {
            let values =
                ["1", "1.0", "1e0", "-2", "3", "'1'", "'01'", "'a'", "''", "'true'", "TRUE", "FALSE", "NULL", "`2020T`", "'2020-01-01'"];
            let (subject, listed) = (pick(&values, subject), draws.iter().take(1 + draws.len() % 6).map(|draw| pick(&values, *draw)));
            let listed: Vec<&str> = listed.chain(["4"]).collect();
            let truth = |condition: String| {
                let sql = format!("SELECT {condition} FROM S3Object");
                run(&Request { output: csv(ALL, Header::None).output, ..if is_json { json(&sql) } else { csv(&sql, Header::None) } }, "1\n")
                    .ok()
            };
            let expected = truth(listed.iter().map(|value| format!("{subject} = {value}")).collect::<Vec<_>>().join(" OR "));
            // Which of a match and a failure comes first is not fixed.
            let has_failure = listed.iter().any(|value| truth(format!("{subject} = {value}")).is_none());
            let found = truth(format!("{subject} IN ({})", listed.join(", ")));
            assert!(
                found == expected || (has_failure && matches!(found.as_deref(), None | Some("true\n"))),
                "{subject} {listed:?}: {found:?}"
            );
            assert!(!(is_json && has_failure));
        }
        check(property as fn(_, _, _));
    }

    #[test]
    fn json_is_read_as_serde_reads_it() {
        fn property(edits: Edits) {
            let sample =
                r#"{"a": [1, -0.5e+1, true, {}], "b\n": {"c": null, "é": "\ud83d\ude00 \"\\"}, "d": "\u00e9\t", "e": [[], false]}"#;
            let text = [b"{\"x\":", &edited(sample.into(), b"{}[]\",:\\ \n\x0c0-.eud\xff", edits)[..], b"}"].concat();
            let values =
                |text: &[u8]| serde_json::Deserializer::from_slice(text).into_iter().collect::<Result<Vec<serde_json::Value>, _>>();
            let expected = values(&text).ok();
            assert_eq!(run(&json("SELECT * FROM S3Object[*].other"), &text).is_ok(), expected.is_some());
            let expected = expected.map(|values| values[0]["x"].clone());
            assert_eq!(
                run(&json("SELECT * FROM S3Object[*].x"), &text).ok().map(|result| values(result.as_bytes()).unwrap().remove(0)),
                expected
            );
            let _ = run(&json("SELECT x.a[3].z, x.e[0][0], x.d[0] FROM S3Object"), &text);
        }
        check(property as fn(_));
    }
}
