//! The three ways in which a request states an ACL: `x-amz-acl`, the `x-amz-grant-*` headers, or a document.

use access::{AccountId, CannedAcl, GRANTS_MAX, Grant, Grantee, Permission};
use http::HeaderMap;
use s3s::dto::{self, AccessControlPolicy, Type};
use s3s::{S3Error, S3Result, s3_error};

use crate::documents::owners::Owners;
use crate::error;
use crate::error::details::invalid_argument;

const HEADERS: [(&str, Permission); 5] = [
    ("x-amz-grant-read", Permission::Read),
    ("x-amz-grant-write", Permission::Write),
    ("x-amz-grant-read-acp", Permission::ReadAcp),
    ("x-amz-grant-write-acp", Permission::WriteAcp),
    ("x-amz-grant-full-control", Permission::FullControl),
];

/// An ACL as it was stated, before its names are looked up.
pub(crate) enum StatedAcl {
    Canned(CannedAcl),
    /// At most [`GRANTS_MAX`]. A document also names the owner, by canonical id.
    Listed {
        owner: Option<String>,
        grants: Vec<(Name, Permission)>,
    },
}

/// How a grantee was named.
pub(crate) enum Name {
    Id(String),
    Email(String),
    Group(Grantee),
}

impl StatedAcl {
    /// `None`: the headers state none.
    pub(crate) fn of_headers(headers: &HeaderMap) -> S3Result<Option<StatedAcl>> {
        let header =
            |name: &str| headers.get(name).filter(|value| !value.is_empty()).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let mut grants = Vec::new();
        for (name, permission) in HEADERS {
            for item in header(name).iter().flat_map(|list| list.split(',')) {
                let unknown = || invalid_argument(name, item, "Argument format not recognized");
                let (kind, value) = item.split_once('=').ok_or_else(unknown)?;
                let value = value.trim().trim_matches('"').to_owned();
                let grantee = match kind.trim().to_ascii_lowercase().as_str() {
                    "id" => Name::Id(value),
                    "emailaddress" => Name::Email(value),
                    "uri" => group(&value)?,
                    _ => return Err(unknown()),
                };
                grants.push((grantee, permission));
            }
        }
        match (header("x-amz-acl"), grants.is_empty()) {
            (None, true) => Ok(None),
            (None, false) => StatedAcl::listed(None, grants).map(Some),
            (Some(_), false) => Err(s3_error!(InvalidRequest, "Specifying both Canned ACLs and Header Grants is not allowed")),
            (Some(name), true) => match CannedAcl::parse(&name.to_ascii_lowercase()) {
                Some(canned) => Ok(Some(StatedAcl::Canned(canned))),
                None => Err(invalid_argument("x-amz-acl", &name, "There is no canned ACL of this name.")),
            },
        }
    }

    /// Of PutBucketAcl or PutObjectAcl, which must state it in exactly one way.
    pub(crate) fn of_request(headers: &HeaderMap, document: Option<AccessControlPolicy>) -> S3Result<StatedAcl> {
        match (StatedAcl::of_headers(headers)?, document) {
            (Some(stated), None) => Ok(stated),
            (None, None) => Err(s3_error!(MissingSecurityHeader, "The request needs x-amz-acl, x-amz-grant-* or an AccessControlPolicy.")),
            (Some(_), Some(_)) => Err(s3_error!(UnexpectedContent, "Send the ACL in headers or as a document, not both.")),
            (None, Some(AccessControlPolicy { grants: Some(grants), owner: Some(dto::Owner { id: Some(owner), .. }) })) => {
                StatedAcl::listed(Some(owner), grants.into_iter().map(of_element).collect::<S3Result<_>>()?)
            }
            (None, Some(_)) => Err(malformed("The document needs an Owner with an ID, and an AccessControlList.")),
        }
    }

    fn listed(owner: Option<String>, grants: Vec<(Name, Permission)>) -> S3Result<StatedAcl> {
        if grants.len() > GRANTS_MAX {
            return Err(malformed(&format!("An ACL has at most {GRANTS_MAX} grants.")));
        }
        Ok(StatedAcl::Listed { owner, grants })
    }

    pub(crate) fn canned(&self) -> Option<CannedAcl> {
        if let StatedAcl::Canned(canned) = self { Some(*canned) } else { None }
    }

    /// The grants for something of `owner`. 400 for an unknown name; 403 for a document that names another owner.
    pub(crate) fn resolve(&self, owners: &Owners, owner: AccountId, bucket_owner: AccountId) -> S3Result<Vec<Grant>> {
        let (named_owner, grants) = match self {
            StatedAcl::Canned(canned) => return Ok(canned.grants(owner, bucket_owner)),
            StatedAcl::Listed { owner, grants } => (owner, grants),
        };
        if named_owner.as_deref().map(|id| owners.by_id(id)).transpose()?.is_some_and(|named| named != owner) {
            return Err(error::access_denied());
        }
        let grantee = |name: &Name| match name {
            Name::Id(id) => owners.by_id(id).map(Grantee::Account),
            Name::Email(email) => owners.by_email(email).map(Grantee::Account),
            Name::Group(group) => Ok(*group),
        };
        grants.iter().map(|(name, permission)| Ok(Grant { grantee: grantee(name)?, permission: *permission })).collect()
    }
}

fn of_element(grant: dto::Grant) -> S3Result<(Name, Permission)> {
    let permission = grant.permission.and_then(|permission| Permission::parse(permission.as_str()));
    let (Some(grantee), Some(permission)) = (grant.grantee, permission) else {
        return Err(malformed("Each Grant needs a Grantee and a known Permission."));
    };
    let name = match (grantee.type_.as_str(), grantee.id, grantee.email_address, grantee.uri) {
        (Type::CANONICAL_USER, Some(id), ..) => Name::Id(id),
        (Type::AMAZON_CUSTOMER_BY_EMAIL, _, Some(email), _) => Name::Email(email),
        (Type::GROUP, _, _, Some(uri)) => group(&uri)?,
        _ => return Err(malformed("A Grantee lacks the ID, EmailAddress or URI that its type needs.")),
    };
    Ok((name, permission))
}

/// A grant as a document shows it.
pub(crate) fn to_element(grant: Grant, owners: &Owners) -> dto::Grant {
    let (kind, dto::Owner { id, display_name }) = match grant.grantee {
        Grantee::Account(account) => (Type::CANONICAL_USER, owners.shown(account)),
        _ => (Type::GROUP, dto::Owner::default()),
    };
    let uri = grant.grantee.uri().map(str::to_owned);
    let grantee = dto::Grantee { type_: Type::from_static(kind), id, display_name, email_address: None, uri };
    dto::Grant { grantee: Some(grantee), permission: Some(dto::Permission::from_static(grant.permission.name())) }
}

fn group(uri: &str) -> S3Result<Name> {
    Grantee::from_uri(uri).map(Name::Group).ok_or_else(|| invalid_argument("Group/URI", uri, "Invalid group uri"))
}

fn malformed(why: &str) -> S3Error {
    s3_error!(MalformedACLError, "{why}")
}
