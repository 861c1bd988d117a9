//! `keepstone encryption-key transit` and `move`: master keys that the Transit engine of Vault or OpenBao wraps.
//!
//! Always holds: tokens and keys go to another machine without TLS only if a flag allows it.

use crate::cli::flags::list::ListFlags;
use crate::cli::flags::preview::PreviewFlags;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, files, output};
use clap::{Args, Subcommand};
use control::TransitEngine;
use node_operator::operator::Operator;
use protocol::encryption::DEFAULT_KEY;
use runtime::fetch::Url;
use runtime::time::now;
use std::path::PathBuf;

const TRUSTED_BYTES_MAX: usize = 32 << 10;
const NO_ENGINE: &str = "the store has no Transit engine; `keepstone encryption-key transit set` names one";

#[derive(Subcommand)]
pub(crate) enum TransitCommand {
    /// Tell all nodes where the engine is, in place of all former settings. It moves no key, and needs no restart
    Set {
        #[command(flatten)]
        engine: EngineFlags,
        #[command(flatten)]
        store: StoreFlags,
    },
    /// Show the settings. `keepstone status` says whether the nodes can use the keys
    Show(ListFlags),
    /// Forget the engine. Refused until all keys are back under the store secret
    Remove {
        #[command(flatten)]
        store: StoreFlags,
    },
}

#[derive(Args)]
pub(crate) struct EngineFlags {
    /// The address of Vault, OpenBao or their agent, such as https://vault.example.com:8200
    url: String,
    /// The file with the token. Every node reads this path anew for each call. Keep it off the disks, such as in /run
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// Where the engine is mounted. Default: transit
    #[arg(long, value_name = "NAME")]
    mount: Option<String>,
    /// The namespace of that mount
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Trust these PEM certificates for the URL, in place of the system's
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Allow http:// to another machine, although token and keys can then be read on the network
    #[arg(long)]
    plain: bool,
}

// The same for `export`. It takes no settings from the drives: whatever they say must not decide which file is sent to which host.
#[derive(Args)]
pub(crate) struct ExportEngineFlags {
    /// The address of Vault or OpenBao, for objects whose master key is in its Transit engine
    #[arg(long, value_name = "URL", requires = "transit_token_file")]
    transit_url: Option<String>,
    /// The file with a token that may decrypt
    #[arg(long, value_name = "FILE", requires = "transit_url")]
    transit_token_file: Option<PathBuf>,
    /// Where the engine is mounted. Default: transit
    #[arg(long, value_name = "NAME", requires = "transit_url")]
    transit_mount: Option<String>,
    /// The namespace of that mount
    #[arg(long, value_name = "NAME", requires = "transit_url")]
    transit_namespace: Option<String>,
    /// Trust these PEM certificates for the engine, in place of the system's
    #[arg(long, value_name = "FILE", requires = "transit_url")]
    transit_ca_file: Option<PathBuf>,
    /// Allow http:// to another machine, although token and keys can then be read on the network
    #[arg(long, requires = "transit_url")]
    transit_plain: bool,
}

#[derive(Args)]
pub(crate) struct MoveFlags {
    /// The key's name. The key of SSE-S3 is named `s3`
    name: String,
    /// Have this key of the Transit engine wrap it. If that key is ever lost, so are the objects
    #[arg(long, value_name = "KEY", required_unless_present = "to_store_secret")]
    to_transit: Option<String>,
    /// Have the store secret wrap it again. Existing objects follow only if the engine still answers
    #[arg(long, conflicts_with = "to_transit")]
    to_store_secret: bool,
    #[command(flatten)]
    mode: PreviewFlags,
    #[command(flatten)]
    store: StoreFlags,
}

pub(crate) async fn run(command: TransitCommand) -> Result<(), Failure> {
    match command {
        TransitCommand::Set { engine, store } => {
            let engine = engine.load("--plain")?;
            store.connect()?.set_transit_engine(&engine, now() + ANSWER_WAIT).await?;
            outln!("the Transit engine is set to {}; every node needs a token in {}", engine.address, engine.token_file);
            errln!("`keepstone encryption-key move NAME --to-transit KEY` moves a key there");
        }
        TransitCommand::Show(flags) => show(&flags).await?,
        TransitCommand::Remove { store } => {
            store.connect()?.remove_transit_engine(now() + ANSWER_WAIT).await?;
            outln!("the store has no Transit engine");
        }
    }
    Ok(())
}

async fn show(flags: &ListFlags) -> Result<(), Failure> {
    let stored = flags.store.connect()?.transit_engine(now() + ANSWER_WAIT).await?;
    let engine = stored.as_ref();
    let fields = [
        ("address", engine.map(|engine| &engine.address)),
        ("mount", engine.map(|engine| &engine.mount)),
        ("namespace", engine.and_then(|engine| engine.namespace.as_ref())),
        ("token_file", engine.map(|engine| &engine.token_file)),
    ];
    if flags.json {
        outln!("{}", output::json(&std::collections::BTreeMap::from(fields)));
    } else if engine.is_none() {
        errln!("{NO_ENGINE}");
    } else {
        for (name, value) in fields {
            outln!("{name:12}{}", value.map_or("-", String::as_str));
        }
    }
    Ok(())
}

/// Warns, and moves the key only with `--apply`.
pub(crate) async fn move_key(flags: MoveFlags) -> Result<(), Failure> {
    let name = &flags.name;
    let target = flags.to_transit.as_deref();
    let operator = flags.store.connect()?;
    let ring = operator.key_ring(now() + ANSWER_WAIT).await?;
    if name != DEFAULT_KEY && ring.keys.iter().all(|(known, _)| known != name) {
        return Err(format!("there is no key {name:?}; `keepstone encryption-key create` adds one").into());
    }
    if flags.to_store_secret {
        errln!("WARNING: the drives and the store secret will be enough to decrypt these objects. A later move does not undo that");
    } else {
        operator.transit_engine(now() + ANSWER_WAIT).await?.ok_or(NO_ENGINE)?;
        errln!("WARNING: {}", Operator::TRANSIT_WARNING);
    }
    let place = target.map_or_else(|| "the store secret".to_owned(), |key| format!("the Transit key {key}"));
    if !flags.mode.apply {
        outln!("nothing is changed; with --apply, key {name} and all its objects move under {place}");
        return Ok(());
    }
    errln!("Moving key {name}. This reads all metadata, and takes at least 30 s. After an interruption, run the command again");
    let moved = operator.move_key(name, target).await;
    // An error alone would suggest that nothing has changed.
    if moved.is_err()
        && let Ok(ring) = operator.key_ring(now() + ANSWER_WAIT).await
        && ring.keys.iter().any(|(known, key)| known == name && key.current.transit_key() == target)
    {
        errln!("The move is unfinished: new objects are under {place} already, but existing ones may not be");
    }
    let rewrapped = moved?;
    outln!("key {name} is under {place}; versions and uploads rewrapped: {rewrapped}");
    if flags.to_store_secret {
        errln!("Keep the Transit key for as long as you may restore a backup, metadata copy or snapshot from before this move");
    }
    Ok(())
}

impl EngineFlags {
    /// `plain_flag` is how the command spells `plain`.
    fn load(self, plain_flag: &str) -> Result<TransitEngine, Failure> {
        let url = Url::parse(&self.url)?;
        if !url.is_tls() && !url.is_loopback() && !self.plain {
            return Err(format!("token and master keys would reach {url} unencrypted. Use https://, or add {plain_flag}").into());
        }
        // Links stay unresolved: Kubernetes rotates a token by changing one.
        let token_file = std::path::absolute(&self.token_file)?;
        let mut engine = TransitEngine::new(&self.url, token_file.to_str().ok_or("the path of the token file must be UTF-8")?);
        if let Some(mount) = self.mount {
            // `vault secrets list` prints it with a slash.
            mount.trim_matches('/').clone_into(&mut engine.mount);
        }
        engine.namespace = self.namespace;
        engine.trusted = self.ca_file.map(|file| files::read_lines(&file, TRUSTED_BYTES_MAX)).transpose()?;
        Ok(engine)
    }
}

impl ExportEngineFlags {
    /// `None` if they name no engine.
    pub(crate) fn load(&self) -> Result<Option<TransitEngine>, Failure> {
        let Some((url, token_file)) = self.transit_url.clone().zip(self.transit_token_file.clone()) else { return Ok(None) };
        let flags = EngineFlags {
            url,
            token_file,
            mount: self.transit_mount.clone(),
            namespace: self.transit_namespace.clone(),
            ca_file: self.transit_ca_file.clone(),
            plain: self.transit_plain,
        };
        flags.load("--transit-plain").map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_leave_the_machine_without_tls_only_with_a_flag() {
        for (url, plain, is_allowed) in [
            ("https://vault.test", false, true),
            ("http://127.0.0.1:8100", false, true),
            ("http://vault.test", false, false),
            ("http://vault.test", true, true),
        ] {
            let flags = EngineFlags { url: url.into(), token_file: "token".into(), mount: None, namespace: None, ca_file: None, plain };
            assert_eq!(flags.load("--plain").is_ok_and(|engine| engine.token_file.starts_with('/')), is_allowed, "{url}");
        }
    }
}
