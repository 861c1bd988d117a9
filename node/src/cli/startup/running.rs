//! A started node until it stops: reloading its certificate and secrets, its status file, its shutdown.

use crate::cli::flags::duration;
use crate::cli::startup::certificate::CertificateFiles;
use crate::cli::startup::secret_watch::SecretWatch;
use crate::cli::{Failure, files, journal};
use runtime::process::stop_requested;
use std::path::PathBuf;
use std::time::Duration;
use tracing::Level;

/// With the 10 s for the rest of a stop, it fits the 30 s that Kubernetes allows by default.
const STOP_WAIT: &str = "15s";

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct StopFlags {
    /// After SIGTERM, keep serving for this long while /health/ready answers 503, so that load balancers notice
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::between(duration::or_seconds, "0s", "1d"))]
    stop_delay: Duration,
    /// After --stop-delay, close the S3 port and give running requests this long to end. A second signal ends them at once
    #[arg(long, value_name = "DURATION", default_value = STOP_WAIT, value_parser = duration::between(duration::or_seconds, "0s", "1d"))]
    stop_wait: Duration,
}

impl Default for StopFlags {
    fn default() -> StopFlags {
        StopFlags { stop_delay: Duration::ZERO, stop_wait: duration::parse(STOP_WAIT).expect("it has a unit") }
    }
}

/// Follows the given files until `stop` completes or the node is removed, then shuts the node down.
pub(crate) async fn run_until(
    stop: impl Future<Output = std::io::Result<()>>,
    node: node::Node,
    certificate: Option<CertificateFiles>,
    secrets: Option<SecretWatch>,
    status_file: Option<PathBuf>,
    flags: StopFlags,
) -> Result<(), Failure> {
    // Not a task: a slow file system must not hold up a thread that serves requests.
    let reloading = async {
        match certificate {
            Some(certificate) => certificate.watch().await,
            None => std::future::pending().await,
        }
    };
    let following = async {
        match secrets {
            Some(mut secrets) => secrets.run(&node).await,
            None => std::future::pending().await,
        }
    };
    let status = async {
        match &status_file {
            Some(path) => loop {
                if let Err(error) = files::write_status(path, &node::status::figures(&node)) {
                    tracing::warn!(%error, "cannot write the status file");
                }
                runtime::time::sleep(Duration::from_secs(1)).await;
            },
            None => std::future::pending::<()>().await,
        }
    };
    runtime::select! {
        stopped = stop => stopped?,
        why = node.removed() => journal::say(Level::WARN, why),
        why = node.moved() => return Err(why.into()),
        why = node.displaced() => return Err(why.into()),
        why = node.jobs().fatal_panic() => return Err(why.into()),
        () = status => {}
        () = reloading => {}
        () = following => {}
    }
    shut_down(node, flags).await
}

/// Lets the node's requests end as `flags` allow. Then stops it, and waits at most 10 s for that.
pub(crate) async fn shut_down(node: node::Node, flags: StopFlags) -> Result<(), Failure> {
    let StopFlags { stop_delay: delay, stop_wait: wait } = flags;
    let finishing = async {
        errln!("keepstone: stopping; running requests get up to {} s, or until a second signal", (delay + wait).as_secs());
        node.finish_requests(delay, wait).await;
    };
    runtime::select! {
        _ = stop_requested() => node.finish_requests(Duration::ZERO, Duration::ZERO).await,
        () = finishing => {}
    }
    if runtime::time::timeout(Duration::from_secs(10), node.shut_down()).await.is_err() {
        journal::say(Level::WARN, "did not stop within 10 s; acknowledged writes are still durable");
    }
    Ok(())
}
