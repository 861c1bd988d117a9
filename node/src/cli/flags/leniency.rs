//! What a node accepts from clients although S3 would not. These are flags of `up`, and keys under `[s3]` in a node's file.

use crate::cli::flags::mirror_flags::MirrorFlags;
use node_local::config::{self, NodeFile};
use serde::{Deserialize, Deserializer};
use std::path::Path;
use toml::de::{DeTable, DeValue};

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args, Deserialize, Debug, Clone, Default)]
#[serde(default)]
pub struct Leniency {
    /// Accept requests that are signed for any region
    #[arg(long)]
    pub any_region: bool,
    /// Let pages of these origins, or `*`, call buckets that have no CORS rules. Separate them by commas, or repeat the flag
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = origin)]
    #[serde(rename = "cors_origins", deserialize_with = "origins")]
    pub cors_origin: Vec<String>,
    /// Serve the key `/a/b` as `a/b`, as MinIO does. Give it to all nodes or none
    #[arg(long)]
    pub drop_leading_slash: bool,
    /// See [`gateway::Options::like_minio`]. Only `server` sets it.
    #[arg(skip)]
    #[serde(skip)]
    pub like_minio: bool,
}

impl Leniency {
    /// Parses a node's file. Programs build a [`NodeFile`] field by field, so it cannot gain these keys, those of [`MirrorFlags`],
    /// or `[metrics] buckets`.
    pub fn split(path: &Path, text: &str) -> Result<(NodeFile, Leniency), config::Error> {
        #[derive(Deserialize)]
        struct Sections {
            s3: Leniency,
        }
        let rest = DeTable::parse(text).and_then(|mut file| {
            if let Some(DeValue::Table(s3)) = file.get_mut().get_mut("s3").map(toml::Spanned::get_mut) {
                s3.remove("any_region");
                s3.remove("cors_origins");
                s3.remove("drop_leading_slash");
            }
            if let Some(DeValue::Table(metrics)) = file.get_mut().get_mut("metrics").map(toml::Spanned::get_mut) {
                metrics.remove("buckets");
            }
            MirrorFlags::KEYS.into_iter().for_each(|key| _ = file.get_mut().remove(key));
            NodeFile::deserialize(toml::Deserializer::from(file))
        });
        let rest = rest.map_err(|mut error| {
            error.set_input(Some(text));
            config::Error::Parse { path: path.to_owned(), reason: error.to_string() }
        });
        Ok((rest?, config::parse::<Sections>(path, text)?.s3))
    }

    pub fn options(&self) -> gateway::Options {
        let mut options = gateway::Options::default();
        options.any_region = self.any_region;
        options.drop_leading_slash = self.drop_leading_slash;
        options.like_minio = self.like_minio;
        options.cors_origins.clone_from(&self.cors_origin);
        options
    }
}

/// Parses `*`, or an origin with at most one `*`, and writes it as browsers send it.
pub fn origin(text: &str) -> Result<String, String> {
    let origin = config::origin(text.trim()).unwrap_or_else(|_| text.trim().to_ascii_lowercase());
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._:[]*".contains(&byte));
    let is_pattern = origin.split_once("://").is_some_and(|(scheme, host)| is_plain(scheme) && is_plain(host));
    if origin == "*" || (is_pattern && origin.matches('*').count() <= 1) {
        return Ok(origin);
    }
    Err(format!("{text:?} is no origin: write `*`, or a scheme and a host with at most one `*`, such as https://*.example.com"))
}

/// A list of [`origin`]s.
pub fn origins<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Vec::<String>::deserialize(deserializer)?.iter().map(|text| origin(text).map_err(serde::de::Error::custom)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_file_takes_these_keys_and_still_no_unknown_one() {
        let file = "cluster_file='c'\nnode=1\ndrives=[]\n[s3]\nlisten='1'\ncredentials_file='k'\n";
        let split = |more: &str| Leniency::split(Path::new("n"), &format!("{file}{more}")).map_err(|error| error.to_string());
        let (_, leniency) = split("any_region=true\ncors_origins=['HTTPS://*.a.test:443/', 'tauri://localhost']").unwrap();
        assert!(leniency.any_region && leniency.cors_origin == ["https://*.a.test", "tauri://localhost"], "{leniency:?}");
        assert!(!leniency.drop_leading_slash && split("drop_leading_slash=true").unwrap().1.options().drop_leading_slash);
        for wrong in ["any_regoin=true", "any_region='yes'", "cors_origins=['a.test']", "cors_origins=['https://a.test/page']"] {
            assert!(split(wrong).unwrap_err().contains("line 7"), "{wrong}");
        }
    }
}
