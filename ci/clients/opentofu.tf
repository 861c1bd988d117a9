# A bucket with its settings. opentofu.py adds the provider block from docs/s3/clients.md.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "tags" {
  type = map(string)
}

variable "blocked_encryption" {
  type = string
}

resource "aws_s3_bucket" "records" {
  bucket              = "records"
  object_lock_enabled = true
  force_destroy       = true
  tags                = var.tags
}

resource "aws_s3_bucket_versioning" "records" {
  bucket = aws_s3_bucket.records.id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_object_lock_configuration" "records" {
  bucket = aws_s3_bucket_versioning.records.id
  rule {
    default_retention {
      mode = "GOVERNANCE"
      days = 1
    }
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "records" {
  bucket = aws_s3_bucket.records.id
  rule {
    blocked_encryption_types = [var.blocked_encryption]
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "records" {
  bucket = aws_s3_bucket.records.id
  rule {
    id     = "logs"
    status = "Enabled"
    filter {
      prefix = "logs/"
    }
    transition {
      days          = 0
      storage_class = "INTELLIGENT_TIERING"
    }
    transition {
      days          = 10
      storage_class = "GLACIER"
    }
    expiration {
      days = 30
    }
  }
  rule {
    id     = "drafts"
    status = "Enabled"
    filter {
      and {
        prefix                   = "drafts/"
        tags                     = { keep = "no" }
        object_size_greater_than = 1024
      }
    }
    expiration {
      date = "2099-01-01T00:00:00Z"
    }
  }
  rule {
    id     = "leftovers"
    status = "Enabled"
    filter {}
    noncurrent_version_transition {
      noncurrent_days = 1
      storage_class   = "GLACIER_IR"
    }
    noncurrent_version_expiration {
      noncurrent_days = 7
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
}

resource "aws_s3_bucket_public_access_block" "records" {
  bucket              = aws_s3_bucket.records.id
  block_public_acls   = true
  block_public_policy = true
}

resource "aws_s3_bucket_ownership_controls" "records" {
  bucket = aws_s3_bucket.records.id
  rule {
    object_ownership = "BucketOwnerPreferred"
  }
}

resource "aws_s3_bucket_acl" "records" {
  bucket = aws_s3_bucket_ownership_controls.records.id
  acl    = "private"
}

resource "aws_s3_bucket_cors_configuration" "records" {
  bucket = aws_s3_bucket.records.id
  cors_rule {
    allowed_methods = ["GET"]
    allowed_origins = ["https://example.com"]
  }
}

resource "aws_s3_bucket_policy" "records" {
  bucket = aws_s3_bucket.records.id
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Deny", Principal = "*", Action = "s3:PutObject", Resource = "${aws_s3_bucket.records.arn}/closed/*" }]
  })
}

resource "aws_s3_object" "greeting" {
  bucket  = aws_s3_bucket_server_side_encryption_configuration.records.id
  key     = "greeting.txt"
  content = "hello"
  tags    = var.tags

  # The object gets the bucket's default retention.
  depends_on    = [aws_s3_bucket_object_lock_configuration.records]
  force_destroy = true
  lifecycle {
    ignore_changes = [object_lock_mode, object_lock_retain_until_date]
  }
}
