//! Who may do what: accounts, ACLs, policies and the decision. Pure: no clock, no I/O.

mod account;
mod acl;

pub use account::{AccountId, CanonicalId, is_valid_name};
pub use acl::{Acl, CannedAcl, GRANTS_MAX, Grant, Grantee, Ownership, Permission, PublicAccessBlock};
