//! Condition keys: their names, and where each gets its value.

use std::borrow::Cow;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::document::DocumentError;

/// A fact that only the request can tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestKey {
    /// The client's address, without a port; `0.0.0.0` if it is not known.
    SourceIp,
    /// `true` or `false`.
    SecureTransport,
    /// Now, in seconds since 1970.
    EpochTime,
    /// The store's region.
    Region,
    /// The header of this lower-case name.
    Header(&'static str),
    /// The decoded parameter of this name.
    Query(&'static str),
    /// `REST-HEADER`, `REST-QUERY-STRING` or `POST`.
    AuthType,
    /// `AWS` or `AWS4-HMAC-SHA256`.
    SignatureVersion,
    /// Milliseconds since the request was signed.
    SignatureAgeMs,
    /// `1.2` or `1.3`.
    TlsVersion,
    /// The region that CreateBucket names.
    LocationConstraint,
    /// The value that the request gives the tag of this name.
    RequestTag(String),
    /// The names of all tags that the request sets.
    RequestTagKeys,
    /// `GOVERNANCE` or `COMPLIANCE`.
    LockMode,
    /// A date of RFC 3339.
    LockRetainUntil,
    /// Days from now to that date.
    LockRemainingDays,
    /// `ON` or `OFF`.
    LegalHold,
    /// `true` if the request makes a version, `false` if it only prepares one.
    ObjectCreation,
    /// The parameter of this name in a request for temporary credentials.
    Sts(String),
}

/// A request as conditions see it. Only keys that a relevant statement names are asked for.
pub trait Values {
    /// Every value of `key`; none if the request lacks it.
    fn get(&self, key: &RequestKey) -> Vec<Cow<'_, str>>;

    /// Every value of the named claim in the verified OIDC token that the request brings; none if it lacks either.
    fn claim(&self, _name: &str) -> Vec<Cow<'_, str>> {
        Vec::new()
    }

    /// Whether the named claim may have values that could not be read. A condition on it then fails in an Allow and holds in a Deny.
    fn is_claim_unknown(&self, _name: &str) -> bool {
        false
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Request(RequestKey),
    CurrentTime,
    UserName,
    UserId,
    PrincipalArn,
    PrincipalAccount,
    PrincipalType,
    ResourceAccount,
    TokenIssueTime,
    MultiFactorAuthPresent,
    /// Whether a service of AWS calls: `false` for every signed request.
    IsService,
    FederatedProvider,
    /// `PROVIDER:sub`.
    Subject(String),
    /// `PROVIDER:aud`.
    Audience(String),
    /// `PROVIDER:NAME`. Sessions do not carry it, so only trust policies may name it.
    Claim {
        provider: String,
        name: String,
    },
    ExistingTag(String),
    /// `iam:PolicyARN`. Only a policy that may allow IAM actions can name it, and a Deny that lists some.
    PolicyArn,
    /// The caller's tag of this name, which is in lower case.
    PrincipalTag(String),
    /// Says where in AWS a request comes from. It never has a value, and a fixed one makes a policy not public.
    Origin,
    /// Belongs to another feature of AWS that no request here uses.
    Absent,
}

/// Each is the key `s3:NAME`.
const HEADERS: &str = "
    if-match if-none-match x-amz-acl x-amz-content-sha256 x-amz-copy-source x-amz-grant-full-control x-amz-grant-read
    x-amz-grant-read-acp x-amz-grant-write x-amz-grant-write-acp x-amz-metadata-directive x-amz-object-ownership
    x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id x-amz-server-side-encryption-customer-algorithm
    x-amz-storage-class x-amz-website-redirect-location";
/// Each is the key `s3:NAME`.
const QUERY: &str = "prefix delimiter max-keys versionId";
/// Each is the key `sts:NAME`.
const STS: &str = "ExternalId RoleSessionName DurationSeconds";
const ORIGINS: &str = "
    aws:SourceArn aws:SourceVpc aws:SourceVpce aws:SourceOwner aws:SourceAccount aws:SourceOrgID aws:SourceOrgPaths aws:PrincipalOrgID
    aws:PrincipalOrgPaths aws:PrincipalServiceName s3:DataAccessPointArn s3:DataAccessPointAccount";
const ABSENT: &str = "
    aws:VpcSourceIp aws:MultiFactorAuthAge aws:CalledVia aws:CalledViaFirst aws:CalledViaLast aws:PrincipalServiceNamesList
    aws:ResourceOrgID aws:ResourceOrgPaths aws:SourceIdentity sts:SourceIdentity s3:AccessPointNetworkOrigin s3:AccessGrantsInstanceArn
    s3:ExistingJobOperation s3:ExistingJobPriority s3:JobSuspendedCause s3:RequestJobOperation s3:RequestJobPriority
    s3:InventoryAccessibleOptionalFields s3:destinationRegion s3:isReplicationPauseRequest";

impl Key {
    /// Names are compared without case, but for the name of a tag or provider within them.
    pub(crate) fn parse(name: &str) -> Result<Key, DocumentError> {
        Key::fixed(&name.to_ascii_lowercase()).or_else(|| Key::composed(name)).ok_or_else(|| {
            let is_like_claim = name.split_once(':').is_some_and(|(provider, _)| provider.contains('.'));
            let hint = " (a claim other than sub and aud needs a trust policy's statement with its provider as Federated principal)";
            DocumentError::quoting(&format!("Policy has an invalid condition key{}", if is_like_claim { hint } else { "" }), name)
        })
    }

    /// As [`Key::parse`], and any claim of `providers`. Both a provider and a claim may have colons in their names.
    pub(crate) fn parse_with_claims(name: &str, providers: &[&str]) -> Result<Key, DocumentError> {
        Key::parse(name).or_else(|unknown| {
            let claims =
                providers.iter().filter_map(|&provider| Some((provider.to_owned(), name.strip_prefix(provider)?.strip_prefix(':')?)));
            match claims.min_by_key(|(_, claim)| claim.len()) {
                Some((provider, claim)) if claim.eq_ignore_ascii_case("sub") => Ok(Key::Subject(provider)),
                Some((provider, claim)) if claim.eq_ignore_ascii_case("aud") => Ok(Key::Audience(provider)),
                Some((provider, claim)) if !claim.is_empty() && claim.trim() == claim => {
                    Ok(Key::Claim { provider, name: claim.to_owned() })
                }
                _ => Err(unknown),
            }
        })
    }

    fn fixed(name: &str) -> Option<Key> {
        Some(match name {
            "aws:currenttime" => Key::CurrentTime,
            "aws:username" => Key::UserName,
            "aws:userid" => Key::UserId,
            "aws:principalarn" => Key::PrincipalArn,
            "aws:principalaccount" => Key::PrincipalAccount,
            "aws:principaltype" => Key::PrincipalType,
            "aws:resourceaccount" | "s3:resourceaccount" => Key::ResourceAccount,
            "aws:tokenissuetime" => Key::TokenIssueTime,
            "aws:multifactorauthpresent" => Key::MultiFactorAuthPresent,
            "aws:principalisawsservice" | "aws:viaawsservice" => Key::IsService,
            "aws:federatedprovider" => Key::FederatedProvider,
            _ if find(ORIGINS, name).is_some() => Key::Origin,
            _ if find(ABSENT, name).is_some() => Key::Absent,
            _ => Key::Request(RequestKey::fixed(name)?),
        })
    }

    fn composed(name: &str) -> Option<Key> {
        if let Some((family, tag)) = name.split_once('/').filter(|(_, tag)| !tag.is_empty()) {
            match family.to_ascii_lowercase().as_str() {
                "s3:existingobjecttag" => return Some(Key::ExistingTag(tag.to_owned())),
                "s3:requestobjecttag" => return Some(Key::Request(RequestKey::RequestTag(tag.to_owned()))),
                "aws:principaltag" => return Some(Key::PrincipalTag(tag.to_lowercase())),
                _ => {}
            }
        }
        match name.rsplit_once(':')? {
            ("" | "aws" | "s3" | "sts" | "jwt", _) => None,
            _ if name.contains("://") => None,
            (provider, "sub") => Some(Key::Subject(provider.to_owned())),
            (provider, "aud") => Some(Key::Audience(provider.to_owned())),
            _ => None,
        }
    }
}

impl RequestKey {
    fn fixed(name: &str) -> Option<RequestKey> {
        Some(match name.split_once(':')? {
            ("aws", "sourceip") => Self::SourceIp,
            ("aws", "securetransport") => Self::SecureTransport,
            ("aws", "epochtime") => Self::EpochTime,
            ("aws", "requestedregion") => Self::Region,
            ("aws", "referer") => Self::Header("referer"),
            ("aws", "useragent") => Self::Header("user-agent"),
            ("s3", "authtype") => Self::AuthType,
            ("s3", "signatureversion") => Self::SignatureVersion,
            ("s3", "signatureage") => Self::SignatureAgeMs,
            ("s3", "tlsversion") => Self::TlsVersion,
            ("s3", "locationconstraint") => Self::LocationConstraint,
            ("s3", "requestobjecttagkeys") => Self::RequestTagKeys,
            ("s3", "object-lock-mode") => Self::LockMode,
            ("s3", "object-lock-retain-until-date") => Self::LockRetainUntil,
            ("s3", "object-lock-remaining-retention-days") => Self::LockRemainingDays,
            ("s3", "object-lock-legal-hold") => Self::LegalHold,
            ("s3", "objectcreationoperation") => Self::ObjectCreation,
            ("s3", name) => find(HEADERS, name).map(Self::Header).or_else(|| find(QUERY, name).map(Self::Query))?,
            ("sts", name) => Self::Sts(find(STS, name)?.to_owned()),
            _ => return None,
        })
    }
}

fn find(names: &'static str, name: &str) -> Option<&'static str> {
    names.split_ascii_whitespace().find(|known| known.eq_ignore_ascii_case(name))
}

/// The values of an imagined request.
#[derive(Clone, Debug, Default)]
pub struct GivenValues {
    values: Vec<(RequestKey, String)>,
    tags: Vec<(String, String)>,
}

impl GivenValues {
    /// Gives the condition key `name` one more value. Fails for an unknown key, and for one that a request cannot choose.
    pub fn add(&mut self, name: &str, value: &str) -> Result<(), DocumentError> {
        match Key::parse(name)? {
            Key::Request(key) => self.values.push((key, value.to_owned())),
            Key::ExistingTag(tag) => self.tags.push((tag, value.to_owned())),
            Key::CurrentTime => {
                let time = OffsetDateTime::parse(value, &Rfc3339).map_err(|_| DocumentError::quoting("Not a date of RFC 3339", value))?;
                self.values.push((RequestKey::EpochTime, time.unix_timestamp().to_string()));
            }
            _ => return Err(DocumentError::quoting("A request cannot choose the value of", name)),
        }
        Ok(())
    }

    /// What was given as `s3:ExistingObjectTag/NAME`.
    pub fn tags(&self) -> &[(String, String)] {
        &self.tags
    }
}

impl Values for GivenValues {
    fn get(&self, key: &RequestKey) -> Vec<Cow<'_, str>> {
        self.values.iter().filter(|(given, _)| given == key).map(|(_, value)| value.as_str().into()).collect()
    }
}
