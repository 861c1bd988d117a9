//! `keepstone key`: the key ring of server-side encryption, and the store secret that it depends on.

use crate::cli::store_flags::StoreFlags;
use crate::cli::{Failure, files, soon, up};
use clap::Subcommand;
use gateway::gate::signing::format_iso;
use node::operator::Operator;
use protocol::encryption::Fingerprint;

const BACK_UP: &str =
    "Without the store secret, all objects under these keys are lost. Keep what `keepstone key export` prints on another machine";

#[derive(Subcommand)]
pub enum Key {
    /// Add a key that SSE-KMS requests can name
    Create {
        /// 1 to 128 letters, digits, `-`, `_` and `.`
        name: String,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Show all keys, and the fingerprint of the store secret
    List {
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Begin a new generation of a key. Existing objects keep theirs and stay readable
    Rotate {
        /// The key's name; that of SSE-S3 is `s3`
        name: String,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Move all objects from a key's former generations to its current one, without rewriting their bytes. Safe to interrupt and repeat
    Retire {
        /// The key's name; that of SSE-S3 is `s3`
        name: String,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Print the store secret, for a backup. It decrypts all SSE-S3 and SSE-KMS objects
    Export {
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Go on with the store secret that is configured now, after the former one is PERMANENTLY lost
    ///
    /// SSE-S3 and SSE-KMS objects under the former secret stay stored, but cannot be read. Every identity needs `keepstone identity rotate`.
    /// Give all nodes the same new secret and start them first
    Adopt {
        /// The fingerprint of the lost secret, as `key list` prints it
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

pub async fn run(command: Key) -> Result<(), Failure> {
    match command {
        Key::Create { name, store } => {
            let is_new = store.connect()?.create_key(&name, soon()).await?;
            println!("key {name} {}", if is_new { "is created" } else { "exists already" });
            eprintln!("{BACK_UP}");
        }
        Key::List { store } => list(&store.connect()?).await?,
        Key::Rotate { name, store } => {
            store.connect()?.rotate_key(&name, soon()).await?;
            println!("key {name} has a new generation; `keepstone key retire {name}` moves existing objects to it");
        }
        Key::Retire { name, store } => {
            let rewrapped = store.connect()?.retire_key(&name).await?;
            println!("nothing is under a former generation of key {name}; versions and uploads rewrapped: {rewrapped}");
        }
        Key::Export { store } => export(&store).await?,
        Key::Adopt { lost, store } => {
            store.connect()?.adopt_store_secret(lost, soon()).await?;
            println!("the store uses the configured secret; give each identity a new secret key with `keepstone identity rotate`");
            eprintln!("Objects under the lost secret cannot be read. Run `keepstone key retire NAME` for each key: it lists them");
        }
    }
    Ok(())
}

async fn list(operator: &Operator) -> Result<(), Failure> {
    let ring = operator.key_ring(soon()).await?;
    for (name, key) in ring.keys {
        println!("{name}  generation {}  since {}", key.rotations + 1, format_iso(key.since_ms));
    }
    if let Some(fingerprint) = ring.fingerprint {
        eprintln!("the store secret has the fingerprint {fingerprint}");
    }
    Ok(())
}

/// A backup of the wrong secret would be worse than none, so the store is asked first.
async fn export(store: &StoreFlags) -> Result<(), Failure> {
    let operator = store.connect()?;
    operator.check_store_secret(soon()).await?;
    if operator.key_ring(soon()).await?.fingerprint.is_none() {
        eprintln!("The store has recorded no fingerprint yet, so this secret is unchecked. Export it again once a key exists");
    }
    let secrets = match &store.config {
        Some(config) => files::read_node_config(config)?.secrets,
        None => up::running_on(&store.data)?.1,
    };
    println!("{}", hex::encode(&secrets.store.0));
    eprintln!("This is the store secret of the cluster with the id {}. Keep both on another machine", operator.founded().map.cluster);
    Ok(())
}
