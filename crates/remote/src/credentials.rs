//! A key pair for another store, and the files that tools keep one in.
//!
//! Always holds: no error and no `Debug` shows a secret.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::assignment::assignments;

const KEY_BYTES_MAX: usize = 256;
const TOKEN_BYTES_MAX: usize = 8 << 10;
const ACCESS_NAMES: &[&str] = &["accesskey", "accesskeyid", "rootuser"];
const SECRET_NAMES: &[&str] = &["secretkey", "secretaccesskey", "rootpassword"];

/// A name, and its value or why that cannot be read.
type NamedValue = (String, Result<String, String>);

/// The encoding is part of a stored remote.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
    /// Temporary credentials have one.
    pub session_token: Option<String>,
}

impl Credentials {
    /// Reads JSON, the CSV that AWS offers for download, or lines of `NAME = VALUE`: Keepstone's, AWS's and rclone's files, and
    /// environment files of AWS and MinIO. Fails unless the text holds exactly one key pair.
    pub fn parse(text: &str) -> Result<Credentials, String> {
        let mut fields = Vec::new();
        match serde_json::from_str(text) {
            Ok(json) => collect_strings(json, &mut fields),
            Err(error) if text.trim_start().starts_with('{') => return Err(format!("line {} is not valid JSON", error.line())),
            Err(_) => {
                fields = [',', ';', '\t'].into_iter().find_map(|delimiter| of_table(text, delimiter)).unwrap_or_else(|| of_lines(text))
            }
        }
        let find = |names: &[&str]| -> Result<Option<String>, String> {
            let values = fields.iter().filter(|(name, _)| is_one_of(names, name)).map(|(_, value)| value.clone());
            let mut values = values.collect::<Result<Vec<String>, String>>()?.into_iter().filter(|value| !value.is_empty());
            let first = values.next();
            match values.all(|other| Some(other) == first) {
                true => Ok(first),
                false => Err("it holds several key pairs: copy the one to use into a file of its own".into()),
            }
        };
        let missing = "it needs the lines `access_key = \"...\"` and `secret_key = \"...\"`, or AWS's names for them";
        let credentials = Credentials {
            access_key: find(ACCESS_NAMES)?.ok_or(missing)?,
            secret_key: find(SECRET_NAMES)?.ok_or(missing)?,
            session_token: find(&["sessiontoken"])?,
        };
        credentials.check()?;
        Ok(credentials)
    }

    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let is_word = |text: &str, bytes_max| (1..=bytes_max).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_word(&self.access_key, KEY_BYTES_MAX) {
            return Err("the access key must be one word of at most 256 ASCII characters");
        }
        if !(1..=KEY_BYTES_MAX).contains(&self.secret_key.len()) {
            return Err("the secret key must have 1 to 256 bytes");
        }
        if !self.session_token.as_deref().is_none_or(|token| is_word(token, TOKEN_BYTES_MAX)) {
            return Err("the session token must be one word of at most 8,192 ASCII characters");
        }
        Ok(())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Credentials").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// The parser has bounded the depth.
fn collect_strings(json: Value, fields: &mut Vec<NamedValue>) {
    let Value::Object(members) = json else { return };
    for (name, value) in members {
        match value {
            Value::String(value) => fields.push((name, Ok(value))),
            other => collect_strings(other, fields),
        }
    }
}

fn is_one_of(names: &[&str], name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['_', '-', ' '], "");
    names.contains(&name.trim_start_matches("aws").trim_start_matches("minio"))
}

fn of_lines(text: &str) -> Vec<NamedValue> {
    let mut fields = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        for (name, value) in assignments(line) {
            fields.push((name.to_owned(), value.map_err(|why| format!("line {number}: {why}"))));
        }
    }
    fields
}

/// `None` unless a row is a header that names both keys.
fn of_table(text: &str, delimiter: char) -> Option<Vec<NamedValue>> {
    let mut rows = text.lines().map(|line| cells(line, delimiter)).zip(1..);
    let has = |row: &[String], names| row.iter().any(|cell| is_one_of(names, cell));
    let (header, _) = rows.find(|(row, _)| has(row, ACCESS_NAMES) && has(row, SECRET_NAMES))?;
    let mut fields = Vec::new();
    for (row, number) in rows.filter(|(row, _)| *row != header && !row[0].starts_with('#')) {
        let fits = row.iter().skip(header.len()).all(String::is_empty);
        let excess = || format!("line {number}: it has more cells than the header: quote values that contain the delimiter");
        fields.extend(header.iter().cloned().zip(row.into_iter().map(|cell| if fits { Ok(cell) } else { Err(excess()) })));
    }
    Some(fields)
}

fn cells(line: &str, delimiter: char) -> Vec<String> {
    let mut is_quoted = false;
    let cells = line.split(|character| {
        is_quoted ^= character == '"';
        character == delimiter && !is_quoted
    });
    let unquoted = |cell: &str| Some(cell.strip_circumfix('"', '"')?.replace("\"\"", "\""));
    cells.map(str::trim).map(|cell| unquoted(cell).unwrap_or_else(|| cell.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_common_tools_are_read() {
        for text in [
            "# access_key = \"old\"\naccess_key = \"AK\"\nsecret_key = \"s/+=#\" # new\n",
            "[default]\r\naws_access_key_id=AK\r\naws_secret_access_key = s/+=#\r\nregion = x\r\n",
            "export AWS_ACCESS_KEY_ID='AK'\nexport AWS_SECRET_ACCESS_KEY='s/+=#'\nAWS_SESSION_TOKEN=",
            "export AWS_ACCESS_KEY_ID='AK' AWS_SECRET_ACCESS_KEY='s/+=#'\nexport PATH=$PATH",
            "Access key ID,Secret access key\r\nAK,s/+=#\r\n",
            "User name,Password,Access key ID,Secret access key,Console login link\nann,\"a,\"\"b\",AK,\"s/+=#\",https://a.test\n,,,,",
            "MINIO_ROOT_USER=AK\nMINIO_ROOT_PASSWORD=s/+=#",
            r#"{"AccessKey": {"AccessKeyId": "AK", "SecretAccessKey": "s/+=#"}}"#,
        ] {
            let expected = Credentials { access_key: "AK".into(), secret_key: "s/+=#".into(), session_token: None };
            assert!(!format!("{expected:?}").contains("s/+"));
            assert_eq!(Credentials::parse(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn no_key_pair_is_guessed_and_no_error_quotes_the_file() {
        for text in ["", "hush", "secret_key=hush", "access_key=a hush\nsecret_key=s", "access_key=a\nsecret_key=hush\n[b]\naccess_key=b"] {
            assert!(!Credentials::parse(text).unwrap_err().contains("hush"));
        }
        for (text, cause) in [
            ("{\"accessKey\": \"a\",\n\"secretKey\": \"hush\",}", "line 2 is not valid JSON"),
            ("access_key = \"a\"\nsecret_key = \"hush", "line 2: a quote is not closed"),
            ("Access key ID,Secret access key\na,hush,2", "line 2: it has more cells"),
            ("Access key ID,Secret access key\na,hush\nb,hush", "several key pairs"),
        ] {
            let error = Credentials::parse(text).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hush"), "{error}");
        }
    }
}
