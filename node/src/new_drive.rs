//! `keepstone drive replace`: says in an empty folder that it is to be a new drive, and waits for what the node makes of it. The node of the folder does all
//! the rest, so that it is the same for a node that runs and for one that is started later, and no port is needed.

use clap::Subcommand;
use node::replacement::{LEFT, LOST, REFUSED, print};
use protocol::DriveId;
use runtime::time::{now, sleep};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often the folder is looked at.
const LOOK: Duration = Duration::from_millis(500);
/// After so long without an answer it is said that a node must run.
const SILENCE: Duration = Duration::from_secs(15);
/// A file system makes it, and it is nobody's data.
const LOST_AND_FOUND: &str = "lost+found";

#[derive(Subcommand)]
pub enum Drive {
    /// Let an empty folder be a new drive, in the place of the one that was there and is gone for good; wait until all that it held is whole again
    ///
    /// For the folder of a node, running or not, or of `keepstone up`: DIR/drive-N. Swap the disk or empty the folder first. The old drive counts as lost
    /// from then on, whatever comes back. Of a machine that was renewed, say it for each of its folders, then start its node
    Replace {
        /// The folder, as the node's file has it
        #[arg(value_name = "FOLDER")]
        folder: PathBuf,
        /// The number of the drive that is gone, where more than one is missing in the node
        #[arg(long, value_name = "NUMBER")]
        drive: Option<u64>,
        /// Give up waiting after this time; the cluster goes on all the same
        #[arg(long, value_name = "SECONDS", default_value_t = 86_400)]
        wait: u64,
    },
}

pub async fn run(command: Drive) -> Result<(), String> {
    let Drive::Replace { folder, drive, wait } = command;
    check(&folder)?;
    let request = folder.join(drive::REQUEST);
    fs::write(&request, print(runtime::time::wall_ms(), drive.map(DriveId))).map_err(|error| told(&request, &error))?;
    let outcome = wait_for(&folder, &request, Duration::from_secs(wait)).await;
    if outcome.is_err() {
        // Forgotten, it would count when nobody thinks of it any more.
        let _ = fs::remove_file(&request);
    }
    outcome
}

async fn wait_for(folder: &Path, request: &Path, wait: Duration) -> Result<(), String> {
    let begun = now();
    let (mut silent, mut said) = (true, None);
    while now().saturating_duration_since(begun) < wait {
        let answer = fs::read_to_string(request);
        if let Ok(answer) = &answer
            && let Some(why) = answer.strip_prefix(REFUSED)
        {
            return Err(format!("{}: {}", folder.display(), why.trim()));
        }
        if answer.is_err() {
            if std::mem::take(&mut silent) {
                println!("{}: a new drive is in its place", folder.display());
            }
            let left = fs::read_to_string(folder.join(LEFT)).ok();
            if left.is_none() {
                println!("all that the former drive held is whole again");
                return Ok(());
            }
            if let Some(lost) = left.as_deref().and_then(|left| left.strip_prefix(LOST)) {
                let _ = fs::remove_file(folder.join(LEFT));
                return Err(format!("all that could be rebuilt is whole again, and there are {}", lost.trim()));
            }
            if left != said {
                println!("not whole yet: {}", left.as_deref().unwrap_or_default().trim());
                said = left;
            }
        } else if silent && said.is_none() && now().saturating_duration_since(begun) >= SILENCE {
            println!("no node has taken it yet: it does when it runs with this folder, and a majority of the cluster's metadata");
            said = Some(String::new());
        }
        sleep(LOOK).await;
    }
    Err(match silent {
        true => format!("{}: no node has taken it, and the word is taken back", folder.display()),
        false => "a new drive is in its place, and not all that the former one held is whole yet; the cluster goes on with it".to_owned(),
    })
}

/// That it is an empty folder, and not where a disk should be mounted.
fn check(folder: &Path) -> Result<(), String> {
    let entries = fs::read_dir(folder).map_err(|error| told(folder, &error))?;
    for entry in entries {
        let name = entry.map_err(|error| told(folder, &error))?.file_name();
        let is_note = drive::NOTES.iter().any(|note| name == *note);
        if name != LOST_AND_FOUND && name != drive::REQUEST && name != "lock" && !is_note {
            let (folder, name) = (folder.display(), name.to_string_lossy());
            return Err(format!("{folder} is not empty (`{name}`): swap the disk, or move away what is there if it is gone for good"));
        }
    }
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    let Some(parent) = fs::canonicalize(folder).ok().and_then(|path| path.parent().map(Path::to_path_buf)) else { return Ok(()) };
    let siblings = fs::read_dir(&parent).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut drives = siblings.filter(|path| path.join("superblock-a").exists() || path.join("superblock-b").exists()).peekable();
    let all_are_mounted = drives.peek().is_some() && drives.all(|path| device(&path) != device(&parent));
    if all_are_mounted && device(folder) == device(&parent) {
        return Err(format!(
            "{} has no file system of its own, as the drives beside it have: mount the new disk there first",
            folder.display()
        ));
    }
    Ok(())
}

fn told(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}
