//! `chronik-server check`.
