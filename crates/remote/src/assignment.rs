//! The `NAME = VALUE` lines of files with keys: TOML, INI, environment files and shell scripts.
//!
//! Always holds: a value is what the file's own reader would make of it, or an error. No error quotes the line.

/// A value, or why it is not certain.
type Value = Result<String, &'static str>;

const UNCLOSED: &str = "a quote is not closed: close it on the same line";
const EXPANDED: &str = "a shell would expand a `$` or a backquote in the value: write the value itself, in single quotes";
const UNCLEAR: &str = "programs differ on where the value ends, or on a backslash in it: put it in single quotes, with nothing after them";

/// The names and values in `line`. `export A=1 B=2` has two; a comment has none.
///
/// The shell's rules apply after `export`, and to a quoted value after `UPPER_CASE=`. Other quoted values follow TOML's rules.
pub fn assignments(line: &str) -> Vec<(&str, Result<String, &'static str>)> {
    let line = line.trim();
    let exported = line.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace)).map(str::trim_start);
    let line = exported.unwrap_or(line);
    let Some((name, value)) = line.split_once(['=', ':']).filter(|_| !line.starts_with(['#', ';'])) else { return Vec::new() };
    let is_tight = is_variable(name) && line[name.len()..].starts_with('=') && !value.starts_with(char::is_whitespace);
    let is_environment = is_tight && !name.contains(char::is_lowercase);
    if (is_tight && exported.is_some()) || (is_environment && value.starts_with(['"', '\''])) {
        return of_shell(line, exported.is_some());
    }
    vec![(name.trim(), of_setting(value.trim(), is_environment))]
}

fn is_variable(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn of_setting(text: &str, is_environment: bool) -> Value {
    let ends = |rest: &str| rest.trim().is_empty() || rest.trim_start().starts_with(['#', ';']);
    let literal = |quote: &str| text[quote.len()..].split_once(quote).map(|(value, rest)| (value.to_owned(), rest)).ok_or(UNCLOSED);
    let (value, rest) = if text.starts_with("'''") || (text.starts_with("\"\"\"") && !text.contains('\\')) {
        literal(&text[..3])?
    } else if text.starts_with('\'') {
        literal("'")?
    } else if text.starts_with('"') {
        // TOML has the escapes of JSON.
        let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
        let value = strings.next().ok_or(UNCLOSED)?.map_err(|error| if error.is_eof() { UNCLOSED } else { UNCLEAR })?;
        (value, &text[strings.byte_offset()..])
    } else {
        return match text.split(" #").next().unwrap_or(text).trim_end() {
            value if value.ends_with(['"', '\'']) => Err(UNCLEAR),
            value if is_environment && is_reference(value) => Err(EXPANDED),
            value if is_environment && (value.contains(['\\', '"', '\'']) || value.ends_with(';')) => Err(UNCLEAR),
            value => Ok(value.to_owned()),
        };
    };
    if ends(rest) { Ok(value) } else { Err(UNCLEAR) }
}

/// systemd and Docker take a `$` in an environment file for text. These forms are hardly meant so.
fn is_reference(value: &str) -> bool {
    value.starts_with(['$', '`']) || value.contains("${") || value.contains("$(")
}

fn of_shell(mut line: &str, is_script: bool) -> Vec<(&str, Value)> {
    let mut all: Vec<(&str, Value)> = Vec::new();
    while let Some((name, text)) = line.split_once('=').filter(|(name, _)| is_variable(name)) {
        let (value, rest) = match shell_word(text, is_script) {
            Ok((value, rest)) => (Ok(value), rest),
            Err(why) => (Err(why), ""),
        };
        all.push((name, value));
        line = rest.trim_start().trim_start_matches([';', '&']).trim_start();
        line = line.trim_prefix("export ").trim_start();
    }
    if let Some((_, value)) = all.last_mut().filter(|_| !line.is_empty() && !line.starts_with('#') && line != "\\") {
        *value = Err(UNCLEAR);
    }
    all
}

/// The first word of `text` as a POSIX shell reads it, and what follows.
fn shell_word(text: &str, is_script: bool) -> Result<(String, &str), &'static str> {
    let (mut word, mut quote, mut characters) = (String::new(), None, text.char_indices());
    while let Some((index, character)) = characters.next() {
        match (quote, character) {
            (Some(open), _) if open == character => quote = None,
            (Some('\''), _) => word.push(character),
            (None, '"' | '\'') => quote = Some(character),
            (_, '\\') => match characters.next().ok_or(UNCLEAR)?.1 {
                escaped if quote.is_none() || "$`\"\\".contains(escaped) => word.push(escaped),
                other => word.extend(['\\', other]),
            },
            (_, '$' | '`') if is_script || word.is_empty() || text[index + 1..].starts_with(['{', '(']) => return Err(EXPANDED),
            (None, ' ' | '\t' | ';') => return Ok((word, &text[index..])),
            (None, '&' | '|' | '<' | '>' | '(' | ')') => return Err(UNCLEAR),
            _ => word.push(character),
        }
    }
    if quote.is_some() { Err(UNCLOSED) } else { Ok((word, "")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(line: &str) -> Result<Vec<String>, &'static str> {
        assignments(line).into_iter().map(|(_, value)| value).collect()
    }

    #[test]
    fn a_value_is_what_the_reader_of_its_file_makes_of_it() {
        for (line, value) in [
            (r#"export A="a\$b""#, "a$b"),
            (r#"export A="a\b""#, r"a\b"),
            (r#"export A="ab"; # c"#, "ab"),
            (r"export A='a'\''b'", "a'b"),
            (r"export A=a\$b#c", "a$b#c"),
            (r#"A="a\\b\n""#, r"a\b\n"),
            (r#"A="a$b""#, "a$b"),
            ("A=a$b c", "a$b c"),
            (r#"a = "a\u0041\\$" # c"#, r"aA\$"),
            (r"a = 'a\b'", r"a\b"),
            (r#"a = """a"b""""#, "a\"b"),
            (r"a = $a\b;", r"$a\b;"),
            ("a: b=", "b="),
        ] {
            assert_eq!(values(line), Ok(vec![value.to_owned()]), "{line}");
        }
        assert_eq!(values("export A='a b' B=c; export C=d").unwrap(), ["a b", "c", "d"]);
    }

    #[test]
    fn a_value_that_is_not_certain_is_an_error() {
        for (why, lines) in [
            (UNCLOSED, &["export A=\"ab", "A='ab", "a = \"ab", "a = 'ab"][..]),
            (EXPANDED, &["export A=\"a$b\"", "export A=`b`", "A=$B", "A=\"a${B}\""]),
            (UNCLEAR, &[r#"a = "a\$b""#, r#"a = "a"b"#, "a = ab\"", "A=ab;", r"A=a\b", "export A=a b", "export A=a;b", "export A=a&b"]),
        ] {
            lines.iter().for_each(|line| assert_eq!(values(line), Err(why), "{line}"));
        }
    }

    quickcheck::quickcheck! {
        fn quoted_text_comes_back_and_no_line_panics(text: String, picks: Vec<u8>) -> bool {
            let tokens: Vec<&str> = "export |A|a|=|:| |\"|'|\\|$|;|#|é".split('|').collect();
            let _ = assignments(&picks.iter().map(|pick| tokens[usize::from(*pick) % tokens.len()]).collect::<String>());
            values(&format!("export A='{}'", text.replace('\'', r"'\''"))) == Ok(vec![text])
        }
    }
}
