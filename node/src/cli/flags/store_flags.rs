//! The flags by which a command finds a running store: a cluster, or a `keepstone up`. A [`served`] command has its node's.

use crate::cli::endpoint::served;
use crate::cli::startup::data_folder;
use crate::cli::startup::node_folders::NodeFolders;
use crate::cli::waiting::explain_silence;
use crate::cli::{ANSWER_WAIT, FIND_WAIT, Failure, files};
use access::AccountId;
use clap::Args;
use node_local::config::Credentials;
use node_local::discovery::Contacts;
use node_operator::operator::Operator;
use protocol::NodeId;
use runtime::time::now;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct StoreFlags {
    /// The configuration file of any node of the cluster
    #[arg(long, value_name = "FILE", conflicts_with = "data")]
    pub config: Option<PathBuf>,
    /// The data folder of a running `keepstone up`
    #[arg(long, value_name = "DIR", default_value = data_folder::DATA)]
    pub data: PathBuf,
}

impl StoreFlags {
    /// Reads the store's addresses and secret. It waits for no answer.
    pub(crate) fn connect(&self) -> Result<Operator, Failure> {
        let Some(config) = &self.config else {
            return Ok(insisting_on_base(Operator::at(self.contacts_to_watch().map(|(_, contacts)| contacts).inspect(explain_silence)?)));
        };
        let (contacts, _) = files::read_node_config(config)?.contacts()?;
        if contacts.note.is_none() && contacts.configured.map.nodes.is_empty() {
            return Err(
                "this machine has no readable copy of the cluster's map: run the command on a node that has started, as its user".into()
            );
        }
        explain_silence(&contacts);
        Ok(insisting_on_base(Operator::at(contacts)))
    }

    /// Like [`Self::connect`], but first asks the nodes for the cluster's map and bootstrap record.
    pub(crate) async fn find(&self) -> Result<Operator, Failure> {
        let Some(config) = &self.config else { return self.connect() };
        let (contacts, _) = files::read_node_config(config)?.contacts()?;
        Ok(insisting_on_base(Operator::find_at(contacts, now() + FIND_WAIT).await))
    }

    /// The folders of the node that the flags name.
    pub(crate) fn folders(&self) -> Result<NodeFolders, Failure> {
        let Some(config) = &self.config else { return Ok(data_folder::node_folders(&data_folder::find(&self.data))?) };
        Ok(files::read_node_config(config)?.folders())
    }

    /// The node that the flags name.
    pub(crate) fn node(&self) -> Result<NodeId, Failure> {
        served::current().map_or_else(|| Ok(self.folders()?.node), |served| Ok(served.setting.node))
    }

    /// Connects with the bootstrap record that the nodes have. The operator may lack the store secret, so it must derive no key.
    pub(crate) async fn find_to_watch(&self) -> Result<Operator, Failure> {
        let (_, contacts) = self.contacts_to_watch()?;
        explain_silence(&contacts);
        Ok(Operator::find_at(contacts, now() + FIND_WAIT).await)
    }

    /// The node that the flags name, and how to reach the cluster. The store secret may be missing.
    pub(crate) fn contacts_to_watch(&self) -> Result<(NodeId, Contacts), Failure> {
        if let Some(served) = served::current() {
            return Ok((served.setting.node, served.setting.contacts.clone()));
        }
        let Some(config) = &self.config else { return Ok((data_folder::THIS, data_folder::contacts(&self.data)?)) };
        let config = files::read_node_config_to_watch(config)?;
        Ok((NodeId(config.file.node), config.contacts()?.0))
    }

    /// Connects, and looks up an account by name or number. `None` means the first account.
    pub(crate) async fn connect_to_account(&self, named: Option<&str>) -> Result<(Operator, AccountId), Failure> {
        let operator = self.connect()?;
        let account = operator.account_id(named, now() + ANSWER_WAIT).await?;
        Ok((operator, account))
    }

    /// Whether `access_key` is that of the [root key](Self::root_key).
    pub(crate) async fn is_root_key(&self, operator: &Operator, access_key: &str) -> Result<bool, Failure> {
        Ok(self.root_key(operator).await?.is_some_and(|root| root == access_key))
    }

    /// The access key of the cluster's root key, or else the one in the node's credentials file. An `up` that was given its keys has none.
    pub(crate) async fn root_key(&self, operator: &Operator) -> Result<Option<String>, Failure> {
        if let Some(stored) = operator.root_access_key(now() + ANSWER_WAIT).await? {
            return Ok(Some(stored));
        }
        if let Some(served) = served::current() {
            return Ok(Some(served.setting.node_key.clone()));
        }
        let Some(config) = &self.config else {
            let file = data_folder::find(&self.data).join("credentials.toml");
            let own: Option<Credentials> = files::exists(&file).then(|| files::read_secret_toml(&file)).transpose()?;
            return Ok(own.map(|own| own.access_key));
        };
        Ok(Some(files::read_node_config(config)?.credentials.access_key))
    }
}

/// Its changes of settings then wait for the base level. What it reads, and what a recovery needs, does not.
fn insisting_on_base(operator: Operator) -> Operator {
    operator.control().insist_on_base();
    operator
}
