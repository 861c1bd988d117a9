//! `keepstone console`: a link that logs in.

use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, author};
use keys::admin_token::AdminScope;
use node_operator::operator::Operator;
use runtime::time::now;

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// `view` reads state and settings. `admin` also changes them, and can read and write the objects of all accounts
    #[arg(long, value_name = "view|admin", default_value = "admin")]
    scope: AdminScope,
    #[command(flatten)]
    store: StoreFlags,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let (node, contacts) = flags.store.contacts_to_watch()?;
    let link = Operator::at(contacts).console_link(node, flags.scope, &author::name(), now() + ANSWER_WAIT).await;
    let link = link.map_err(|why| format!("{why}. Start node {node}, or run this command on another node"))?;
    let link = link.ok_or_else(|| format!("the admin port of node {node} is off: see `[admin] listen`, or --admin of `keepstone up`"))?;
    outln!("{link}");
    errln!("Open this link in a browser. It logs in with the scope {} for an hour, so keep it private.", flags.scope.name());
    if let Some((port, _)) = link.strip_prefix("http://127.0.0.1:").and_then(|rest| rest.split_once('/')) {
        errln!("From another machine, first run `ssh -L {port}:127.0.0.1:{port} THIS_HOST` there.");
    }
    Ok(())
}
