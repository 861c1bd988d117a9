//! The XML documents of requests and replies, where s3s alone would differ from S3.
//!
//! - A request's document gets its [`normal_form`] before s3s reads it. If s3s refuses it, [`diagnosis`] finds the element.
//! - [`lifecycle`], [`tags`], [`grants`] and [`owners`] convert between documents and what is stored.
//! - [`element_order`] and [`error_document`] correct replies, and [`xml_text`] makes their texts fit for XML.
//! - [`supplement`] carries the elements that s3s lacks.

pub(crate) mod diagnosis;
pub(crate) mod element_order;
pub(crate) mod error_document;
pub(crate) mod grants;
pub(crate) mod lifecycle;
pub(crate) mod normal_form;
pub(crate) mod owners;
mod replication;
pub(crate) mod supplement;
pub(crate) mod tags;
pub(crate) mod xml_text;
