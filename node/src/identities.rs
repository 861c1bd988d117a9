//! `keepstone identity`: S3 identities in addition to the one in each node's credentials file.

use crate::{ANSWER_WAIT, Failure, files};
use ::node::operator::{IssuedKeys, Operator};
use ::node::settings;
use clap::Subcommand;
use placement::Error;
use runtime::time::{Instant, now};
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum Identity {
    /// Create an identity and print its access key and secret key.
    ///
    /// The keys are printed only once, in the format of a credentials file. The cluster stores no secret key. There are no policies yet:
    /// every identity may read, write and delete everything
    Create {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// A label for the identity, at most 64 bytes
        #[arg(long, value_name = "NAME", default_value = "")]
        name: String,
    },
    /// List all identities, without their secret keys
    List {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Give an identity a new secret key and print it once. The old key stops working within 30 seconds
    Rotate {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// As `identity list` prints it
        access_key: String,
    },
    /// Disable an identity. Its requests are refused within 30 seconds
    Disable {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// As `identity list` prints it
        access_key: String,
    },
    /// Enable a disabled identity
    Enable {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// As `identity list` prints it
        access_key: String,
    },
    /// Remove an identity permanently. Its requests are refused within 30 seconds
    Remove {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// As `identity list` prints it
        access_key: String,
    },
}

/// Runs a command. Results go to stdout, remarks to stderr.
pub async fn run(command: Identity) -> Result<(), Failure> {
    match command {
        Identity::Create { config, name } => {
            let (operator, _) = connect(&config, None)?;
            let issued = operator.create_identity(&name, wait()).await.map_err(|error| match error {
                Error::Unknown(_) => {
                    format!("{error}. Check `keepstone identity list`: if the identity was created, remove it and try again")
                }
                other => other.to_string(),
            })?;
            show(&issued, "");
            eprintln!("There are no policies yet: every identity may read, write and delete everything.");
            Ok(())
        }
        Identity::List { config } => {
            let (operator, own) = connect(&config, None)?;
            print!("{}", operator.identities(wait()).await?);
            eprintln!("this node also accepts {own}, from its credentials file");
            Ok(())
        }
        Identity::Rotate { config, access_key } => {
            let (operator, _) = connect(&config, Some(&access_key))?;
            let issued = operator.rotate_identity(&access_key, wait()).await.map_err(|error| match error {
                Error::Unknown(_) => format!("{error}. Its secret key may have changed already: rotate again"),
                other => other.to_string(),
            })?;
            let still = if issued.identity.enabled { "" } else { " It is still disabled." };
            show(&issued, still);
            eprintln!("Within {} s every gateway will refuse the old secret key.", bound());
            Ok(())
        }
        Identity::Disable { config, access_key } => {
            let (operator, _) = connect(&config, Some(&access_key))?;
            operator.set_identity_enabled(&access_key, false, wait()).await.map_err(|error| late(&error))?;
            println!("{access_key} is disabled: within {} s every gateway will refuse its requests", bound());
            Ok(())
        }
        Identity::Enable { config, access_key } => {
            let (operator, _) = connect(&config, Some(&access_key))?;
            operator.set_identity_enabled(&access_key, true, wait()).await.map_err(|error| late(&error))?;
            println!("{access_key} is enabled");
            Ok(())
        }
        Identity::Remove { config, access_key } => {
            let (operator, _) = connect(&config, Some(&access_key))?;
            operator.remove_identity(&access_key, wait()).await.map_err(|error| late(&error))?;
            println!("{access_key} is removed: within {} s every gateway will refuse its requests", bound());
            Ok(())
        }
    }
}

/// The message for a failed change, which may still take effect.
fn late(error: &Error) -> String {
    match error {
        Error::Unknown(_) => {
            format!(
                "{error}. It may still take effect, even after a later change: check `keepstone identity list` in a minute, and repeat the command"
            )
        }
        other => other.to_string(),
    }
}

/// Connects to the cluster, and returns the node's own access key too. Fails if `changed` is that key: no command can change it.
fn connect(config: &std::path::Path, changed: Option<&str>) -> Result<(Operator, String), Failure> {
    let config = files::read_node_config(config)?;
    let bootstrap = settings::bootstrap(&config.cluster)?;
    let own = config.credentials.access_key;
    if changed == Some(own.as_str()) {
        return Err(format!(
            "{own} comes from the node's credentials file, {}: change it there",
            config.file.s3.credentials_file.display()
        )
        .into());
    }
    Ok((Operator::new(&bootstrap, config.secrets), own))
}

fn show(issued: &IssuedKeys, remark: &str) {
    print!("{issued}");
    eprintln!("The secret key is shown only once. If you lose it, run `keepstone identity rotate {}`.{remark}", issued.identity.access_key);
}

fn wait() -> Instant {
    now() + ANSWER_WAIT
}

fn bound() -> u64 {
    placement::IDENTITY_AGE_MAX.as_secs()
}
