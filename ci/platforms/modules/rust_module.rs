//! Starts the image, prints its S3 port, and stops it when the input ends.

use testcontainers_modules::minio::MinIO;
use testcontainers_modules::testcontainers::ImageExt;
use testcontainers_modules::testcontainers::runners::SyncRunner;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = MinIO::default().with_name("localhost/keepstone").with_tag("test").start()?;
    println!("{}", store.get_host_port_ipv4(9000)?);
    std::io::read_to_string(std::io::stdin())?;
    Ok(())
}
