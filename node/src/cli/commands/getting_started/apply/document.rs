//! Writes S3's documents, and compares them with those that a store returns.

use remote::{Element, escape};

/// An element around other elements.
pub(super) fn element(name: &str, content: &str) -> String {
    format!("<{name}>{content}</{name}>")
}

/// One element for each text.
pub(super) fn leaves(name: &str, texts: impl IntoIterator<Item = impl ToString>) -> String {
    texts.into_iter().map(|text| element(name, &escape(&text.to_string()))).collect()
}

/// Whether two documents, both JSON or both XML, differ only in their layout and in the order of their fields.
pub(super) fn is_same(one: &str, other: &str) -> bool {
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
    let xml = |text: &str| Element::parse(text.as_bytes()).ok().map(sorted);
    json(one).is_some_and(|one| Some(one) == json(other)) || xml(one).is_some_and(|one| Some(one) == xml(other))
}

/// Elements of one name keep their order, which may have a meaning.
fn sorted(mut element: Element) -> Element {
    element.children = element.children.into_iter().map(sorted).collect();
    element.children.sort_by(|one, other| one.name.cmp(&other.name));
    element
}
