//! The documents that MinIO keeps as objects of its system bucket. The reader finds and decrypts them, and the caller translates them.

use crate::error::Error;
use crate::message_pack::Unpacker;
use std::collections::BTreeMap;
use zeroize::Zeroizing;

pub(crate) const IAM_PREFIX: &str = "config/iam/";
/// The numbers of format and version, with which `.metadata.bin` and `pool.bin` begin.
const HEADER: [u8; 4] = [1, 0, 1, 0];
const DOCUMENTS_MAX: usize = 256;
/// The paths below [`IAM_PREFIX`], before and after the name.
const IAM_PATHS: [(IamKind, &str, &str); 6] = [
    (IamKind::User, "users/", "/identity.json"),
    (IamKind::ServiceAccount, "service-accounts/", "/identity.json"),
    (IamKind::Group, "groups/", "/members.json"),
    (IamKind::Policy, "policies/", "/policy.json"),
    (IamKind::UserPolicies, "policydb/users/", ".json"),
    (IamKind::GroupPolicies, "policydb/groups/", ".json"),
];

/// The settings of one bucket. It has no `Debug`, because the targets of replication have secret keys.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct BucketSettings {
    /// Since 1970.
    pub created_ms: Option<u64>,
    /// Early releases set this flag in place of the documents for object lock and versioning.
    pub has_lock_flag: bool,
    /// All that are not empty, by MinIO's name, such as `PolicyConfigJSON` or `VersioningConfigXML`. The caller must name those that it
    /// does not know, because one of them may restrict access.
    pub documents: BTreeMap<String, Vec<u8>>,
}

/// One file about users and their rights. It has no `Debug`, because it may hold a secret key.
pub struct IamFile {
    pub kind: IamKind,
    /// Of the user, group or policy. For [`IamKind::Other`], the path below `config/iam/`.
    pub name: String,
    pub json: Zeroizing<Vec<u8>>,
}

/// What an [`IamFile`] describes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum IamKind {
    User,
    /// The policy that narrows it is only in the claims of its `sessionToken`. Without that, it would get all rights of its parent.
    ServiceAccount,
    Group,
    /// MinIO's built-in policies, such as `readwrite`, have no file.
    Policy,
    /// The names of a user's policies.
    UserPolicies,
    GroupPolicies,
    /// Such as `format.json`, temporary credentials, and the policies of users from LDAP.
    Other,
}

impl BucketSettings {
    pub(crate) fn decode(bytes: &[u8]) -> Result<BucketSettings, Error> {
        let mut input = after_header(bytes)?;
        let mut settings = BucketSettings::default();
        let count = input.map()?;
        if count > DOCUMENTS_MAX {
            return Err(Error::TooLarge { what: "the number of its settings", limit: DOCUMENTS_MAX });
        }
        for _ in 0..count {
            match &*String::from_utf8_lossy(input.bytes()?) {
                "Created" => settings.created_ms = input.time_ms()?,
                "LockEnabled" => settings.has_lock_flag = input.boolean()?,
                name if name == "Name" || name.ends_with("UpdatedAt") => input.skip()?,
                name => {
                    let document = input.bytes().map_err(|_| Error::unknown_format(&format!("the setting {name}")))?;
                    settings.documents.extend((!document.is_empty()).then(|| (name.to_owned(), document.to_vec())));
                }
            }
        }
        Ok(settings)
    }
}

impl IamFile {
    /// `key` begins with [`IAM_PREFIX`].
    pub(crate) fn new(key: &str, json: Zeroizing<Vec<u8>>) -> IamFile {
        let path = &key[IAM_PREFIX.len()..];
        let known = IAM_PATHS.into_iter().find_map(|(kind, start, end)| Some((kind, path.strip_prefix(start)?.strip_suffix(end)?)));
        let (kind, name) = known.unwrap_or((IamKind::Other, path));
        IamFile { kind, name: name.to_owned(), json }
    }
}

/// How many pools `pool.bin` lists.
pub(crate) fn decode_pool_count(bytes: &[u8]) -> Result<usize, Error> {
    let mut input = after_header(bytes)?;
    for _ in 0..input.map()? {
        if input.bytes()? == b"pls" {
            return input.array();
        }
        input.skip()?;
    }
    Err(Error::Damaged("it lacks the list of pools"))
}

fn after_header(bytes: &[u8]) -> Result<Unpacker<'_>, Error> {
    match bytes.split_first_chunk() {
        Some((&HEADER, rest)) => Ok(Unpacker::new(rest)),
        Some((other, _)) => Err(Error::UnknownFormat(format!("settings that begin with {}", hex::encode(other)))),
        None => Err(Error::Damaged("the file ends early")),
    }
}
