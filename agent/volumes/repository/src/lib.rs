//! Backups in restic's format, in a folder or on S3.
