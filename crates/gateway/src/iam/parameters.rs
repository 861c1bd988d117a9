//! The parameters of a call, from its query and its form.
//!
//! Always holds: a parameter is honoured or refused, and has one value. No fault quotes more of the input than a name.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use access::IamAction;
use control::directory::iam::EntityKind;

use crate::gate::query::Query;
use crate::sts::answer::Fault;

const VERSION: &str = "2010-05-08";
/// Above the two for each tag of an entity.
const PARAMETERS_MAX: usize = 128;
const PATH_BYTES_MAX: usize = 512;
const DESCRIPTION_CHARACTERS_MAX: usize = 1000;
/// Of a group or a policy. No caller is named after those.
const LONG_NAME_BYTES_MAX: usize = 128;

/// Those that were not taken yet.
#[derive(Clone)]
pub(super) struct Parameters(BTreeMap<String, String>);

/// As parameters and elements spell a kind: `User` in `UserName`.
pub(super) fn title(kind: EntityKind) -> String {
    let name = kind.name();
    name[..1].to_ascii_uppercase() + &name[1..]
}

impl Parameters {
    pub(super) fn parse(query: &str, form: &[u8]) -> Result<(IamAction, Parameters), Fault> {
        let (mut given, form) = (Parameters(BTreeMap::new()), String::from_utf8_lossy(form));
        // One by one, since a query has fewer parameters than a call may have.
        for segment in query.split('&').chain(form.split('&')) {
            for (name, value) in Query::parse(Some(segment))?.iter() {
                if given.0.insert(name.to_owned(), value.to_owned()).is_some() {
                    return Err(Fault::invalid(format!("The parameter {name:.32} occurs more than once.")));
                }
            }
            if given.0.len() > PARAMETERS_MAX {
                return Err(Fault::invalid(format!("A call has at most {PARAMETERS_MAX} parameters.")));
            }
        }
        let name = given.take("Action").ok_or_else(|| Fault::bad("MissingAction", "The request names no Action."))?;
        if given.take("Version").is_some_and(|version| version != VERSION) {
            return Err(Fault::bad("InvalidAction", format!("Only IAM of version {VERSION} is implemented.")));
        }
        let unknown = || Fault::bad("InvalidAction", format!("The action {name:.48} is not implemented."));
        Ok((IamAction::parse(&name).ok_or_else(unknown)?, given))
    }

    /// For the audit log. A long policy loses its white space, as it does when it is stored.
    pub(super) fn to_json(&self) -> String {
        let shown = self.0.iter().map(|(name, value)| (name, access::Kind::Identity.stored_form(value)));
        serde_json::to_string(&BTreeMap::from_iter(shown)).expect("texts")
    }

    pub(super) fn peek(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub(super) fn required(&mut self, name: &str) -> Result<String, Fault> {
        self.take(name).ok_or_else(|| Fault::invalid(format!("The parameter {name} is required.")))
    }

    /// The parameter that names an entity of this kind.
    pub(super) fn name(&mut self, kind: EntityKind) -> Result<String, Fault> {
        let parameter = title(kind) + "Name";
        let name = self.required(&parameter)?;
        let bytes_max = if matches!(kind, EntityKind::User | EntityKind::Role) { 64 } else { LONG_NAME_BYTES_MAX };
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
        if !(1..=bytes_max).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(Fault::invalid(format!("{parameter} must have 1 to {bytes_max} letters, digits and characters of +=,.@_-")));
        }
        Ok(name)
    }

    pub(super) fn path(&mut self, name: &str) -> Result<Option<String>, Fault> {
        let is_path = |path: &str| {
            path.starts_with('/') && path.ends_with('/') && path.len() <= PATH_BYTES_MAX && path.bytes().all(|byte| byte.is_ascii_graphic())
        };
        match self.take(name) {
            Some(path) if !is_path(&path) => {
                Err(Fault::invalid(format!("{name} must begin and end with /, and have at most {PATH_BYTES_MAX} ASCII characters.")))
            }
            path => Ok(path),
        }
    }

    pub(super) fn description(&mut self) -> Result<Option<String>, Fault> {
        let is_printable = |letter: char| !letter.is_control() || "\t\n\r".contains(letter);
        match self.take("Description") {
            Some(text) if text.chars().count() > DESCRIPTION_CHARACTERS_MAX || !text.chars().all(is_printable) => {
                Err(Fault::invalid(format!("Description must have at most {DESCRIPTION_CHARACTERS_MAX} printable characters.")))
            }
            text => Ok(text),
        }
    }

    pub(super) fn number(&mut self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, Fault> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| Fault::invalid(format!("{name} must be from {} to {}.", range.start(), range.end())))
    }

    pub(super) fn choice(&mut self, name: &str, choices: &[&'static str]) -> Result<Option<&'static str>, Fault> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let chosen = choices.iter().copied().find(|choice| *choice == text);
        chosen.map(Some).ok_or_else(|| Fault::invalid(format!("{name} must be one of {}.", choices.join(", "))))
    }

    /// False if it is absent.
    pub(super) fn flag(&mut self, name: &str) -> Result<bool, Fault> {
        Ok(self.choice(name, &["true", "false"])? == Some("true"))
    }

    /// The values of `NAME.member.1FIELD`, `NAME.member.2FIELD` and so on.
    pub(super) fn list(&mut self, name: &str, field: &str) -> Vec<String> {
        (1..=PARAMETERS_MAX).map_while(|number| self.take(&format!("{name}.member.{number}{field}"))).collect()
    }

    /// Refuses what was not taken. SDKs send an empty list as a name without a value.
    pub(super) fn finish(&self, action: IamAction) -> Result<(), Fault> {
        match self.0.iter().find(|(_, value)| !value.is_empty()) {
            Some((name, _)) => Err(Fault::not_implemented(format!("The parameter {name:.32} is not implemented for {}.", action.name()))),
            None => Ok(()),
        }
    }
}
