//! `keepstone backup copy`: renews the metadata copy on the data drives, or turns it off.

use crate::cli::Failure;
use crate::cli::flags::list::ListFlags;
use node_local::facts::DriveCopy;
use node_local::plural::count;
use node_local::units::size;
use serde::Serialize;

/// Renew the metadata copy on the data drives now. The store also does that by itself
#[derive(clap::Args)]
pub(crate) struct CopyFlags {
    /// Delete the copies, and make no more. Without a backup, a loss of the metadata then loses all objects
    #[arg(long)]
    off: bool,
    /// Make copies again, after --off
    #[arg(long, conflicts_with = "off")]
    on: bool,
    #[command(flatten)]
    flags: ListFlags,
}

#[derive(Serialize)]
struct CopyAnswer {
    metadata_copies: Vec<DriveCopy>,
}

impl CopyFlags {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let operator = self.flags.store.connect()?;
        if self.on || self.off {
            operator.set_metadata_copy(self.on).await?;
        }
        let copies = operator.copy_metadata(|line| errln!("{line}")).await?;
        let text = match copies.first() {
            Some(one) => format!("the metadata copy is current: {}, on {}", size(one.bytes), count(copies.len() as u64, "drive")),
            None if self.off => "the metadata copy is turned off and deleted. A drive that is away loses its copy when it returns".into(),
            None => return Err("the metadata copy is turned off: add --on".into()),
        };
        super::print(self.flags.json, &CopyAnswer { metadata_copies: copies }, &text);
        Ok(())
    }
}
