//! The page that other machines get in place of the console.
//!
//! Set-ups for MinIO publish the console's port without TLS, where passwords would cross the network unencrypted. A closed port would
//! not tell their users why the console is missing, so `keepstone server` listens there and shows this notice.
//!
//! Always holds: only the socket's local address decides between console and notice. A client can forge a header, and a container engine
//! or a sidecar may forward another machine's connection with a peer on loopback.

use gateway::admin::{AdminClient, Body, HttpResponse};
use http::{HeaderValue, StatusCode, header};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const CONSOLE_IPS: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Whether this connection gets the notice, on a port that has one.
pub(crate) fn is_for(client: &AdminClient) -> bool {
    !client.local_ip().is_some_and(|ip| CONSOLE_IPS.contains(&ip))
}

/// The same page answers every request. Only the front page is a success, so that no client believes that its call was carried out.
pub(crate) fn response(is_front_page: bool) -> HttpResponse {
    let mut response = HttpResponse::new(Body::from(bytes::Bytes::from_static(include_bytes!("notice.html"))));
    *response.status_mut() = if is_front_page { StatusCode::OK } else { StatusCode::FORBIDDEN };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    response
}
