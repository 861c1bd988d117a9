//! Static websites: a bucket's configuration, the port, and the pages that the store writes itself. `http/website.rs` serves the requests.

pub(crate) mod configuration;
pub(crate) mod object_redirect;
pub(crate) mod page;
pub(crate) mod port;
