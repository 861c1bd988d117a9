//! A compiled policy.

use std::collections::BTreeSet;
use std::fmt;

use crate::account::{AccountId, CanonicalId};
use crate::acl::PublicAccessBlock;
use crate::attributes::{Attributes, Reading};
use crate::document::{DocumentError, Element, Kind, refuse_rest, take_text};
use crate::inquiry::Inquiry;
use crate::issuer::OpenTrust;
use crate::mark::{is_marked, marked_if};
use crate::principal::{NamedPrincipal, Naming};
use crate::statement::Statement;

/// From this cluster level on, every node knows the mark, and reads all that this parser does.
const LEVEL: u32 = 9;

/// A valid document, ready to be asked. Only its text is ever stored.
#[derive(Clone, Debug)]
pub struct Policy {
    /// What verdicts call it.
    title: String,
    statements: Vec<Statement>,
    is_public: bool,
    is_marked: bool,
    /// Those of its holder. Other programs build a [`Caller`](crate::Caller) from its fields, so that can gain none for them.
    pub(crate) attributes: Option<Attributes>,
}

impl Policy {
    /// Compiles `text`. Fails if it is too long for its kind, or has an element, action, operator, key or value that cannot be judged.
    /// It allows no IAM action.
    pub fn parse(kind: Kind<'_>, text: &str) -> Result<Policy, DocumentError> {
        Policy::compile(kind, text, false)
    }

    /// As [`Policy::parse`] for [`Kind::Identity`], but `*`, `NotAction` and `iam:` cover the IAM actions too. Only for a document whose
    /// author knew that: one that came through the IAM API.
    pub fn parse_with_iam(text: &str) -> Result<Policy, DocumentError> {
        Policy::compile(Kind::Identity, text, true)
    }

    fn compile(kind: Kind<'_>, text: &str, with_iam: bool) -> Result<Policy, DocumentError> {
        let mut fields = Element::parse(kind, text)?.into_fields("Policy")?;
        let variables = match take_text(&mut fields, "Version")?.as_deref() {
            Some("2012-10-17") => true,
            Some("2008-10-17") | None => false,
            Some(other) => return Err(DocumentError::quoting("The policy must contain a valid version string", other)),
        };
        take_text(&mut fields, "Id")?;
        let listed =
            fields.remove("Statement").ok_or_else(|| DocumentError::new("Missing required field Statement"))?.into_list("Statement")?;
        refuse_rest(&fields)?;
        let statements = listed
            .into_iter()
            .zip(1..)
            .map(|(element, number)| Statement::parse(kind, element, number, variables, with_iam))
            .collect::<Result<Vec<_>, _>>()?;
        if let Some(sid) = repeated_sid(&statements).filter(|_| !matches!(kind, Kind::Bucket(_))) {
            return Err(DocumentError::quoting("Statement IDs in a single policy must be unique", sid));
        }
        let title = match kind {
            Kind::Bucket(_) => "the bucket policy",
            Kind::Identity => "an identity policy",
            Kind::Session => "the session policy",
            Kind::Trust => "the trust policy",
        };
        Ok(Policy {
            title: title.to_owned(),
            is_public: statements.iter().any(Statement::is_public),
            is_marked: false,
            statements,
            attributes: None,
        })
    }

    /// Stands in for a policy of any kind that is missing or cannot be read: it may have held a Deny.
    pub fn deny_all() -> Policy {
        Policy {
            title: "a policy that cannot be read".to_owned(),
            statements: vec![Statement::deny_all()],
            is_public: false,
            is_marked: false,
            attributes: None,
        }
    }

    /// Allows and denies nothing.
    pub(crate) fn carrying(attributes: Attributes) -> Policy {
        Policy { title: String::new(), statements: Vec::new(), is_public: false, is_marked: false, attributes: Some(attributes) }
    }

    /// The same policy, which verdicts call by `name`.
    pub fn named(self, name: &str) -> Policy {
        Policy { title: format!("policy {name}"), ..self }
    }

    /// What a cluster at `level` stores for this policy, whose [stored form](Kind::stored_form) is `text`. Fails while a node may be unable
    /// to read it: that node would deny everything.
    pub fn text_to_store(&self, text: &str, level: u32) -> Result<String, DocumentError> {
        match self.statements.iter().zip(1..).find(|(statement, _)| statement.is_new && level < LEVEL) {
            Some((statement, number)) => {
                let message = format!("Earlier releases cannot read this policy, so it needs cluster level {LEVEL}: upgrade every node");
                Err(DocumentError::new(message).in_statement(number, statement.sid.as_deref()))
            }
            None => Ok(marked_if(level >= LEVEL && self.statements.iter().any(Statement::reads_attributes), text)),
        }
    }

    /// The same policy, read from `stored`. If [`Policy::text_to_store`] has marked that, paths and tags can give rights.
    pub fn stored_as(self, stored: &str) -> Policy {
        Policy { is_marked: is_marked(stored), ..self }
    }

    /// Whether it was [stored](Self::stored_as) with the mark.
    pub fn is_marked(&self) -> bool {
        self.is_marked
    }

    /// The same policy, as put at this revision of the directory; at first it is 0. Its principals give no right to a user or role whose
    /// [incarnation](crate::Incarnation) began later.
    pub fn bound_at(mut self, revision: u64) -> Policy {
        self.statements.iter_mut().for_each(|statement| statement.bound = revision);
        self
    }

    /// The revision that it is [bound at](Self::bound_at).
    pub fn bound(&self) -> u64 {
        self.statements.first().map_or(0, |statement| statement.bound)
    }

    /// The accounts, users and roles in its `Principal` and `NotPrincipal` elements.
    pub fn named_principals(&self) -> impl Iterator<Item = NamedPrincipal<'_>> {
        self.statements.iter().flat_map(Statement::named_principals)
    }

    /// Those of them that count only under a certain path, each with that path.
    pub fn principal_paths(&self) -> impl Iterator<Item = (NamedPrincipal<'_>, &str)> {
        self.statements.iter().flat_map(Statement::principal_paths)
    }

    /// Whether any statement is a Deny.
    pub fn has_denial(&self) -> bool {
        self.statements.iter().any(|statement| statement.denies)
    }

    /// Whether it allows anything to `*` without confining that to fixed callers or networks.
    pub fn is_public(&self) -> bool {
        self.is_public
    }

    /// Whether a [public](Self::is_public) statement allows more than reading and listing. Denials are not considered.
    pub fn is_publicly_writable(&self) -> bool {
        self.statements.iter().any(|statement| statement.is_public() && statement.names_a_change())
    }

    /// The places, from 0, of the statements of a bucket policy that are public, or that `block` suspends. Without them the policy is not
    /// public, and lifting the block gives no caller a right. `owner` is the bucket's account, and `canonical` its canonical id.
    pub fn open_statements(&self, block: PublicAccessBlock, owner: AccountId, canonical: &CanonicalId) -> Vec<usize> {
        let is_suspended = self.is_public && block.restrict_public_buckets;
        let is_open = |statement: &Statement| statement.is_public() || (is_suspended && statement.admits_outsiders(owner, canonical));
        (0..self.statements.len()).filter(|place| is_open(&self.statements[*place])).collect()
    }

    /// The first statement of a trust policy that admits every customer of a public issuer, such as GitHub.
    pub fn open_trust(&self) -> Option<OpenTrust> {
        (1..).zip(&self.statements).find_map(|(statement, own)| Some(OpenTrust { statement, provider: own.open_provider()?.to_owned() }))
    }

    /// Whether any statement uses `s3:ExistingObjectTag`.
    pub fn reads_object_tags(&self) -> bool {
        self.statements.iter().any(Statement::reads_object_tags)
    }

    /// Whether two statements have one `Sid`. Only a bucket policy may, and releases before cluster level 3 cannot read it.
    pub fn repeats_a_sid(&self) -> bool {
        repeated_sid(&self.statements).is_some()
    }

    /// Whether, as a bucket policy, it can make [`decide_with_versioning`](crate::decide_with_versioning) refuse a deletion without a
    /// version just because the bucket keeps no versions.
    pub fn guards_versions(&self) -> bool {
        self.statements.iter().any(|statement| statement.guards_versions)
    }

    /// As [`Policy::denial`], among the statements that guard versions.
    pub(crate) fn denial_of_versions(&self, inquiry: &Inquiry<'_>) -> Option<Citation<'_>> {
        self.cite(inquiry, true, |statement| statement.guards_versions && statement.applies(inquiry, Naming::Account))
    }

    /// The first Deny that applies. One that names an account binds its users and roles.
    pub(crate) fn denial(&self, inquiry: &Inquiry<'_>) -> Option<Citation<'_>> {
        self.cite(inquiry, true, |statement| statement.applies(inquiry, Naming::Account))
    }

    /// The first Allow that applies, and names the caller at least as closely as `naming`.
    pub(crate) fn allowance(&self, inquiry: &Inquiry<'_>, naming: Naming) -> Option<Citation<'_>> {
        self.cite(inquiry, false, |statement| statement.applies(inquiry, naming))
    }

    /// The first statement that `applies`. Without the mark: a Deny that does in either reading, or an Allow if one does in each.
    fn cite(&self, inquiry: &Inquiry<'_>, denies: bool, applies: impl Fn(&Statement) -> bool) -> Option<Citation<'_>> {
        let find = |reading| {
            inquiry.reading.set(reading);
            self.statements.iter().position(|statement| statement.denies == denies && applies(statement))
        };
        let full = find(Reading::Full);
        let index = match inquiry.looked_at_attributes.take() && !self.is_marked {
            false => full,
            true if denies => full.or_else(|| find(Reading::NamesOnly)),
            true => full.filter(|_| find(Reading::NamesOnly).is_some()),
        }?;
        Some(Citation { policy: &self.title, number: index + 1, sid: self.statements[index].sid.as_deref() })
    }
}

fn repeated_sid(statements: &[Statement]) -> Option<&str> {
    let mut sids = BTreeSet::new();
    statements.iter().filter_map(|statement| statement.sid.as_deref()).find(|sid| !sids.insert(*sid))
}

/// Where a statement stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Citation<'a> {
    /// Such as `the bucket policy` or `policy backup`.
    pub policy: &'a str,
    /// Counted from 1. It is 0 if the limit on the work of a decision takes the place of a statement.
    pub number: usize,
    pub sid: Option<&'a str>,
}

impl Citation<'_> {
    pub(crate) const WORK_LIMIT: Citation<'static> = Citation {
        policy: "the policies have too many wildcards for this request: the limit on the work of a decision",
        number: 0,
        sid: None,
    };
}

impl fmt::Display for Citation<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.sid {
            _ if self.number == 0 => formatter.write_str(self.policy),
            Some(sid) => write!(formatter, "statement {} ({sid:?}) of {}", self.number, self.policy),
            None => write!(formatter, "statement {} of {}", self.number, self.policy),
        }
    }
}
