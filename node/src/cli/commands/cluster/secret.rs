//! `keepstone secret`: a new random secret.

use crate::cli::{Failure, files};

pub fn run() -> Result<(), Failure> {
    outln!("{}", files::new_cluster_secret());
    Ok(())
}
