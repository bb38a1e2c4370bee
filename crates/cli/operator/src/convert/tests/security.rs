//! TLS, SASL and ACLs are carried over, and what is not is said loudly.

use super::Converted;

const SECURED: &str = include_str!("../testdata/secured.properties");
const SASL: &str = "listeners=SASL_PLAINTEXT://localhost:9092";

#[test]
fn listeners_keys_and_the_authorizer_are_carried_over() {
    let converted = Converted::of(SECURED);
    converted.has(&[
        r#"listeners = "INSIDE://10.0.0.7:9091,OUTSIDE://:9094""#,
        r#""advertised.listeners" = "INSIDE://10.0.0.7:9091,OUTSIDE://kafka7.example.com:443""#,
        r#""listener.security.protocol.map" = "INSIDE:SSL,OUTSIDE:SASL_SSL""#,
        r#""ssl.keystore.password" = "hush-2""#,
        r#""listener.name.inside.ssl.client.auth" = "required""#,
        r#""ssl.enabled.protocols" = "TLSv1.2""#,
        r#""ssl.principal.mapping.rules" = "RULE:^CN=(.*?),.*$/$1/L,DEFAULT""#,
        r#""sasl.enabled.mechanisms" = "GSSAPI,PLAIN""#,
        r#""authorizer.class.name" = "org.apache.kafka.metadata.authorizer.StandardAuthorizer""#,
        r#""super.users" = "User:admin""#,
        r#""max.connections.per.ip" = 100"#,
    ]);
    converted.says("NO USERS").says("NO ACLs").says("PEER PORT").says("sasl.jaas.config (line 10)");
    let gaps = "sasl.kerberos.keytab sasl.users.file peers bootstrap peer.tls \
                peer.ssl.keystore.location peer.ssl.truststore.location";
    assert_eq!(converted.gaps.join(" "), gaps);
    assert!(converted.summary.ends_with("!!!\n") && converted.file.lines().nth(3).unwrap().contains("WARNING"));
}

#[test]
fn a_setting_of_kerberos_may_name_its_mechanism() {
    let converted =
        Converted::with(&format!("{SASL}\nlistener.name.sasl_plaintext.gssapi.sasl.kerberos.service.name=bus"));
    converted.has(&[r#""listener.name.sasl_plaintext.sasl.kerberos.service.name" = "bus""#]);
}

#[test]
fn kerberos_is_carried_over_with_the_keytab_and_service_of_jaas() {
    let converted = Converted::with(&format!(
        "{SASL}\nsasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](.*@A)s/@.*//L,DEFAULT\n\
         sasl.kerberos.kinit.cmd=/bin/kinit\nlistener.name.sasl_plaintext.gssapi.sasl.jaas.config=\
         M required useKeyTab=true keyTab=\"/etc/bus.keytab\" principal=\"bus/one@A\";\n\
         listener.name.sasl_plaintext.sasl.kerberos.service.name=kafka"
    ));
    converted.has(&[
        r#""sasl.enabled.mechanisms" = "GSSAPI""#,
        r#""sasl.kerberos.principal.to.local.rules" = "RULE:[1:$1@$0](.*@A)s/@.*//L,DEFAULT""#,
        r#""listener.name.sasl_plaintext.sasl.kerberos.keytab" = "/etc/bus.keytab""#,
        r#""listener.name.sasl_plaintext.sasl.kerberos.service.name" = "bus""#,
    ]);
    assert!(converted.says("sasl.kerberos.kinit.cmd").gaps.is_empty() && !converted.summary.contains("WARNING"));
}

#[test]
fn a_protection_that_is_not_known_keeps_the_broker_from_starting() {
    let oauth = "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.expected.audience=a\n\
                 listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url=https://a/?b=c";
    for (lines, gaps) in [
        ("listeners=ssl://localhost:9093", "ssl.keystore.location"),
        (
            "listeners=SSL://localhost:1\nssl.keystore.location=${A}\nssl.client.auth=required",
            "ssl.keystore.location ssl.truststore.location",
        ),
        ("listeners=${ALL}\nssl.keystore.location=/a", "listeners"),
        ("authorizer.class.name=a.B", "authorizer.class.name"),
        ("listener.security.protocol.map=${MAP}", "listener.security.protocol.map ssl.keystore.location"),
        (SASL, "sasl.kerberos.keytab"),
        (&format!("{SASL}\nsasl.enabled.mechanisms=NTLM"), "sasl.enabled.mechanisms sasl.users.file"),
        (&format!("{SASL}\n{oauth}"), "sasl.oauthbearer.expected.issuer"),
    ] {
        assert_eq!(Converted::with(lines).gaps.join(" "), gaps, "{lines}");
    }
    Converted::with("principal.builder.class=a.B").says("NO PLUGINS");
    Converted::with("authorizer.class.name=a.B\nallow.everyone.if.no.acl.found=TRUE").says("MAY DO EVERYTHING");
}

#[test]
fn what_protects_nothing_is_dropped_quietly() {
    for lines in
        ["authorizer.class.name=", "ssl.keystore.location=/a", "listener.name.controller.ssl.client.auth=required"]
    {
        let converted = Converted::with(lines);
        assert!(converted.says("(line 3)").gaps.is_empty() && !converted.summary.contains("WARNING"), "{lines}");
    }
}

#[test]
fn a_secret_stands_only_in_its_own_setting() {
    for lines in [
        SECURED,
        &SECURED.replace(" \\\n", "\n"),
        "broker.rack=a\\\nssl.key.password=hush",
        "num.partitions=1\\\nssl.key.password hush",
        "super.users=admin\\\nssl.key.password=hush",
        "listeners=SSL://localhost:1\nssl.keystore.key=-----BEGIN\nMIIhush+/a==\nhush.hush\nhush",
        "listeners=SSL://localhost:1\nssl.keystore.location=/a\nssl.keystore.key=hush\nssl.key.password=${file:hush}",
        "log.dirs=${env:DIRS:-hush}\nvendor.token=hush\nvendor.token=hush",
    ] {
        let converted = Converted::with(lines);
        let others: String = converted.file.lines().filter(|line| !line.starts_with("\"ssl.keystore.")).collect();
        assert!(!(others + &converted.summary).contains("hush"), "{lines}");
    }
    let mut draft = super::convert(SECURED.as_bytes()).unwrap();
    draft.hide_secrets();
    assert!(!super::report::file(&draft).contains("hush"));
}

#[test]
fn a_password_keeps_its_invisible_characters() {
    let password = "hush\u{a0}2\u{200b}";
    Converted::of(SECURED.replace("hush-2", password)).has(&[&format!(r#""ssl.keystore.password" = "{password}""#)]);
}
