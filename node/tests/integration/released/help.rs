//! What the help of a release promises, compared with today's.

use std::collections::BTreeSet;

/// Wrong estimates of `plan`. The first counted the wait before a rebuild, and the second ignored the drives and links.
const CORRECTED: [&str; 2] = ["--rebuild-rate by default 19MiB", "--rebuild-rate by default 170MiB"];

/// What `released` (each command's `--help` behind a line `$ keepstone COMMAND --help`) offers and `today` does not, and what is asked for
/// only today.
pub fn missing(released: &str, today: impl Fn(&[&str]) -> String) -> Vec<String> {
    let mut wrong = Vec::new();
    let sections: Vec<&str> = released.split("$ keepstone ").skip(1).collect();
    assert!(sections.len() > 5);
    let answers = |command: &str| !today(&command.split_whitespace().chain(["--help"]).collect::<Vec<_>>()).is_empty();
    for section in sections {
        let (command, text) = section.split_once('\n').unwrap();
        let now = today(&command.split_whitespace().collect::<Vec<_>>());
        let (before, now) = (Help::of(text), Help::of(&now));
        // A command under a former name is not listed, but still has its help.
        let above = command.trim_end_matches("--help");
        let has_help = |name: &str| name == "help" || answers(&format!("{above} {name}"));
        // Nor is a flag under a former name. It still takes a value.
        let gone = || before.offered.difference(&now.offered);
        let hidden: Vec<&str> =
            gone().filter_map(|gone| gone.strip_suffix(" VALUE")).filter(|flag| has_help(&format!("{flag} 1"))).collect();
        let is_hidden = |offer: &str| offer.split(' ').next().is_some_and(|flag| hidden.contains(&flag));
        let gone = gone()
            .filter(|gone| !CORRECTED.contains(&gone.as_str()) && !is_hidden(gone) && !gone.strip_prefix("command ").is_some_and(has_help));
        wrong.extend(gone.map(|gone| format!("{command}: no {gone}")));
        let renamed = before.needed.iter().filter(|needed| is_hidden(needed)).count();
        wrong.extend(now.needed.difference(&before.needed).skip(renamed).map(|new| format!("{command}: needs {new}")));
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
            // Some releases have a description there, not a value.
            if let Some((_, default)) = line.split_once("[default: ").filter(|(_, default)| !default.starts_with("the ")) {
                help.offered.insert(format!("{option}by default {}", in_seconds(default.trim_end_matches(']'))));
            }
        }
        help
    }
}

/// A duration as a bare number, as releases have written it. Other values stay as they are.
fn in_seconds(value: &str) -> String {
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    let seconds = units.into_iter().find_map(|(unit, seconds)| Some(value.strip_suffix(unit)?.parse::<u64>().ok()? * seconds));
    seconds.map_or(value.to_owned(), |seconds| seconds.to_string())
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
    let found = missing(&before, |words| if words.contains(&"go") || words.contains(&"--b") { String::new() } else { other.clone() });
    for wrong in ["no command go", "no --b VALUE", "no --b by default 3", "needs --c", "needs <C>"] {
        assert!(found.iter().any(|line| line.ends_with(wrong)), "{wrong}: {found:?}");
    }
}
