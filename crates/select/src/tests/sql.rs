//! The dialect.

use super::*;

pub(super) const TABLE: &str = "name,age,none,Two Words\nZoë,31,,x\n";

/// Items, and their values for [`TABLE`].
pub(super) const VALUES: &str = r#"s.NAME, s._2, "Two Words", s['age'], _9 => Zoë,31,x,31,
    age > 4, age > '4', age<-1, none > 4, none = '', _9 IS MISSING, none IS NOT NULL => true,false,false,,true,true,true
    1 + 2 * 3, -7 / 2, -7 % 4, 7.0 / 2, 0.1 + 0.2, 1e2 / 8, 2 - 1 - 1, 1e300 => 7,-3,-3,3.5,0.3,12.5,0,1e300
    NULL AND FALSE, NULL OR TRUE, NOT NULL, NOT 1 = 2 AND TRUE, FALSE AND 1 / 0 = 1 => false,true,,true,false
    age IN ( 1 , 31 ), 1 NOT IN [2, NULL], age NOT BETWEEN 31 AND 32, NULL IS NOT TRUE => true,,false,true
    name LIKE '_o_', 'a%' LIKE 'a!%' ESCAPE '!', 'abab' LIKE '%ab', 'a' NOT LIKE '%b%' => true,true,true,true
    CASE age WHEN 31 THEN 'a' END, CASE WHEN NULL THEN 1 ELSE 2 END, COALESCE( MISSING , 3 ), NULLIF( 1 , 1 ) => a,2,3,
    CAST( '-2.9' AS INT ), CAST( 2.345 AS DECIMAL( 4 , 2 ) ), CAST( 'TRUE' AS BOOL ), CAST( age AS FLOAT ) / 2 => -2,2.35,true,15.5
    CAST( '-0.12345678901234568' AS FLOAT ), 9223372036854775808 + 1 => -0.12345678901234568,9223372036854775809
    UPPER( name ) || 1 + 1, CHAR_LENGTH( name ), SUBSTRING( name FROM 3 ), SUBSTRING( name , 0 , 2 ), 'it''s\' => ZOË2,3,ë,Z,it's\
    TRIM( ' a ' ), TRIM( LEADING FROM ' a ' ), TRIM( BOTH '12' FROM '21a1' ), TRIM( TRAILING 'a' FROM 'aba' ) => a,a ,a,ab
    DATE_ADD( month , 1 , `2024-01-31T` ), DATE_ADD( hour , -1 , `2017T` ), UTCNOW() => 2024-02-29T,2016-12-31T23:00Z,1970-01-01T00:00:01.500Z
    DATE_DIFF( month , `2011T` , `2010-05T` ), DATE_DIFF( day , `2010-01-01T23:00Z` , '2010-01-02 01:00' ) => -8,0
    EXTRACT( TIMEZONE_HOUR FROM TO_TIMESTAMP( '2017-01-02T03:04:05-07:08' ) ), `2020-01-01T01:00+01:00` = '2020-01-01' => -7,true
    TO_STRING( `1969-07-20T20:18:01.25+08:00` , 'MMMM MMM MMMMM d yy ''at'' h:mm a SS x XXX' ) => July Jul J 20 69 at 8:18 PM 25 +08 +08:00
    COUNT(*), COUNT( _9 ), SUM( age ) + 1, AVG( age ) / 2, MIN( none ), MAX( `2001T` ) => 1,0,32,15.5,,2001T"#;

fn select(items: &str) -> Result<String, Error> {
    run(&csv(&format!("SELECT {items} FROM s3object s;"), Header::Use), TABLE)
}

#[test]
fn expressions_have_their_values() {
    for (items, values) in VALUES.lines().map(|line| line.split_once(" => ").unwrap()) {
        assert_eq!(select(items), Ok(format!("{values}\n")), "{items}");
    }
}

#[test]
fn what_is_lacking_or_wrong_is_named() {
    for clause in ["GROUP BY", "ORDER BY", "LEFT JOIN", "JOIN", "HAVING", "UNION", "OFFSET"] {
        assert_fails(run(&json(&format!("{ALL} {clause} a")), ""), clause);
    }
    for (items, words) in [
        ("COUNT(DISTINCT age)", "DISTINCT"),
        ("(SELECT 1)", "subquery"),
        ("SUM(age) OVER ()", "OVER"),
        ("round(age)", "ROUND"),
        ("name, COUNT(*)", "GROUP BY"),
        ("SUM(SUM(age))", "another aggregate"),
        ("t.age", "InvalidTableAlias"),
        ("\"AGE\"", "MissingHeaders"),
        ("name > 1", "CastFailed In row 2: The value \"Zoë\""),
        ("9223372036854775807 + 1", "IntegerOverflow"),
        ("age / 0", "zero"),
        ("CAST(100 AS DECIMAL(4, 2))", "range"),
    ] {
        assert_fails(select(items), words);
    }
}

#[test]
fn no_sql_exhausts_stack_memory_or_time() {
    for part in ["(", "NOT ", "- ", "1 + ", "LOWER(", "CASE ", "a.", "1 IN (", "1 LIKE 1 || 1 + 1 * TRIM("] {
        assert_fails(select(&format!("{}a", part.repeat(5000))), "levels deep");
    }
    assert_eq!(select(&format!("{}'A'{}", "LOWER(".repeat(99), ")".repeat(99))).unwrap(), "a\n");
    assert_eq!(select(&format!("{}TRUE", "age = 1 OR ".repeat(2000))).unwrap(), "true\n");
    assert_fails(select(&" ".repeat(256 << 10)), "ExpressionTooLong");
    let of_long_row = |items: &str| run(&csv(&format!("SELECT {items} FROM S3Object"), Header::None), "a".repeat(600_000));
    assert_fails(of_long_row("_1, _1"), "OverMaxRecordSize");
    assert_fails(of_long_row("_1 || _1 = ''"), "OverMaxRecordSize");
    assert_fails(of_long_row("TRIM(_1 FROM _1)"), "QueryLimitExceeded");
    assert_fails(of_long_row(&format!("_1{}", " || ''".repeat(50))), "QueryLimitExceeded");
    assert_fails(of_long_row(&format!("{}_1 LIKE '%{}b'", "_1 = '' OR ".repeat(105), "a".repeat(1000))), "QueryLimitExceeded");
}

#[test]
fn paths_lead_into_json() {
    let object = r#"{"Rules": [{"id": "1"}, {"n": 1.50e3, "_u": [ 7 ]}]} {"other": {"\u00e9": null}}"#;
    for (sql, result) in [
        ("id FROM S3Object[*].Rules[*].id", r#"{"id":"1"} {} {}"#),
        ("r.n, r.n + 1, r._u FROM S3Object[*].rules[1] r WHERE r IS NOT MISSING", r#"{"n":1.50e3,"_2":1501,"_u":[7]}"#),
        ("_1.Rules[1].n AS x, other.é FROM S3Object[*]", r#"{"x":1.50e3} {"é":null}"#),
        ("s.Rules[1]._u[0] FROM S3Object s LIMIT 1", r#"{"_1":7}"#),
        ("s.* FROM S3Object[*].other.* s", r#"{} {"_1":null}"#),
    ] {
        assert_eq!(run(&json(&format!("SELECT {sql}")), object).unwrap().trim().replace('\n', " "), result);
    }
    assert_fails(run(&json("SELECT a FROM S3Object"), r#"{"a":1,"A":2}"#), "AmbiguousFieldName");
}

/// The ids of the records of `lines` for which `condition` holds.
fn ids(lines: &str, condition: &str) -> String {
    let request = Request { output: csv(ALL, Header::None).output, ..json(&format!("SELECT s.id FROM S3Object s WHERE {condition}")) };
    run(&request, lines).unwrap().replace('\n', "")
}

#[test]
fn json_keeps_its_types_and_no_record_fails_a_comparison() {
    let values = ["1234", r#""01234""#, r#""1234""#, "true", r#""true""#, r#"{"a":1}"#, "[1234]", "null", r#""2020-01-01""#, "1e999"];
    let lines = values.iter().enumerate().map(|(id, value)| format!("{{\"id\":{id},\"v\":{value}}}\n")).collect::<String>() + "[{}]\n";
    for (condition, expected) in [
        ("s.v = '01234'", "1"),
        ("s.v = 1234.0", "0"),
        ("s.v <> 1234", "12345689"),
        ("s.v > 5", "0"),
        ("NOT s.v > 5", ""),
        ("s.v BETWEEN '0' AND '2'", "12"),
        ("s.v = TRUE", "3"),
        ("s.v", "3"),
        ("NOT s.v OR s.id = 0", "0"),
        ("s.v IS TRUE", "3"),
        ("CASE WHEN s.v THEN TRUE END", "3"),
        ("s.v LIKE '%1234%'", "12"),
        ("CAST(s.v AS STRING) LIKE '%1234%'", "0126"),
        ("s.v IN (1234, 'true')", "04"),
        ("s.v NOT IN ('1234', s.id)", "01345689"),
        ("s.v < `2021T`", "8"),
        ("s.v = s.v", "012348"),
        ("CASE s.v WHEN '1234' THEN TRUE END", "2"),
        ("s.id = 0 AND NULLIF(1, '1') = 1", "0"),
    ] {
        assert_eq!(ids(&lines, condition), expected, "{condition}");
    }
}

#[test]
fn arrays_are_searched_indexed_and_counted() {
    let lines = r#"{"id":1,"tags":["red",7],"labels":[{"uuid":"u1"},{},{"uuid":"u\u0032"}]}
        {"id":2,"tags":["7"],"labels":[]} {"id":3,"tags":"red","labels":{"a":{"uuid":"u2"}}} {"id":4}"#;
    for (condition, expected) in [
        ("'red' IN s.tags", "1"),
        ("'red' NOT IN tags", "2"),
        ("7 IN s.tags[*]", "1"),
        ("'u2' IN s.labels[*].uuid", "1"),
        ("'u2' NOT IN s.labels[*].uuid", "23"),
        ("'u2' IN s.labels.*.uuid", "3"),
        ("s.tags[1] = 7 OR s.tags[0] = '7'", "12"),
    ] {
        assert_eq!(ids(lines, condition), expected, "{condition}");
    }
    assert_fails(select("'a' IN name"), "a list in parentheses");
    for (document, sql, result) in [
        (r#"[{"name":"Ann"},{"name":"Bo"}]"#, "d[1].name FROM S3Object[*] d", r#"{"name":"Bo"}"#),
        (r#"[{"name":"Ann"},{"name":"Bo"}]"#, "d.name FROM S3Object d", r#"{"name":"Ann"} {"name":"Bo"}"#),
        (r#"[1,"a"] [2,"b"]"#, "d[1] AS v FROM S3Object d", r#"{"v":"a"} {"v":"b"}"#),
        (r#"[1,"a"] [2,"b"]"#, "COUNT(*) FROM S3Object d WHERE 'b' IN d", r#"{"_1":1}"#),
        (r#"{"r":[]} {"r":[1,null]} {}"#, "COUNT(*) FROM S3Object[*].r[*]", r#"{"_1":2}"#),
        ("[]", "COUNT(*) FROM S3Object[*][*]", r#"{"_1":0}"#),
    ] {
        let request = Request { input: InputFormat::JsonDocument, ..json(&format!("SELECT {sql}")) };
        assert_eq!(run(&request, document).unwrap().trim().replace('\n', " "), result, "{sql}");
    }
}

/// A slice ends after a fixed amount of work, so their number measures it without a clock.
#[test]
fn the_work_grows_with_the_bytes_and_not_with_fields_or_listed_values() {
    let slices = |request: Request, object: String| {
        let mut scan = Scan::new(request).unwrap();
        scan.feed(object.as_bytes());
        scan.finish();
        (1..).find(|_| scan.run().map(|state| (state, scan.take_output())).unwrap().0 == State::Done).unwrap()
    };
    let joined = |one: &dyn Fn(usize) -> String| (0..5000).map(one).collect::<Vec<_>>().join(",");
    let record = format!("{{\"o\":{{{}}},\"a\":[{}]}}\n", joined(&|n| format!("\"c{n}\":1")), joined(&|n| n.to_string()));
    for sums in [joined(&|n| format!("SUM(o.c{n})")), joined(&|n| format!("SUM(a[{n}])"))] {
        assert!(slices(json(&format!("SELECT {sums} FROM S3Object")), record.repeat(20)) <= 3);
    }
    for list in [joined(&|n| format!("'x{n}'")), joined(&|n| format!("-{n}"))] {
        assert_eq!(slices(csv(&format!("SELECT COUNT(*) FROM S3Object WHERE _1 IN ({list})"), Header::None), "12345\n".repeat(20_000)), 1);
    }
}
