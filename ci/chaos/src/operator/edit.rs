//! [`Files`]: the two configuration files of one machine, and what each [`Edit`] does to them.

use std::fs;
use std::path::{Path, PathBuf};

use jepsen_like::plan::zone_name;
use toml::{Table, Value};

use super::sequence::{DRIVES, Edit, MEMBERS};
use crate::error::{Result, at};

/// The node file, within the folder of its machine.
pub(super) const NODE_FILE: &str = "node.toml";
const CLUSTER_FILE: &str = "cluster.toml";

/// The folder of a drive, within the folder of its machine.
pub(super) fn drive_name(drive: usize) -> String {
    format!("drive-{drive}")
}

/// What is on disk, and what is needed to restore it.
pub(super) struct Files {
    folder: PathBuf,
    cluster: Table,
    node: Table,
    founding: (Table, Table),
    /// The `[[node]]` of every machine.
    entries: Vec<Value>,
}

impl Files {
    /// Takes over the files in `folder`, which list all machines, and rewrites them for a cluster of the members.
    pub(super) fn adopt(folder: &Path) -> Result<Files> {
        let read = |path: PathBuf| -> Result<Table> { Ok(fs::read_to_string(&path).map_err(at(&path))?.parse()?) };
        let (mut cluster, mut node) = (read(folder.join(CLUSTER_FILE))?, read(folder.join(NODE_FILE))?);
        let mut entries = list(&mut cluster, "node").clone();
        for (index, entry) in entries.iter_mut().enumerate() {
            entry["zone"] = zone_name(if index < MEMBERS.len() { index / 2 } else { index % 3 }).into();
            entry["drives"] = integer(DRIVES.len());
        }
        cluster["node"] = entries[..MEMBERS.len()].to_vec().into();
        node["drives"] = DRIVES.map(drive_name).to_vec().into();
        // The first release refuses keys that came later.
        node.retain(|key, _| ["cluster_file", "node", "drives", "s3"].contains(&key));
        let files = Files { folder: folder.to_owned(), founding: (cluster.clone(), node.clone()), cluster, node, entries };
        files.save().map(|()| files)
    }

    /// Makes the edit on disk.
    pub(super) fn apply(&mut self, edit: &Edit) -> Result<()> {
        let Files { cluster, node: own, .. } = self;
        match edit {
            Edit::Drives(count) => list(cluster, "node").iter_mut().for_each(|entry| entry["drives"] = (*count).into()),
            Edit::Partitions(count) => cluster["partitions"] = (*count).into(),
            Edit::Scheme(scheme) => cluster["scheme"] = scheme.as_str().into(),
            Edit::Region(region) => drop(cluster.insert("region".to_owned(), region.as_str().into())),
            Edit::Zone { node, zone } => {
                let moved = list(cluster, "node").iter_mut().filter(|entry| entry["id"] == integer(*node));
                moved.for_each(|entry| entry["zone"] = zone_name(usize::from(*zone)).into());
            }
            Edit::AddNodes(nodes) => list(cluster, "node").extend(nodes.iter().map(|node| self.entries[node - 1].clone())),
            Edit::RemoveNode(node) => list(cluster, "node").retain(|entry| entry["id"] != integer(*node)),
            Edit::ReverseNodes => list(cluster, "node").reverse(),
            Edit::ClusterId => cluster["id"] = "0123456789abcdef".repeat(2).into(),
            Edit::NodeId(node) => own["node"] = integer(*node),
            Edit::AddFolder => {
                let name = format!("added-{}", list(own, "drives").len());
                fs::create_dir_all(self.folder.join(&name)).map_err(at(&self.folder))?;
                list(own, "drives").push(name.into());
            }
            Edit::RemoveFolder => drop(list(own, "drives").pop()),
            Edit::ReverseFolders => list(own, "drives").reverse(),
            Edit::Restore => (*cluster, *own) = self.founding.clone(),
        }
        self.save()
    }

    fn save(&self) -> Result<()> {
        for (name, table) in [(CLUSTER_FILE, &self.cluster), (NODE_FILE, &self.node)] {
            let path = self.folder.join(name);
            fs::write(&path, table.to_string()).map_err(at(&path))?;
        }
        Ok(())
    }
}

fn list<'a>(table: &'a mut Table, key: &str) -> &'a mut Vec<Value> {
    table[key].as_array_mut().expect("the run wrote a list there")
}

fn integer(number: usize) -> Value {
    Value::Integer(number.try_into().expect("a small number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_edit_changes_a_file_and_is_undone_by_restoring() {
        let folder = tempfile::tempdir().unwrap();
        let paths = [CLUSTER_FILE, NODE_FILE].map(|name| folder.path().join(name));
        let entries = (1..=9).map(|id| format!("[[node]]\nid = {id}\nzone = ''\ndrives = 0\n")).collect::<Vec<_>>().concat();
        fs::write(&paths[0], format!("id = ''\nscheme = ''\npartitions = 4\n{entries}")).unwrap();
        fs::write(&paths[1], "node = 1\ndrives = []\n").unwrap();
        let mut files = Files::adopt(folder.path()).unwrap();
        let on_disk = || paths.each_ref().map(|path| fs::read_to_string(path).unwrap());
        let founding = on_disk();
        let edits = r#"[{"drives":3}, {"partitions":1}, {"scheme":"x"}, {"region":"x"}, {"zone":{"node":1,"zone":1}}, {"add-nodes":[9]},
            {"remove-node":6}, "reverse-nodes", "cluster-id", {"node-id":2}, "add-folder", "remove-folder", "reverse-folders"]"#;
        for edit in serde_json::from_str::<Vec<Edit>>(edits).unwrap() {
            files.apply(&edit).unwrap();
            assert_ne!(on_disk(), founding, "{edit:?}");
            files.apply(&Edit::Restore).unwrap();
            assert_eq!(on_disk(), founding, "{edit:?}");
        }
    }
}
