//! The headers of server-side encryption that each operation permits. The operations judge their values.

use super::operation::Operation;
use super::permitted::{PermittedField, Rule};
use crate::encryption::headers::{BUCKET_KEY, CONTEXT, CUSTOMER, KEY_ID, METHOD, SOURCE_CUSTOMER};

const STORE: &[PermittedField] = &[(METHOD, Rule::Any), (KEY_ID, Rule::Any), (CONTEXT, Rule::Any)];
const NEW: &[PermittedField] = &[(BUCKET_KEY, Rule::Values(&["true", "false"]))];
const OWN: &[PermittedField] = &[(CUSTOMER[0], Rule::Any), (CUSTOMER[1], Rule::Any), (CUSTOMER[2], Rule::Any)];
const SOURCE: &[PermittedField] = &[(SOURCE_CUSTOMER[0], Rule::Any), (SOURCE_CUSTOMER[1], Rule::Any), (SOURCE_CUSTOMER[2], Rule::Any)];

/// Those that `operation` permits besides the headers of its row.
pub(super) fn permitted<'a>(operation: Operation) -> impl Iterator<Item = &'a PermittedField> {
    use Operation::*;
    let groups: &[&[PermittedField]] = match operation {
        PutObject | CreateMultipartUpload => &[STORE, OWN, NEW],
        CopyObject => &[STORE, OWN, NEW, SOURCE],
        UploadPartCopy => &[STORE, OWN, SOURCE],
        GetObject | HeadObject | GetObjectAttributes | UploadPart | CompleteMultipartUpload | ListParts => &[STORE, OWN],
        SelectObjectContent => &[STORE, OWN],
        _ => &[],
    };
    groups.iter().copied().flatten()
}
