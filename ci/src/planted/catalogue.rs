//! The planted bugs as `sim/bugs/*.toml` describes them, and the names of retired ones. `docs/testing/simulate.md` gives the format.

use toml::{Table, Value};

use crate::tree::Tree;

const FOLDER: &str = "sim/bugs/";
/// A line for each bug that no longer exists: its name, and the last commit that had it.
const RETIRED: &str = "sim/bugs/retired.txt";

pub struct Bug {
    pub name: String,
    /// The file that describes it, from the root.
    pub path: String,
    /// A check that finds it. `None` if only a test does.
    pub check: Option<String>,
    /// Arguments of the simulator for the cheapest run known to find it.
    pub found_by: Option<String>,
    /// At least one.
    pub edits: Vec<Edit>,
}

/// Replaces the one match of `find`, the anchor.
pub struct Edit {
    /// From the root.
    pub file: String,
    /// Only functions of this name are searched. `None`: the whole file.
    pub function: Option<String>,
    pub find: String,
    /// `$0` stands for the match.
    pub replace: String,
}

/// All bugs, ordered by name. The error names the first file that is malformed.
pub fn read(tree: &Tree) -> Result<Vec<Bug>, String> {
    let mut bugs = Vec::new();
    for (path, text) in tree.files().filter(|(path, _)| path.starts_with(FOLDER) && path.ends_with(".toml")) {
        bugs.extend(parse(path, text).map_err(|reason| format!("{path}: {reason}"))?);
    }
    bugs.sort_by(|a, b| a.name.cmp(&b.name));
    match bugs.windows(2).find(|pair| pair[0].name == pair[1].name) {
        Some(pair) => Err(format!("{}: {} is already described in {}", pair[1].path, pair[1].name, pair[0].path)),
        None => Ok(bugs),
    }
}

/// The last commit that had the bug `name`, if it is retired.
pub fn retired_after<'a>(tree: &'a Tree, name: &str) -> Option<&'a str> {
    tree.text(RETIRED)?.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

fn parse(path: &str, text: &str) -> Result<Vec<Bug>, String> {
    let mut file = Fields(text.parse().map_err(|error: toml::de::Error| error.to_string())?);
    let bugs = file.tables("bug", |fields| {
        let name = fields.required("name")?;
        let edits = fields.tables("edit", parse_edit).map_err(|reason| format!("{name}: {reason}"))?;
        let switch = format!("planted(\"{name}\")");
        if !edits.iter().any(|edit| edit.replace.contains(&switch)) {
            return Err(format!("{name}: no edit calls runtime::{switch}, so the bug cannot be switched on and off"));
        }
        // Only the simulator reads it.
        if fields.0.remove("cost").is_some_and(|cost| !cost.is_integer()) {
            return Err(format!("{name}: `cost` must be a number of events"));
        }
        Ok(Bug { name, path: path.to_owned(), check: fields.optional("check")?, found_by: fields.optional("found_by")?, edits })
    })?;
    file.finish(bugs)
}

fn parse_edit(fields: &mut Fields) -> Result<Edit, String> {
    let (file, function) = (fields.required("file")?, fields.optional("function")?);
    Ok(Edit { file, function, find: fields.required("find")?, replace: fields.required("replace")? })
}

/// The keys of a table that were not read yet.
struct Fields(Table);

impl Fields {
    fn optional(&mut self, key: &str) -> Result<Option<String>, String> {
        match self.0.remove(key) {
            None => Ok(None),
            Some(Value::String(text)) if !text.trim().is_empty() => Ok(Some(text)),
            Some(_) => Err(format!("`{key}` must be a string that is not empty")),
        }
    }

    fn required(&mut self, key: &str) -> Result<String, String> {
        self.optional(key)?.ok_or_else(|| format!("`{key}` is missing"))
    }

    fn tables<T>(&mut self, key: &str, parse: impl Fn(&mut Fields) -> Result<T, String>) -> Result<Vec<T>, String> {
        let tables: Vec<Table> =
            self.0.remove(key).and_then(|value| value.try_into().ok()).ok_or_else(|| format!("`{key}` must be an array of tables"))?;
        tables.into_iter().map(Fields).map(|mut fields| parse(&mut fields).and_then(|parsed| fields.finish(parsed))).collect()
    }

    fn finish<T>(self, parsed: T) -> Result<T, String> {
        self.0.keys().next().map_or(Ok(parsed), |key| Err(format!("unknown key `{key}`")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUG: &str = "[[bug]]\nname = 'a'\n[[bug.edit]]\nfile = 'f.rs'\nfunction = 'f'\nfind = 'x'\nreplace = 'runtime::planted(\"a\")'\n";

    #[test]
    fn a_malformed_description_is_named_with_its_file() {
        let error = |text: &str| read(&Tree::of(&[("sim/bugs/x.toml", text)])).err();
        assert_eq!(error(BUG), None);
        for (text, reason) in [
            (BUG.replace("function", "funktion"), "a: unknown key `funktion`"),
            (BUG.replace("find = 'x'", ""), "a: `find` is missing"),
            (BUG.replace("'x'", "' '"), "a: `find` must be a string"),
            (BUG.replace("\"a\"", "\"b\""), "a: no edit calls"),
            (BUG.repeat(2), "a is already described"),
        ] {
            assert!(error(&text).unwrap().starts_with(&format!("sim/bugs/x.toml: {reason}")), "{:?}", error(&text));
        }
    }

    #[test]
    fn a_retired_bug_is_known_by_its_whole_name() {
        let tree = Tree::of(&[(RETIRED, "no-sync-at-all 1111111\nno-sync 2222222\n")]);
        assert_eq!((retired_after(&tree, "no-sync"), retired_after(&tree, "no")), (Some("2222222"), None));
    }
}
