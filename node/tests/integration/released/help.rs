//! What the help of a release promises, compared with today's.

use std::collections::BTreeSet;

/// What `released` (each command's `--help` behind a line `$ keepstone COMMAND --help`) offers and `today` does not, and what is asked for
/// only today.
pub(super) fn missing(released: &str, today: impl Fn(&[&str]) -> String) -> Vec<String> {
    let mut wrong = Vec::new();
    let sections: Vec<&str> = released.split("$ keepstone ").skip(1).collect();
    assert!(sections.len() > 5);
    for section in sections {
        let (command, text) = section.split_once('\n').unwrap();
        let now = today(&command.split_whitespace().collect::<Vec<_>>());
        let (before, now) = (Help::of(text), Help::of(&now));
        wrong.extend(before.offered.difference(&now.offered).map(|gone| format!("{command}: no {gone}")));
        wrong.extend(now.needed.difference(&before.needed).map(|new| format!("{command}: needs {new}")));
    }
    wrong
}

#[derive(Default)]
struct Help {
    offered: BTreeSet<String>,
    needed: BTreeSet<String>,
}

impl Help {
    fn of(text: &str) -> Help {
        let mut help = Help::default();
        let (mut heading, mut option) = ("", String::new());
        for line in text.lines() {
            if let Some(usage) = line.strip_prefix("Usage: ") {
                // A choice among flags, `<--a <A>|--b <B>>`, may grow.
                let is_choice = |word: &str| word.starts_with("<--") || word.contains('|') || word.ends_with(">>");
                let needed = usage.split_whitespace().filter(|word| word.starts_with("--") || word.starts_with('<'));
                help.needed.extend(needed.map(|word| if is_choice(word) { "one of several flags" } else { word }.to_string()));
            } else if !line.is_empty() && !line.starts_with(' ') {
                heading = line;
            }
            let first = line.trim().split("  ").next().unwrap_or("");
            match heading {
                "Commands:" if line.starts_with("  ") => {
                    help.offered.insert(format!("command {first}"));
                }
                "Options:" if first.starts_with('-') => {
                    // The name of a value may change.
                    option = first.split('<').next().unwrap_or("").to_string();
                    let value = if first.contains('<') { "VALUE" } else { "" };
                    help.offered.insert(format!("{option}{value}"));
                }
                _ => {}
            }
            // Some flags have a description there, not a value.
            if let Some((_, default)) = line.split_once("[default: ").filter(|(_, default)| !default.starts_with("the ")) {
                help.offered.insert(format!("{option}by default {}", default.trim_end_matches(']')));
            }
        }
        help
    }
}

#[test]
fn what_is_gone_and_what_is_asked_for_anew_is_named() {
    let before = "$ keepstone up --help\nUsage: keepstone up [OPTIONS] --a <A>\n\nCommands:\n  go  Goes\n\nOptions:\n  -a, --a <A>  An A\n      --b <B>  A B [default: 3]\n"
        .repeat(6);
    let same = before.split_once('\n').unwrap().1.split("$ ").next().unwrap().to_string();
    assert_eq!(missing(&before, |_| same.clone()), [""; 0]);
    let other = same
        .replace("--b <B>", "--b")
        .replace("  go  ", "  gone  ")
        .replace("[default: 3]", "[default: 4]")
        .replace("--a <A>\n\n", "--a <A> --c <C>\n\n");
    let found = missing(&before, |_| other.clone());
    for wrong in ["no command go", "no --b VALUE", "no --b by default 3", "needs --c", "needs <C>"] {
        assert!(found.iter().any(|line| line.ends_with(wrong)), "{wrong}: {found:?}");
    }
}
