//! PutBucketNotificationConfiguration and its Get, and what a change tells its event about the request.

use super::{Operations, REPLY_TIMEOUT};
use crate::documents::xml_text;
use crate::error;
use crate::events::{configuration, message, minio};
use crate::gate::operation::Operation;
use crate::gate::signing::Mechanism;
use control::AccessPart;
use keys::event_target::Target;
use metadata::events::{EventKind, EventRules, Origin};
use runtime::time::{now, wall_ms};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};
use std::collections::BTreeMap;

impl Operations {
    pub(super) async fn put_bucket_notification_configuration(
        &self,
        req: S3Request<PutBucketNotificationConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketNotificationConfigurationOutput>> {
        let input = req.input;
        let view = self.present_access(&input.bucket, now() + REPLY_TIMEOUT).await?;
        let rules = configuration::of_document(input.notification_configuration, &self.region, view.owner())?;
        if !rules.is_empty() || view.access.notification.is_some() {
            let rules = EventRules { bucket_name: input.bucket, rules };
            let part = AccessPart::Notification(Some(configuration::encode(&rules)?));
            self.check_targets(&rules, input.skip_destination_validation != Some(true)).await?;
            self.buckets.spread(&rules.bucket_name, view.bucket.id, part).await?;
        }
        Ok(S3Response::new(PutBucketNotificationConfigurationOutput::default()))
    }

    pub(super) async fn get_bucket_notification_configuration(
        &self,
        req: S3Request<GetBucketNotificationConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketNotificationConfigurationOutput>> {
        let view = self.present_access(&req.input.bucket, now() + REPLY_TIMEOUT).await?;
        let rules = configuration::stored(&view.access)?.rules;
        self.buckets.finish_spreading(view).await?;
        let any_region = self.permit.has_setting(|behaviour| behaviour.any_region);
        Ok(S3Response::new(xml_text::fit_element(configuration::to_document(rules, &self.region, any_region))))
    }

    /// 400 unless each target exists and, with `sends_test`, accepts a test event. Only the node's log says why it did not.
    async fn check_targets(&self, rules: &EventRules, sends_test: bool) -> S3Result<()> {
        let directory = self.cluster.control.directory_now(now() + REPLY_TIMEOUT).await.map_err(error::of_control)?;
        let mut targets = BTreeMap::new();
        for rule in &rules.rules {
            let arn = configuration::arn(rule, &self.region);
            let target = directory.get::<Target>(&rule.target);
            let target = target.ok_or_else(|| configuration::invalid_destination(&arn, "The webhook does not exist"))?;
            if minio::id_of(&rule.target).is_none() {
                targets.insert(arn, target);
            }
        }
        if !sends_test {
            return Ok(());
        }
        let test = &message::of_test(&rules.bucket_name, self.permit.facts().map_or("", |facts| &facts.request_id), wall_ms());
        let mut posts = Vec::new();
        for (arn, target) in targets {
            posts.push(async move {
                let posted = async { target.open(&self.cluster.secret_keys)?.post(test).await }.await;
                posted.map_err(|error| {
                    tracing::warn!(arn, %error, "a webhook did not accept its test event");
                    configuration::invalid_destination(&arn, "The webhook did not accept the test event")
                })
            });
        }
        futures::future::try_join_all(posts).await.map(drop)
    }

    /// The origin, if the bucket had rules when the request saw it. That saves a refused command.
    pub(super) fn expected_origin(&self) -> Option<Box<Origin>> {
        let view = self.permit.held(self.permit.facts()?.path.get_bucket_name()?)?;
        configuration::has_rules(&view.access).then(|| Box::new(self.origin()))
    }

    /// What an event says about this request.
    pub(super) fn origin(&self) -> Origin {
        let time_ms = wall_ms();
        let Some(facts) = self.permit.facts() else { return Origin { time_ms, ..Origin::default() } };
        let kind = match (facts.operation, facts.mechanism) {
            (_, Mechanism::FormV4 | Mechanism::FormV2) => Some(EventKind::Posted),
            (Operation::CopyObject, _) => Some(EventKind::Copied),
            (Operation::DeleteObjectTagging, _) => Some(EventKind::TagsDeleted),
            _ => None,
        };
        let requester = facts.requester.get().map_or("Anonymous", String::as_str).to_owned();
        Origin { kind, time_ms, requester, source: Some(facts.source), request_id: facts.request_id.clone() }
    }
}
