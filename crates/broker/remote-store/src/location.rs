//! Parses the URL that names a store.

use std::path::PathBuf;

use object_store::ObjectStoreScheme;
use url::Url;

pub(crate) enum Location {
    /// With the path within the bucket.
    S3(object_store::path::Path),
    Directory(PathBuf),
}

impl Location {
    pub(crate) fn of(url: &Url) -> Option<Location> {
        match ObjectStoreScheme::parse(url).ok()? {
            (ObjectStoreScheme::AmazonS3, path) => Some(Location::S3(path)),
            (ObjectStoreScheme::Local, _) => url.to_file_path().ok().map(Location::Directory),
            _ => None,
        }
    }
}

/// # Errors
/// The text is not the URL of a store. The error does not quote it.
pub fn parse_url(text: &str) -> Result<Url, &'static str> {
    Url::parse(text)
        .ok()
        .filter(|url| Location::of(url).is_some())
        .ok_or("it is neither s3://BUCKET/PATH nor file:///PATH")
}
