//! `keepstone encryption-key`: the key ring of server-side encryption, and the store secret that it depends on.

use crate::cli::commands::data_management::transit;
use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::startup::data_folder;
use crate::cli::{ANSWER_WAIT, Failure, files};
use clap::Subcommand;
use gateway::gate::signing::format_iso;
use node_operator::answers::EncryptionKeyRow;
use protocol::encryption::Fingerprint;
use runtime::time::now;

const BACK_UP: &str = "Without the store secret, all objects under these keys are lost. Keep what `keepstone encryption-key export` prints on another machine";

#[derive(Subcommand)]
pub(crate) enum EncryptionKeyCommand {
    /// Create an encryption key that SSE-KMS requests can name. For keys that clients sign in with, see `keepstone access-key`
    Create {
        /// 1 to 128 letters, digits, `-`, `_` and `.`
        name: String,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// List all encryption keys, and the fingerprint of the store secret
    List(ListFlags),
    /// Encrypt new objects under a new generation of a key. Existing objects stay readable
    Rotate {
        /// The key's name. The key of SSE-S3 is named `s3`
        name: String,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Stop using a key's old generations: move all objects to its current one. Their data is not rewritten. Safe to interrupt and repeat
    Retire {
        /// The key's name. The key of SSE-S3 is named `s3`
        name: String,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Move a key and its objects to the Transit engine of Vault or OpenBao, or back. Without --apply it only warns
    ///
    /// The objects stay readable, and their data is not rewritten. Safe to interrupt and repeat
    Move(transit::MoveFlags),
    /// Set the Transit engine of Vault or OpenBao that keys can move to
    #[command(subcommand)]
    Transit(transit::TransitCommand),
    /// Print the store secret, to keep on another machine. It decrypts metadata backups, and all keys that are not in a Transit engine
    Export {
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Switch to a new store secret after the old one is PERMANENTLY lost
    ///
    /// SSE-S3 and SSE-KMS objects under the old secret stay stored, but cannot be read. Every access key needs
    /// `keepstone access-key rotate`. Give all nodes the same new secret and start them first
    Adopt {
        /// The fingerprint of the lost secret, as `encryption-key list` prints it
        #[arg(long, value_name = "FINGERPRINT", value_parser = fingerprint)]
        lost: Fingerprint,
        #[command(flatten)]
        store: StoreFlags,
    },
}

fn fingerprint(text: &str) -> Result<Fingerprint, &'static str> {
    let mut bytes = [0; 8];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| "a fingerprint has 16 hex digits")?;
    Ok(Fingerprint(bytes))
}

pub(crate) async fn run(command: EncryptionKeyCommand) -> Result<(), Failure> {
    match command {
        EncryptionKeyCommand::Create { name, store } => {
            let is_new = store.connect()?.create_key(&name, now() + ANSWER_WAIT).await?;
            outln!("encryption key {name} {}", if is_new { "is created" } else { "exists already" });
            errln!("{BACK_UP}");
        }
        EncryptionKeyCommand::List(flags) => list(&flags).await?,
        EncryptionKeyCommand::Rotate { name, store } => {
            store.connect()?.rotate_key(&name, now() + ANSWER_WAIT).await?;
            outln!("key {name} has a new generation; `keepstone encryption-key retire {name}` moves existing objects to it");
        }
        EncryptionKeyCommand::Retire { name, store } => {
            let rewrapped = store.connect()?.retire_key(&name).await?;
            outln!("nothing is under a former generation of key {name}; versions and uploads rewrapped: {rewrapped}");
        }
        EncryptionKeyCommand::Move(flags) => transit::move_key(flags).await?,
        EncryptionKeyCommand::Transit(command) => transit::run(command).await?,
        EncryptionKeyCommand::Export { store } => export(&store).await?,
        EncryptionKeyCommand::Adopt { lost, store } => {
            store.connect()?.adopt_store_secret(lost, now() + ANSWER_WAIT).await?;
            outln!("the store uses the configured secret; give each access key a new secret key with `keepstone access-key rotate`");
            errln!("Objects under the lost secret cannot be read. Run `keepstone encryption-key retire NAME` for each key: it lists them");
        }
    }
    Ok(())
}

impl Listed for EncryptionKeyRow {
    const KEY: &'static str = "encryption_keys";
    const HEADER: &'static [&'static str] = &["NAME", "GENERATION", "SINCE", "TRANSIT KEY"];
    const NONE: &'static str = "There are no encryption keys yet. That of SSE-S3 is created when it is first needed.";

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), (self.rotations + 1).to_string(), format_iso(self.since_ms), self.transit_key.clone().unwrap_or_default()]
    }
}

async fn list(flags: &ListFlags) -> Result<(), Failure> {
    let ring = flags.store.connect()?.key_ring(now() + ANSWER_WAIT).await?;
    let rows = ring.keys.into_iter().map(|(name, key)| EncryptionKeyRow::new(name, &key));
    flags.print(&Vec::from_iter(rows));
    if let Some(fingerprint) = ring.fingerprint {
        errln!("the store secret has the fingerprint {fingerprint}");
    }
    Ok(())
}

/// A backup of the wrong secret would be worse than none, so the store is asked first.
async fn export(store: &StoreFlags) -> Result<(), Failure> {
    let secret = match &store.config {
        Some(config) => files::read_node_config(config)?.secrets.store,
        None => data_folder::store_secret(&store.data)?,
    };
    let operator = store.connect()?;
    operator.check_store_secret(now() + ANSWER_WAIT).await?;
    if operator.key_ring(now() + ANSWER_WAIT).await?.fingerprint.is_none() {
        errln!("The store has recorded no fingerprint yet, so this secret is unchecked. Export it again once a key exists");
    }
    outln!("{}", hex::encode(&secret.0));
    errln!("This is the store secret of the cluster with the id {}. Keep both on another machine", operator.founded().map.cluster);
    Ok(())
}
