//! The text that `node invite` prints: a prefix, then unpadded URL-safe Base64 of the encoded [`Token`] and four bytes of its SHA-256.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::{ClusterId, NodeId, wire};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

const PREFIX: &str = "keepstone-invitation-";
const SUM_BYTES: usize = 4;

/// An invitation. Until it expires it is worth the cluster's secrets, so it has no `Debug` or `Display`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Token {
    pub cluster: ClusterId,
    /// Of some nodes, as `HOST:PORT`.
    pub addresses: Vec<String>,
    pub(super) public_key: Vec<u8>,
    pub(super) secret: [u8; 32],
}

impl Token {
    /// A token with a new secret, and the hash under which the root group is to store its invitation.
    pub fn draw(cluster: ClusterId, addresses: Vec<String>, public_key: Vec<u8>) -> (Token, [u8; 32]) {
        let mut secret = [0; 32];
        runtime::entropy::fill(&mut secret);
        let stored_as = invitation_hash(&secret, &public_key);
        (Token { cluster, addresses, public_key, secret }, stored_as)
    }

    /// The hash to store instead, for an invitation that only lets `node` adopt its drives.
    pub fn bind(invitation_hash: [u8; 32], node: NodeId) -> [u8; 32] {
        hash(&[&invitation_hash[..], &node.0.to_le_bytes()].concat())
    }

    /// Whether `text` holds a token or a part of one, and so must not be printed.
    pub fn appears_in(text: &str) -> bool {
        let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
        // Longer than the secret alone. A file may be named `keepstone-invitation-b1`.
        text.split(PREFIX).skip(1).any(|rest| rest.bytes().take_while(is_base64).count() > 43)
    }

    /// One line of text.
    pub fn encode(&self) -> String {
        let encoded = wire::encode(self);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode([&encoded[..], &hash(&encoded)[..SUM_BYTES]].concat()))
    }

    /// Ignores blanks and line breaks. The error never quotes `text`.
    pub fn decode(text: &str) -> Result<Token, &'static str> {
        const DAMAGED: &str = "the invitation is incomplete or damaged: copy it again";
        let text: String = text.split(runtime::text::is_blank).collect();
        let text = text.strip_prefix(PREFIX).ok_or("this is no invitation: give the line that `keepstone node invite` prints")?;
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| DAMAGED)?;
        let (encoded, _) = bytes.split_last_chunk::<SUM_BYTES>().filter(|(encoded, sum)| hash(encoded).starts_with(*sum)).ok_or(DAMAGED)?;
        wire::decode(encoded).map_err(|_| "the invitation comes from a newer release: upgrade this machine")
    }
}

/// It covers the cluster's key, so that an invitation from before a change of the cluster secret cannot fetch the new one.
pub(super) fn invitation_hash(secret: &[u8; 32], public_key: &[u8]) -> [u8; 32] {
    hash(&[&secret[..], public_key].concat())
}

/// Where an invitation to adopt is stored once the machine with this nonce has used it.
pub(super) fn claimed_hash(bound_hash: [u8; 32], nonce: u128) -> [u8; 32] {
    hash(&[&bound_hash[..], &nonce.to_le_bytes()].concat())
}

fn hash(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_keeps_its_bytes_survives_wrapping_and_is_refused_when_cut() {
        let token = Token { cluster: ClusterId(5), addresses: vec!["a:1".into()], public_key: vec![9], secret: [7; 32] };
        assert_eq!(wire::encode(&token), [&[1, 5, 1, 3, b'a', b':', b'1', 1, 9][..], &[7; 32]].concat());
        let text = token.encode();
        assert!(Token::appears_in(&format!("'{}", &text[..text.len() - 1])) && !Token::appears_in("/run/keepstone-invitation-b1"));
        for (head, tail) in (0..text.len()).map(|at| text.split_at(at)) {
            assert_eq!(Token::decode(&format!(" {head}\r\n{tail}\n")).unwrap().encode(), text);
            assert!(Token::decode(head).is_err());
        }
    }
}
