//! MinIO's parity, `EC:n`: the number of drives that may be lost.
//!
//! Always holds: it chooses the scheme of a new store only. An existing store is judged by the scheme that it has stored.

use crate::cli::startup::default_scheme;
use node_health::survival::Survival;
use protocol::Scheme;

/// The variable that asks for a parity.
pub(super) const VARIABLE: &str = "MINIO_STORAGE_CLASS_STANDARD";
/// Most drives over which MinIO spreads an object.
const SET_DRIVES_MAX: u8 = 16;

/// The `n` of `EC:n`.
pub(super) fn parse(text: &str) -> Result<u8, String> {
    text.strip_prefix("EC:").and_then(|number| number.parse().ok()).ok_or_else(|| "write EC: and a number, such as EC:2".to_owned())
}

/// A scheme with `parity` for this many folders. As at MinIO, it fails for more parity shards than data shards.
pub(super) fn scheme(parity: u8, folders: usize) -> Result<Scheme, String> {
    let usual = default_scheme(folders);
    let width = u8::try_from(folders).unwrap_or(u8::MAX).min(SET_DRIVES_MAX);
    match parity {
        _ if usize::from(parity) == usual.parity() => Ok(usual),
        0 => Ok(Scheme::Replicas { n: 1 }),
        // No wider than it must be to cost what rs(4,2) costs: each shard is one more write for each object.
        m if m <= width / 2 => Ok(Scheme::ReedSolomon { k: (width - m).min(2 * m.max(2)), m }),
        _ => Err(format!("{VARIABLE} asks for more parity than these folders allow, so no store was made. The most is EC:{}", width / 2)),
    }
}

/// What to say if a new store survives less than MinIO would on as many `folders`, with the parity that is `asked` for.
pub(super) fn judge_new(founded: &control::Bootstrap, asked: Option<u8>, folders: usize) -> Option<String> {
    let theirs = asked.map_or_else(|| minio_default(folders), usize::from);
    let ours = Survival::at_bootstrap(founded).losses.drives;
    let parity = founded.scheme.parity();
    let advice = if parity < theirs { "`keepstone class set` adds parity, and " } else { "" };
    (ours < theirs).then(|| {
        format!(
            "with its parity, MinIO would serve reads without any {theirs} of these {folders} drives, and this store only without {ours}: \
             its objects have a parity of {parity}, and its metadata needs a majority of its replicas. To prepare for larger losses, \
             {advice}`keepstone backup` protects the metadata"
        )
    })
}

/// What to say if an existing store has less parity than is `asked` for. It serves anyway: only a running store can change its scheme.
pub(super) fn judge_existing(stored: Scheme, asked: u8) -> Option<String> {
    (stored.parity() < usize::from(asked)).then(|| {
        format!("{VARIABLE} asks for a parity of {asked}, but this store keeps its scheme {stored}. `keepstone class set` changes it")
    })
}

/// MinIO divides its drives into equal sets, as large as possible, and takes the parity from their size.
fn minio_default(folders: usize) -> usize {
    let set_drives = (2..=usize::from(SET_DRIVES_MAX)).rfind(|size| folders.is_multiple_of(*size)).unwrap_or(folders);
    (set_drives / 2).min(4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_parity_that_minio_takes_gets_a_scheme_that_has_it_and_fits() {
        for folders in 1..=64_u8 {
            for parity in 0..=(folders / 2).min(8) {
                let chosen = scheme(parity, folders.into()).unwrap();
                assert!(chosen.parity() == usize::from(parity) && chosen.total() <= usize::from(folders), "{chosen} on {folders}");
            }
        }
        assert!(scheme(3, 5).is_err() && scheme(255, 64).is_err());
        assert_eq!([1, 3, 4, 7, 8, 21, 64].map(minio_default), [0, 1, 2, 3, 4, 3, 4]);
    }
}
