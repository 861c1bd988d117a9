//! A client's connection, below HTTP.
//!
//! Each connection has an entry in a [`table`]. Its bytes pass three layers: [`socket`] (write timeout and linger), [`handshake`] (TLS) and
//! [`half_close`] (the client's EOF). Above them, [`verbatim`] can replace the last answer.

pub(crate) mod half_close;
pub(crate) mod handshake;
pub(crate) mod socket;
pub(crate) mod table;
pub(crate) mod verbatim;
