//! Tests of the production side, on real files and loopback sockets.
#![cfg(not(madsim))]

mod folder;
mod rpc;
mod tls;
