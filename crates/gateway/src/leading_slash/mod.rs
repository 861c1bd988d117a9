//! The optional rule that drops the slash before a key: the setting `s3.drop_leading_slash`.
//!
//! In S3, `/media/a.jpg` and `media/a.jpg` are two keys. MinIO serves both as the second, and applications come to rely on that. A
//! gateway with the rule does the same. A request's key is rewritten once, and permissions and the operation both see the result.
//!
//! The rule would hide a stored key that begins with a slash, and would lead requests past a policy that names one. So the gateway
//! first *scans* the store for both, and rewrites no key until the scan has read everything and found nothing. Policies can be put later,
//! and those of sessions are stored nowhere, so `permission/slashes.rs` also reads the policies of each such request.
//!
//! Always holds: a gateway with the rule never serves a client's key that begins with a slash as it was sent. It rewrites the key, or
//! refuses the request. Prefixes of listings and the keys of websites are not the rule's concern.

pub(crate) mod key;
pub(crate) mod policies;
pub(crate) mod request;
pub(crate) mod rule;
pub(crate) mod scan;
