//! The configuration files of one node, as an operator would write them.

use super::{Founder, Setup};
use crate::error::{Result, at};
use crate::knobs::Knobs;
use crate::network::End;
use jepsen_like::plan::zone_name;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

pub(crate) const NODE_FILE: &str = "node.toml";
// Ports and keys can be fixed: nothing outside the run's namespaces reaches a node.
pub(crate) const RPC_PORT: u16 = 7100;
pub(crate) const S3_PORT: u16 = 9000;
pub(crate) const METRICS_PORT: u16 = 9180;
pub(crate) const REGION: &str = "us-east-1";
pub(crate) const ACCESS_KEY: &str = "KEEPSTONECHAOSKEY";
pub(crate) const SECRET_KEY: &str = "keepstone-chaos-secret-key-0123456789";
const CLUSTER_ID: &str = "c4a05c4a05e1d2b3968778695a4b3c2d";

/// The mount point of a drive, within its node's folder.
pub(crate) fn drive_name(drive: usize) -> String {
    format!("drive-{}", drive + 1)
}

/// Create `folder`. If `node` is a founder, write all files that it needs.
pub(crate) fn write(folder: &Path, node: usize, setup: &Setup, secret: &str) -> Result<()> {
    std::fs::create_dir_all(folder).map_err(at(folder))?;
    let Some(founder) = setup.founders.iter().find(|founder| founder.node == node) else { return Ok(()) };
    for (name, text) in [
        ("cluster.secret", secret.to_owned()),
        ("credentials.toml", format!("access_key = \"{ACCESS_KEY}\"\nsecret_key = \"{SECRET_KEY}\"\n")),
        ("cluster.toml", cluster_file(setup)),
        (NODE_FILE, node_file(founder, &setup.knobs)),
    ] {
        let path = folder.join(name);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(at(&path))?;
    }
    Ok(())
}

fn cluster_file(Setup { shape, founders, knobs, .. }: &Setup) -> String {
    let mut text = format!(
        "id = \"{CLUSTER_ID}\"\nsecret_file = \"cluster.secret\"\nscheme = \"{}\"\nbest_effort = true\npartitions = {}\n",
        shape.scheme, knobs.partitions
    );
    for Founder { node, drives, rack } in founders {
        let (id, zone, address) = (node + 1, zone_name(shape.zone_of(*node)), End::Node(*node).address());
        text += &format!("\n[[node]]\nid = {id}\nzone = \"{zone}\"\naddress = \"{address}:{RPC_PORT}\"\ndrives = {drives}\n");
        text.extend(rack.iter().map(|rack| format!("rack = \"{rack}\"\n")));
    }
    text
}

fn node_file(&Founder { node, drives, .. }: &Founder, knobs: &Knobs) -> String {
    let (id, address) = (node + 1, End::Node(node).address());
    let drives: Vec<String> = (0..drives).map(drive_name).collect();
    format!(
        "cluster_file = \"cluster.toml\"\nnode = {id}\ndrives = {drives:?}\n\n\
         [s3]\nlisten = \"{address}:{S3_PORT}\"\ncredentials_file = \"credentials.toml\"\nbytes_max = {}\n\n\
         [repair]\nafter_minutes = {}\n\n[metrics]\nlisten = \"{address}:{METRICS_PORT}\"\n",
        knobs.gateway_bytes_max, knobs.rebuild_after_minutes
    )
}
