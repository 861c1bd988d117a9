//! How many buckets the metrics name: a flag of `up` and `server`, and a key under `[metrics]` in a node's file.

use node_local::config;
use serde::Deserialize;
use std::path::Path;

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Deserialize, Debug, Clone, Copy, Default)]
#[serde(default)]
pub struct BucketMetrics {
    /// Export metrics for this many of the largest buckets, and one sum for the others. The metrics port then shows their names
    #[arg(long = "metrics-buckets", value_name = "NUMBER", default_value_t = 0)]
    #[serde(rename = "buckets")]
    pub named_max: u16,
}

impl BucketMetrics {
    /// Reads the key from a node's file. [`config::Metrics`] is released, and cannot gain it.
    pub fn parse(path: &Path, text: &str) -> Result<BucketMetrics, config::Error> {
        #[derive(Deserialize)]
        struct Sections {
            #[serde(default)]
            metrics: BucketMetrics,
        }
        Ok(config::parse::<Sections>(path, text)?.metrics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::flags::leniency::Leniency;

    #[test]
    fn a_node_file_names_no_bucket_unless_it_has_the_key() {
        let read = |more: &str| {
            let text = format!("cluster_file='c'\nnode=1\ndrives=[]\n[s3]\nlisten='1'\ncredentials_file='k'\n{more}");
            Leniency::split(Path::new("n"), &text).ok()?;
            Some(BucketMetrics::parse(Path::new("n"), &text).ok()?.named_max)
        };
        assert_eq!(read(""), Some(0));
        assert_eq!(read("[metrics]\nlisten='2'\nbuckets=20"), Some(20));
        assert_eq!(read("[metrics]\nbuckets=-1"), None);
        assert_eq!(read("[metrics]\nbukets=20"), None);
    }
}
