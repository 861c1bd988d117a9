//! The files of `node/console`, embedded in the binary. `cargo ci console --lint` compares the list with the folder.

macro_rules! embedded {
    ($($name:literal,)*) => { &[$(($name, include_bytes!(concat!("../../console/", $name)))),*] };
}

/// The name and bytes of each file.
pub(crate) const FILES: &[(&str, &[u8])] = embedded![
    "access.js",
    "accounts.js",
    "activity.js",
    "answers.js",
    "api.js",
    "base.css",
    "bucket_policy.js",
    "bucket_settings.js",
    "buckets.js",
    "choices.js",
    "deletion.js",
    "dialogs.js",
    "directory.js",
    "dom.js",
    "format.js",
    "hardware.js",
    "icons.js",
    "index.html",
    "keys.js",
    "lifecycle.js",
    "links.js",
    "loading.js",
    "logo.svg",
    "main.js",
    "object_details.js",
    "objects.js",
    "overview.js",
    "plot.js",
    "policies.js",
    "policy_test.js",
    "quota.js",
    "route.js",
    "s3.js",
    "screens.css",
    "sign_in.js",
    "transfer.js",
    "uploads.js",
    "widgets.css",
    "widgets.js",
    "xml.js",
];
