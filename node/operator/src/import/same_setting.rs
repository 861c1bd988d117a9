//! Whether two stores have the same setting. Each writes a document in its own way, so bytes cannot tell.

use remote::Element;

/// Both are JSON, or both XML.
pub(super) fn is_same(one: &[u8], other: &[u8]) -> bool {
    match (Element::parse(one), Element::parse(other)) {
        (Ok(one), Ok(other)) => fields(&one) == fields(&other),
        _ => access::is_same_document(&String::from_utf8_lossy(one), &String::from_utf8_lossy(other)),
    }
}

/// The children of `element` in a canonical form, without what has no effect: ids, and values that are empty or false.
fn fields(element: &Element) -> Vec<String> {
    let mut found = Vec::new();
    for child in &element.children {
        let name = child.name.as_str();
        match name {
            "ID" => {}
            "Filter" | "And" => found.extend(fields(child)),
            "Date" => found.push(format!("Date={:?}", remote::parse_time(&child.text))),
            _ if !child.children.is_empty() => found.push(format!("{name}({})", fields(child).join(","))),
            _ if child.text.is_empty() || (child.text == "false" && !matches!(name, "Key" | "Value" | "Prefix")) => {}
            _ => found.push(format!("{name}={:?}", child.text)),
        }
    }
    // Of these rules the first that matches applies.
    if !matches!(element.name.as_str(), "CORSConfiguration" | "RoutingRules") {
        found.sort();
    }
    found
}

#[cfg(test)]
mod tests {
    use super::is_same;

    #[test]
    fn only_a_difference_in_effect_counts() {
        let theirs = b"<L><Rule><Prefix>a</Prefix><Expiration><Date>2030-01-01T00:00:00Z</Date><X>false</X></Expiration></Rule></L>";
        let ours = "<L><Rule><Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration><Filter><Prefix>a</Prefix></Filter><ID>1</ID></Rule></L>";
        assert!(is_same(theirs, ours.as_bytes()));
        assert!(!is_same(theirs, ours.replace(">a<", "><").as_bytes()));
        assert!(!is_same(theirs, ours.replace("2030", "2031").as_bytes()));
    }
}
