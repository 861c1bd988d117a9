//! Checks the names of ready-made policies.

use crate::cli::ANSWER_WAIT;
use node_operator::operator::Operator;
use runtime::time::now;

/// Says which of these policies name a bucket that does not exist. That is no error, as a key may be made before its bucket.
pub(crate) async fn warn_of_missing_buckets(operator: &Operator, policies: &[String]) {
    let deadline = now() + ANSWER_WAIT;
    for policy in policies {
        let Some(bucket) = access::bucket_of_ready_made(policy) else { continue };
        match operator.control().bucket_now(bucket, deadline).await {
            Ok(_) => {}
            Err(control::Error::NoSuchBucket) => {
                errln!("warning: there is no bucket {bucket}. Check the name in {policy}, or create the bucket");
            }
            Err(error) => errln!("warning: cannot check whether the bucket {bucket} exists: {error}"),
        }
    }
}
