# A user with a key and policies, a group and a role. opentofu-iam.py adds the provider block from docs/s3/clients.md.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "may_write" {
  type = bool
}

data "aws_iam_policy_document" "reports" {
  statement {
    actions   = concat(["s3:GetObject"], var.may_write ? ["s3:PutObject"] : [])
    resources = ["arn:aws:s3:::reports/*"]
  }
}

resource "aws_iam_policy" "reports" {
  name        = "reports"
  description = "Größe & <more>"
  policy      = data.aws_iam_policy_document.reports.json
  tags        = { team = "a" }
}

resource "aws_iam_user" "app" {
  name          = "app"
  path          = "/services/"
  force_destroy = true
  tags          = { writes = var.may_write, "cost centre" = "1+1=2" }
}

resource "aws_iam_access_key" "app" {
  user = aws_iam_user.app.name
}

resource "aws_iam_user_policy_attachment" "app" {
  user       = aws_iam_user.app.name
  policy_arn = aws_iam_policy.reports.arn
}

resource "aws_iam_user_policy" "secrets" {
  name = "no-secrets"
  user = aws_iam_user.app.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Deny", Action = "s3:*", Resource = "arn:aws:s3:::reports/top secret+100%/*" }]
  })
}

resource "aws_iam_group" "listers" {
  name = "listers"
}

resource "aws_iam_group_policy" "list" {
  name  = "list"
  group = aws_iam_group.listers.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "s3:ListBucket", Resource = "arn:aws:s3:::reports" }]
  })
}

resource "aws_iam_user_group_membership" "app" {
  user   = aws_iam_user.app.name
  groups = [aws_iam_group.listers.name]
}

resource "aws_iam_role" "auditor" {
  name                 = "auditor"
  description          = var.may_write ? "Reads all" : null
  max_session_duration = var.may_write ? 7200 : 3600
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { AWS = aws_iam_user.app.arn } }]
  })
}

resource "aws_iam_role_policy_attachment" "auditor" {
  role       = aws_iam_role.auditor.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
}

output "app" {
  value     = { id = aws_iam_access_key.app.id, secret = aws_iam_access_key.app.secret, role = aws_iam_role.auditor.arn }
  sensitive = true
}
