apiVersion: v2
name: keepstone
description: An S3-compatible object store, in one pod or over three or more zones
type: application
version: 0.6.0
