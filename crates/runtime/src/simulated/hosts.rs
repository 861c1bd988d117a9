//! Simulated machines are known by their IP addresses alone. All see the same token files.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

static TOKEN_FILES: Mutex<BTreeMap<String, Option<String>>> = Mutex::new(BTreeMap::new());

/// From now on all machines read `content` at `path`, or find no file there.
pub fn set_token_file(path: &str, content: Option<String>) {
    TOKEN_FILES.lock().expect("nothing panics under this lock").insert(path.to_owned(), content);
}

pub(crate) async fn resolve(_host: &str, _port: u16) -> io::Result<Vec<SocketAddr>> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "a simulation has no host names"))
}

pub(crate) async fn trusted() -> io::Result<String> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "a simulation has no certificates"))
}

pub(crate) async fn read_short(path: &str, _bytes_max: u64) -> io::Result<String> {
    TOKEN_FILES.lock().expect("nothing panics under this lock").get(path).cloned().flatten().ok_or_else(|| io::ErrorKind::NotFound.into())
}
