terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "limit" { default = 100 }

provider "aws" {
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  default_tags {
    tags = { stage = "test-${var.limit}" }
  }
}

resource "aws_dynamodb_table" "orders" {
  name             = "tofu-orders"
  billing_mode     = "PAY_PER_REQUEST"
  hash_key         = "id"
  stream_enabled   = true
  stream_view_type = "NEW_AND_OLD_IMAGES"
  tags             = { team = "shop" }
  attribute {
    name = "id"
    type = "S"
  }
  attribute {
    name = "city"
    type = "S"
  }
  ttl {
    attribute_name = "until"
    enabled        = true
  }
  on_demand_throughput {
    max_read_request_units  = var.limit
    max_write_request_units = 50
  }
  warm_throughput {
    read_units_per_second  = 13000 + var.limit
    write_units_per_second = 5000
  }
  global_secondary_index {
    name            = "by-city"
    hash_key        = "city"
    projection_type = "ALL"
    on_demand_throughput {
      max_read_request_units  = var.limit
      max_write_request_units = 20
    }
  }
}

resource "aws_s3_bucket" "uploads" {
  bucket        = "tofu-uploads"
  force_destroy = true
}

resource "aws_s3_bucket_cors_configuration" "uploads" {
  bucket = aws_s3_bucket.uploads.id
  cors_rule {
    allowed_origins = ["https://shop.example"]
    allowed_methods = ["GET", "PUT"]
    allowed_headers = ["*"]
    max_age_seconds = var.limit
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "uploads" {
  bucket = aws_s3_bucket.uploads.id
  rule {
    id     = "temporary"
    status = "Enabled"
    filter { prefix = "tmp/" }
    expiration { days = 7 }
  }
  rule {
    id     = "unfinished"
    status = "Enabled"
    filter {}
    abort_incomplete_multipart_upload { days_after_initiation = 1 }
  }
}

resource "aws_s3_object" "readme" {
  bucket  = aws_s3_bucket.uploads.id
  key     = "read me.txt"
  content = "hello"
  override_provider {
    default_tags {
      tags = {}
    }
  }
}
