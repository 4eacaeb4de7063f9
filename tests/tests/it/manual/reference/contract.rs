//! The proto files with their comments.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, FileDescriptor};

pub(crate) const PACKAGE: &str = "switchyard.v1";

pub(crate) static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(switchyard_proto::FILE_DESCRIPTOR_SET).unwrap());

/// Returns the comment above the item at `path`, line by line as it is written.
pub(super) fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let locations = &file.file_descriptor_proto().source_code_info.as_ref().unwrap().location;
    let written =
        locations.iter().find(|location| location.path == path).unwrap().leading_comments();
    let lines: Vec<&str> =
        written.lines().map(|line| line.strip_prefix(' ').unwrap_or(line)).collect();
    lines.join("\n")
}
