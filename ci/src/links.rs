//! References in Markdown files must lead somewhere: relative links, their anchors, and source files cited by their full path.
//! The contents of the manual must list all its pages.

use crate::markdown;
use crate::tree::Tree;

/// A code span that begins with one of these and ends in `.rs` is a path from the root of the repository.
const SOURCE_FOLDERS: [&str; 9] = [
    "crates/",
    "node/",
    "sim/src/",
    "sim/base/src/",
    "sim/crate-drills/src/",
    "sim/drills/src/",
    "jepsen-like/src/",
    "ci/src/",
    "ci/chaos/src/",
];
/// The book has only the pages that this one lists.
const CONTENTS: &str = "docs/SUMMARY.md";

pub fn check(tree: &Tree) -> Vec<String> {
    let mut wrong = Vec::new();
    for (page, text) in tree.files().filter(|(path, _)| path.ends_with(".md")) {
        if let Some((name, contents)) = page.strip_prefix("docs/").zip(tree.text(CONTENTS))
            && page != CONTENTS
            && !contents.contains(&format!("({name})"))
        {
            wrong.push(format!("{page} is missing in {CONTENTS}"));
        }
        for (number, line) in markdown::prose(text) {
            // A colon marks a URL, or a path for rustdoc.
            let links = markdown::link_targets(line).filter(|target| !target.contains(':') && !leads_somewhere(tree, page, target));
            let sources = markdown::code_spans(line).filter(|span| is_source(span) && !tree.contains(span));
            wrong.extend(links.chain(sources).map(|target| format!("{page}:{number}: {target} leads nowhere")));
        }
    }
    wrong
}

fn is_source(span: &str) -> bool {
    span.ends_with(".rs") && !span.contains(['*', '{', ' ']) && SOURCE_FOLDERS.iter().any(|folder| span.starts_with(folder))
}

fn leads_somewhere(tree: &Tree, page: &str, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let Some(path) = from_root(page, file) else { return false };
    if anchor.is_empty() || !path.ends_with(".md") {
        return tree.contains(&path);
    }
    tree.text(&path).is_some_and(|text| markdown::anchors(text).any(|heading| heading == anchor))
}

/// The path that `relative` means on `page`; `None` if it leaves the repository.
fn from_root(page: &str, relative: &str) -> Option<String> {
    let mut segments: Vec<&str> = page.split('/').collect();
    if !relative.is_empty() {
        segments.pop();
    }
    for segment in relative.split('/') {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop()?,
            name => segments.push(name),
        }
    }
    Some(segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrong(text: &str) -> Vec<String> {
        check(&Tree::of(&[("docs/a.md", text), ("docs/b.md", "## The `up` command, again"), ("crates/one/src/lib.rs", "")]))
    }

    #[test]
    fn links_to_files_folders_and_headings_pass() {
        for target in ["b.md", "./b.md#the-up-command-again", "#top", "../crates/one/", "../crates/one/src/lib.rs#L1", "crate::Host"] {
            assert!(wrong(&format!("# Top\n[a]({target})")).is_empty(), "{target}");
        }
    }

    #[test]
    fn a_link_that_leads_nowhere_is_named_with_its_line() {
        for target in ["c.md", "docs/b.md", "b.md#other", "#other", "../crates/on", "../../docs/b.md"] {
            for text in [format!("\n[a](b.md), [`b`]({target})"), format!("\n[b]: {target}")] {
                assert_eq!(wrong(&text), [format!("docs/a.md:2: {target} leads nowhere")]);
            }
        }
    }

    #[test]
    fn a_page_that_the_contents_omit_is_named() {
        let tree = Tree::of(&[(CONTENTS, "[a](a.md)"), ("docs/a.md", ""), ("docs/b.md", "")]);
        assert_eq!(check(&tree), ["docs/b.md is missing in docs/SUMMARY.md"]);
    }

    #[test]
    fn code_holds_no_links() {
        assert!(wrong("`a[0](b)`\n```text\n[a](c.md)\n```").is_empty());
    }

    #[test]
    fn a_source_file_cited_by_its_full_path_must_exist() {
        assert!(wrong("`crates/one/src/lib.rs`, `gone.rs`, `crates/*/src/lib.rs`").is_empty());
        assert_eq!(wrong("`crates/one/src/gone.rs`").len(), 1);
    }
}
