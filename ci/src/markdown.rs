//! Reads Markdown just well enough to check it: code spans, links, headings and table columns. Fenced blocks are skipped.

/// The lines outside fenced blocks, with their numbers (from 1).
pub fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        fenced ^= is_fence;
        !fenced && !is_fence
    })
}

/// What stands between backticks.
pub fn code_spans(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// The targets of inline links, and of a link definition.
pub fn link_targets(line: &str) -> impl Iterator<Item = &str> {
    let inline = line.split('`').step_by(2).flat_map(|piece| piece.split("](").skip(1)).filter_map(|rest| rest.split([')', ' ']).next());
    let defined = line.strip_prefix('[').and_then(|rest| rest.split_once("]: ")).map(|(_, target)| target);
    inline.chain(defined.filter(|target| !target.contains(' ')))
}

/// The anchor of each heading: lower case, hyphens for spaces, no punctuation.
pub fn anchors(text: &str) -> impl Iterator<Item = String> {
    prose(text).filter(|(_, line)| line.starts_with('#')).map(|(_, line)| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
    })
}

/// The cells under `heading` in all tables, with their line numbers.
pub fn column<'a>(text: &'a str, heading: &str) -> Vec<(usize, &'a str)> {
    let lines: Vec<(usize, &str)> = prose(text).collect();
    let mut cells = Vec::new();
    for table in lines.split(|(_, line)| !line.starts_with('|')) {
        if let [(_, head), _rule, rows @ ..] = table
            && let Some(index) = head.split('|').position(|cell| cell.trim() == heading)
        {
            cells.extend(rows.iter().map(|(number, row)| (*number, row.split('|').nth(index).unwrap_or_default().trim())));
        }
    }
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_found_by_its_heading_in_each_table() {
        let text = "| a | b |\n|---|---|\n| 1 | 2 |\n\n| b |\n|---|\n| 3 |\n\n| c |\n|---|\n| b |\n```\n| b |\n|---|\n| 4 |\n```";
        assert_eq!(column(text, "b"), [(3, "2"), (7, "3")]);
    }
}
