//! The trouble of ACLs that look like rules, but match no client.

use extensions::trouble::{Kind, Trouble};
use metadata::image::Acls;

use super::units::count;

pub(super) fn troubles(acls: &Acls) -> impl Iterator<Item = Trouble> + use<> {
    let ignored = (
        acls.iter().filter(|acl| acls.ignores(acl)).count(),
        "with a subnet, which the earlier release ignores",
        "Review them with `chronik acl list`. When the upgrade is finished, such denials apply, and such permissions \
         stay without effect until you add them again.",
    );
    let void = (
        acls.iter().filter(|acl| acl.is_void()).count(),
        "that no client can match",
        "`chronik acl list` names them. An upgrade or a take-over writes a host as `void(HOST)` so that no client gains \
         a right. First add the ACLs that you want instead, and then delete these.",
    );
    let found = [ignored, void].into_iter().filter(|(number, ..)| *number > 0);
    found.map(|(number, what, remedy)| Kind::AclsVoid.trouble(format!("{} {what}", count(number, "ACL")), remedy))
}
