//! Follows a node's credentials file while the node runs. The cluster's rules decide what an edit does to the root key.
//!
//! Always holds: a file that is missing, malformed or readable by others changes nothing.

use crate::cli::files;
use control::settings::RootPair;
use keys::root_key::RootKey;
use node_local::config::Credentials;
use runtime::time::{poll_pause, sleep};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

const RELOAD_EVERY: Duration = Duration::from_secs(2);
const READ_WAIT: Duration = Duration::from_secs(1);
/// Each read of a hung disk leaves a thread behind.
const HUNG_PAUSE_MAX: Duration = Duration::from_mins(10);

/// Tells `root_key` of each edit of `file`, and `report` why an edit is refused. It waits for reads without yielding, so it must not run
/// on a thread that serves requests.
pub(crate) async fn follow(file: Option<PathBuf>, root_key: RootKey, report: impl Fn(Option<String>)) -> Infallible {
    let file = match file {
        Some(file) => file,
        None => std::future::pending().await,
    };
    let mut logged = None;
    let mut hung_pause = RELOAD_EVERY;
    loop {
        poll_pause(RELOAD_EVERY).await;
        let path = file.clone();
        let found = runtime::disk::unless_blocked(READ_WAIT, move || read(&path));
        match found {
            Some(Ok(pair)) => {
                logged = None;
                report(None);
                hung_pause = RELOAD_EVERY;
                if let Some(pair) = pair.filter(|pair| *pair != *root_key.stated()) {
                    errln!("keepstone: {} has changed", file.display());
                    root_key.edit(pair);
                }
            }
            Some(Err(problem)) if logged.as_ref() == Some(&problem) => {}
            Some(Err(problem)) => {
                let remark = format!("{problem}; the root key stays as it is");
                tracing::error!("{remark}");
                report(Some(remark));
                logged = Some(problem);
            }
            None => {
                sleep(hung_pause).await;
                hung_pause = (hung_pause * 2).min(HUNG_PAUSE_MAX);
            }
        }
    }
}

/// `None` if there is no regular file. A pipe can be read only once.
fn read(path: &Path) -> Result<Option<RootPair>, String> {
    if !path.is_file() {
        return Ok(None);
    }
    match files::read_credentials(path) {
        Ok((Credentials { access_key, secret_key }, None)) => Ok(Some(RootPair { access_key, secret_key })),
        Ok((_, Some(error))) | Err(error) => Err(error.to_string()),
    }
}
