//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::level::LEVEL_2;
use crate::{Client, Error};
use runtime::time::Instant;

impl Client {
    /// [`require_level_of`](Self::require_level_of) level 2.
    #[runtime::boxed]
    pub async fn require_level(&self, deadline: Instant) -> Result<(), Error> {
        self.require_level_of(LEVEL_2, deadline).await
    }
}
