#![doc = include_str!("../README.md")]

mod assignment;
mod bucket;
mod client;
mod copy;
mod credentials;
mod endpoint;
mod error;
mod listing;
mod presence;
pub mod replica;
mod request;
mod response;
mod signature;
#[cfg(test)]
mod tests;
mod text;
mod xml;

pub use assignment::assignments;
pub use bucket::{Bucket, Part, Upload, Written};
pub use client::Client;
pub use copy::new_invocation_id;
pub use credentials::Credentials;
pub use endpoint::{Endpoint, Location};
pub use error::{Error, Fault};
pub use listing::{Entry, Listing};
pub use request::{Body, Request};
pub use response::Response;
pub use text::{decode_key, encode, format_time, parse_time};
pub use xml::{Element, escape};
