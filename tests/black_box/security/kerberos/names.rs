//! Tests that `sasl.kerberos.principal.to.local.rules` maps principals to the same user names as in Kafka's Java code.

use auth::principal::kerberos::NameRules;

use crate::support::clients::{java, succeed_with_input};

const REALM: &str = "A.ORG";
const RULES: [&str; 24] = [
    "DEFAULT",
    "RULE:[1:$1]",
    "RULE:[1:$1]/L , RULE:[2:$1]U",
    "RULE:[2:$2-$1.$0]",
    "RULE:[1:$1@$0],DEFAULT",
    "RULE:[2:$1/$2],DEFAULT",
    r"RULE:[1:$1@$0](.*@B\.ORG)s/@.*//,DEFAULT",
    "RULE:[1:$1@$0](.*@B.ORG)s/@.*///L",
    "RULE:[2:$1@$0](kafka@.*)s/.*/broker/,DEFAULT",
    "RULE:[2:$1]s/.*/x/g",
    "RULE:[1:$1]s/a/o/",
    "RULE:[1:$1]s/a/o/g/U",
    "RULE:[1:$1]s/n*/-/gL",
    r"RULE:[1:$1](App\..*)s/App\.(.*)/$1/g,DEFAULT",
    r"RULE:[1:$1]s/(?<first>\w)(\w+)/$2${first}$10\$/",
    r"RULE:[1:$1](\p{Alpha}+)",
    r"RULE:[1:$1](\w+\$)s/\Q$\E//",
    "RULE:[1:$1](ann|nna)",
    "RULE:[1:$1]s/(?i)APP.//",
    "RULE:[1:$1](.*)s/.*/$1/",
    "RULE:[1:$2]",
    "RULE:[1:$1]((anna))",
    "RULE:[1:$1]s/a/b",
    "DEFAULT/L",
];
const PRINCIPALS: [&str; 11] = [
    "anna@A.ORG",
    "anna@a.org",
    "Anna@B.ORG",
    "anna@B.ORG.NET",
    "jörg@A.ORG",
    "App.Shop@A.ORG",
    "HOST7$@A.ORG",
    "kafka/one.a.org@A.ORG",
    "shop/two@B.ORG",
    "a/b/c@A.ORG",
    r"anna\@A.ORG@B.ORG",
];

#[test]
#[ignore = "needs cargo xtask tools"]
fn each_pair_of_rules_and_principal_gives_kafkas_user() {
    let pairs = Vec::from_iter(RULES.iter().flat_map(|rules| PRINCIPALS.map(|principal| (rules, principal))));
    let input = String::from_iter(pairs.iter().map(|(rules, principal)| format!("{rules}\t{principal}\n")));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/black_box/security/kerberos/ShortNames.java");
    let kafkas = succeed_with_input(java().env("LC_ALL", "C.UTF-8").args([source, REALM]), input.as_bytes());
    assert_eq!(kafkas.lines().count(), pairs.len());
    for ((rules, principal), expected) in pairs.iter().zip(kafkas.lines()) {
        let user = NameRules::parse(rules).ok().and_then(|rules| rules.user_name(principal, Some(REALM)).ok());
        assert_eq!(user.as_deref().unwrap_or("-"), expected, "{rules} for {principal}");
    }
}
