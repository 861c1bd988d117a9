//! Follows the secret files while a node runs.
//!
//! Always holds: files that give another store secret are not applied, and the log says so while they stay.

use crate::cli::files::{self, Error};
use node::Node;
use node_local::secrets::Secrets;
use runtime::time::{self, Instant};
use std::path::PathBuf;
use std::time::Duration;

const RELOAD_EVERY: Duration = Duration::from_secs(2);
/// How often the same problem is logged.
const REPEAT_EVERY: Duration = Duration::from_mins(10);

pub(crate) struct SecretWatch {
    /// Read anew each time, because it names the secret files.
    pub cluster_file: PathBuf,
    pub in_use: Secrets,
}

impl SecretWatch {
    /// Never returns. Reads files without yielding, so it must not run on a thread that serves requests.
    pub(crate) async fn run(&mut self, node: &Node) {
        let mut logged: Option<(String, Instant)> = None;
        loop {
            time::poll_pause(RELOAD_EVERY).await;
            match self.reload(node).map_err(|error| error.to_string()) {
                Ok(()) => logged = None,
                Err(problem) if logged.as_ref().is_some_and(|(last, at)| *last == problem && time::since(*at) < REPEAT_EVERY) => {}
                Err(problem) => {
                    tracing::error!("{problem}; the previous secrets stay in use until this node stops");
                    logged = Some((problem, time::now()));
                }
            }
        }
    }

    fn reload(&mut self, node: &Node) -> Result<(), Error> {
        let paths = files::SecretFiles::named_by(&self.cluster_file)?;
        let found = paths.read()?;
        if found.store != self.in_use.store {
            let reason = "this would change the store secret, which all identities and encrypted objects need: restore the former content \
                (docs/operating/tls.md says how to change the cluster secret alone)";
            return Err(Error::Content { path: paths.store, reason: reason.to_string() });
        }
        if found != self.in_use {
            node.trust(&found);
            let accepted = if found.second.is_some() { "two cluster secrets" } else { "one cluster secret" };
            errln!("keepstone: the secret files changed: this node now accepts {accepted}");
            self.in_use = found;
        }
        Ok(())
    }
}
