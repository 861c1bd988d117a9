//! The proof that a job has asked whether it may delete.
//!
//! A job deletes because metadata says so. If that metadata has lost writes, the job destroys what is left of them. So it must first ask
//! `control::Client::trust`. The functions that delete lie in crates that do not know `control`, and they demand this token instead.
//!
//! Always holds: in the product, only `control::trust::Trust` makes a token. Clippy refuses any other call of the constructor.

/// Permits one call that deletes. It cannot be copied, so a job cannot keep it for the next.
#[derive(Debug)]
pub struct DeletionToken(());

impl DeletionToken {
    /// A token for which nothing was asked. A job gets its own from `Trust::token`.
    pub fn unchecked() -> DeletionToken {
        DeletionToken(())
    }
}
