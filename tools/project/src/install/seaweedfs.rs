//! Finds or installs SeaweedFS, an S3 server.

/// A value for `PATH` with the program `weed`.
pub fn path_with_weed() -> anyhow::Result<std::ffi::OsString> {
    super::conda::path_with("weed", "seaweedfs")
}
