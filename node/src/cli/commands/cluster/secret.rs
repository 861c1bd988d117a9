//! `keepstone secret`: a new random secret.

use crate::cli::{Failure, files};

pub(crate) fn run() -> Result<(), Failure> {
    outln!("{}", files::new_cluster_secret());
    Ok(())
}
