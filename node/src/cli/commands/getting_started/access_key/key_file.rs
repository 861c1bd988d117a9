//! The file of `keepstone access-key import`: a table with a header, JSON, or lines of `name = value`.
//!
//! Always holds: no error quotes the file. An entry that states a restriction which cannot be kept is refused.

use csv_core::{ReadFieldResult, ReaderBuilder};
use node_operator::operator::{ExistingKeys, RequestedOwner};
use runtime::text::is_blank;
use serde_json::Value;
use std::collections::BTreeMap;

/// Fields that MinIO and AWS write beside a key pair, and that an import does not use. So are all other variables `MINIO_*`.
const UNUSED_FIELDS: &str = "parent parentuser groups claims description comment updatedat createdate \
    region defaultregion output endpointurl url api path";

/// One key pair as the file has it.
pub(super) struct KeyEntry {
    /// Such as `line 3`.
    pub place: String,
    /// No value is empty.
    fields: BTreeMap<KeyField, String>,
    /// It may be a misspelled `policy` or `status`.
    has_unknown_field: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyField {
    AccessKey,
    SecretKey,
    Account,
    User,
    Policy,
    Label,
    Status,
    Expiry,
    SessionPolicy,
    SessionToken,
}

/// All entries, at least one.
pub(super) fn parse(text: &str) -> Result<Vec<KeyEntry>, String> {
    let is_json = text.trim_start().trim_start_matches('[').trim_start().starts_with('{');
    let mut entries = match b",;\t|".iter().filter(|_| !is_json).find_map(|delimiter| of_table(text, *delimiter)) {
        Some(entries) => entries?,
        None if is_json => of_json(text)?,
        None => of_lines(text)?,
    };
    entries.retain(|entry| entry.fields.contains_key(&KeyField::AccessKey) || entry.fields.contains_key(&KeyField::SecretKey));
    if entries.is_empty() {
        return Err("it has no keys: write the header `access_key,secret_key`, and below it one pair on each line".to_owned());
    }
    Ok(entries)
}

impl KeyEntry {
    fn new<'a>(place: String, pairs: impl IntoIterator<Item = (&'a str, String)>) -> Result<KeyEntry, String> {
        let (mut fields, mut has_unknown_field) = (BTreeMap::new(), false);
        for (name, value) in pairs {
            let value = value.trim_matches(is_blank);
            has_unknown_field |= !value.is_empty() && KeyField::named(name).is_none() && !is_unused(name);
            if let Some(field) = KeyField::named(name).filter(|_| !value.is_empty())
                && fields.insert(field, value.to_owned()).is_some_and(|other| other != value)
            {
                return Err(format!("{place}: the entry has two values for one field: give each key pair a row or a [section] of its own"));
            }
        }
        Ok(KeyEntry { place, fields, has_unknown_field })
    }

    /// The values of the fields that an import uses.
    pub(super) fn values(&self) -> impl Iterator<Item = &String> {
        self.fields.values()
    }

    /// The identity, or why it cannot be imported. `default` applies where the entry says nothing.
    pub(super) fn keys(&self, default: &RequestedOwner) -> Result<ExistingKeys, &'static str> {
        let get = |field| self.fields.get(&field).cloned();
        let access_key = get(KeyField::AccessKey).ok_or("it has no access key")?;
        let secret_key = get(KeyField::SecretKey).ok_or("it has no secret key")?;
        keys::imported_keys::check(&access_key, &secret_key)?;
        if self.has_unknown_field {
            return Err("it has a field other than access_key, secret_key, account, user, policy, name and status: rename or remove it");
        }
        // MinIO writes these years for "never".
        let expires = get(KeyField::Expiry).is_some_and(|time| !time.starts_with("1970-") && !time.starts_with("0001-"));
        if expires || get(KeyField::SessionToken).is_some() {
            return Err("it expires, and an imported key would not: remove its expiry from the file, or leave the key behind");
        }
        if get(KeyField::SessionPolicy).is_some() {
            return Err("it has a session policy: store that with `keepstone policy put`, and name it as the entry's `policy` instead");
        }
        let enabled = match get(KeyField::Status).map(|status| status.to_ascii_lowercase()).as_deref() {
            None | Some("enabled" | "active" | "on" | "true") => true,
            Some("disabled" | "inactive" | "off" | "false") => false,
            Some(_) => return Err("its status must be `enabled` or `disabled`"),
        };
        let names = |text: String| text.split([' ', ',', ';', '"', '[', ']']).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let owner = RequestedOwner {
            account: get(KeyField::Account).or_else(|| default.account.clone()),
            root: default.root,
            user: get(KeyField::User).or_else(|| default.user.clone()),
            policies: get(KeyField::Policy).map(names).or_else(|| default.policies.clone()),
        };
        Ok(ExistingKeys { access_key, secret_key, label: get(KeyField::Label).unwrap_or_default(), enabled, owner })
    }
}

impl KeyField {
    fn named(name: &str) -> Option<KeyField> {
        Some(match normalized(name).as_str() {
            "accesskey" | "accesskeyid" | "miniorootuser" => KeyField::AccessKey,
            "secretkey" | "secretaccesskey" | "miniorootpassword" => KeyField::SecretKey,
            "account" => KeyField::Account,
            "user" | "username" => KeyField::User,
            "policy" | "policies" => KeyField::Policy,
            "name" | "label" => KeyField::Label,
            "status" | "enabled" => KeyField::Status,
            "expiration" => KeyField::Expiry,
            "sessionpolicy" => KeyField::SessionPolicy,
            "sessiontoken" => KeyField::SessionToken,
            _ => return None,
        })
    }
}

/// Case, blanks and punctuation do not count in the name of a field.
fn normalized(name: &str) -> String {
    let name = name.to_ascii_lowercase().replace(|character: char| !character.is_ascii_alphanumeric(), "");
    name.trim_start_matches("aws").to_owned()
}

fn is_unused(name: &str) -> bool {
    let name = normalized(name);
    name.starts_with("minio") || UNUSED_FIELDS.split(' ').any(|unused| unused == name)
}

/// `None` unless a row is a header that names both keys.
fn of_table(text: &str, delimiter: u8) -> Option<Result<Vec<KeyEntry>, String>> {
    let has = |cells: &[String], field| cells.iter().any(|cell| KeyField::named(cell) == Some(field));
    let mut rows = rows(text, delimiter).into_iter();
    let (_, header) = rows.find(|(_, cells)| has(cells, KeyField::AccessKey) && has(cells, KeyField::SecretKey))?;
    let entry = |(line, cells): (usize, Vec<String>)| {
        // A misspelled `policy` or `status` must not pass for none, nor the first half of a secret key for all of it.
        let is_known = |column: usize| header.get(column).is_some_and(|name| KeyField::named(name).is_some());
        if let Some(column) = (0..cells.len()).find(|column| !is_known(*column) && !cells[*column].trim().is_empty()) {
            return Err(format!(
                "line {line}: column {} is none of access_key, secret_key, account, user, policy, name and status: \
                 rename or remove it, and quote values that contain the delimiter",
                column + 1
            ));
        }
        let is_secret = |name: &str| KeyField::named(name) == Some(KeyField::SecretKey);
        if header.iter().zip(&cells).any(|(name, cell)| is_secret(name) && is_altered(cell.trim())) {
            return Err(format!(
                "line {line}: the secret key has a stray quote, or a spreadsheet made a number of it: correct it, \
                 or give the key pair as JSON if it is right"
            ));
        }
        KeyEntry::new(format!("line {line}"), header.iter().map(String::as_str).zip(cells))
    };
    Some(rows.filter(|(_, cells)| *cells != header && !cells[0].starts_with('#')).map(entry).collect())
}

/// Whether a cell looks like `'abc'` or `1.23457E+11`.
fn is_altered(cell: &str) -> bool {
    cell.starts_with(['"', '\'']) || cell.ends_with(['"', '\'']) || (cell.contains("E+") && cell.replace(',', ".").parse::<f64>().is_ok())
}

/// The rows of CSV, each with the line where it ends.
fn rows(text: &str, delimiter: u8) -> Vec<(usize, Vec<String>)> {
    let mut reader = ReaderBuilder::new().delimiter(delimiter).build();
    let (mut rest, mut cell, mut length) = (text.as_bytes(), vec![0; text.len() + 1], 0);
    let (mut rows, mut cells) = (Vec::new(), Vec::new());
    loop {
        let (result, read, written) = reader.read_field(rest, &mut cell[length..]);
        let line = reader.line() as usize - usize::from(rest[..read].ends_with(b"\n"));
        (rest, length) = (&rest[read..], length + written);
        match result {
            ReadFieldResult::InputEmpty => {}
            ReadFieldResult::Field { record_end } => {
                let value = String::from_utf8_lossy(&cell[..std::mem::take(&mut length)]);
                // After a space, the reader takes quotes for text.
                let quoted = value.trim().strip_circumfix('"', '"').filter(|_| value.starts_with(' '));
                cells.push(quoted.map_or_else(|| value.to_string(), |inner| inner.replace("\"\"", "\"")));
                rows.extend(record_end.then(|| (line, std::mem::take(&mut cells))));
            }
            ReadFieldResult::OutputFull | ReadFieldResult::End => return rows,
        }
    }
}

fn of_json(text: &str) -> Result<Vec<KeyEntry>, String> {
    let mut entries = Vec::new();
    for value in serde_json::Deserializer::from_str(text).into_iter() {
        collect(&value.map_err(|error| format!("line {} is not valid JSON", error.line()))?, None, &mut entries)?;
    }
    Ok(entries)
}

/// Finds the objects that have a secret key. One without an access key stands under it, as in MinIO's `users.json`.
fn collect(value: &Value, under: Option<&str>, entries: &mut Vec<KeyEntry>) -> Result<(), String> {
    match value {
        Value::Object(members) if members.keys().any(|name| KeyField::named(name) == Some(KeyField::SecretKey)) => {
            let is_key = |name: &str| matches!(KeyField::named(name), Some(KeyField::AccessKey | KeyField::SecretKey));
            // Other values do not print as they were written.
            if members.iter().any(|(name, value)| is_key(name) && !(value.is_string() || value.is_u64() || value.is_null())) {
                return Err(format!("entry {}: a key is no JSON string: put it in quotes", entries.len() + 1));
            }
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let pairs = members.iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.as_str(), text(value)));
            let mut entry = KeyEntry::new(format!("entry {}", entries.len() + 1), pairs)?;
            if let Some(name) = under {
                entry.fields.entry(KeyField::AccessKey).or_insert_with(|| name.to_owned());
            }
            entries.push(entry);
            Ok(())
        }
        Value::Object(members) => members.iter().try_for_each(|(name, inner)| collect(inner, Some(name), entries)),
        Value::Array(items) => items.iter().try_for_each(|inner| collect(inner, None, entries)),
        _ => Ok(()),
    }
}

/// TOML, INI or shell variables. Each section is one entry.
fn of_lines(text: &str) -> Result<Vec<KeyEntry>, String> {
    let lines: Vec<(&str, usize)> = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.starts_with(['#', ';'])).collect();
    let entry = |section: &[(&str, usize)]| {
        let mut pairs = Vec::new();
        for (line, number) in section.iter().filter(|(line, _)| !line.starts_with('[')) {
            for (name, value) in
                remote::assignments(line).into_iter().filter(|(name, _)| KeyField::named(name).is_some() || !is_unused(name))
            {
                pairs.push((name, value.map_err(|why| format!("line {number}: {why}"))?));
            }
        }
        KeyEntry::new(format!("line {}", section[0].1), pairs)
    };
    lines.chunk_by(|_, (next, _)| !next.starts_with('[')).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        let line = |keys: ExistingKeys| format!("{} {} {}", keys.access_key, keys.secret_key, keys.enabled);
        let keys = |entry: &KeyEntry| entry.keys(&RequestedOwner::default()).map(line).map_err(|why| format!("{}: {why}", entry.place));
        parse(text)?.iter().map(keys).collect()
    }

    #[test]
    fn every_form_gives_the_same_keys() {
        for text in [
            "Access key ID,Secret access key,Status\r\nann,\"hunter,2=\",\r\n\r\n007,12345678,Inactive",
            r#"{"ann": {"parent": "p", "accessKey": "ann", "secretKey": "hunter,2=", "groups": ["g"], "claims": {"parent": "p"},
                "status": "on", "name": "", "description": "d"}} {"007": {"secretKey": "12345678", "status": "disabled"}}"#,
            "Our keys\nsecret_key; access_key; status\nhunter,2=; \"ann\"; on\n;;\n12345678; 007; off\n",
            r#"{"ann": {"secretKey": "hunter,2=", "sessionPolicy": null, "expiration": "1970-01-01T00:00:00Z"}}
               [{"AccessKey": {"AccessKeyId": "007", "SecretAccessKey": 12345678, "Status": "Inactive"}}]"#,
            "access_key = \"ann\" # ours\nsecret_key = 'hunter,2='\n[b]\naws_access_key_id=007\nexport AWS_SECRET_ACCESS_KEY=12345678\nenabled=false",
        ] {
            assert_eq!(read(text).unwrap(), ["ann hunter,2= true", "007 12345678 false"], "{text}");
        }
    }

    #[test]
    fn a_secret_key_is_the_one_that_the_shell_or_the_table_means() {
        for (typed, secret) in [(r#""hunter\$22""#, "hunter$22"), (r#""hunter\b22""#, r"hunter\b22"), (r#""hunter22";"#, "hunter22")] {
            let text = format!("export AWS_ACCESS_KEY_ID=ann\nexport AWS_SECRET_ACCESS_KEY={typed}\n");
            assert_eq!(read(&text).unwrap(), [format!("ann {secret} true")]);
        }
        assert_eq!(read("access_key, secret_key\nann, \"hunter\\22\"").unwrap(), [r"ann hunter\22 true"]);
    }

    #[test]
    fn what_would_widen_rights_or_change_a_key_is_refused_without_quoting_it() {
        for (text, expected) in [
            ("ann,hunter22", "no keys"),
            (r#"{"ann": {"secretKey": "hunter22", "staus": "off"}}"#, "entry 1: it has a field other"),
            ("access_key=ann\nsecret_key=hunter22\nhunter=off", "line 1: it has a field other"),
            ("access_key,secret_key\n\nann,hunter22,2\n", "line 3: column 3"),
            ("access_key,secret_key,polcy\nann,hunter22,read-only", "line 2: column 3"),
            ("access_key,secret_key,status\nann,hunter22,locked", "status"),
            ("access_key,secret_key\nKTAAAAAAAAAAAAAAAA,hunter22", "temporary"),
            ("access_key,secret_key\nhunter/22,ann", "an access key must"),
            ("access_key=ann\nsecret_key=hunter22\naccess_key=bob", "two values"),
            (r#"{"ann": {"secretKey": "hunter22", "sessionPolicy": {}}}"#, "session policy"),
            (r#"{"ann": {"secretKey": "hunter22", "expiration": "2031-01-01T00:00:00Z"}}"#, "expires"),
            ("access_key=ann\nsecret_key=\"hunter22", "line 2: a quote is not closed"),
            ("export AWS_ACCESS_KEY_ID=ann AWS_SECRET_ACCESS_KEY=\"$hunter22\"", "line 1: a shell would expand"),
            ("access_key,secret_key\nann, \"hunter22", "line 2: the secret key has a stray quote"),
            ("access_key,secret_key\nann,1.23457E+11", "made a number"),
            (r#"{"ann": {"secretKey": 1234567890123456789012}}"#, "no JSON string"),
            (r#"{"ann": hunter22}"#, "line 1 is not valid JSON"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter"), "{text}: {error}");
        }
    }
}
