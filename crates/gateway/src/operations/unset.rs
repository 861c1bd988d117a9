//! Configurations that no bucket can have. Reads get S3's answer for one that was never set, because tools read them all.
//!
//! Always holds: a PUT or DELETE succeeds only if what it asks for is already true. Nothing is stored.

use super::{Operations, REPLY_TIMEOUT, not_implemented};
use crate::error::details;
use http::StatusCode;
use runtime::time::now;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

/// Operations that fail if the bucket does not exist, and otherwise answer from their input alone.
macro_rules! answers {
    ($($name:ident($binding:tt: $input:ty) -> $output:ty = $answer:expr;)*) => {
        impl Operations {
            $(
                pub(super) async fn $name(&self, req: S3Request<$input>) -> S3Result<S3Response<$output>> {
                    self.present_bucket(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
                    let $binding = req.input;
                    let answer: S3Result<$output> = $answer;
                    answer.map(S3Response::new)
                }
            )*
        }
    };
}

answers! {
    get_bucket_request_payment(_: GetBucketRequestPaymentInput) -> GetBucketRequestPaymentOutput =
        Ok(GetBucketRequestPaymentOutput { payer: Some(Payer::from_static(Payer::BUCKET_OWNER)) });
    put_bucket_request_payment(input: PutBucketRequestPaymentInput) -> PutBucketRequestPaymentOutput =
        only("Payer", input.request_payment_configuration.payer.as_str(), Payer::BUCKET_OWNER, &[Payer::REQUESTER]);

    get_bucket_accelerate_configuration(_: GetBucketAccelerateConfigurationInput) -> GetBucketAccelerateConfigurationOutput =
        Ok(Default::default());
    put_bucket_accelerate_configuration(input: PutBucketAccelerateConfigurationInput) -> PutBucketAccelerateConfigurationOutput =
        match input.accelerate_configuration.status.as_ref().map_or("", |status| status.as_str()) {
            "Enabled" if input.bucket.contains('.') => {
                Err(s3_error!(InvalidRequest, "S3 Transfer Acceleration is not supported for buckets with periods (.) in their names"))
            }
            status => only("Status", status, "Suspended", &["Enabled"]),
        };

    list_bucket_analytics_configurations(_: ListBucketAnalyticsConfigurationsInput) -> ListBucketAnalyticsConfigurationsOutput =
        Ok(ListBucketAnalyticsConfigurationsOutput { is_truncated: Some(false), ..Default::default() });
    get_bucket_analytics_configuration(input: GetBucketAnalyticsConfigurationInput) -> GetBucketAnalyticsConfigurationOutput =
        Err(no_such_id(&input.bucket));
    delete_bucket_analytics_configuration(input: DeleteBucketAnalyticsConfigurationInput) -> DeleteBucketAnalyticsConfigurationOutput =
        Err(no_such_id(&input.bucket));

    list_bucket_intelligent_tiering_configurations(_: ListBucketIntelligentTieringConfigurationsInput)
        -> ListBucketIntelligentTieringConfigurationsOutput =
        Ok(ListBucketIntelligentTieringConfigurationsOutput { is_truncated: Some(false), ..Default::default() });
    get_bucket_intelligent_tiering_configuration(input: GetBucketIntelligentTieringConfigurationInput)
        -> GetBucketIntelligentTieringConfigurationOutput = Err(no_such_id(&input.bucket));
    delete_bucket_intelligent_tiering_configuration(input: DeleteBucketIntelligentTieringConfigurationInput)
        -> DeleteBucketIntelligentTieringConfigurationOutput = Err(no_such_id(&input.bucket));

    list_bucket_inventory_configurations(_: ListBucketInventoryConfigurationsInput) -> ListBucketInventoryConfigurationsOutput =
        Ok(ListBucketInventoryConfigurationsOutput { is_truncated: Some(false), ..Default::default() });
    get_bucket_inventory_configuration(input: GetBucketInventoryConfigurationInput) -> GetBucketInventoryConfigurationOutput =
        Err(no_such_id(&input.bucket));
    delete_bucket_inventory_configuration(input: DeleteBucketInventoryConfigurationInput) -> DeleteBucketInventoryConfigurationOutput =
        Err(no_such_id(&input.bucket));

    list_bucket_metrics_configurations(_: ListBucketMetricsConfigurationsInput) -> ListBucketMetricsConfigurationsOutput =
        Ok(ListBucketMetricsConfigurationsOutput { is_truncated: Some(false), ..Default::default() });
    get_bucket_metrics_configuration(input: GetBucketMetricsConfigurationInput) -> GetBucketMetricsConfigurationOutput =
        Err(no_such_id(&input.bucket));
    delete_bucket_metrics_configuration(input: DeleteBucketMetricsConfigurationInput) -> DeleteBucketMetricsConfigurationOutput =
        Err(no_such_id(&input.bucket));
}

/// 404. s3s lacks some of the codes, and has 400 for one.
pub(super) fn not_set(bucket: &str, code: &'static str, message: &'static str) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(StatusCode::NOT_FOUND);
    details::with(error, &[("BucketName", bucket)])
}

fn no_such_id(bucket: &str) -> S3Error {
    not_set(bucket, "NoSuchConfiguration", "The specified configuration does not exist.")
}

/// An empty output if `element` has the value that `holds`. 501 for S3's `others`, and 400 for a value that S3 does not have.
fn only<T: Default>(element: &str, value: &str, holds: &str, others: &[&str]) -> S3Result<T> {
    if others.contains(&value) {
        return Err(not_implemented(&format!("{element} {value}")));
    }
    if value == holds { Ok(T::default()) } else { Err(s3_error!(MalformedXML, "{element} is missing or has an unknown value.")) }
}
