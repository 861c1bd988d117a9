//! The table `[settings]` of a declaration: settings of the cluster, under the keys that they have in a node's files.

use control::settings::{SettingKey, SettingValue};
use node_local::stated_settings::parse_value;
use std::collections::BTreeMap;
use toml::{Table, Value};

/// The settings in `table`. TOML makes a nested table of a key with a dot, such as `s3.domains`.
pub(super) fn resolve(table: &Table) -> Result<BTreeMap<SettingKey, SettingValue>, String> {
    let mut lines = Vec::new();
    for (name, value) in table {
        match value {
            Value::Table(inner) => lines.extend(inner.iter().map(|(inner_name, value)| (format!("{name}.{inner_name}"), value))),
            _ => lines.push((name.clone(), value)),
        }
    }
    let mut settings = BTreeMap::new();
    for (name, value) in lines {
        let key: SettingKey = name.parse()?;
        let text = text(value).ok_or_else(|| format!("`{key}` must be a text, a number, true, false or a list of texts"))?;
        if settings.insert(key, parse_value(key, &text)?).is_some() {
            return Err(format!("`{key}` is declared twice"));
        }
    }
    Ok(settings)
}

/// `value` as `keepstone settings set` takes it.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Integer(number) => Some(number.to_string()),
        Value::Float(number) => Some(number.to_string()),
        Value::Boolean(flag) => Some(flag.to_string()),
        Value::Array(entries) => entries.iter().map(Value::as_str).collect::<Option<Vec<_>>>().map(|entries| entries.join(",")),
        Value::Datetime(_) | Value::Table(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_takes_the_lines_of_a_node_file_but_no_root_key() {
        let read = |text: &str| resolve(&toml::from_str(text).unwrap());
        let settings = read("audit_days = 7\ns3.domains = ['b.test', 'a.test']\ns3.any_region = true").unwrap();
        let printed = Vec::from_iter(settings.iter().map(|(key, value)| format!("{key}={}", key.print(value))));
        assert_eq!(printed, ["s3.domains=a.test,b.test", "s3.any_region=true", "audit_days=7"]);
        for text in ["s3.listen = ':9000'", "s3.domains = [1]", "audit_days = 0", "s3.domains = []\n's3.domains' = []"] {
            assert!(read(text).is_err(), "{text}");
        }
        let refusal = read("secret_key = 'hidden'").unwrap_err();
        assert!(refusal.contains("access-key rotate") && !refusal.contains("hidden"), "{refusal}");
    }
}
