//! Keeps copies of other crates' error texts out of the diagnosis of `status` and `recover`.
//!
//! The diagnosis decides whether `recover` may offer a loss. If it matched a copy of a text, a rewording of the original would pass all
//! tests and change that decision. So its file may have string literals only where it writes for people.

use crate::tree::Tree;

const DIAGNOSIS: &str = "node/health/src/cause.rs";
/// The methods that write for people.
const WRITERS: [&str; 2] = ["fn remedy(", "fn fmt("];

/// The lines with any other literal.
pub fn check(tree: &Tree) -> Vec<String> {
    let Some(text) = tree.text(DIAGNOSIS) else {
        return vec![format!("ci/src/copied_texts.rs: there is no {DIAGNOSIS}: enter its new path")];
    };
    let mut wrong = Vec::new();
    let mut is_in_writer = false;
    for (index, line) in text.lines().take_while(|line| *line != "#[cfg(test)]").enumerate() {
        // rustfmt ends a method with a brace at this depth.
        is_in_writer = (is_in_writer && line != "    }") || WRITERS.iter().any(|writer| line.contains(writer));
        let is_code = !line.trim_start().starts_with("//") && !line.trim_start().starts_with("#[");
        if is_code && !is_in_writer && line.contains('"') {
            wrong.push(format!("{DIAGNOSIS}:{}: a literal text: decode it beside its writer, as `disk::Reason` does", index + 1));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_diagnosis_has_literals_only_where_it_writes() {
        for (code, refused) in [
            ("why.ends_with(\"newer build\")", 1),
            ("const OLDER: &str = \"older release\";", 1),
            ("    fn remedy(self) {\n        \"Mount it\"\n    }\n    why == \"it hangs\"", 1),
            ("/// \"it hangs\"\n#[serde(rename_all = \"kebab-case\")]", 0),
            ("#[cfg(test)]\nmod tests { decode(\"it hangs\") }", 0),
        ] {
            assert_eq!(check(&Tree::of(&[(DIAGNOSIS, code)])).len(), refused, "{code}");
        }
        assert_eq!(check(&Tree::of(&[])).len(), 1, "a moved file must not escape");
    }
}
