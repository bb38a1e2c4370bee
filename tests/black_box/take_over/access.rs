//! Subnets and quotas in a take-over.

use super::*;

#[test]
fn subnets_are_copied_and_a_copied_quota_of_mutations_spares_the_copier() {
    let (source, here) = (broker(), broker());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create a b");
    it.from.run("acl add --user * --operation read --topic a --host 10.0.0.0/8");
    it.from.run("acl add --user * --operation read --topic a --host 10.1.0.0/16 --deny");
    it.from.run("quota set controller_mutation_rate=0.001 --default-user");
    it.ends(COPY, 0, "added 2 ACLs and 1 quota");
    assert_eq!(it.here.run("acl list --host 10.1.2.3"), it.from.run("acl list"));
    assert!(!it.here.run("acl list --host 10.2.2.3").contains("Deny"));

    // This puts the quota into debt.
    it.here.run("topic create own -p 2");
    it.from.run("topic alter a -p 2");
    it.ends(COPY, 0, "all records are copied");
    assert_eq!(here.metric("chronik_mutations_refused_total"), Some(0.0));
}
