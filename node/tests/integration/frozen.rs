//! Programs that were written against a release's libraries still compile and run.

#[rustfmt::skip]
#[allow(clippy::all, deprecated, reason = "it cannot be edited for later lints")]
#[path = "../released/cadc43d/program.rs"]
mod program;

use sha2::{Digest, Sha256};

#[test]
fn a_program_of_an_earlier_release_runs_unchanged() {
    let checksum = hex::encode(Sha256::digest(include_bytes!("../released/cadc43d/program.rs")));
    assert_eq!(
        checksum, "d36a955003f99d1b13b10450e753b9696c635aad98753d03ba610559fc6bf220",
        "the program was edited: mend the library instead"
    );
    let data = crate::machines::roomy_folder();
    program::main(data.path(), ([127, 0, 0, 1], crate::ports::reserve()).into());
}

#[test]
fn the_program_that_uses_all_exports_of_a_release_is_unedited() {
    let checksum = hex::encode(Sha256::digest(include_bytes!("../../../ci/exports/src/released/fb6b55ab.rs")));
    assert_eq!(
        checksum, "a0d445e42100889faebeb7d00d4abf3c171d0684954c3d35b9a407fac36940e1",
        "the program was edited: mend the library instead"
    );
}
