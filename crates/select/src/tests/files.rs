//! Files as people save them, and files beyond the limits.

use super::*;

#[test]
fn a_saved_file_gives_the_clean_result() {
    for file in [
        "name,age,note\nAnn,100,\nBob,4,x\n",
        "\u{feff}\"name\",age,note\r\n\"Ann\",\"100\",\"\"\r\nBob,4,\"x\r\ny\"",
        "name,age,note\rAnn,100,\rBob,4,5\" disk\r",
        "\n,,\n# it's \"made\nname,age,note\n\n  \nAnn,100\n,,\nBob,4,x,,\n\n",
    ] {
        assert_eq!(run(&csv("SELECT * FROM s3object s WHERE s.age > 30", Header::Use), file).unwrap(), "Ann,100,\n");
    }
}

#[test]
fn a_broken_file_names_row_and_cause() {
    for (file, words) in [
        (&b"a,b\r\n\r\n1,2,3\r\n"[..], "row 3: The row has 3 fields"),
        (b"a,b\n1,\"2\n3,4\n", "row 2: A quote is not closed"),
        (b"a,b\n1,\"2\n3,\"4\"\n", "row 2: Field 2 goes on"),
        (b"a,b\n1,\xe9\n", "row 2: The text is not UTF-8"),
        (b"\xff\xfea\0", "UTF-16"),
        (b"a\0\n\0", "UTF-16"),
        (b"a;b\n1;2\n", "FieldDelimiter"),
        (&[b'a'; 2 << 20], "OverMaxRecordSize"),
        (&[b','; 70_000], "OverMaxColumn"),
    ] {
        assert_fails(run(&csv("SELECT a FROM S3Object", Header::Use), file), words);
    }
    assert_fails(run(&json(ALL), "{}\n\n{\"a\":1,}"), "line 3");
    assert_fails(run(&json("SELECT a FROM S3Object"), r#"[{"a":1}]"#), "Type DOCUMENT");
    for sql in [ALL, "SELECT * FROM S3Object[*].a"] {
        assert_fails(run(&json(sql), "[".repeat(5000)), "levels deep");
    }
    assert_fails(run(&Request { range: Some(0..3), ..csv(ALL, Header::None) }, "\"a\nb\"\n"), "UnsupportedScanRangeInput");
    assert_fails(run(&Request { range: Some(0..3), ..json(ALL) }, "{\n}"), "UnsupportedScanRangeInput");
}

#[test]
fn a_document_may_be_larger_than_a_record() {
    let array = format!("[{}{{}}]", format!("{{\"n\": 1, \"text\": \"{}\"}},\n", "a".repeat(1000)).repeat(1100));
    for (path, document) in [("[*].b[*]", &format!("{{\"a\": {array}, \"b\": {array}}}")), ("[*][*]", &array), ("", &array)] {
        let request = Request { input: InputFormat::JsonDocument, ..json(&format!("SELECT SUM(n) FROM S3Object{path}")) };
        assert_eq!(run(&request, document).unwrap(), "{\"_1\":1100}\n");
    }
}

#[test]
fn all_compressed_members_are_read_and_no_damage_passes() {
    for compression in [Compression::Gzip, Compression::Bzip2] {
        let request = Request { compression, ..csv(ALL, Header::None) };
        let first = compressed(compression, b"a,b\nc");
        let both = [&first[..], &compressed(compression, b",d\n")].concat();
        assert_eq!(run(&request, &both).unwrap(), "a,b\nc,d\n");
        assert_fails(run(&csv(ALL, Header::None), &both), "Set CompressionType");
        for at in (1..both.len()).filter(|at| *at != first.len()) {
            assert_fails(in_pieces(&request, &both[..at], 7), "TruncatedInput");
            let mut damaged = both.clone();
            damaged[at] ^= 4;
            assert!(in_pieces(&request, &damaged, 7).ok().is_none_or(|result| result == "a,b\nc,d\n"), "{compression:?} {at}");
        }
    }
}

#[test]
fn expansion_has_a_limit() {
    let member = compressed(Compression::Bzip2, format!("{}\n", "#".repeat(1_000_000)).as_bytes());
    assert_fails(
        in_pieces(&Request { compression: Compression::Bzip2, ..csv(ALL, Header::None) }, &member.repeat(9999), 1 << 20),
        "expands",
    );
}

#[test]
fn a_line_break_ends_a_row_only_if_it_is_requested_or_the_only_kind() {
    let rows = |requested: &str, file: &str| {
        let syntax = CsvSyntax { record_delimiter: requested.into(), ..CsvSyntax::default() };
        let input = InputFormat::Csv { syntax, header: Header::None, comment: Some('#') };
        let result = run(&Request { input, ..json("SELECT _2 FROM S3Object") }, file).unwrap();
        result.lines().map(|line| line.parse::<serde_json::Value>().unwrap()["_2"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    for (requested, end, inside) in
        [("\r\n", "\r\n", "\n"), ("\r\n", "\r\n", "\r"), ("\n", "\n", "\r"), ("\n", "\r\n", "\r"), ("\r\n", "\n", "\r")]
    {
        let (first, last) = (format!("a{inside}b"), format!("{inside}c"));
        assert_eq!(rows(requested, &format!("1,{first}{end}2,{last}{end}")), [first, last]);
    }
    assert_eq!(rows("\n", "1,a\n2,b\r\n3,\"c\"\r\n"), ["a", "b\r", "c"]);
    for (requested, end) in ["\n", "\r\n"].into_iter().flat_map(|requested| ["\n", "\r\n", "\r"].map(|end| (requested, end))) {
        let file = format!("#,\"{end}1,\"a\r\nb\nc\"{end}2,d{end}");
        assert_eq!(rows(requested, &file), ["a\r\nb\nc", "d"], "{file:?}");
        assert_eq!(rows(requested, &format!("1,{}{end}", "a".repeat(999)).repeat(1100)).len(), 1100);
    }
}

#[test]
fn pieces_of_the_result_end_with_a_record_or_else_with_a_character() {
    let mut scan = Scan::new(csv(ALL, Header::None)).unwrap();
    scan.feed("a\nb\nc\nééééé\nd\n".as_bytes());
    scan.finish();
    assert_eq!(scan.run(), Ok(State::Done));
    let pieces: Vec<String> = scan.take_pieces(5).into_iter().map(|piece| String::from_utf8(piece).unwrap()).collect();
    assert_eq!(pieces, ["a\nb\n", "c\n", "éé", "éé", "é\nd\n"]);
    assert_eq!((scan.totals().returned, scan.take_output().len()), (19, 0));
}
