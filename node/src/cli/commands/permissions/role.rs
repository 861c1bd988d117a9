//! `keepstone role`: rights that callers take on for a while, with temporary credentials.

use crate::cli::flags::duration;
use crate::cli::flags::list::{ListFlags, Listed};
use crate::cli::flags::ready_made::warn_of_missing_buckets;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::{ANSWER_WAIT, Failure, IN_FORCE_S, files};
use access::{AccountId, Kind, OpenTrust, Policy};
use clap::{Args, Subcommand};
use node_operator::answers::RoleRow;
use node_operator::operator::{ListedRole, Operator};
use runtime::time::now;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand)]
pub(crate) enum RoleCommand {
    /// Create or replace a role, and print its ARN. Sessions of a replaced role continue, with the new policies
    Put {
        #[command(flatten)]
        role: RoleFlags,
        /// The trust policy, which says who may assume the role: AWS's JSON, at most 4 KiB
        trust: PathBuf,
        /// What it may do: full, read-write, read-only, bucket:NAME (all rights on one bucket), bucket:NAME:read-write,
        /// bucket:NAME:read-only, or a stored policy. May be repeated
        #[arg(long, value_name = "POLICY", required_unless_present = "no_policy")]
        policy: Vec<String>,
        /// Give the role no policy: its sessions may do only what bucket policies and ACLs allow them
        #[arg(long, conflicts_with = "policy")]
        no_policy: bool,
        /// The longest session that a caller may ask for, from 15m to 12h
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::or_seconds)]
        max_duration: Duration,
    },
    /// Print a role's trust policy
    Get(RoleFlags),
    /// List the roles of all accounts, with their policies
    List(ListFlags),
    /// Revoke the temporary credentials of a role, within 30 seconds. Callers that it trusts can obtain new ones
    EndSessions(RoleFlags),
    /// Remove a role. Its temporary credentials stop working within 30 seconds, permanently
    Remove(RoleFlags),
}

#[derive(Args)]
pub(crate) struct RoleFlags {
    #[command(flatten)]
    store: StoreFlags,
    /// Up to 64 letters, digits and characters of +=,.@_-
    name: String,
    /// The account, by name or number. Default: the first account
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
}

pub(crate) async fn run(command: RoleCommand) -> Result<(), Failure> {
    match command {
        RoleCommand::Put { role, trust, policy, no_policy: _, max_duration } => {
            let trust = files::read_document(&trust, access::POLICY_TEXT_BYTES_MAX)?;
            let (operator, account) = role.connect().await?;
            let open = Policy::parse(Kind::Trust, &trust).ok().and_then(|trust| trust.open_trust());
            let duration_s_max = max_duration.as_secs().try_into().unwrap_or(u32::MAX);
            let arn = operator.put_role(account, &role.name, trust, policy.clone(), duration_s_max, now() + ANSWER_WAIT).await?;
            outln!("{arn}");
            warn(&arn, open);
            warn_of_missing_buckets(&operator, &policy).await;
        }
        RoleCommand::Get(role) => {
            let (operator, account) = role.connect().await?;
            let stored = operator.role(account, &role.name, now() + ANSWER_WAIT).await?;
            outln!("{}", stored.trust.trim_end());
            warn(&role.name, stored.open_trust());
        }
        RoleCommand::List(flags) => list(&flags).await?,
        RoleCommand::EndSessions(role) => {
            let (operator, account) = role.connect().await?;
            operator.end_role_sessions(account, &role.name, now() + ANSWER_WAIT).await?;
            outln!("the sessions of role {} are ended: within {IN_FORCE_S} s every node will refuse them", role.name);
        }
        RoleCommand::Remove(role) => {
            let (operator, account) = role.connect().await?;
            operator.remove_role(account, &role.name, now() + ANSWER_WAIT).await?;
            outln!("role {} is removed: within {IN_FORCE_S} s every node will refuse its sessions", role.name);
        }
    }
    Ok(())
}

impl Listed for RoleRow {
    const KEY: &'static str = "roles";
    const HEADER: &'static [&'static str] = &["ARN", "LONGEST SESSION", "POLICIES"];
    const NONE: &'static str = "There are no roles.";

    fn cells(&self) -> Vec<String> {
        vec![self.arn.clone(), duration::text(Duration::from_secs(self.duration_s_max.into())), self.policies.join(", ")]
    }
}

async fn list(flags: &ListFlags) -> Result<(), Failure> {
    let operator = flags.store.connect()?;
    let (roles, directory) = (operator.roles(now() + ANSWER_WAIT).await?, operator.control().directory(now() + ANSWER_WAIT).await?);
    let rows = roles.iter().filter_map(|role| RoleRow::new(role, &directory));
    flags.print(&Vec::from_iter(rows));
    roles.iter().for_each(|listed| warn(&listed.arn, listed.role.open_trust()));
    Ok(())
}

/// For a review of permissions: prints one line for each role.
pub(crate) fn print_all(roles: &[ListedRole]) {
    for ListedRole { arn, role } in roles {
        let policies = if role.policies.is_empty() { "no policy".to_owned() } else { role.policies.join(", ") };
        outln!("{arn}  at most {} s  with {policies}", role.duration_s_max);
        warn(arn, role.open_trust());
    }
}

fn warn(role: &str, open: Option<OpenTrust>) {
    if let Some(open) = open {
        errln!("warning: role {role}: {open}. Then run `keepstone role end-sessions`");
    }
}

impl RoleFlags {
    async fn connect(&self) -> Result<(Operator, AccountId), Failure> {
        self.store.connect_to_account(self.account.as_deref()).await
    }
}
