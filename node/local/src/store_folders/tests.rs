//! Stores on real folders, with an identity file that is only a number.

use super::layout::{IDENTITY_COPY, LIST};
use super::*;
use runtime::rpc::Secret;
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

fn read(path: &Path) -> Result<StoreIdentity, String> {
    let id = fs::read_to_string(path).ok().and_then(|text| text.parse().ok()).ok_or("damaged")?;
    Ok((ClusterId(id), Secrets::undivided(Secret(Arc::from(&[0; 32][..])))))
}

struct Disks(tempfile::TempDir);

impl Disks {
    /// The folders `a`, `b` and `c`, as release 0.3.0 leaves them.
    fn new() -> Disks {
        let disks = Disks(tempfile::tempdir().unwrap());
        let list = format!("drives = ['drive-1', {:?}, {:?}]", disks.at("b/drive-2"), disks.at("c/drive-3"));
        for (name, number, identity) in [("a", 1, IDENTITY), ("b", 2, IDENTITY_COPY), ("c", 3, IDENTITY_COPY)] {
            disks.write(&format!("{name}/drive-{number}/superblock-a"), "");
            disks.write(&format!("{name}/{identity}"), "7");
            disks.write(&format!("{name}/{LIST}"), &list);
        }
        disks
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.at(name).parent().unwrap()).unwrap();
        fs::write(self.at(name), text).unwrap();
    }

    fn find(&self, line: &str) -> Result<StoreFolders, Error> {
        let named = Vec::from_iter(line.split(' ').map(|name| self.at(name)));
        StoreFolders::find(&named[0], &Layout::Spread(named[1..].to_vec()), read)
    }

    /// The home, and then the folders in their order.
    fn order(&self, line: &str) -> String {
        let found = self.find(line).unwrap();
        let folders = std::iter::once(found.home.as_path()).chain(found.drives.iter().filter_map(|drive| drive.parent()));
        folders.map(|folder| folder.file_name().unwrap().to_str().unwrap()).collect()
    }

    fn announce(&self, port: u16) {
        let found = self.find("a b c").unwrap();
        let identity = read(found.identity_file.as_ref().unwrap()).unwrap();
        let write = |path: &Path, content: &[u8], _| fs::write(path, content).map_err(|error| error.to_string());
        let keeper = FolderKeeper::new(&found, identity, "7".to_owned(), found.added_drives(), read, write);
        assert!(Arc::new(keeper).announce(SocketAddr::from(([127, 0, 0, 1], port))));
    }
}

#[test]
fn folders_come_in_any_order_and_any_may_be_damaged_foreign_or_gone() {
    let disks = Disks::new();
    assert_eq!(["c a b", "a"].map(|line| disks.order(line)), ["aabc"; 2]);
    disks.write("a/cluster.toml", "?");
    assert_eq!(disks.order("c b a"), "aabc");
    disks.write("a/cluster.toml", "8");
    assert_eq!(disks.order("c b a"), "babc");
    fs::remove_dir_all(disks.at("a")).unwrap();
    fs::rename(disks.at("c"), disks.at("d")).unwrap();
    assert_eq!(disks.order("d b a"), "babd");
    fs::remove_dir_all(disks.at("b")).unwrap();
    assert_eq!(disks.order("b a d"), "dabd");
}

#[test]
fn no_slip_leaves_a_store_or_one_of_its_drives_behind() {
    let disks = Disks::new();
    assert!(matches!(disks.find("new b"), Err(Error::Count { founded: 3, .. })));
    assert!(matches!(disks.find("new b a"), Err(Error::LeftOut(_))));
    disks.write("old/drive-2/superblock-a", "");
    assert!(matches!(disks.find("a b old"), Err(Error::SameDrive(..))));
    assert!(matches!(disks.find("old new"), Err(Error::NoIdentity { .. })));
    disks.write("old/cluster-copy.toml", "8");
    assert!(matches!(disks.find("a old"), Err(Error::TwoStores(..))));
    disks.write("dead", "");
    assert!(matches!(disks.find("new dead"), Err(Error::Unreadable(_))));
    assert!(disks.find("new other").unwrap().identity_file.is_none());
}

#[test]
fn the_list_of_drives_still_reads_with_latin_1_in_a_comment_or_a_path() {
    let folder = tempfile::tempdir().unwrap();
    let listed = |list: &[u8]| {
        fs::write(folder.path().join(LIST), list).unwrap();
        layout::read(folder.path()).map_err(|error| error.to_string())
    };
    assert_eq!(listed(b"drives = ['a'] # f\xfcr"), Ok(vec![folder.path().join("a")]));
    assert_eq!(listed(b"drives = ['f\xfcr']"), Ok(vec![folder.path().join("f\u{fffd}r")]));
}

#[test]
fn replaced_keys_do_not_come_back() {
    let disks = Disks::new();
    let start = fs::metadata(disks.at("a")).unwrap().modified().unwrap();
    let chosen = |files: [(&str, u64); 3]| {
        for (name, (text, seconds)) in ["a/keys", "b/keys", "c/keys"].into_iter().zip(files) {
            disks.write(name, text);
            fs::File::open(disks.at(name)).unwrap().set_modified(start + Duration::from_secs(seconds)).unwrap();
        }
        let found = disks.find("a b c").unwrap();
        fs::read_to_string(found.folder_with("keys", |file| fs::read_to_string(file).unwrap() != "?").join("keys")).unwrap()
    };
    assert_eq!(chosen([("old", 0), ("new", 10), ("new", 10)]), "new");
    assert_eq!(chosen([("old", 0), ("old", 20), ("new", 10)]), "new");
    assert_eq!(chosen([("rotted", 10), ("new", 10), ("new", 10)]), "new");
    assert_eq!(chosen([("?", 20), ("old", 0), ("new", 10)]), "new");
    fs::remove_dir_all(disks.at("a/drive-1")).unwrap();
    assert_eq!(chosen([("of a bare mount point", 20), ("old", 0), ("new", 10)]), "new");
}

#[test]
fn a_folder_that_hangs_is_left_out() {
    let disks = Disks::new();
    let hanging: ReadIdentity = |path| {
        if path.ends_with(IDENTITY) {
            std::sync::OnceLock::<()>::new().wait();
        }
        read(path)
    };
    let found = StoreFolders::find(&disks.at("a"), &Layout::Spread(vec![disks.at("c"), disks.at("b")]), hanging).unwrap();
    assert!(found.has_stand_in_home() && !found.is_complete);
    assert_eq!(found.drives[0], disks.at("a/drive-1"));
}

#[test]
fn every_folder_learns_of_added_drives_and_only_the_home_remembers_failovers() {
    let disks = Disks::new();
    disks.write("c/state/added-drives", "/more\n");
    let notes = ["a/state/recoveries", "b/state/recoveries"];
    notes.iter().for_each(|note| disks.write(note, ""));
    disks.announce(400);
    assert_eq!(AddedDrives::read(&disks.at("b/state")), [Path::new("/more")]);
    assert_eq!(notes.map(|note| disks.at(note).exists()), [true, false]);
    assert_eq!(disks.order("c"), "aabc");
}

#[test]
fn a_read_only_folder_leads_to_the_process_and_a_copy_does_not() {
    let disks = Disks::new();
    let port = |name| address::read(&address::entrance(&disks.at(name), read)).map(|address| address.port());
    assert_eq!(port("a"), Err("the folder has no address file"));
    disks.announce(40_000);
    // Not even root can open it to write.
    fs::create_dir(disks.at("a/state/lock")).unwrap();
    disks.announce(400);
    address::leave(&disks.at("a"), SocketAddr::from(([127, 0, 0, 1], 40_000))).unwrap();
    assert_eq!(["a", "b", "c"].map(port), [Ok(400); 3]);
    for name in [IDENTITY, LIST, address::ADDRESS] {
        disks.write(&format!("copy/{name}"), &fs::read_to_string(disks.at("a").join(name)).unwrap());
    }
    assert!(port("copy").is_err_and(|why| why.contains("is a copy")));
    assert!(matches!(disks.find("copy"), Err(Error::SameDrive(..))));
    std::os::unix::fs::symlink(disks.at("a"), disks.at("link")).unwrap();
    assert!(disks.find("link").is_ok());
}
