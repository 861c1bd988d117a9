//! The users, groups, policies and service accounts on MinIO's drives.
//!
//! Always holds: if a file that may deny something cannot be read, no user is brought.

use super::finding::{Severity, VolumeDigest, VolumeFinding};
use super::source::VolumeSource;
use crate::import::minio::{IamExport, IamOutcome};
use crate::operator::{Error, Operator};
use minio_volume::{IamKind, Volume};
use runtime::task::compute;
use std::sync::Mutex;

/// A file in these folders describes one key. Without it, no other key gains a right.
const FOLDERS_OF_KEYS: [&str; 3] =
    [".minio.sys/config/iam/users/", ".minio.sys/config/iam/service-accounts/", ".minio.sys/config/iam/sts/"];

pub(super) struct VolumeUsers {
    /// `None` if the files cannot be trusted.
    export: Option<IamExport>,
    pub digest: VolumeDigest,
    pub findings: Vec<VolumeFinding>,
}

impl VolumeUsers {
    pub(super) async fn read(source: &VolumeSource) -> VolumeUsers {
        let source = source.clone();
        compute(move || VolumeUsers::read_files(&source.volume, source.root_password.as_deref())).await
    }

    fn read_files(volume: &Volume, root_password: Option<&str>) -> VolumeUsers {
        let mut export = IamExport::built_in();
        let mut digest = VolumeDigest::default();
        let mut findings = Vec::new();
        let mut is_in_doubt = false;
        for file in volume.iam_files() {
            let file = match file {
                Ok(file) => file,
                Err(unread) => {
                    let finding = VolumeFinding::of_reader(&unread);
                    is_in_doubt |=
                        finding.severity != Severity::Warning && !FOLDERS_OF_KEYS.iter().any(|name| unread.place.starts_with(name));
                    findings.push(finding);
                    continue;
                }
            };
            let (what, may_deny) = match file.kind {
                IamKind::User => ("user", false),
                IamKind::ServiceAccount => ("service account", false),
                IamKind::Group => ("group", true),
                IamKind::Policy => ("policy", true),
                IamKind::UserPolicies => ("policies of the user", true),
                IamKind::GroupPolicies => ("policies of the group", true),
                IamKind::Other => ("path", false),
            };
            // MinIO removes temporary credentials by itself.
            if file.kind != IamKind::Other {
                digest.add(&file.name);
                digest.add(&*file.json);
            }
            if let Err(why) = export.add_file(&file, root_password) {
                is_in_doubt |= may_deny;
                findings.push(VolumeFinding::new(Severity::Loss, format!("the {what} {:?}: {why}", file.name)));
            }
        }
        if is_in_doubt {
            findings.push(VolumeFinding::new(Severity::Loss, "all users, because a file that cannot be read may deny them something"));
        } else {
            // The import would refuse these only after all objects are copied.
            let loss = |(name, why): (String, &str)| VolumeFinding::new(Severity::Loss, format!("the access key {name:?}: {why}"));
            findings.extend(export.unfit_keys().into_iter().map(loss));
        }
        VolumeUsers { export: (!is_in_doubt).then_some(export), digest, findings }
    }

    /// How many of them can be brought, in words. `None` if the files cannot be trusted.
    pub(super) fn describe_counts(&self, root_user: Option<&str>) -> Option<String> {
        self.export.as_ref().map(|export| export.describe_counts(root_user))
    }

    /// Creates them in `account`. `surveyed` is their digest at the survey, which has named the files that cannot be read.
    /// Returns a loss for each further key that does not exist afterwards, and warnings that say why, or which rights are narrowed.
    pub(super) async fn import(
        source: &VolumeSource,
        surveyed: VolumeDigest,
        operator: &Operator,
        account: Option<&str>,
        root_access_key: Option<&str>,
    ) -> Result<Vec<VolumeFinding>, Error> {
        let users = VolumeUsers::read(source).await;
        if users.digest != surveyed {
            return Err(Error::Incomplete("the users on the drives have changed since the survey. Stop MinIO, and try again".into()));
        }
        let Some(export) = users.export else { return Ok(Vec::new()) };
        let outcomes = Mutex::new(Vec::new());
        let observer = |outcome: IamOutcome| outcomes.lock().expect("a push does not panic").push(outcome);
        export.import(operator, account, source.root_user.as_deref(), root_access_key, &observer).await?;
        let mut missing = export.access_keys();
        // The survey has named these.
        export.unfit_keys().keys().for_each(|name| _ = missing.remove(name));
        let mut findings = Vec::new();
        for outcome in outcomes.into_inner().expect("a push does not panic") {
            if let Some(access_key) = &outcome.access_key {
                missing.remove(access_key);
            }
            if !outcome.is_whole || outcome.has_no_rights {
                findings.push(VolumeFinding::new(Severity::Warning, outcome.line));
            }
        }
        findings.extend(
            missing.iter().map(|name| VolumeFinding::new(Severity::Loss, format!("the access key {name:?}: its warning says why"))),
        );
        Ok(findings)
    }
}
