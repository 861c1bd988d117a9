//! The one place where permission is decided. It gathers the facts of a request; the crate `access` judges them.
//!
//! [`Screen`] names the caller once the signature is verified, and refuses what is certain to be refused before the body is read. It gives
//! the request a [`Permit`]. Operations get buckets and versions only through functions that show them to that permit.
//!
//! Always holds: a request acts only on an incarnation of a bucket, and reveals only a version, that its permit was checked against.

mod actions;
mod permit;
mod screen;
mod sender;
mod slashes;
mod values;

pub(crate) use permit::Permit;
pub(crate) use screen::Screen;
pub(crate) use values::LateValues;
