//! A policy as JSON, before it has a meaning.
//!
//! A name that stands twice in one object is refused: a parser that keeps the last would drop a Deny or a condition in silence.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The longest policy of a bucket.
pub const BUCKET_POLICY_BYTES_MAX: usize = 20 << 10;
/// The longest policy of a user or role.
pub const IDENTITY_POLICY_BYTES_MAX: usize = 6 << 10;
/// The longest policy of a session. It travels in the token of every request.
pub const SESSION_POLICY_BYTES_MAX: usize = 2 << 10;
/// The longest trust policy of a role.
pub const TRUST_POLICY_BYTES_MAX: usize = 4 << 10;

/// How much of a document an error repeats.
const QUOTED_CHARACTERS_MAX: usize = 120;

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

/// Why a document is refused, for its author. Text of the document is shortened and escaped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DocumentError(String);

impl DocumentError {
    pub(crate) fn new(message: impl Into<String>) -> DocumentError {
        DocumentError(message.into())
    }

    pub(crate) fn quoting(message: &str, text: &str) -> DocumentError {
        DocumentError(format!("{message}: {:?}", text.chars().take(QUOTED_CHARACTERS_MAX).collect::<String>()))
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
        let bytes_max = match kind {
            Kind::Bucket(_) => BUCKET_POLICY_BYTES_MAX,
            Kind::Identity => IDENTITY_POLICY_BYTES_MAX,
            Kind::Session => SESSION_POLICY_BYTES_MAX,
            Kind::Trust => TRUST_POLICY_BYTES_MAX,
        };
        if text.len() > bytes_max {
            return Err(DocumentError(format!("Policy exceeds the maximum allowed size of {bytes_max} bytes")));
        }
        serde_json::from_str(text).map_err(|error| DocumentError(format!("Policies must be valid JSON: {error}")))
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
