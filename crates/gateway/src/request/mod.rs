//! What travels with a request between the HTTP server and the layers that it calls.
//!
//! The server learns the [`facts`] of a request, among them its source behind [`proxies`], and permission checks and operations read
//! them. In the other direction, an operation leaves [`log_notes`] and [`body_notes`], and may offer an [`early_answer`]. These types
//! stand apart so that no such layer has to import the server.

pub(crate) mod body_notes;
pub(crate) mod early_answer;
pub(crate) mod facts;
pub(crate) mod log_notes;
pub(crate) mod proxies;
