//! Adopts the drives of `up` or `server`. It rebuilds the data folder, so that the store starts with its former command line.

use super::{AdoptionRun, INVITED_WAIT, SecretSource};
use crate::cli::startup::data_folder::{self, Identity, THIS};
use crate::cli::startup::node_folders::name_apart;
use crate::cli::startup::setup::CREDENTIALS;
use crate::cli::{Failure, files};
use node_local::config::AdminSection;
use node_local::discovery::AddressBook;
use node_local::notes::settings_note::NEW_FILES;
use node_local::store_folders::layout::{self, IDENTITY, IDENTITY_COPY};
use runtime::disk::Disk;
use runtime::rpc::Secret;
use runtime::time::now;
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl AdoptionRun<'_> {
    /// Only `up` and `server` name the founding drives after their folders.
    pub(super) fn is_of_data_folder(&self) -> bool {
        self.found.node == THIS
            && self.found.note.founding.map.node(THIS).is_some_and(|node| node.drives.iter().any(|drive| layout::is_drive(&drive.label)))
    }

    /// Returns whether it has written anything.
    pub(super) async fn write_data_folder(&mut self) -> Result<bool, Failure> {
        self.refuse_node_flags()?;
        let data = self.data_folder()?;
        if let Some(file) = layout::identity_file(&data) {
            let (cluster, _) = data_folder::read_identity(&file)?;
            self.accept_existing(&file, cluster, THIS)?;
            return Ok(false);
        }
        let source = match self.check_invitation(&data.join(node_local::store_folders::layout::STATE)).await? {
            Some((token, _)) => SecretSource::Invitation(token),
            None => {
                let secret = self.store_secret(self.copied_secret()?)?;
                let (_, secrets) = self.identity(&secret)?.proved()?;
                self.ask_peers(&secrets, AddressBook::default()).await?;
                SecretSource::Files(secret)
            }
        };
        self.check_drives()?;
        if self.flags.dry_run {
            return Ok(false);
        }
        let state = self.list_drives(&data)?;
        NEW_FILES.keep(&state, ()).await?;
        let secret = match source {
            SecretSource::Files(secret) => secret,
            SecretSource::Invitation(token) => self.found.fetch_welcome(&token, &state, now() + INVITED_WAIT).await?.secrets().store,
        };
        self.identity(&secret)?.write(&data.join(self.identity_name(&data)))?;
        if !files::exists(&data.join(CREDENTIALS)) && !self.drives.iter().any(|drive| files::exists(&drive.with_file_name(CREDENTIALS))) {
            self.notes.push(
                "from level 11 on, the store keeps its root key. If you have lost the secret, run `keepstone access-key rotate`".into(),
            );
        }
        self.notes.push(format!("start the store as before, or with: keepstone up --data {}", data.display()));
        Ok(true)
    }

    fn identity(&self, secret: &Secret) -> Result<Identity, data_folder::Error> {
        let founding = &self.found.note.founding;
        Identity::new(&self.drives, &founding.map.cluster.to_string(), &secret.0, &founding.region)
    }

    fn refuse_node_flags(&self) -> Result<(), String> {
        let flags = self.flags;
        let usual_config = files::named_by_environment().unwrap_or_else(|| files::STANDARD_NODE_FILE.into());
        let given = [
            ("config", flags.config.as_ref().is_some_and(|config| *config != usual_config)),
            ("cluster-secret-file", flags.cluster_secret_file.is_some()),
            ("address", flags.address.is_some()),
            ("peer", !flags.peer.is_empty()),
            ("rpc-listen", flags.rpc_listen.is_some()),
            ("listen", flags.listen.is_some()),
            ("metrics", flags.metrics.is_some()),
            ("admin", flags.admin.section() != AdminSection::default()),
            ("state", flags.state.is_some()),
        ];
        given.iter().find(|(_, is_given)| *is_given).map_or(Ok(()), |(flag, _)| {
            Err(format!("these drives are from `up` or `server`, which have no node file and only one secret: leave out --{flag}"))
        })
    }

    /// The given drive in the folder of this number.
    fn numbered(&self, number: usize) -> Option<&PathBuf> {
        self.drives.iter().find(|drive| drive.ends_with(format!("drive-{number}")))
    }

    /// The folders of the given founding drives, by their numbers.
    fn founding_folders(&self) -> impl Iterator<Item = &Path> {
        (1..=self.found.note.founding.map.nodes[0].drives.len()).filter_map(|number| self.numbered(number)?.parent())
    }

    /// Among the folders of `server`, the name goes by the drive: see [`layout`].
    fn identity_name(&self, data: &Path) -> &'static str {
        let (own, others): (Vec<_>, Vec<_>) = self.founding_folders().partition(|folder| *folder == data);
        let is_first = self.numbered(1).is_some_and(|drive| drive.parent() == Some(data));
        if own.len() == 1 && !others.is_empty() && !is_first { IDENTITY_COPY } else { IDENTITY }
    }

    fn data_folder(&self) -> Result<PathBuf, String> {
        let data = self.flags.data.as_deref().or_else(|| self.founding_folders().next());
        let data = data.ok_or("these drives were added to a store of `up` or `server`: name its data folder with --data")?;
        let data: PathBuf = std::path::absolute(crate::cli::startup::minio_drives::store_folder(data))
            .map_err(|error| error.to_string())?
            .components()
            .collect();
        // The secret must not land in a drive.
        name_apart(&data.join(IDENTITY), &self.drives, &[]).map(|_| data)
    }

    /// `server` keeps the secret beside each drive.
    fn copied_secret(&self) -> Result<Option<Secret>, data_folder::Error> {
        let copies = self.drives.iter().flat_map(|drive| [IDENTITY, IDENTITY_COPY].map(|name| drive.with_file_name(name)));
        let mut fault = None;
        for identity in copies.filter_map(|copy| files::read_secret_toml::<Identity>(&copy).ok()) {
            match identity.unsealed() {
                Ok((cluster, secrets)) if cluster == self.found.note.map.head.cluster => return Ok(Some(secrets.store)),
                // Such a secret is not lost, so the operator must not be told to give it up.
                Err(error) if identity.is_sealed() && self.flags.store_secret_file.is_none() && !self.flags.secret_lost => {
                    fault = Some(error)
                }
                _ => {}
            }
        }
        fault.map_or(Ok(None), Err)
    }

    /// Lists the founding folders in their order, and all others as added ones. Missing drives keep their former folders. Returns
    /// the locked state folder.
    fn list_drives(&self, data: &Path) -> Result<Arc<dyn Disk>, Failure> {
        let missing = self.found.missing().into_iter().map(|drive| PathBuf::from(&drive.label)).filter(|former| former.is_absolute());
        let mut all = Vec::from_iter(self.drives.iter().cloned().chain(missing));
        let founding = |number: usize| {
            let name = format!("drive-{number}");
            all.extract_if(.., |drive| drive.ends_with(&name)).next().unwrap_or_else(|| data.join(&name))
        };
        files::create_folder(data)?;
        let founding = Vec::from_iter((1..=self.found.note.founding.map.nodes[0].drives.len()).map(founding));
        data_folder::write_list(data, self.identity_name(data), &founding)?;
        let folders = data_folder::node_folders(data)?;
        let state = folders.open_state()?;
        all.iter().filter(|added| folders.find(added).is_none()).try_for_each(|added| folders.remember(added))?;
        Ok(state)
    }
}
