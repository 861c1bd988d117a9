//! The names and passwords of operators. The gateway knows them because links that an operator shared end with its login.
//!
//! ```text
//! hash = PBKDF2-HMAC-SHA256(HMAC(key, password), salt, iterations), with key = HMAC(store secret, "keepstone passwords 1" | cluster id)
//! ```
//!
//! Always holds: without the store secret, a row allows no guess at its password. No login is derived from an access key.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use control::directory::roles::SessionMark;
use control::{Directory, Row};
use icu_normalizer::ComposingNormalizer;
use protocol::wire;
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use serde::{Deserialize, Serialize};

use crate::admin_token::{AdminScope, AdminToken};
use crate::oidc::SignOn;
use crate::secret_keys::{SecretKeys, letters, mac};

/// OWASP's advice for this function. A debug build does fewer, because its tests make hundreds of stores.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(if cfg!(debug_assertions) { 10_000 } else { 600_000 }).expect("it is not zero");
const PASSWORD_CHARACTERS: RangeInclusive<usize> = 12..=256;
/// What people type in a row. Each wraps around.
const RUNS: [&str; 4] = ["0123456789", "abcdefghijklmnopqrstuvwxyz", "qwertyuiopasdfghjklzxcvbnm", "qwertzuiopasdfghjklyxcvbnm"];
/// The first guesses at an operator's password.
const GUESSES: [&str; 6] = ["password", "keepstone", "administrator", "admin", "changeme", "qwerty"];

/// An operator that signs in with a password. The row has its name.
#[derive(Clone, Serialize, Deserialize)]
pub struct OperatorLogin {
    pub scope: AdminScope,
    /// Milliseconds since 1970.
    pub password_set_ms: u64,
    pub password: PasswordHash,
    /// Drawn anew with each password.
    mark: SessionMark,
}

/// What is stored of a password. Making or checking one takes a processor for a good part of a second.
#[derive(Clone, Serialize, Deserialize)]
pub struct PasswordHash {
    iterations: NonZeroU32,
    salt: [u8; 16],
    hash: [u8; 32],
}

impl Row for OperatorLogin {
    const TABLE: &'static str = "operator";
    const ROWS_MAX: usize = 1000;
}

impl OperatorLogin {
    /// A login whose password is set now. No earlier session is valid for it.
    pub fn new(scope: AdminScope, password: PasswordHash) -> OperatorLogin {
        OperatorLogin { scope, password_set_ms: runtime::time::wall_ms(), password, mark: SessionMark::draw() }
    }

    /// What a session of the operator `name` carries: see [`is_vouched`].
    pub fn voucher(&self, name: &str) -> String {
        format!("{}/{name}/{}", OperatorLogin::TABLE, hex::encode(wire::encode(&self.mark)))
    }
}

/// Whether the login that a session stems from is unchanged. `voucher` is that of an [`OperatorLogin`] or a [`SignOn`], or the name of
/// an [`AdminToken`]'s row. It is no secret, so whatever carries it must be authenticated.
pub fn is_vouched(directory: &Directory, voucher: &str) -> bool {
    let mut parts = voucher.split('/');
    let present = match (parts.next(), parts.next()) {
        (Some(OperatorLogin::TABLE), Some(name)) => directory.get::<OperatorLogin>(name).map(|login| login.voucher(name)),
        (Some(SignOn::TABLE), Some(name)) => directory.get::<SignOn>(name).and_then(|sign_on| sign_on.voucher(name, directory)),
        _ => return AdminToken::valid(directory, voucher).is_some(),
    };
    present.is_some_and(|present| present == voucher)
}

impl PasswordHash {
    /// A password of 120 random bits.
    pub fn draw_password() -> String {
        let mut random = [0; 15];
        runtime::entropy::fill(&mut random);
        letters(&random).to_ascii_lowercase()
    }

    /// Fails with the rule that `password` breaks. The text does not quote it.
    pub fn new(keys: &SecretKeys, password: &str) -> Result<PasswordHash, &'static str> {
        let password = &normalized(password);
        if !PASSWORD_CHARACTERS.contains(&password.chars().count()) || password.contains(char::is_control) {
            return Err("a password has 12 to 256 characters, on one line");
        }
        if is_obvious(password) {
            return Err("the password is easy to guess: it is a repetition, a row of keys, or a common password. Choose unrelated words");
        }
        let (mut salt, mut hash) = ([0; 16], [0; 32]);
        runtime::entropy::fill(&mut salt);
        pbkdf2::derive(PBKDF2_HMAC_SHA256, ITERATIONS, &salt, &keyed(keys, password), &mut hash);
        Ok(PasswordHash { iterations: ITERATIONS, salt, hash })
    }

    /// Stands in for the hash of a name that does not exist. It takes as long to check, and no password fits.
    pub fn of_nobody() -> PasswordHash {
        PasswordHash { iterations: ITERATIONS, salt: [0; 16], hash: [0; 32] }
    }

    /// Whether it was made from `password`. Release 0.2.0 hashed passwords as they were typed, so that form is tried too.
    pub fn fits(&self, keys: &SecretKeys, password: &str) -> bool {
        let fits = |form: &str| pbkdf2::verify(PBKDF2_HMAC_SHA256, self.iterations, &self.salt, &keyed(keys, form), &self.hash).is_ok();
        let normal = normalized(password);
        fits(&normal) || (normal != password && fits(password))
    }
}

/// One form for what looks alike: no blanks at the ends, plain spaces, and composed accents (NFC).
fn normalized(password: &str) -> String {
    let spaced = password.trim_matches(runtime::text::is_blank).replace(|one: char| one.is_whitespace() && !one.is_control(), " ");
    ComposingNormalizer::new_nfc().normalize(&spaced).into_owned()
}

/// Whether it repeats something that is too short for a password, or has only common guesses and one run.
fn is_obvious(password: &str) -> bool {
    let lower = password.to_lowercase();
    let all = Vec::from_iter(lower.chars());
    let repeats = (1..*PASSWORD_CHARACTERS.start()).any(|period| 2 * period <= all.len() && all.starts_with(&all[period..]));
    let rest = GUESSES.iter().fold(lower.clone(), |rest, guess| rest.replace(guess, ""));
    repeats || RUNS.iter().any(|run| run.repeat(3).contains(&rest) || run.repeat(3).contains(&lower))
}

fn keyed(keys: &SecretKeys, password: &str) -> [u8; 32] {
    mac(&keys.derive(b"keepstone passwords 1"), &[password.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_that_was_stored_as_typed_still_fits() {
        let keys = SecretKeys::new(&runtime::rpc::Secret(b"store".as_slice().into()), protocol::ClusterId(1));
        for typed in [" su\u{308}ß and\u{a0}long ", "passwordpassword"] {
            let mut stored = PasswordHash { iterations: NonZeroU32::MIN, ..PasswordHash::of_nobody() };
            pbkdf2::derive(PBKDF2_HMAC_SHA256, stored.iterations, &stored.salt, &keyed(&keys, typed), &mut stored.hash);
            assert!(stored.fits(&keys, typed) && !stored.fits(&keys, " another one "));
        }
    }

    #[test]
    fn only_obvious_passwords_are_refused() {
        for obvious in ["passwordpassword", "Summer24summer24", "aaaaaaaaaaaa", "123456789012", "Password1234", "qwertyuiopas"] {
            assert!(is_obvious(obvious), "{obvious}");
        }
        for fair in ["the-password-of-ann", "my own words", "stone garden s", "839204715563"] {
            assert!(!is_obvious(fair), "{fair}");
        }
    }
}
