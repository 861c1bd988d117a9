//! A policy as JSON, before it has a meaning.
//!
//! A name that stands twice in one object is refused: a parser that keeps the last would drop a Deny or a condition in silence.
//! Neither white space between tokens nor a byte order mark counts against a limit of size.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use crate::mark::{is_marked, marked_if, unmarked};

/// The longest policy of a bucket.
pub const BUCKET_POLICY_BYTES_MAX: usize = 20 << 10;
/// The longest policy of a user or role.
pub const IDENTITY_POLICY_BYTES_MAX: usize = 6 << 10;
/// The longest policy of a session. It travels in the token of every request.
pub const SESSION_POLICY_BYTES_MAX: usize = 2 << 10;
/// The longest trust policy of a role.
pub const TRUST_POLICY_BYTES_MAX: usize = 4 << 10;
/// The most that is read of a file that holds a policy, white space included.
pub const POLICY_TEXT_BYTES_MAX: usize = 2 << 20;

/// How much of one text of a document an error repeats, once it is escaped.
const QUOTED_BYTES_MAX: usize = 160;

/// What a policy is attached to, which decides the elements that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind<'a> {
    /// The bucket of this name: principals and resources.
    Bucket(&'a str),
    /// A user or role: resources only.
    Identity,
    /// Temporary credentials: resources only.
    Session,
    /// A role, to say who may assume it: principals only.
    Trust,
}

impl Kind<'_> {
    /// The form in which a policy is stored, and whose length counts: `text` without a byte order mark and, if it is too long
    /// otherwise, without white space between its tokens. Earlier releases count every stored byte. Parse `text` itself, not this form.
    pub fn stored_form(self, text: &str) -> Cow<'_, str> {
        let text = unmarked(text);
        if text.len() <= self.bytes_max() {
            return text.into();
        }
        let (mut in_string, mut is_escaped) = (false, false);
        let counts = |character: &char| {
            in_string ^= *character == '"' && !is_escaped;
            is_escaped = *character == '\\' && !is_escaped;
            in_string || !character.is_ascii_whitespace()
        };
        text.chars().filter(counts).collect()
    }

    fn bytes_max(self) -> usize {
        match self {
            Kind::Bucket(_) => BUCKET_POLICY_BYTES_MAX,
            Kind::Identity => IDENTITY_POLICY_BYTES_MAX,
            Kind::Session => SESSION_POLICY_BYTES_MAX,
            Kind::Trust => TRUST_POLICY_BYTES_MAX,
        }
    }
}

/// The stored policy `text` without its Allows: `text` itself if it has none or cannot be read, and `None` if it has nothing else.
pub fn only_denials(text: &str) -> Option<String> {
    let Ok(mut document) = serde_json::from_str::<Value>(unmarked(text)) else { return Some(text.to_owned()) };
    let allows = |statement: &Value| statement["Effect"] == "Allow";
    match document.get_mut("Statement") {
        Some(Value::Array(statements)) if statements.iter().any(allows) => {
            statements.retain(|statement| !allows(statement));
            (!statements.is_empty()).then(|| marked_if(is_marked(text), &document.to_string()))
        }
        Some(single) if allows(single) => None,
        _ => Some(text.to_owned()),
    }
}

/// Whether two policies differ at most in their layout and their marks.
pub fn is_same_document(one: &str, other: &str) -> bool {
    let parse = |text: &str| serde_json::from_str::<Value>(unmarked(text)).ok();
    one == other || parse(one).is_some_and(|one| Some(one) == parse(other))
}

/// Why a document is refused, for its author. Text of the document is shortened and escaped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DocumentError(String);

impl DocumentError {
    pub(crate) fn new(message: impl Into<String>) -> DocumentError {
        DocumentError(message.into())
    }

    pub(crate) fn quoting(message: &str, text: &str) -> DocumentError {
        DocumentError(format!("{message}: {}", quote(text)))
    }

    /// Adds where the mistake is, behind the words that clients match. `number` counts from 1.
    pub(crate) fn in_statement(self, number: usize, sid: Option<&str>) -> DocumentError {
        let sid = sid.map(|sid| format!(", Sid {}", quote(sid))).unwrap_or_default();
        DocumentError(format!("{self} (statement {number}{sid})"))
    }
}

fn quote(text: &str) -> String {
    let quoted = format!("{text:?}");
    match quoted.char_indices().find(|(at, _)| *at >= QUOTED_BYTES_MAX) {
        Some((end, _)) => format!("{}...\"", &quoted[..end]),
        None => quoted,
    }
}

pub(crate) type Fields = BTreeMap<String, Element>;

/// Numbers and booleans count as their text, as in AWS's grammar, which has no null.
pub(crate) enum Element {
    Text(String),
    List(Vec<Element>),
    Object(Fields),
}

impl Element {
    pub(crate) fn parse(kind: Kind<'_>, text: &str) -> Result<Element, DocumentError> {
        let (bytes, bytes_max) = (kind.stored_form(text).len(), kind.bytes_max());
        if bytes > bytes_max {
            return Err(DocumentError(format!(
                "Policy exceeds the maximum allowed size of {bytes_max} bytes: it has {bytes} without white space"
            )));
        }
        serde_json::from_str(unmarked(text)).map_err(|error| DocumentError(format!("Policies must be valid JSON: {error}")))
    }

    pub(crate) fn into_text(self, name: &str) -> Result<String, DocumentError> {
        match self {
            Element::Text(text) => Ok(text),
            _ => Err(DocumentError::quoting("Expected a string in", name)),
        }
    }

    pub(crate) fn into_fields(self, name: &str) -> Result<Fields, DocumentError> {
        match self {
            Element::Object(fields) => Ok(fields),
            _ => Err(DocumentError::quoting("Expected an object in", name)),
        }
    }

    /// At least one element. The brackets around a single one are optional.
    pub(crate) fn into_list(self, name: &str) -> Result<Vec<Element>, DocumentError> {
        match self {
            Element::List(list) if list.is_empty() => Err(DocumentError::quoting("Empty list in", name)),
            Element::List(list) => Ok(list),
            single => Ok(vec![single]),
        }
    }

    pub(crate) fn into_texts(self, name: &str) -> Result<Vec<String>, DocumentError> {
        self.into_list(name)?.into_iter().map(|element| element.into_text(name)).collect()
    }
}

/// Removes the optional string `name`.
pub(crate) fn take_text(fields: &mut Fields, name: &str) -> Result<Option<String>, DocumentError> {
    fields.remove(name).map(|element| element.into_text(name)).transpose()
}

/// Fails if a field is left after all known ones were taken.
pub(crate) fn refuse_rest(fields: &Fields) -> Result<(), DocumentError> {
    fields.keys().next().map_or(Ok(()), |name| Err(DocumentError::quoting("Unknown or prohibited field", name)))
}

impl<'de> Deserialize<'de> for Element {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Element, D::Error> {
        deserializer.deserialize_any(ElementVisitor)
    }
}

struct ElementVisitor;

impl<'de> Visitor<'de> for ElementVisitor {
    type Value = Element;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, a list or an object")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Element, E> {
        Ok(Element::Text(value.to_string()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Element, E> {
        Ok(Element::Text(value.to_string()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Element, E> {
        Ok(Element::Text(value.to_string()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Element, E> {
        Ok(Element::Text(value.to_string()))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Element, E> {
        Ok(Element::Text(value.to_string()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Element, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose()).collect::<Result<_, _>>().map(Element::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Element, A::Error> {
        let mut fields = Fields::new();
        while let Some((name, element)) = entries.next_entry::<String, Element>()? {
            if fields.contains_key(&name) {
                return Err(A::Error::custom(DocumentError::quoting("duplicate field", &name)));
            }
            fields.insert(name, element);
        }
        Ok(Element::Object(fields))
    }
}
