//! The `MINIO_` variables of the process, and of the file that `MINIO_CONFIG_ENV_FILE` names.
//!
//! Always holds: each one is used, or named as ignored, or stops the start. No message quotes a key, or an ignored value.

use crate::cli::commands::getting_started::apply::{DeclaredBucket, PublicRight};
use crate::cli::commands::getting_started::up::HiddenSecret;
use crate::cli::files;
use crate::cli::flags::variables;
use crate::cli::startup::minio_variables::{self, MASTER_KEY, MASTER_KEY_FILE, find_file};
use node_local::config::Credentials;
use runtime::text::is_blank;
use std::collections::BTreeMap;
use std::path::Path;

/// The names of access key and secret key. The first pair that is set counts.
const KEYS: [[&str; 2]; 2] = [["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"], ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"]];
/// The mounted secrets from which MinIO's image takes the keys without being told.
const KEY_SECRETS: [&str; 2] = ["access_key", "secret_key"];
/// The variables of an audit webhook that cannot be ignored. The others tune MinIO's queue, or belong to a webhook that is off.
const AUDIT_TRANSPORT: [&str; 2] = ["AUDIT_WEBHOOK_CLIENT_", "AUDIT_WEBHOOK_PROXY"];
/// How the names of variables begin that ask for protection, and what Keepstone has for that.
const PROTECTIONS: [(&[&str], &str); 6] = [
    (
        &["KMS_", "SSE_"],
        "asks for encryption. Declare `encryption = true` for each bucket, with --apply. For Vault, see `keepstone encryption-key`",
    ),
    (&["POLICY_PLUGIN_", "POLICY_OPA_", "IAM_OPA_"], "has another service authorise requests. Use `keepstone policy`"),
    (&AUDIT_TRANSPORT, "asks for a client certificate or a proxy, which audit webhooks lack. Use MINIO_AUDIT_WEBHOOK_AUTH_TOKEN"),
    (&["AUDIT_"], "sends an audit trail by other means than a webhook. Use MINIO_AUDIT_WEBHOOK_ENABLE and MINIO_AUDIT_WEBHOOK_ENDPOINT"),
    (&["WORM"], "forbids changes of objects. Use Object Lock"),
    (&["CONFIG"], "names a file that may hold keys or ask for encryption. Set its variables directly"),
];

/// The variables that have not been used yet.
pub(super) struct Environment(BTreeMap<String, String>);

impl Environment {
    /// As at MinIO, the file wins over the process. Fails if it cannot be read.
    pub(super) fn of_process() -> Result<Environment, String> {
        Ok(Environment(minio_variables::all()?.clone()))
    }

    /// Counts MinIO's master key as used. Fails if it is invalid.
    pub(super) fn take_master_key(&mut self) -> Result<(), String> {
        self.0.retain(|name, _| name != MASTER_KEY && name != MASTER_KEY_FILE);
        minio_variables::master_key().map(drop)
    }

    /// The names that begin with `prefix`.
    pub(super) fn names_with_prefix(&self, prefix: &str) -> Vec<String> {
        self.0.keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    /// The value of the first of `names` that is set.
    pub(super) fn take<T>(&mut self, names: &[&str], parse: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
        let found = names.iter().find_map(|name| self.0.remove_entry(*name));
        // Invalid bytes were replaced when the variables were read. A refusal would stop a node that ran before its upgrade.
        if let Some((name, _)) = found.as_ref().filter(|(_, value)| value.contains(char::REPLACEMENT_CHARACTER)) {
            tracing::warn!("{name} contains U+FFFD, which usually stands for a byte that is not UTF-8");
        }
        found.map(|(name, value)| parse(&value).map_err(|why| format!("{name}: {why}"))).transpose()
    }

    /// Gives `flag` that value, unless it has one.
    pub(super) fn fill<T>(
        &mut self,
        flag: &mut Option<T>,
        names: &[&str],
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<(), String> {
        if flag.is_none() {
            *flag = self.take(names, parse)?;
        }
        Ok(())
    }

    /// The root's keys, and what to print in place of the secret key.
    pub(super) fn take_keys(&mut self) -> Result<Option<(Credentials, Option<HiddenSecret>)>, String> {
        for [user, password] in KEYS {
            // Before `take_key` removes the variable. There too, the file wins.
            let file = self.0.get(&format!("{password}_FILE")).and_then(|file| find_file(file));
            let hidden = file.map_or_else(|| HiddenSecret::in_variable(password), |file| HiddenSecret::in_file(file.display()));
            let credentials = match (self.take_key(user)?, self.take_key(password)?) {
                (Some(access_key), Some(secret_key)) => Credentials { access_key, secret_key },
                (None, None) => continue,
                _ => return Err(format!("{user} and {password}: set both, or neither")),
            };
            return match credentials.fault() {
                Some((_, rule)) => Err(format!("{user} and {password}: {rule}")),
                None => Ok(Some((credentials, Some(hidden)))),
            };
        }
        let [access, secret] = KEY_SECRETS.map(|name| Path::new(files::MOUNTED_SECRETS).join(name));
        if !files::exists(&access) || !files::exists(&secret) {
            return Ok(None);
        }
        let read = |path: &Path| files::read_line(path).map_err(|error| error.to_string());
        let credentials = Credentials { access_key: read(&access)?, secret_key: read(&secret)? };
        match credentials.fault() {
            Some((name, rule)) => Err(format!("{}/{name}: {rule}", files::MOUNTED_SECRETS)),
            None => Ok(Some((credentials, Some(HiddenSecret::in_file(secret.display()))))),
        }
    }

    fn take_key(&mut self, name: &str) -> Result<Option<String>, String> {
        let file = format!("{name}_FILE");
        let Some(text) = minio_variables::read_named_file(&self.0, &file)? else { return Ok(self.0.remove(name)) };
        self.0.remove(&file);
        Ok(Some(text.trim_matches(is_blank).to_owned()))
    }

    /// The list of Bitnami's image: `NAME[:POLICY]`, with the policies of `mc anonymous`.
    pub(super) fn take_buckets(&mut self) -> Result<Vec<DeclaredBucket>, String> {
        use PublicRight::{List, Read, Write};
        let bucket = |item: &str| match item.split_once(':').unwrap_or((item, "none")) {
            (name, "none" | "private") => DeclaredBucket::if_missing(name, &[]),
            (name, "download") => DeclaredBucket::if_missing(name, &[Read, List]),
            (name, "upload") => DeclaredBucket::if_missing(name, &[Write]),
            (name, "public") => DeclaredBucket::if_missing(name, &[Read, List, Write]),
            _ => Err(format!("{item:?}: the policy must be none, download, upload or public")),
        };
        let list = |text: &str| text.split([',', ';', ' ', '\n']).filter(|item| !item.is_empty()).map(bucket).collect();
        Ok(self.take(&["MINIO_DEFAULT_BUCKETS"], list)?.unwrap_or_default())
    }

    /// Names the variables that are left. Fails if one asks for protection that the store would lack.
    pub(super) fn judge_rest(self, has_tls: bool) -> Result<(), String> {
        let unmet = self.0.iter().filter_map(|(name, value)| Some(format!("\n  {name} {}", unmet(name, value, has_tls)?)));
        let unmet: String = unmet.collect();
        if !unmet.is_empty() {
            return Err(format!("not started, because the store would lack protection that is asked for. To go on, remove:{unmet}"));
        }
        if !self.0.is_empty() {
            tracing::warn!("ignoring {}", Vec::from_iter(self.0.into_keys()).join(", "));
        }
        Ok(())
    }
}

/// The protection that a variable asks for in vain.
fn unmet(name: &str, value: &str, has_tls: bool) -> Option<&'static str> {
    let switch = variables::switch(value);
    match name.trim_start_matches("MINIO_") {
        "API_ROOT_ACCESS" => (switch != Some(true)).then_some("disables the root's keys. Leave them unset, and they are random"),
        "SCHEME" => (value.eq_ignore_ascii_case("https") && !has_tls).then_some("asks for TLS. Add --certs-dir or --tls"),
        "KMS_SECRET_KEY_FILE" | "CONFIG_ENV_FILE" if find_file(value).is_none() => None,
        _ if switch == Some(false) => None,
        name if name.starts_with("AUDIT_WEBHOOK_") && !AUDIT_TRANSPORT.iter().any(|start| name.starts_with(start)) => None,
        name => PROTECTIONS.iter().find(|(starts, _)| starts.iter().any(|start| name.starts_with(start))).map(|(_, what)| *what),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::startup::minio_variables::parse_file;

    #[test]
    fn the_secret_key_is_said_to_be_where_it_was_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file.as_file(), b"from-the-file\n").unwrap();
        let path = file.path().to_str().unwrap();
        for [user, password] in KEYS {
            let file_variable = format!("{password}_FILE");
            for (named, secret, place) in [(path, "from-the-file", path), ("not-mounted", "from-the-variable", password)] {
                let set = [(user, "admin"), (password, "from-the-variable"), (file_variable.as_str(), named)];
                let mut environment = Environment(set.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
                let (credentials, hidden) = environment.take_keys().unwrap().unwrap();
                assert_eq!(credentials.secret_key, secret);
                assert_eq!(hidden.unwrap().place, place);
            }
        }
    }

    #[test]
    fn an_invalid_byte_in_a_variable_is_read_as_the_replacement_character() {
        let decoded = runtime::text::decode(b"# f\xfcr\nMINIO_A=/f\xfcr\nMINIO_B=b\nMINIO_IGNORED=\xfc");
        let mut environment = Environment(parse_file(&decoded.text).unwrap());
        assert_eq!(environment.take(&["MINIO_A"], |value| Ok(value.to_owned())), Ok(Some("/f\u{fffd}r".to_owned())));
        assert_eq!(environment.take(&["MINIO_B"], |value| Ok(value.len())), Ok(Some(1)));
        assert_eq!(environment.judge_rest(false), Ok(()));
    }

    #[test]
    fn of_the_audit_variables_only_kafka_client_certificates_and_proxies_stop_the_start() {
        let stops = |name: &str| unmet(&format!("MINIO_AUDIT_{name}"), "value", false).is_some();
        assert_eq!(["KAFKA_BROKERS", "WEBHOOK_CLIENT_CERT", "WEBHOOK_CLIENT_KEY_a", "WEBHOOK_PROXY"].map(stops), [true; 4]);
        assert_eq!(["WEBHOOK_QUEUE_DIR", "WEBHOOK_QUEUE_SIZE_a", "WEBHOOK_ENDPOINT"].map(stops), [false; 3]);
    }

    #[test]
    fn a_file_of_variables_is_read_literally_and_never_quoted() {
        let found = parse_file("# keys\r\n\r\nexport MINIO_A=\"a b=$c\"\r\nMINIO_B='#d'\nMINIO_C=\"\nPATH=/bin").unwrap();
        assert_eq!(Vec::from_iter(found.into_values()), ["a b=$c", "#d", "\""]);
        assert_eq!(Vec::from_iter(parse_file("# keys\rMINIO_A=a\r\u{1a}MINIO_B=b").unwrap().into_values()), ["a", "b"]);
        assert_eq!(parse_file("\nhidden").unwrap_err(), "line 2 must have the form NAME=VALUE");
    }
}
