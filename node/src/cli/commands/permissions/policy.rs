//! `keepstone policy`: what users and roles may do.

mod confirmation;
mod question;

use crate::cli::commands::permissions::user;
use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::ready_made::warn_of_missing_buckets;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S, files};
use access::AccountId;
use clap::{Args, Subcommand};
use node_operator::answers::PolicyRow;
use node_operator::operator::KeyRights;
use runtime::time::now;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create or replace a policy for users and roles. Bucket policies are set through S3
    Put {
        #[command(flatten)]
        store: StoreFlags,
        /// Up to 64 letters, digits and characters of +=,.@_-
        name: String,
        /// An identity policy in AWS's JSON, at most 6 KiB
        file: PathBuf,
    },
    /// Print a stored or ready-made policy
    Get {
        #[command(flatten)]
        store: StoreFlags,
        /// As `policy list` prints it
        name: String,
    },
    /// List the stored policies, and name the ready-made ones
    List(ListFlags),
    /// Remove a stored policy. No role may have it, and no user that has an access key
    ///
    /// Users without a key lose it. If it contains a Deny, they lose all their policies, so that none gains rights
    Remove {
        #[command(flatten)]
        store: StoreFlags,
        /// As `policy list` prints it
        name: String,
    },
    /// Add a policy to a user. Its other policies stay, and their rights add up
    Attach(Attachment),
    /// Remove a policy from a user
    Detach(Attachment),
    /// Say whether an action would be allowed, and which statement decides. Exits with 0 only if it is allowed
    Test(question::Question),
    /// Review and re-enable all permissions after a recovery of the root group or a takeover. Changes nothing without --apply
    Confirm(confirmation::Confirmation),
}

#[derive(Args)]
pub(crate) struct Attachment {
    #[command(flatten)]
    store: StoreFlags,
    /// A stored or ready-made policy
    name: String,
    /// As `user list` prints it
    #[arg(long, value_name = "NAME")]
    user: String,
    /// The account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
}

pub(crate) async fn run(command: PolicyCommand) -> Result<(), Failure> {
    match command {
        PolicyCommand::Put { store, name, file } => {
            let text = files::read_document(&file, access::POLICY_TEXT_BYTES_MAX)?;
            store.connect()?.put_policy(&name, &text, now() + ANSWER_WAIT).await?;
            outln!("policy {name} is stored: {}", in_force());
        }
        PolicyCommand::Get { store, name } => outln!("{}", store.connect()?.policy(&name, now() + ANSWER_WAIT).await?.trim_end()),
        PolicyCommand::List(flags) => {
            let names = flags.store.connect()?.policy_names(now() + ANSWER_WAIT).await?;
            flags.print(&Vec::from_iter(names.into_iter().map(PolicyRow::from)));
            errln!(
                "ready-made: full, read-write, read-only, iam-admin, bucket:NAME, bucket:NAME:read-write, bucket:NAME:read-only, bucket:NAME:replica"
            );
            errln!("with AWS's names: {}", Vec::from_iter(access::iam_ready_made().filter(|name| *name != "iam-admin")).join(", "));
        }
        PolicyCommand::Remove { store, name } => {
            let operator = store.connect()?;
            let was_held = user::without_keys(&operator).await?.iter().any(|user| user.rights.policies.contains(&name));
            operator.remove_policy(&name, now() + ANSWER_WAIT).await?;
            outln!("policy {name} is removed");
            if was_held {
                errln!(
                    "Users without a key have lost it. If it contained a Deny, they have lost all their policies: see `keepstone user list`."
                );
            }
        }
        PolicyCommand::Attach(attachment) => attachment.set(true).await?,
        PolicyCommand::Detach(attachment) => attachment.set(false).await?,
        PolicyCommand::Test(question) => question.answer().await?,
        PolicyCommand::Confirm(confirmation) => confirmation.run().await?,
    }
    Ok(())
}

impl Attachment {
    async fn set(self, attached: bool) -> Result<(), Failure> {
        let Attachment { store, name, user, account } = self;
        let (operator, account) = store.connect_to_account(account.as_deref()).await?;
        operator.set_policy_attached(account, &user, &name, attached, now() + ANSWER_WAIT).await?;
        outln!("policy {name} is {} {user}: {}", if attached { "attached to" } else { "detached from" }, in_force());
        // The change is made, whether or not this remark can be.
        let is_named = |rights: &KeyRights| rights.owner.account == account && rights.owner.user.as_ref() == Some(&user);
        if let Some(changed) = operator.users(now() + ANSWER_WAIT).await.into_iter().flatten().find(|listed| is_named(&listed.rights)) {
            errln!("{}", other_policies(&changed.rights, &user, &name));
        }
        errln!("Role sessions that the user began keep their rights: `keepstone access-key end-sessions KEY` ends them.");
        if attached {
            warn_of_missing_buckets(&operator, &[name]).await;
        }
        Ok(())
    }
}

/// What `user` has besides the policy `changed`. To attach `read-only` does not take `full` away.
fn other_policies(rights: &KeyRights, user: &str, changed: &str) -> String {
    let others: Vec<&str> = rights.policies.iter().map(String::as_str).filter(|name| *name != changed).collect();
    let account = if rights.owner.account == AccountId::FIRST { String::new() } else { format!(" --account {}", rights.owner.account) };
    match others.join(", ") {
        all if others.contains(&"full") => format!(
            "{user} still has {all}, and full allows everything in the account. To remove it, run `keepstone policy detach full --user {user}{account}`."
        ),
        _ if others.is_empty() => format!("{user} has no other policy."),
        all => format!("{user} still has {all}."),
    }
}

impl Listed for PolicyRow {
    const KEY: &'static str = "policies";
    const HEADER: &'static [&'static str] = &["STORED POLICY"];
    const NONE: &'static str = "There are no stored policies.";

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

fn in_force() -> String {
    format!("within {IN_FORCE_S} s every node will apply the change")
}
