//! Creates a cgroup that limits memory (`harness::cgroup`), under a name that no other test uses.
//!
//! Invariants: it must outlive the brokers in it.

use super::broker::Options;
use super::{fresh_name, require_mark};

pub(crate) struct Cgroup(harness::cgroup::Cgroup);

impl Cgroup {
    pub(crate) fn with_mib(mib: usize) -> Cgroup {
        require_mark("cgroups", "a cgroup");
        Cgroup(harness::cgroup::Cgroup::new(&fresh_name("chronik-test"), mib).expect("a cgroup that limits memory"))
    }

    pub(crate) fn confine(&self, options: Options) -> Options {
        self.0.confine(options)
    }
}
