//! SeaweedFS as a peer: one process, one copy of each object.
//!
//! It reports statistics by default, and only its S3 port asks for a key. So it runs only in a network namespace without a way out.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::servers::{self, ACCESS_KEY, SECRET_KEY, Server};

const BINARY: &str = "weed";
/// Its default S3 address. Ports need not be drawn in a namespace of our own.
const ENDPOINT: ([u8; 4], u16) = ([127, 0, 0, 1], 8333);

/// Its name and version, if it is installed.
pub fn find() -> Option<String> {
    let output = Command::new(BINARY).arg("version").output().ok()?;
    // "version 30GB 4.18 linux amd64"
    Some(format!("SeaweedFS {}", String::from_utf8_lossy(&output.stdout).split_whitespace().nth(2)?))
}

/// Start it in `folder`. With `fsync` it is asked to sync each object before it answers, which is not its default.
pub async fn start(folder: &Path, fsync: bool) -> Result<Server, String> {
    let (data, identities) = (folder.join("data"), folder.join("s3.json"));
    servers::make_empty(&data)?;
    let key = json!({ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY });
    let text = json!({ "identities": [{ "name": "bench", "credentials": [key], "actions": ["Admin", "Read", "Write", "List"] }] });
    std::fs::write(&identities, text.to_string()).map_err(|error| format!("{}: {error}", identities.display()))?;
    let mut command = Command::new(BINARY);
    command.current_dir(folder).args(["server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
    command.args(["-master.volumeSizeLimitMB=1024", "-volume.max=200", "-s3", "-s3.ip.bind=127.0.0.1", "-s3.config=s3.json"]);
    let server = servers::start(vec![command], folder, data, ENDPOINT.into(), None).await?;
    if fsync {
        let said = shell("fs.configure -locationPrefix=/buckets/ -fsync -apply").map_err(|error| format!("{BINARY} shell: {error}"))?;
        if !said.replace(' ', "").contains("\"fsync\":true") {
            return Err(format!("SeaweedFS did not turn fsync on: {said}"));
        }
    }
    Ok(server)
}

/// What its administration shell answers to one line.
fn shell(line: &str) -> std::io::Result<String> {
    let mut child = Command::new(BINARY).args(["shell", "-master=127.0.0.1:9333"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    writeln!(child.stdin.take().expect("it is piped"), "{line}")?;
    Ok(String::from_utf8_lossy(&child.wait_with_output()?.stdout).into_owned())
}
