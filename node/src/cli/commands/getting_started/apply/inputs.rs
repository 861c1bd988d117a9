//! The files and variables that a declaration names.
//!
//! Always holds: a served command reads no variable of its node.

use crate::cli::Failure;
use crate::cli::endpoint::served;
use crate::cli::files;
use crate::cli::flags::variables;
use std::collections::BTreeMap;
use std::path::Path;

/// Reads what the declaration at `path` names, each once: it may be a pipe.
pub(super) struct Inputs<'a> {
    pub path: &'a Path,
    pub read: BTreeMap<String, Vec<u8>>,
}

impl Inputs<'_> {
    /// The text of a file that the declaration names.
    pub(super) fn document(&mut self, file: &Path) -> Result<String, Failure> {
        self.text(&files::beside(self.path, file))
    }

    /// The secret that the keys `STEM_file` and `STEM_variable` name; `None` if neither is given.
    pub(super) fn secret_text(&mut self, stem: &str, file: Option<&Path>, variable: Option<&str>) -> Result<Option<String>, Failure> {
        let secret = match (file, variable) {
            (Some(file), None) => self.secret(file)?,
            (None, Some(name)) => self.variable(stem, name)?,
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err(format!("give either `{stem}_file` or `{stem}_variable`").into()),
        };
        Ok(Some(secret.trim_matches(runtime::text::is_blank).to_owned()))
    }

    fn secret(&mut self, file: &Path) -> Result<String, Failure> {
        let path = files::beside(self.path, file);
        if !path.starts_with(files::MOUNTED_SECRETS) {
            files::check_private(&path)?;
        }
        let decoded = runtime::text::decode(&self.bytes(&path)?);
        // A node reads its declaration at each start. It must go on starting, and with the secret that it had before an upgrade.
        if decoded.is_lossy {
            tracing::warn!("{} is not UTF-8 text, so its invalid bytes are read as U+FFFD", path.display());
        }
        Ok(decoded.text)
    }

    fn variable(&mut self, stem: &str, name: &str) -> Result<String, Failure> {
        let sent_as = format!("${name}");
        if served::current().is_none() {
            // The name is not repeated: it may be the secret itself.
            let value = variables::get(name).ok_or_else(|| format!("the variable that `{stem}_variable` names is not set"))?;
            self.read.insert(sent_as.clone(), value.into_bytes());
        }
        Ok(String::from_utf8_lossy(&self.bytes(Path::new(&sent_as))?).into_owned())
    }

    pub(super) fn text(&mut self, path: &Path) -> Result<String, Failure> {
        Ok(files::decode_text(path, &self.bytes(path)?)?)
    }

    fn bytes(&mut self, path: &Path) -> Result<Vec<u8>, Failure> {
        let name = path.to_string_lossy().into_owned();
        let content = self.read.remove(&name).map_or_else(|| files::read_bytes(path), Ok)?;
        self.read.insert(name, content.clone());
        Ok(content)
    }
}

/// Fails with `rule` unless it holds.
pub(super) fn require(holds: bool, rule: &str) -> Result<(), Failure> {
    holds.ok_or_else(|| rule.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_byte_in_a_secret_is_read_as_the_replacement_character() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"hunter#\xfc2\n").unwrap();
        let mut inputs = Inputs { path: Path::new("store.toml"), read: BTreeMap::new() };
        let secret = inputs.secret_text("secret", Some(file.path()), None).map_err(|error| error.to_string());
        assert_eq!(secret, Ok(Some("hunter#\u{fffd}2".to_owned())));
    }
}
