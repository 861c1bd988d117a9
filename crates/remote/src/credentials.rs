//! A key pair for another store, and the files that tools keep one in.
//!
//! Always holds: no error and no `Debug` shows a secret.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

const KEY_BYTES_MAX: usize = 256;
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// The encoding is part of a stored remote.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
    /// Temporary credentials have one.
    pub session_token: Option<String>,
}

impl Credentials {
    /// Reads JSON, or lines of `NAME = VALUE`: Keepstone's, AWS's and rclone's files, and environment files of AWS and MinIO.
    /// Fails unless the text holds exactly one key pair.
    pub fn parse(text: &str) -> Result<Credentials, String> {
        let mut fields = Vec::new();
        match serde_json::from_str(text) {
            Ok(json) => collect_strings(json, &mut fields),
            Err(_) => fields.extend(text.lines().filter_map(assignment)),
        }
        let find = |names: &[&str]| {
            let is_meant = |name: &str| {
                let name = name.to_ascii_lowercase().replace(['_', '-'], "");
                names.contains(&name.trim_start_matches("aws").trim_start_matches("minio"))
            };
            let mut values = fields.iter().filter(|(name, value)| is_meant(name) && !value.is_empty()).map(|(_, value)| value);
            let first = values.next();
            match values.all(|other| Some(other) == first) {
                true => Ok(first.cloned()),
                false => Err("it holds several key pairs: copy the one to use into a file of its own"),
            }
        };
        let missing = "it needs the lines `access_key = \"...\"` and `secret_key = \"...\"`, or AWS's names for them";
        let credentials = Credentials {
            access_key: find(&["accesskey", "accesskeyid", "rootuser"])?.ok_or(missing)?,
            secret_key: find(&["secretkey", "secretaccesskey", "rootpassword"])?.ok_or(missing)?,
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
fn collect_strings(json: Value, fields: &mut Vec<(String, String)>) {
    let Value::Object(members) = json else { return };
    for (name, value) in members {
        match value {
            Value::String(value) => fields.push((name, value)),
            other => collect_strings(other, fields),
        }
    }
}

fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
    let value = value.trim();
    let value = match value.chars().next()? {
        '"' => serde_json::Deserializer::from_str(value).into_iter().next()?.ok()?,
        '\'' => value[1..].split_once('\'')?.0.to_owned(),
        _ => value.split(" #").next()?.trim_end().to_owned(),
    };
    Some((name.trim().to_owned(), value))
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
    }
}
