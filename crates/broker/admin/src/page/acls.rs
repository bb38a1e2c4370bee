//! The table of ACLs, and the trouble of those that look like rules, but match no client.
//!
//! *Invariants*: ACLs name the users and their rights, so they are shown only behind a password. Many clusters leave
//! the port open for their metrics.

use auth::acl::{Acl, Pattern, Permission, ResourceType};
use extensions::trouble::{Kind, Trouble};
use maud::{Html, html};
use metadata::image::Acls;

use super::View;
use super::cells::{badge, card, extent, pages, table};
use super::units::count;
use crate::excerpt::{Excerpt, PAGE_ROWS, label};

pub(super) fn section(view: &View<'_>) -> Html {
    let (query, security) = (view.query, &view.config.security);
    let found = view.image.acls().iter().filter(|acl| query.finds(&acl.principal) || query.finds(&acl.name));
    let acls = Excerpt::page(found.collect(), query.page, PAGE_ROWS);
    html! {
        (list(view, &acls.rows, &pages(&acls, |page| query.link(page))))
        p .note {
            @if let Some(authorizer) = security.authorizer_in(view.image) {
                "A denial wins over a permission, and super users need no ACL. A resource without any ACL is "
                @if authorizer.allows_without_acl { "open to every client." } @else { "closed to all other users." }
            } @else {
                "Every client may do everything, because " code { "authorizer.class.name" } " is not set."
            }
        }
    }
}

pub(super) fn of_topic(view: &View<'_>, name: &str) -> Html {
    let found = view.image.acls().iter().filter(|acl| acl.resource_type == ResourceType::Topic && acl.covers(name));
    let acls = Excerpt::page(found.collect(), 0, PAGE_ROWS);
    html! { @if view.config.security.authorizer_in(view.image).is_some() { (list(view, &acls.rows, &extent(&acls))) } }
}

fn list(view: &View<'_>, acls: &[&Acl], note: &Html) -> Html {
    if view.config.security.admin_asks_password != Some(true) {
        let why = html! {
            p .note { "The page shows ACLs only if " code { "admin.authentication" } " is set. Run " code { "chronik acl list" } "." }
        };
        return card("acls", "ACLs", &html! {}, &why);
    }
    let rows = acls.iter().map(|acl| {
        html! {
            td { (format!("{:?}", acl.resource_type)) }
            td .name { bdi { (label(&acl.name)) } @if acl.pattern == Pattern::Prefixed { " " (badge("notice", "prefix")) } }
            td .name { bdi { (label(&acl.principal)) } }
            td {
                @if acl.permission == Permission::Allow { (badge("healthy", "allow")) } @else { (badge("critical", "deny")) }
                @if acl.is_void() { " " (badge("warning", "matches no client")) }
            }
            td { (format!("{:?}", acl.operation)) }
            td .name { bdi { (label(&acl.host)) } }
        }
    });
    table("acls", "ACLs", note, &["Resource", "Name", "Principal", "Permission", "Operation", "Host"], rows)
}

pub(super) fn troubles(acls: &Acls) -> Option<Trouble> {
    let void = acls.iter().filter(|acl| acl.is_void()).count();
    (void > 0).then(|| Kind::AclsVoid.found(format!("{} that no client can match", count(void, "ACL"))))
}
