//! Tests of the production side, on real files and loopback sockets.
#![cfg(not(madsim))]

mod fetch;
mod folder;
mod rpc;
mod tls;
