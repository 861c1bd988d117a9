//! Files of the operator outside of drives: configuration, secrets, status. Secrets are written with mode 0600 and
//! refused when others may read them.
//!
//! Always holds: what an editor adds to a file changes neither its meaning nor its size against the limit for its kind.

pub(super) mod syntax;

use crate::cli::endpoint::served;
use crate::cli::flags::variables;
use node_local::config::{self, ClusterFile, Credentials, NodeFile};
use node_local::secrets::Secrets;
use runtime::rpc::Secret;
use runtime::text::{self, DecodedText, is_blank};
use runtime::tls::Pem;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of a node file that `init` or `node join` writes into a folder, and its place by default.
pub(super) const NODE_FILE: &str = "node.toml";
pub(super) const STANDARD_NODE_FILE: &str = "/etc/keepstone/node.toml";
/// Where container engines mount secrets, for all users of the container.
pub(super) const MOUNTED_SECRETS: &str = "/run/secrets";
/// Most bytes of a certificate chain or a key.
const PEM_BYTES_MAX: usize = 256 << 10;
/// Most bytes of any file, blanks included.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The variable that turns the checks of modes off, for file systems that have none.
const ALLOW_EXPOSED: &str = "KEEPSTONE_ALLOW_EXPOSED_SECRETS";

/// A file of the operator cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Config(#[from] config::Error),
    #[error("cannot read {path}: {reason}")]
    Read { path: PathBuf, reason: String },
    #[error("cannot write {path}: {reason}")]
    Write { path: PathBuf, reason: String },
    #[error(
        "{path} has mode {mode:04o}, so others can read or change it; run: chmod 600 {path}, or mount it with mode 0440 as root. \
         If its file system has fixed modes, as a Windows folder in Docker Desktop has, move it to a named volume, or set \
         {ALLOW_EXPOSED}=1"
    )]
    Exposed { path: PathBuf, mode: u32 },
    #[error(
        "{path} would hold a secret, but its file system fixes the mode at {mode:04o}, so others could read it. Docker Desktop gives \
         every Windows folder the mode 0777. In a container, use a named volume, as in `--volume keepstone-data:/data`. Elsewhere, use a \
         folder on another file system, or mount this one with umask=077. If no one else can reach the folder, set {ALLOW_EXPOSED}=1"
    )]
    FixedMode { path: PathBuf, mode: u32 },
    #[error("{path}: {reason}")]
    Content { path: PathBuf, reason: String },
}

/// Read and parse a TOML file.
pub(super) fn read_toml<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, Error> {
    Ok(config::parse(path, &read(path)?)?)
}

/// Read and parse a TOML file that holds secrets.
pub(super) fn read_secret_toml<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, Error> {
    check_private(path)?;
    syntax::parse_secret(&read(path)?).map_err(|reason| unusable(path, reason))
}

/// The text of a file that holds secrets, as [`decode_unquoted`] gives it.
pub(super) fn read_secret_text(path: &Path) -> Result<DecodedText, Error> {
    check_private(path)?;
    decode_unquoted(path, &read_bytes(path)?)
}

/// A secret that is all of its file but the blanks and line ends around it.
pub(super) fn read_secret_line(path: &Path) -> Result<String, Error> {
    check_private(path)?;
    Ok(decode_exactly(path, &read_bytes(path)?)?.trim_matches(is_blank).to_owned())
}

/// The keys in a credentials file, and the reason if S3 cannot be served with them.
pub(super) fn read_credentials(path: &Path) -> Result<(Credentials, Option<Error>), Error> {
    check_private(path)?;
    let text = read(path)?;
    let credentials: Credentials = syntax::parse_secret(&text).map_err(|reason| unusable(path, reason))?;
    let places: BTreeMap<String, toml::Spanned<String>> = syntax::parse_secret(&text).map_err(|reason| unusable(path, reason))?;
    let line = |key: &str| syntax::line_at(&text, places[key].span().start);
    let fault = credentials.fault().map(|(key, rule)| unusable(path, format!("line {}: {rule}", line(key))));
    Ok((credentials, fault))
}

/// Where a cluster file says that the secrets are.
pub(crate) struct SecretFiles {
    pub cluster_file: PathBuf,
    cluster: PathBuf,
    /// That of the cluster secret, unless `store_secret_file` is set.
    pub store: PathBuf,
}

impl SecretFiles {
    fn of(cluster_file: &Path, file: &ClusterFile) -> SecretFiles {
        SecretFiles {
            cluster_file: cluster_file.to_path_buf(),
            cluster: beside(cluster_file, &file.secret_file),
            store: beside(cluster_file, file.store_secret_file.as_ref().unwrap_or(&file.secret_file)),
        }
    }

    /// Reads the cluster file again. Fails if any of the files is a pipe, because reading that again would block.
    pub(crate) fn named_by(cluster_file: &Path) -> Result<SecretFiles, Error> {
        let check = |path: &Path| match path.is_file() {
            true => Ok(()),
            false => Err(Error::Read { path: path.to_path_buf(), reason: "it is missing, or not a regular file".to_string() }),
        };
        check(cluster_file)?;
        let files = SecretFiles::of(cluster_file, &read_toml(cluster_file)?);
        check(&files.cluster).and_then(|()| check(&files.store))?;
        Ok(files)
    }

    /// Fails for two cluster secrets without a separate store secret: either might be meant.
    pub(crate) fn read(&self) -> Result<Secrets, Error> {
        let (cluster, second) = read_secrets(&self.cluster)?;
        let (store, another) = if self.store == self.cluster { (cluster.clone(), second.clone()) } else { read_secrets(&self.store)? };
        if another.is_some() {
            let reason = "this file gives the store secret, so it must hold only one: copy the original secret to a file of its own, \
                and name that as `store_secret_file` in the cluster file";
            return Err(Error::Content { path: self.store.clone(), reason: reason.to_string() });
        }
        Ok(Secrets { cluster, second, store })
    }
}

/// A copy of the store secret, as `keepstone encryption-key export` prints it.
pub(super) fn read_store_secret(path: &Path) -> Result<Secret, Error> {
    match read_secrets(path)? {
        (secret, None) => Ok(secret),
        _ => Err(Error::Content { path: path.to_path_buf(), reason: "it must hold the store secret alone".to_owned() }),
    }
}

/// The backups in a folder, which is neither locked nor changed.
pub(super) fn read_backups(folder: &Path) -> Result<node_backup::Store, Error> {
    let names =
        fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect());
    let names = names.map_err(|error| Error::Read { path: folder.to_path_buf(), reason: error.to_string() })?;
    let (label, folder) = (folder.display().to_string(), folder.to_path_buf());
    Ok(node_backup::Store::read_only(&label, names, move |name| {
        let mut content = Vec::new();
        File::open(folder.join(name))?.take(node_backup::FILE_BYTES_MAX as u64).read_to_end(&mut content)?;
        Ok(content)
    }))
}

/// One or two lines of 64 hex digits.
pub(super) fn read_secrets(path: &Path) -> Result<(Secret, Option<Secret>), Error> {
    if matches!(path.try_exists(), Ok(false)) {
        let reason = "the file is missing. If the cluster exists, copy it from another node or a backup: no node hands its secrets out";
        return Err(Error::Read { path: path.to_path_buf(), reason: reason.to_owned() });
    }
    check_private(path)?;
    let parse = |line: &str| hex::decode(line).ok().filter(|bytes| bytes.len() == 32).map(|bytes| Secret(Arc::from(bytes)));
    match read(path)?.split_whitespace().map(parse).collect::<Option<Vec<_>>>().as_deref() {
        Some([first, rest @ ..]) if rest.len() <= 1 => Ok((first.clone(), rest.first().cloned())),
        _ => {
            let reason = "a secret must be 64 hex digits on a line of its own, and a file holds at most two".to_string();
            Err(Error::Content { path: path.to_path_buf(), reason })
        }
    }
}

/// Read a certificate chain and its key, which must be private.
pub(super) fn read_pem(chain: &Path, key: &Path) -> Result<Pem, Error> {
    check_private(key)?;
    Ok(Pem { chain: read_pem_file(chain)?, key: read_pem_file(key)? })
}

/// Read a chain or a key, whatever its mode.
pub(super) fn read_pem_file(path: &Path) -> Result<String, Error> {
    let failed = |error: std::io::Error| Error::Read { path: path.to_path_buf(), reason: error.to_string() };
    // A pipe could be read only once, and would block the next look.
    if !fs::metadata(path).map_err(failed)?.is_file() {
        return Err(unusable(path, "a regular PEM file is needed".to_owned()));
    }
    read_lines(path, PEM_BYTES_MAX)
}

/// Write the key, and then the chain, which everybody may read. So a first chain never exists without its key.
pub(super) fn write_pem(chain: &Path, key: &Path, pem: &Pem) -> Result<(), Error> {
    write_secret(key, &pem.key)?;
    write_durably(chain, &pem.chain, 0o644)
}

/// A random cluster secret, in the format of its file.
pub(super) fn new_cluster_secret() -> String {
    let mut secret = [0; 32];
    runtime::entropy::fill(&mut secret);
    hex::encode(secret)
}

/// Whether the secret looks typed by hand. Of 32 random bytes about 30 are distinct, and hardly ever fewer than 20.
pub(super) fn is_guessable(secret: &Secret) -> bool {
    let bytes = &secret.0;
    let repeats = |period: usize| bytes.iter().skip(period).eq(bytes.iter().take(bytes.len() - period));
    bytes.iter().collect::<std::collections::BTreeSet<_>>().len() < 16 || repeats(bytes.len() / 2)
}

/// Whether what this process prints goes to systemd's journal, which keeps it and shows it to others.
pub(super) fn prints_to_journal() -> bool {
    is_journal(1)
}

/// Whether this file descriptor leads to systemd's journal.
pub(super) fn is_journal(descriptor: u8) -> bool {
    let Ok(journal) = std::env::var("JOURNAL_STREAM") else { return false };
    // Inherited by whatever a service starts: it counts only if it names our output.
    target_of(descriptor) == Some(journal)
}

/// Whether stdout and stderr are known to lead to the same file or pipe.
pub(super) fn outputs_are_joined() -> bool {
    target_of(1).is_some_and(|stdout| target_of(2) == Some(stdout))
}

/// Device and inode of what this file descriptor leads to.
fn target_of(descriptor: u8) -> Option<String> {
    mark_of(Path::new(&format!("/proc/self/fd/{descriptor}"))).ok()
}

/// A node's configuration with every path resolved and every file read.
pub(crate) struct NodeConfig {
    pub file: NodeFile,
    /// Whether the file sets `[s3] bytes_max`. The default in `file` cannot know of the drives that were added later.
    pub sets_body_memory: bool,
    /// The settings of the cluster that have a line in one of the two files.
    pub written: std::collections::BTreeSet<control::settings::SettingKey>,
    pub cluster: ClusterFile,
    pub secrets: Secrets,
    pub secret_files: SecretFiles,
    pub credentials: Credentials,
    /// Why a node cannot run with these credentials. Other commands do not use them.
    pub credentials_fault: Option<Error>,
    pub drives: Vec<PathBuf>,
    pub state: PathBuf,
    /// The addresses in the cluster file that are no IP addresses.
    pub host_names: BTreeMap<protocol::NodeId, String>,
    /// The files of certificate chain and key. Only a node that runs reads them.
    pub tls: Option<(PathBuf, PathBuf)>,
}

/// Read the node's file and all that it names.
pub(super) fn read_node_config(path: &Path) -> Result<NodeConfig, Error> {
    read_node_config_with(path, SecretFiles::read)
}

/// The same for a command that derives no key. If the store secret's own file is missing, the cluster secret stands in for it.
pub(super) fn read_node_config_to_watch(path: &Path) -> Result<NodeConfig, Error> {
    read_node_config_with(path, |files| {
        if files.store.exists() {
            return files.read();
        }
        let (cluster, second) = read_secrets(&files.cluster)?;
        Ok(Secrets { second, ..Secrets::undivided(cluster) })
    })
}

fn read_node_config_with(path: &Path, read_secrets: fn(&SecretFiles) -> Result<Secrets, Error>) -> Result<NodeConfig, Error> {
    let text = read(path)?;
    let file: NodeFile = config::parse(path, &text)?;
    let cluster_path = beside(path, &file.cluster_file);
    let cluster_text = read(&cluster_path)?;
    let cluster: ClusterFile = config::parse(&cluster_path, &cluster_text)?;
    let host_names = config::host_names(&cluster_text);
    let state = file.state.as_ref().map_or_else(|| default_state(path), |state| beside(path, state));
    let secret_files = SecretFiles::of(&cluster_path, &cluster);
    let secrets = read_secrets(&secret_files)?;
    let (credentials, credentials_fault) = read_credentials(&beside(path, &file.s3.credentials_file))?;
    let drives = file.drives.iter().map(|drive| beside(path, drive)).collect();
    let tls = match (&file.s3.tls_certificate, &file.s3.tls_key) {
        (Some(chain), Some(key)) => Some((beside(path, chain), beside(path, key))),
        (None, None) => None,
        _ => {
            let reason = "`[s3]` needs both `tls_certificate` and `tls_key`, or neither".to_string();
            return Err(Error::Content { path: path.to_path_buf(), reason });
        }
    };
    let lines: toml::Table = config::parse(path, &text)?;
    let written = node_local::stated_settings::written_keys(&[&lines, &config::parse(&cluster_path, &cluster_text)?]);
    let sets_body_memory = lines.get("s3").is_some_and(|s3| s3.get("bytes_max").is_some());
    Ok(NodeConfig {
        file,
        sets_body_memory,
        written,
        cluster,
        secrets,
        secret_files,
        credentials,
        credentials_fault,
        drives,
        state,
        host_names,
        tls,
    })
}

/// The node file that `KEEPSTONE_CONFIG` names.
pub(super) fn named_by_environment() -> Option<PathBuf> {
    std::env::var_os("KEEPSTONE_CONFIG").filter(|file| !file.is_empty()).map(PathBuf::from)
}

/// The state folder of a node whose file names none.
pub(super) fn default_state(node_file: &Path) -> PathBuf {
    let is_standard = std::path::absolute(node_file).is_ok_and(|path| path == Path::new(STANDARD_NODE_FILE));
    if is_standard { "/var/lib/keepstone".into() } else { node_file.with_extension("state") }
}

/// The user id of the owner of `path`, if it can be looked at.
pub(super) fn owner(path: &Path) -> Option<u32> {
    Some(fs::metadata(path).ok()?.uid())
}

/// When `path` was last modified, in nanoseconds since 1970.
pub(super) fn modified_ns(path: &Path) -> std::io::Result<i64> {
    fs::metadata(path).map(|found| found.mtime().saturating_mul(1_000_000_000).saturating_add(found.mtime_nsec()))
}

/// Renames a file within its folder, durably.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).and_then(|()| sync_name(to)).map_err(|error| Error::Write { path: to.to_path_buf(), reason: error.to_string() })
}

/// Writes a small file in place, durably. It leaves no draft, which would make an empty drive folder look used.
pub(super) fn write_synced(path: &Path, content: &str) -> Result<(), Error> {
    write_over(path, content)?;
    let synced = File::open(path).and_then(|file| file.sync_all()).and_then(|()| sync_name(path));
    synced.map_err(|error| Error::Write { path: path.to_path_buf(), reason: error.to_string() })
}

/// The text of a credentials file with random keys.
pub(super) fn new_credentials() -> String {
    let (mut access, mut secret) = ([0; 10], [0; 20]);
    runtime::entropy::fill(&mut access);
    runtime::entropy::fill(&mut secret);
    format!("access_key = \"{}\"\nsecret_key = \"{}\"\n", hex::encode_upper(access), hex::encode(secret))
}

/// `relative` as seen from the folder of `file`.
pub(super) fn beside(file: &Path, relative: &Path) -> PathBuf {
    file.parent().unwrap_or(Path::new(".")).join(relative)
}

/// Write a file with mode 0600, durably and as a whole.
pub(super) fn write_secret(path: &Path, content: &str) -> Result<(), Error> {
    write_durably(path, content, 0o600)
}

/// Write a file with this mode, durably and as a whole.
pub(super) fn write_durably(path: &Path, content: &(impl AsRef<[u8]> + ?Sized), mode: u32) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::Write { path: path.to_path_buf(), reason: error.to_string() };
    let draft = path.with_extension("draft");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft).map_err(failed)?;
    // Some file systems refuse this and others ignore it, so only the result counts.
    let _ = file.set_permissions(fs::Permissions::from_mode(mode));
    if let Some(mode) = exposed_mode(&file.metadata().map_err(failed)?).filter(|_| mode & 0o077 == 0) {
        let _ = fs::remove_file(&draft);
        return Err(Error::FixedMode { path: path.to_path_buf(), mode });
    }
    file.write_all(content.as_ref()).and_then(|()| file.sync_all()).map_err(failed)?;
    fs::rename(&draft, path).map_err(failed)?;
    sync_name(path).map_err(failed)
}

/// Make the name of `path` durable in its folder.
fn sync_name(path: &Path) -> std::io::Result<()> {
    File::open(path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new(".")))?.sync_all()
}

/// Replace a status file that others poll; not durable.
pub(super) fn write_status(path: &Path, content: &str) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::Write { path: path.to_path_buf(), reason: error.to_string() };
    let draft = path.with_extension("draft");
    fs::write(&draft, content).map_err(failed)?;
    fs::rename(&draft, path).map_err(failed)
}

/// Overwrites a small file in place. An existing file needs no new space, so this works on a full disk. It is not atomic.
pub(super) fn write_over(path: &Path, content: &str) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::Write { path: path.to_path_buf(), reason: error.to_string() };
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path).map_err(failed)?;
    let written = file.write_all(content.as_bytes());
    // An empty file is better than the stale content of an earlier process.
    let cut = file.set_len(if written.is_ok() { content.len() as u64 } else { 0 });
    written.and(cut).map_err(failed)
}

/// Device and inode of the folder. A move within the file system keeps them; a copy does not.
pub(super) fn mark_of(folder: &Path) -> Result<String, Error> {
    let metadata = fs::metadata(folder).map_err(|error| Error::Read { path: folder.to_path_buf(), reason: error.to_string() })?;
    Ok(format!("{}:{}", metadata.dev(), metadata.ino()))
}

/// Create `folder` and its parents, durably: a power cut could otherwise take a new folder away, with every synced file in it.
pub(super) fn create_folder(folder: &Path) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::Write { path: folder.to_path_buf(), reason: error.to_string() };
    let missing: Vec<&Path> = folder.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    fs::create_dir_all(folder).map_err(failed)?;
    missing.into_iter().try_for_each(sync_name).map_err(failed)
}

/// The folders in `folder`, without links, in order. There are none if it cannot be read.
pub(super) fn subfolders(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().map_while(Result::ok);
    let mut found = Vec::from_iter(entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()));
    found.sort();
    found
}

/// Whether `folder` is known to hold nothing.
pub(super) fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none())
}

/// Deletes a file, durably.
pub(super) fn remove(path: &Path) -> Result<(), Error> {
    fs::remove_file(path)
        .and_then(|()| sync_name(path))
        .map_err(|error| Error::Write { path: path.to_path_buf(), reason: error.to_string() })
}

/// Whether `path` exists.
pub(super) fn exists(path: &Path) -> bool {
    path.exists()
}

/// How long a start waits for a look at a drive's folder, before it leaves that drive to the node.
pub(super) const LOOK_WAIT: std::time::Duration = std::time::Duration::from_secs(3);

/// The only line of a small file.
pub(super) fn read_line(path: &Path) -> Result<String, Error> {
    Ok(read(path)?.trim_matches(is_blank).to_string())
}

/// The text of a JSON file that has at most `bytes_max` bytes besides white space.
pub(super) fn read_document(path: &Path, bytes_max: usize) -> Result<String, Error> {
    within(path, read(path)?, bytes_max)
}

/// The trimmed lines of a file that has at most `bytes_max` bytes besides white space. It is for PEM and tokens, whose parsers take only
/// ASCII. The notes around a PEM block may be in any encoding.
pub(super) fn read_lines(path: &Path, bytes_max: usize) -> Result<String, Error> {
    within(path, text::trim_lines(&text::decode(&read_bytes(path)?).text), bytes_max)
}

/// As [`read_lines`], for lines that may hold any character, such as the keys of objects.
pub(super) fn read_names(path: &Path, bytes_max: usize) -> Result<String, Error> {
    within(path, text::trim_lines(&decode_exactly(path, &read_bytes(path)?)?), bytes_max)
}

fn within(path: &Path, text: String, bytes_max: usize) -> Result<String, Error> {
    if text.split(is_blank).map(str::len).sum::<usize>() > bytes_max {
        return Err(unusable(path, format!("it has more than {bytes_max} bytes, not counting white space")));
    }
    Ok(text)
}

fn read(path: &Path) -> Result<String, Error> {
    decode_text(path, &read_bytes(path)?)
}

/// The text in what [`read_bytes`] has returned for `path`.
pub(super) fn decode_text(path: &Path, bytes: &[u8]) -> Result<String, Error> {
    syntax::decode(bytes).map_err(|reason| unusable(path, reason))
}

/// As [`decode_text`], for a command's input whose values need no quotes. The caller must refuse the values that are damaged.
pub(super) fn decode_unquoted(path: &Path, bytes: &[u8]) -> Result<DecodedText, Error> {
    syntax::decode_unquoted(bytes).map_err(|reason| unusable(path, reason))
}

/// As [`decode_text`], for a file without comments or layout. Fails at any invalid byte.
fn decode_exactly(path: &Path, bytes: &[u8]) -> Result<String, Error> {
    let decoded = text::decode(bytes);
    if decoded.is_lossy {
        return Err(unusable(path, "it is not UTF-8 text: save the file as UTF-8".to_owned()));
    }
    Ok(decoded.text)
}

/// The content of a file. A served command gets only what its client has sent.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, Error> {
    if let Some(served) = served::current() {
        let unsent = || Error::Read { path: path.to_path_buf(), reason: "the client has not sent it".to_owned() };
        return served.setting.request.file(&path.to_string_lossy()).ok_or_else(unsent);
    }
    let mut bytes = Vec::new();
    let count = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if count.map_err(|error| Error::Read { path: path.to_path_buf(), reason: error.to_string() })? as u64 > FILE_BYTES_MAX {
        return Err(unusable(path, format!("it has more than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

/// Fails if others may read or change the file.
pub(super) fn check_private(path: &Path) -> Result<(), Error> {
    // The file is on the client's machine, which has checked it.
    if served::current().is_some() {
        return Ok(());
    }
    let metadata = fs::metadata(path).map_err(|error| Error::Read { path: path.to_path_buf(), reason: error.to_string() })?;
    exposed_mode(&metadata).map_or(Ok(()), |mode| Err(Error::Exposed { path: path.to_path_buf(), mode }))
}

/// Kubernetes and systemd mount secrets as root's, with mode 0440. So the group may read if root chose it, or if the file is read-only and
/// the group is this process's. A user's own 0640 is more likely an accident of the umask.
fn exposed_mode(metadata: &fs::Metadata) -> Option<u32> {
    let is_allowed = || variables::get(ALLOW_EXPOSED).is_some_and(|value| variables::switch(&value) == Some(true));
    let forbidden = if metadata.uid() == 0 || metadata.mode() & 0o200 == 0 && is_own_group(metadata.gid()) { 0o027 } else { 0o077 };
    (metadata.mode() & forbidden != 0 && !is_allowed()).then_some(metadata.mode() & 0o777)
}

fn is_own_group(group: u32) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let lists = status.lines().filter_map(|line| line.strip_prefix("Gid:").or(line.strip_prefix("Groups:")));
    lists.flat_map(str::split_whitespace).any(|own| own.parse() == Ok(group))
}

fn unusable(path: &Path, reason: String) -> Error {
    Error::Content { path: path.to_path_buf(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_secrets_are_told_from_drawn_ones() {
        let secret = |text: &str| Secret(Arc::from(hex::decode(text).unwrap()));
        for typed in ["00".repeat(32), "deadbeef".repeat(8), "00112233445566778899aabbccddeeff".repeat(2)] {
            assert!(is_guessable(&secret(&typed)), "{typed}");
        }
        for _ in 0..1000 {
            let drawn = new_cluster_secret();
            assert!(!is_guessable(&secret(&drawn)), "{drawn}");
        }
    }
}
