//! The XML of answers, as a tree.
//!
//! Always holds: depth and size are bounded, no entity is declared or expanded, and a document that was cut short is refused.

use std::str::FromStr;

use quick_xml::Reader;
use quick_xml::events::Event;

use crate::error::Error;

const DEPTH_MAX: usize = 16;
/// Ten times those of a full page of a listing.
const ELEMENTS_MAX: usize = 200_000;

/// An element, without its namespace and attributes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Element {
    pub name: String,
    /// The text directly inside, not trimmed.
    pub text: String,
    pub children: Vec<Element>,
}

impl Element {
    /// The root of a document in UTF-8. [`Error::Malformed`] also beyond 16 levels or 200,000 elements.
    pub fn parse(document: &[u8]) -> Result<Element, Error> {
        Element::parse_root(document).ok_or_else(|| Error::Malformed("it is not well-formed XML of a usual size".into()))
    }

    fn parse_root(document: &[u8]) -> Option<Element> {
        let mut reader = Reader::from_str(str::from_utf8(document).ok()?);
        reader.config_mut().expand_empty_elements = true;
        let (mut ancestors, mut open, mut count) = (Vec::new(), Element::default(), 0);
        loop {
            match reader.read_event().ok()? {
                Event::Start(start) if ancestors.len() < DEPTH_MAX && count < ELEMENTS_MAX => {
                    let name = start.local_name().as_ref().to_owned();
                    ancestors.push(std::mem::replace(&mut open, Element { name, ..Element::default() }));
                    count += 1;
                }
                Event::End(_) => {
                    let closed = std::mem::replace(&mut open, ancestors.pop()?);
                    open.children.push(closed);
                }
                Event::Text(text) => open.text.push_str(&text),
                Event::CData(text) => open.text.push_str(&text),
                Event::GeneralRef(reference) => match reference.resolve_char_ref().ok()? {
                    Some(character) => open.text.push(character),
                    None => open.text.push_str(quick_xml::escape::resolve_xml_entity(&reference)?),
                },
                Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
                Event::Eof if ancestors.is_empty() && open.children.len() == 1 => return open.children.pop(),
                _ => return None,
            }
        }
    }

    /// The first child of this name.
    pub fn child(&self, name: &str) -> Option<&Element> {
        self.children.iter().find(|child| child.name == name)
    }

    /// The children of this name, in order.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The text of the first child of this name.
    pub fn text_of(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.as_str())
    }

    /// The parsed text of a child that must be there and not be empty.
    pub(crate) fn required<T: FromStr>(&self, name: &str) -> Result<T, Error> {
        let value = self.text_of(name).filter(|text| !text.is_empty()).and_then(|text| text.parse().ok());
        value.ok_or_else(|| Error::Malformed(format!("it lacks a valid {name}")))
    }
}

/// `text` as the content of an element.
pub fn escape(text: &str) -> String {
    quick_xml::escape::escape(text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_that_are_cut_deep_huge_or_declare_entities_are_refused() {
        let whole = " <?xml version=\"1.0\"?>\n<s:a xmlns:s=\"x\"><b> &#x41;<![CDATA[<]]></b><c/></s:a>";
        assert_eq!(Element::parse(whole.as_bytes()).unwrap().text_of("b"), Some(" A<"));
        let (deep, huge) = ("<a>".repeat(17) + &"</a>".repeat(17), format!("<a>{}</a>", "<b/>".repeat(ELEMENTS_MAX)));
        let others = [deep.as_str(), &huge, "<!DOCTYPE a [<!ENTITY e \"x\">]><a/>", "<a>&e;</a>", "<a/><a/>", "<a></b>"];
        for document in (0..whole.len()).map(|end| &whole[..end]).chain(others) {
            assert!(Element::parse(document.as_bytes()).is_err(), "{document:.80}");
        }
    }

    quickcheck::quickcheck! {
        fn escaped_text_stays_text(text: String) -> bool {
            Element::parse(format!("<a>{}</a>", escape(&text)).as_bytes()).is_ok_and(|root| root.text == text && root.children.is_empty())
        }

        fn no_sequence_of_markup_panics(documents: Vec<Vec<u8>>) -> () {
            let tokens: Vec<&str> = "<a> <a> </a> </a> <b/> < > & ; &# &#x D800 &lt; <![CDATA[ ]]> <!-- --> <? ?> <! \" é :".split(' ').collect();
            for picks in documents {
                let document: String = picks.iter().map(|pick| tokens[usize::from(*pick) % tokens.len()]).collect();
                let _ = (Element::parse(document.as_bytes()), Element::parse(&picks));
            }
        }
    }
}
