//! The `MINIO_` variables of the process.
//!
//! Always holds: each one is used, or named as ignored, or stops the start. No message quotes a key, or an ignored value.

use crate::cli::apply::{DeclaredBucket, PublicRight};
use crate::cli::{files, startup, variables};
use node::config::Credentials;
use protocol::Scheme;
use std::collections::BTreeMap;
use std::path::Path;

/// The names of access key and secret key. The first pair that is set counts.
const KEYS: [[&str; 2]; 2] = [["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"], ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"]];
/// How the names of variables begin that ask for protection, and what Keepstone has for that.
const PROTECTIONS: [(&[&str], &str); 5] = [
    (&["KMS_", "SSE_"], "asks for encryption. Keepstone needs no key server: declare `encryption = true` for each bucket, with --apply"),
    (&["POLICY_PLUGIN_", "POLICY_OPA_", "IAM_OPA_"], "has another service authorise requests. Use `keepstone policy`"),
    (&["AUDIT_"], "asks for an audit trail. Use the access logs of buckets, and the audit log on stderr"),
    (&["WORM"], "forbids changes of objects. Use Object Lock"),
    (&["CONFIG"], "names a file that may hold keys or ask for encryption. Set its variables directly"),
];

/// The variables that have not been used yet.
pub struct Environment(BTreeMap<String, String>);

impl Environment {
    pub fn of_process() -> Environment {
        Environment(variables::with_prefix("MINIO_"))
    }

    /// The value of the first of `names` that is set.
    pub fn take<T>(&mut self, names: &[&str], parse: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
        let found = names.iter().find_map(|name| self.0.remove_entry(*name));
        found.map(|(name, value)| parse(&value).map_err(|why| format!("{name}: {why}"))).transpose()
    }

    /// Gives `flag` that value, unless it has one.
    pub fn fill<T>(&mut self, flag: &mut Option<T>, names: &[&str], parse: impl Fn(&str) -> Result<T, String>) -> Result<(), String> {
        if flag.is_none() {
            *flag = self.take(names, parse)?;
        }
        Ok(())
    }

    /// The root's keys, and the text to print in place of the secret key.
    pub fn take_keys(&mut self) -> Result<Option<(Credentials, Option<String>)>, String> {
        for [user, password] in KEYS {
            let credentials = match (self.take_key(user)?, self.take_key(password)?) {
                (Some(access_key), Some(secret_key)) => Credentials { access_key, secret_key },
                (None, None) => continue,
                _ => return Err(format!("{user} and {password}: set both, or neither")),
            };
            return match credentials.fault() {
                Some((_, rule)) => Err(format!("{user} and {password}: {rule}")),
                None => Ok(Some((credentials, Some(format!("(in {password})"))))),
            };
        }
        Ok(None)
    }

    /// The file's mode is not checked: container engines mount secrets for all users of the container.
    fn take_key(&mut self, name: &str) -> Result<Option<String>, String> {
        let read = |file: &str| {
            let path = if files::exists(Path::new(file)) { file.into() } else { Path::new(files::MOUNTED_SECRETS).join(file) };
            let content = files::read_bytes(&path).map_err(|error| error.to_string())?;
            Ok(String::from_utf8_lossy(&content).trim_matches(runtime::text::is_blank).to_owned())
        };
        Ok(self.take(&[&format!("{name}_FILE")], read)?.or_else(|| self.0.remove(name)))
    }

    /// The list of Bitnami's image: `NAME[:POLICY]`, with the policies of `mc anonymous`.
    pub fn take_buckets(&mut self) -> Result<Vec<DeclaredBucket>, String> {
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

    /// Names the variables that are left. Fails if one asks for protection that a store on these `folders` would lack.
    pub fn judge_rest(self, folders: usize, has_tls: bool) -> Result<(), String> {
        let parity = match startup::default_scheme(folders) {
            Scheme::Replicas { n } => n - 1,
            Scheme::ReedSolomon { m, .. } => m,
        };
        let unmet = self.0.iter().filter_map(|(name, value)| Some(format!("\n  {name} {}", unmet(name, value, parity, has_tls)?)));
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
fn unmet(name: &str, value: &str, parity: u8, has_tls: bool) -> Option<&'static str> {
    let is_off = variables::switch(value) == Some(false);
    match name.trim_start_matches("MINIO_") {
        "API_ROOT_ACCESS" => is_off.then_some("disables the root's keys. Leave them unset, and they are random"),
        "SCHEME" => (value.eq_ignore_ascii_case("https") && !has_tls).then_some("asks for TLS. Add --certs-dir or --tls"),
        "STORAGE_CLASS_STANDARD" => {
            let asked = value.strip_prefix("EC:").and_then(|number| number.parse::<u8>().ok());
            asked.is_none_or(|asked| asked > parity).then_some("asks for more parity than the default. Use `keepstone class set`")
        }
        _ if is_off => None,
        name => PROTECTIONS.iter().find(|(starts, _)| starts.iter().any(|start| name.starts_with(start))).map(|(_, what)| *what),
    }
}
