//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::{Client, Error};
use protocol::layout::SlotAddress;
use protocol::{BlobId, SlotIndex, SlotPlace, Volume};
use runtime::time::Instant;
use std::time::Duration;

impl Client {
    /// The former name of [`Client::delete`].
    #[runtime::boxed]
    pub async fn bury(&self, place: SlotPlace, at: SlotAddress, blobs: Vec<BlobId>, deadline: Instant) -> Result<(), Error> {
        self.delete(place, at, blobs, deadline).await
    }

    /// The former name of [`Client::delete_everywhere`].
    pub async fn bury_everywhere(&self, volume: &Volume, blobs: &[BlobId], wait: Duration) -> Result<(), (SlotIndex, Error)> {
        self.delete_everywhere(volume, blobs, wait).await
    }
}
