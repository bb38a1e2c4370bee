//! The files of the packages.
