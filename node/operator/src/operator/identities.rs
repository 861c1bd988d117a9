//! The operator's commands for S3 identities. They need the store secret, from which every secret key is derived. So they reveal nothing
//! that the operator could not compute.

use super::Operator;
use control::directory::accounts::KeyOwner;
use control::directory::iam::KeyExpiry;
use control::{Error, Holder, Identity, KeyDescription, SALT_BYTES};
use gateway::gate::signing::format_iso;
use keys::secret_keys;
use runtime::time::{Instant, now};
use std::fmt;
use std::time::Duration;

/// The owner of a new key. The default is a new user of the first account, with all rights there.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RequestedOwner {
    /// The account's name or number. `None`: the first account.
    pub account: Option<String>,
    /// The account's root. It excludes `user` and `policies`.
    pub root: bool,
    /// `None`: a new user that is named after the key.
    pub user: Option<String>,
    /// `None` gives a new user `full`, and leaves another its policies. Naming others is refused while the user has a key.
    pub policies: Option<Vec<String>>,
}

/// An identity with the secret key of its present generation.
pub struct IssuedKeys {
    pub identity: Identity,
    pub secret_key: String,
}

impl fmt::Debug for IssuedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedKeys").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// All identities, displayed one to a line.
pub struct IdentityList(pub Vec<Identity>);

impl Operator {
    /// Creates an identity with the label `name` for `owner`. Each call to the root group may take `wait`.
    /// After [`Error::Unknown`] the identity may exist, though its secret key was not returned.
    /// If the [description](Self::describe_identity) is refused, no key is created.
    #[runtime::boxed]
    pub async fn create_described_identity(
        &self,
        name: &str,
        description: &str,
        expiry: KeyExpiry,
        owner: RequestedOwner,
        wait: Duration,
    ) -> Result<IssuedKeys, super::Error> {
        let description = KeyDescription::new(description).map_err(super::Error::Invalid)?;
        let RequestedOwner { account, root, user, policies } = owner;
        if root && (user.is_some() || policies.is_some()) {
            return Err(super::Error::Invalid("a root's key cannot have a user or policies".to_owned()));
        }
        let account = self.account_id(account.as_deref(), now() + wait).await?;
        self.check_store_secret(now() + wait).await?;
        let (access_key, salt) = draw();
        let holder = match root {
            true => Holder::Root(account),
            false => Holder::User { account, name: user.unwrap_or_else(|| access_key.clone()), policies },
        };
        Ok(self.issued(self.control.issue_described_key(&access_key, name, (&description, expiry), salt, &holder, now() + wait).await?))
    }

    /// Says what a key is for, in one line of at most 256 bytes. An empty text removes the description.
    #[runtime::boxed]
    pub async fn describe_identity(&self, access_key: &str, description: &str, deadline: Instant) -> Result<(), super::Error> {
        let description = KeyDescription::new(description).map_err(super::Error::Invalid)?;
        Ok(self.control.describe_key(access_key, &description, deadline).await?)
    }

    /// Creates an identity with the label `name`, which may do everything in the first account.
    pub async fn create_identity(&self, name: &str, deadline: Instant) -> Result<IssuedKeys, Error> {
        self.check_store_secret(deadline).await?;
        let (access_key, salt) = draw();
        Ok(self.issued(self.control.create_identity(&access_key, name, salt, deadline).await?))
    }

    /// Creates an identity with the label `name`. `holder` is given the new access key, and says whose it is.
    pub async fn issue_key(&self, name: &str, holder: impl FnOnce(&str) -> Holder, deadline: Instant) -> Result<IssuedKeys, Error> {
        self.check_store_secret(deadline).await?;
        let (access_key, salt) = draw();
        Ok(self.issued(self.control.issue_key(&access_key, name, salt, &holder(&access_key), deadline).await?))
    }

    /// Another secret key for an identity; the former one is refused from then on.
    #[runtime::boxed]
    pub async fn rotate_identity(&self, access_key: &str, deadline: Instant) -> Result<IssuedKeys, Error> {
        self.check_store_secret(deadline).await?;
        let mut salt = [0; _];
        runtime::entropy::fill(&mut salt);
        Ok(self.issued(self.control.rotate_identity(access_key, salt, deadline).await?))
    }

    /// Enables or disables an identity.
    #[runtime::boxed]
    pub async fn set_identity_enabled(&self, access_key: &str, enabled: bool, deadline: Instant) -> Result<Identity, Error> {
        self.control.set_identity_enabled(access_key, enabled, deadline).await
    }

    /// Leaves an identity only these policies and its denials, and moves it to `user` if one is given. A root's key becomes a user's for
    /// good. Refused if that would change the rights of another key. Role sessions that the key began go on: see
    /// [`Self::end_identity_sessions`].
    #[runtime::boxed]
    pub async fn restrict_identity(
        &self,
        access_key: &str,
        user: Option<&str>,
        policies: &[String],
        deadline: Instant,
    ) -> Result<(), Error> {
        self.control.restrict_key(access_key, user, policies, deadline).await
    }

    /// Ends the sessions that an access key began. `is_node_key`: it is the root key, for which the root group has no
    /// identity. Any other unknown key is an error.
    #[runtime::boxed]
    pub async fn end_identity_sessions(&self, access_key: &str, is_node_key: bool, deadline: Instant) -> Result<(), Error> {
        self.control.end_key_sessions(access_key, is_node_key, deadline).await
    }

    /// Removes an identity for good, and ends its sessions. Its user stays, unless it is named after the key.
    /// The service accounts of such a user are removed too.
    #[runtime::boxed]
    pub async fn remove_identity(&self, access_key: &str, deadline: Instant) -> Result<(), Error> {
        let directory = self.control.directory_now(deadline).await?;
        let parent = directory.get::<KeyOwner>(access_key).filter(|owner| owner.user.as_deref() == Some(access_key));
        // They go first, because the user ends only with the last of its keys.
        for service_account in parent.map(|parent| directory.service_accounts_of(&parent)).unwrap_or_default() {
            match self.control.remove_identity(&service_account, deadline).await {
                Ok(()) | Err(Error::NoSuchIdentity) => {}
                Err(error) => return Err(error),
            }
        }
        self.control.remove_identity(access_key, deadline).await
    }

    /// All identities of the root group.
    #[runtime::boxed]
    pub async fn identities(&self, deadline: Instant) -> Result<IdentityList, Error> {
        self.control.identities(deadline).await.map(IdentityList)
    }

    fn issued(&self, identity: Identity) -> IssuedKeys {
        IssuedKeys { secret_key: self.secret_keys.of(&identity), identity }
    }
}

/// A random access key and salt.
fn draw() -> (String, [u8; SALT_BYTES]) {
    let (mut random, mut salt) = ([0; secret_keys::ACCESS_KEY_BYTES], [0; _]);
    runtime::entropy::fill(&mut random);
    runtime::entropy::fill(&mut salt);
    (secret_keys::access_key(random), salt)
}

impl fmt::Display for IssuedKeys {
    /// The format of a credentials file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "access_key = \"{}\"", self.identity.access_key)?;
        writeln!(f, "secret_key = \"{}\"", self.secret_key)
    }
}

impl fmt::Display for IdentityList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Identity { access_key, name, generation, enabled, created_ms, .. } in &self.0 {
            let state = if *enabled { "enabled" } else { "disabled" };
            let created = if *created_ms == 0 { "at cluster startup".to_owned() } else { format_iso(*created_ms) };
            let rotated = match generation {
                0 => ", imported".to_owned(),
                1 => String::new(),
                2 => ", rotated once".to_owned(),
                more => format!(", rotated {} times", more - 1),
            };
            writeln!(f, "{access_key}  {state:8}  made {created}{rotated}  {name}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(generation: u64, enabled: bool, created_ms: u64) -> Identity {
        Identity { access_key: "KSAEBAGBAFAYDQQCIK".into(), name: "backup".into(), generation, salt: [7; 16], enabled, created_ms }
    }

    #[test]
    fn a_listing_says_how_identities_stand_and_no_secret() {
        let listing = IdentityList(vec![identity(1, true, 1_369_353_600_000), identity(2, false, 0), identity(4, true, 5)]);
        assert_eq!(
            listing.to_string(),
            "KSAEBAGBAFAYDQQCIK  enabled   made 2013-05-24T00:00:00Z  backup
KSAEBAGBAFAYDQQCIK  disabled  made at cluster startup, rotated once  backup
KSAEBAGBAFAYDQQCIK  enabled   made 1970-01-01T00:00:00Z, rotated 3 times  backup
"
        );
    }

    #[test]
    fn a_secret_key_is_written_as_files_with_credentials_have_it_and_not_for_debugging() {
        let issued = IssuedKeys { identity: identity(1, true, 5), secret_key: "SECRET".into() };
        assert_eq!(issued.to_string(), "access_key = \"KSAEBAGBAFAYDQQCIK\"\nsecret_key = \"SECRET\"\n");
        let parsed: node_local::config::Credentials = node_local::config::parse(std::path::Path::new("c"), &issued.to_string()).unwrap();
        assert_eq!(parsed.secret_key, "SECRET");
        assert!(!format!("{issued:?}").contains("SECRET"));
    }
}
