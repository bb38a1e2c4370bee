//! Rules as users bring them from Kafka.

use super::Rules;

fn map(rules: &str, subject: &str) -> Option<String> {
    Rules::parse(rules).unwrap().apply(subject)
}

#[test]
fn the_first_rule_that_matches_decides() {
    let rules = "RULE:^CN=(.*?),OU=Jobs.*$/$1/L,\n  RULE:^CN=([^,]*),O=([^,]{1,9})$/$1@$2/U , DEFAULT";
    assert_eq!(map(rules, "CN=Billing,OU=Jobs,O=Shop").unwrap(), "billing");
    assert_eq!(map(rules, "CN=Jörg,O=Shop").unwrap(), "JÖRG@SHOP");
    assert_eq!(map(rules, "O=Other").unwrap(), "O=Other");
    assert_eq!(map(" ", "CN=a").unwrap(), "CN=a");
}

#[test]
fn a_pattern_must_match_the_whole_subject() {
    for subject in ["CN=admin,O=Other", "O=Other,CN=admin", "CN=admin\n", "CN=rooted"] {
        assert_eq!(map("RULE:CN=admin|CN=root/admin/", subject), None, "{subject:?}");
    }
    assert_eq!(map("RULE:CN=(a|ab)/$1/", "CN=ab").unwrap(), "ab");
}

#[test]
fn replacements_and_escapes_mean_what_they_mean_in_java() {
    for (rules, subject, name) in [
        ("RULE:CN=(.*)/$1_app/", "CN=a", "a_app"),
        ("RULE:.*/guest/", "CN=a", "guestguest"),
        ("RULE:^.*$/guest/", "CN=a", "guest"),
        ("RULE:CN=(.*?)/$1_app/", "CN=a", "_appa"),
        ("RULE:.*?/-/", "ä=", "-ä-=-"),
        ("RULE:CN=(.*)/$10/", "CN=a", "a0"),
        ("RULE:CN=(.*)/$1$2/", "CN=a", "a$2"),
        ("RULE:CN=(.*)/$0/", "CN=a", "CN=a"),
        ("RULE:CN=(?<who>.*)/${who}/", "CN=a", "a"),
        ("RULE:CN=(x)?(.*)/$1$2/", "CN=a", "a"),
        (r"RULE:CN=(.*)\/(.*)/\$$1\/$2\\/", "CN=a/b", r"$a/b\"),
        (r"RULE:CN=(.*)\\\, Inc/$1,Inc/", r"CN=Shop\, Inc", "Shop,Inc"),
        (r"RULE:CN=\Qa.b\E\<([\w-]+)\>/$1/", "CN=a.b<c-d>", "c-d"),
    ] {
        assert_eq!(map(rules, subject).as_deref(), Some(name), "{rules}");
    }
    assert_eq!(map(r"RULE:CN=(\w+)/$1/", "CN=Jörg"), None);
}

#[test]
fn a_name_is_neither_empty_nor_has_control_characters() {
    assert_eq!(map("RULE:CN=(.*)/$1/,DEFAULT", "CN="), None);
    assert_eq!(map("DEFAULT", "").unwrap(), "", "unless the certificate has only alternative names");
    assert_eq!(map("DEFAULT", "CN=a\nb"), None);
}

#[test]
fn an_error_names_the_rule_and_the_cause() {
    for (rule, cause) in [
        ("default", "write DEFAULT or RULE:"),
        ("RULE:a/b", "write DEFAULT or RULE:"),
        ("RULE:a/b/l", "L or U"),
        ("RULE:a)|(b/c/", "unopened group"),
        ("RULE:(?!a).*/b/", "look-around"),
        ("RULE:a/$/", "must name a group"),
        ("RULE:a/${b}/", "no group named"),
    ] {
        let error = Rules::parse(&format!("DEFAULT,{rule}")).unwrap_err();
        assert!(error.starts_with("rule 2: ") && error.contains(cause), "{rule}: {error}");
    }
}

#[test]
fn a_pattern_that_may_match_a_part_of_a_subject_gets_a_warning() {
    let doubt = |pattern: &str| Rules::parse(&format!("DEFAULT, RULE:{pattern}/a/")).unwrap().doubt();
    for loose in [".*", "^CN=(.*?)", "^a|b$", r"^a\$"] {
        assert!(doubt(loose).is_some_and(|text| text.contains("rule 2")), "{loose}");
    }
    assert_eq!(["^CN=(.*?),.*$", "^(?:a|b)$", "^a$|^b$"].map(doubt), [None, None, None]);
}

#[test]
fn a_pattern_that_java_reads_differently_is_refused_for_kerberos_and_doubted_for_certificates() {
    let refusal = |pattern: &str| super::kerberos::NameRules::parse(&format!("RULE:[1:$1]s/{pattern}/a/")).err();
    let doubt = |pattern: &str| Rules::parse(&format!("RULE:^{pattern}$/a/")).unwrap().doubt();
    let classes = ["[[:alpha:]]+", "[a[:upper:]]", "[[a-z][:digit:]]", "[+--a-z]", "[a~~b]"];
    for foreign in classes.into_iter().chain([".*+a", "a{2}+", "[ab]?+", "(?i)Ö", r"(?i)\u00d6", "(?U)a.*"]) {
        assert!(refusal(foreign).is_some_and(|text| text.contains("than in Kafka")), "{foreign}");
        assert!(doubt(foreign).is_some_and(|text| text.contains("than in Kafka")), "{foreign}");
    }
    for same in [r"\++", r"\p{Alpha}+", "[*+]+", r"\Q*+[[:\E", "a--b", "[a-z-]+", "[:a]", "(?i)app", "Ö+", r"[\[:]"] {
        assert_eq!((refusal(same), doubt(same)), (None, None), "{same}");
    }
}

#[test]
fn a_principal_cannot_pass_for_another_by_unicodes_case_folding() {
    let rules = super::kerberos::NameRules::parse("RULE:[1:$1]s/(?i)^sys$/admin/").unwrap();
    assert_eq!(rules.user_name("SYS@A", None).as_deref(), Ok("admin"));
    assert!(rules.user_name("\u{17f}ys@A", None).is_err());
}

#[test]
fn a_subject_cannot_pass_for_another_by_unicodes_case_folding() {
    let rules = Rules::parse("RULE:(?i)^CN=(sys|kafka)$/admin/, DEFAULT").unwrap();
    assert_eq!(rules.apply("CN=SYS").as_deref(), Some("admin"));
    assert_eq!(rules.apply("CN=\u{17f}ys"), None);
    assert_eq!(rules.apply("CN=\u{212a}afka"), None);

    let exact = Rules::parse("RULE:^CN=(.*)$/$1/").unwrap();
    assert_eq!(exact.apply("CN=\u{17f}ys").as_deref(), Some("\u{17f}ys"));
}
