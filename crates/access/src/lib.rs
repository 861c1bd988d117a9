//! Who may do what: accounts, ACLs, policies in AWS's JSON, and the decision. Pure: no clock, no I/O.
//!
//! [`Policy::parse`] compiles a document once; [`decide`] judges one action on one resource.
//! Invariant: what cannot be judged never allows. A Deny then applies, and an Allow does not.

mod account;
mod acl;
mod action;
mod action_list;
mod attributes;
mod budget;
mod caller;
mod condition;
mod decision;
mod document;
mod equivalents;
mod iam;
mod iam_action;
mod incarnation;
mod inquiry;
mod issuer;
mod key;
mod mark;
mod network;
mod pattern;
mod policy;
mod principal;
mod ready_made;
mod resource;
mod statement;
mod suggestion;

pub use account::{AccountId, CanonicalId, is_valid_name};
pub use acl::{Acl, CannedAcl, GRANTS_MAX, Grant, Grantee, Ownership, Permission, PublicAccessBlock};
pub use action::Action;
pub use caller::{Caller, KeyPolicy, Session};
pub use decision::{BucketFacts, Decision, Facts, ObjectFacts, Reason, decide, decide_for_prefix, decide_trust};
pub use document::{
    BUCKET_POLICY_BYTES_MAX, DocumentError, IDENTITY_POLICY_BYTES_MAX, Kind, POLICY_TEXT_BYTES_MAX, SESSION_POLICY_BYTES_MAX,
    TRUST_POLICY_BYTES_MAX, is_same_document, only_denials,
};
pub use equivalents::decide_with_versioning;
pub use iam::{IamAsk, decide_iam};
pub use iam_action::IamAction;
pub use incarnation::{Incarnation, mark_removed};
pub use inquiry::Ask;
pub use issuer::OpenTrust;
pub use key::{GivenValues, RequestKey, Values};
pub use mark::{is_marked, marked_if, unmarked};
pub use network::Network;
pub use policy::{Citation, Policy};
pub use principal::{NamedPrincipal, Principal, WebIdentity};
pub use ready_made::{IAM_READY_MADE, bucket_of_ready_made, iam_ready_made, is_iam_ready_made, ready_made};
pub use resource::Resource;
pub use suggestion::suggest_action;
