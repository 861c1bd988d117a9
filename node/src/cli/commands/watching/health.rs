//! `keepstone health`: one health check of one process, for images that have no HTTP client. It needs no file and no secret.

use crate::cli::Failure;
use crate::cli::startup::minio_drives;
use bytes::Bytes;
use clap::Args;
use http::{Request, StatusCode, header};
use http_body_util::Empty;
use runtime::net::TcpStream;
use std::net::SocketAddr;
use std::time::Duration;

const WAIT: Duration = Duration::from_secs(5);

// No doc comment: clap would show it as the description of the command.
#[derive(Args)]
pub(crate) struct Flags {
    /// The node's metrics address, or its S3 address if that has no TLS
    #[arg(value_name = "ADDRESS:PORT", default_value_t = node_local::config::METRICS, value_parser = node_local::config::listen_address)]
    address: SocketAddr,
    /// Ask only whether the process answers, even if it cannot serve objects
    #[arg(long)]
    live: bool,
}

/// Fails unless the check is answered with 200 within [`WAIT`].
pub(crate) async fn run(Flags { address, live }: Flags) -> Result<(), Failure> {
    let question = if live { "live" } else { "ready" };
    let answer = runtime::time::timeout(WAIT, fetch_status(address, question)).await.unwrap_or_else(|_| Err("timed out".into()));
    let fault = match answer {
        Ok((StatusCode::OK, _)) => {
            outln!("{question}");
            return Ok(());
        }
        Ok((_, true)) => format!("the node at {address} runs, but is still reading MinIO's drives. Its log shows the progress"),
        Ok((StatusCode::SERVICE_UNAVAILABLE, _)) => {
            format!("the node at {address} runs, but cannot serve objects. `keepstone status` says why")
        }
        Ok((other, _)) => format!("{address} answers {other}, so it is no plain HTTP port of a node. Name the node's metrics address"),
        Err(error) => format!("no answer from {address}: {error}. Start the node, or name its metrics address"),
    };
    Err(fault.into())
}

/// The status of the answer, and whether it comes from a start on MinIO's drives.
async fn fetch_status(address: SocketAddr, question: &str) -> Result<(StatusCode, bool), Failure> {
    let stream = runtime::http::Io::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let _connection = runtime::task::spawn(connection);
    let request = Request::get(format!("/health/{question}")).header(header::HOST, address.to_string()).body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    Ok((response.status(), response.headers().contains_key(minio_drives::CONVERTING_HEADER)))
}
