//! Tests of the drives: the model alone, and through a real mount.

mod faults;
mod mounted;
mod power;

use super::model::Model;
use super::names::{Ino, ROOT};

/// A drive of 1 MiB with one durable file.
fn with_file(name: &str, data: &[u8], seed: u64) -> (Model, Ino) {
    let mut model = Model::new(1 << 20, seed);
    let ino = model.image.create((ROOT, name.to_string()), false, 0o600).unwrap();
    model.write(ino, 0, data).unwrap();
    model.sync(ino).unwrap();
    model.sync(ROOT).unwrap();
    (model, ino)
}

fn find(model: &Model, path: &str) -> Ino {
    model.image.names.paths().into_iter().find(|(found, _)| found == path).expect("the path exists").1
}

fn read(model: &mut Model, path: &str) -> Vec<u8> {
    model.read(find(model, path), 0, 1 << 20).unwrap()
}
