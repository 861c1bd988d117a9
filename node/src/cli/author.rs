//! Who runs this command, for the audit log.

use crate::cli::files;
use std::path::Path;

/// `USER@HOST`, as the environment says. Behind `sudo` it is the user that called it.
pub(super) fn name() -> String {
    let user = ["KEEPSTONE_AUTHOR", "SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    let host = files::read_line(Path::new("/proc/sys/kernel/hostname")).ok();
    format!("{}@{}", user.as_deref().unwrap_or("unknown"), host.as_deref().unwrap_or("unknown"))
}
