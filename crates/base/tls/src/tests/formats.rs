//! Files as openssl and keytool write them: each works in a handshake, or is refused with its remedy.

use auth::settings::{KeyStore, Secret};

use super::{Files, handshake, server, tls};
use crate::contents::{Contents, Password, Passwords};

impl Files {
    /// A client that knows only the root needs the whole chain, in order.
    #[track_caller]
    fn serves(&self, keystore: KeyStore, trusted: &str) {
        let server = server(&tls(keystore.clone())).unwrap_or_else(|error| panic!("{error}"));
        let client = crate::client(Some(&self.truststore(trusted)), None, true).unwrap();
        handshake(&client, "localhost", &server).unwrap_or_else(|error| panic!("{keystore:?}: {error}"));
    }

    #[track_caller]
    fn refuses(&self, words: &str, parts: &[&str]) {
        let error = server(&tls(self.keystore(words))).expect_err(words).to_string();
        assert!(error.starts_with("ssl.key") && error.contains(self.0.path().to_str().unwrap()), "{error}");
        assert!(parts.iter().all(|part| error.contains(part)) && !error.contains("hush"), "{words}: {error}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn pem_and_der_work_in_all_their_forms() {
    let files = Files::made_by(
        r#"
        cat root.pem leaf.key middle.pem leaf.pem > mixed.pem
        (openssl ecparam -name prime256v1; openssl ec -in leaf.key) > sec1.key
        (printf '\xef\xbb\xbf'; sed 's/$/\r/' mixed.pem) > windows.pem
        iconv -t UTF-16 windows.pem > powershell.pem
        openssl pkcs12 -export -in chain.pem -inkey leaf.key -passout pass: -iter 1 | openssl pkcs12 -nodes -passin pass: > bags.pem
        for how in v2:aes-256-cbc v2:des3 v1:PBE-SHA1-3DES; do
            openssl pkcs8 -topk8 -in leaf.key -${how/:/ } -iter 2 -passout pass:hush -out ${how#*:}.key
        done
        for name in middle leaf; do openssl x509 -in $name.pem -outform DER; done > chain.der
        openssl pkey -in leaf.key -outform DER -out key.der
        openssl genrsa -traditional -out pkcs1.key 2048
        openssl genpkey -algorithm ed25519 -out ed25519.key
        for name in pkcs1 ed25519; do
            openssl req -x509 -key $name.key -subj /CN=own -addext subjectAltName=DNS:localhost -out $name.pem
        done
        cat pkcs1.pem ed25519.pem root.pem > bundle.pem"#,
    );
    for words in [
        "mixed.pem",
        "windows.pem",
        "powershell.pem",
        "bags.pem",
        "chain.pem key=sec1.key",
        "chain.der key=key.der",
        "chain.pem key=aes-256-cbc.key key.password=hush",
        "chain.pem key=des3.key password=hush",
        "chain.pem key=PBE-SHA1-3DES.key key.password=hush",
        "pkcs1.pem key=pkcs1.key",
        "ed25519.pem key=ed25519.key",
    ] {
        files.serves(files.keystore(words), "bundle.pem");
    }
    for line_end in ["", " ", "\\n", " \\\n  "] {
        let inline = |name| files.text(name).replace('\n', line_end);
        let key = Some(Secret::new(inline("leaf.key")));
        files.serves(KeyStore { key, certificate_chain: Some(inline("chain.pem")), ..KeyStore::default() }, "root.pem");
    }
    files.refuses("chain.pem key=des3.key", &["encrypted key", "set ssl.key.password"]);
    files.refuses("chain.pem key=des3.key key.password=hush2", &["ssl.key.password does not open"]);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn pkcs12_and_jks_work_whatever_the_file_is_called() {
    let files = Files::made_by(
        r#"
        export='openssl pkcs12 -export -in chain.pem -inkey leaf.key -name leaf -iter 2'
        $export -passout pass:hush-1 -out modern.p12
        $export -passout pass:hush-1 -legacy -out legacy.jks
        $export -passout pass: -out open.p12
        keytool -importkeystore -srckeystore modern.p12 -srcstorepass hush-1 -srcalias leaf \
            -destkeystore keys.p12 -deststoretype JKS -deststorepass hush-1 -destkeypass hush-2
        keytool -importcert -file root.pem -keystore trust.jks -storetype JKS -storepass hush-1
        keytool -J-Dkeystore.pkcs12.macIterationCount=2 -J-Dkeystore.pkcs12.certPbeIterationCount=2 \
            -importcert -file root.pem -keystore trust.p12 -storepass hush-1
        # Without a terminal, openssl reads each password twice from its input.
        two() { printf 'hush-%s\n' 1 1 2 2 | setsid -w $export -twopass "$@"; }
        two -out two.p12; two -certpbe NONE -legacy -out two-legacy.p12
        head -c 300 keys.p12 > cut.jks; head -c 300 modern.p12 > cut.p12"#,
    );
    files.serves(files.keystore("modern.p12 password=hush-1"), "trust.p12 password=hush-1");
    files.serves(files.keystore("legacy.jks password=hush-1"), "trust.jks password=hush-1");
    files.serves(files.keystore("open.p12"), "trust.jks");
    files.serves(files.keystore("keys.p12 password=hush-1 key.password=hush-2"), "root.pem");
    for name in ["two.p12", "two-legacy.p12"] {
        files.serves(files.keystore(&format!("{name} password=hush-1 key.password=hush-2")), "root.pem");
        files.refuses(&format!("{name} password=hush-1"), &["password of its own; set ssl.key.password"]);
        files.refuses(&format!("{name} password=hush-1 key.password=hush"), &["ssl.key.password does not open"]);
        files.refuses(&format!("{name} password=hush key.password=hush-2"), &["ssl.keystore.password does not open"]);
    }
    files.refuses("modern.p12", &["PKCS#12", "set ssl.keystore.password"]);
    files.refuses("legacy.jks password=hush", &["PKCS#12", "ssl.keystore.password does not open"]);
    files.refuses("keys.p12 password=hush", &["JKS", "ssl.keystore.password does not open"]);
    files.refuses("keys.p12 password=hush-1", &["password of its own; set ssl.key.password"]);
    files.refuses("trust.jks password=hush-1", &["no private key, only a certificate"]);
    files.refuses("cut.jks", &["incomplete JKS"]);
    files.refuses("cut.p12", &["incomplete DER or PKCS#12"]);

    let as_truststore =
        Passwords { store: Password { setting: String::new(), value: Some(&Secret::new("hush-1")) }, key: None };
    for name in ["modern.p12", "keys.p12", "two-legacy.p12"] {
        let trusted = Contents::parse(&files.bytes(name), &as_truststore).unwrap().certificates;
        assert_eq!(trusted.iter().map(|it| it.name()).collect::<Vec<_>>(), [r#""CN=leaf""#], "{name}");
    }
    super::fuzz::mutate(&files.bytes("keys.p12"), "hush-2");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn an_unusable_file_is_refused_with_what_it_holds_and_the_remedy() {
    let files = Files::made_by(
        r#"
        openssl ec -in leaf.key -aes128 -passout pass:hush -out old.key
        openssl pkcs8 -topk8 -in leaf.key -v1 PBE-SHA1-2DES -passout pass:hush -out 2des.key
        openssl ecparam -name secp256k1 -genkey -out k1.key; openssl pkey -in k1.key -out k1-pkcs8.key
        openssl genrsa -out short.key 1024
        openssl req -new -key leaf.key -subj /CN=leaf -out request.pem
        openssl crl2pkcs7 -nocrl -certfile chain.pem -out 'a chain.p7b'; cp 'a chain.p7b' chain.p7b
        cat chain.pem leaf.key middle.key > two.pem
        cat leaf.key chain.pem | head -c -100 > half.pem
        base64 two.pem > secret.txt; printf '\xce\xce\xce\xce' > store.jceks; echo hush > word; touch empty"#,
    );
    files.refuses("chain.pem key=old.key", &["DEK-Info", "openssl pkcs8 -topk8"]);
    files.refuses("chain.pem key=2des.key key.password=hush", &["not supported", "openssl pkcs8 -topk8"]);
    files.refuses("chain.pem key=k1.key", &["a secp256k1 key", "openssl genpkey"]);
    files.refuses("chain.pem key=k1-pkcs8.key", &["a secp256k1 key"]);
    files.refuses("chain.pem key=short.key", &["an RSA key of 1024 bits"]);
    files.refuses("chain.pem key=root.key", &["ssl.key.location", "does not match", "CN=leaf"]);
    files.refuses("chain.pem", &["no private key, only 2 certificates", "ssl.key.location"]);
    files.refuses("leaf.key", &["no certificate, only a private key"]);
    files.refuses("request.pem key=leaf.key", &["a certificate request"]);
    files.refuses("chain.p7b key=leaf.key", &["PKCS#7", "openssl pkcs7"]);
    files.refuses("two.pem", &["several keys", "CN=middle"]);
    files.refuses("half.pem", &["block 3 has no line -----END CERTIFICATE-----"]);
    files.refuses("secret.txt", &["base64 -d"]);
    files.refuses("store.jceks", &["JCEKS", "keytool -importkeystore"]);
    files.refuses("word", &["is not PEM"]);
    files.refuses("empty", &["is empty"]);
    files.refuses("missing", &["cannot be read"]);
    let spaced = KeyStore { location: files.file("ssl.keystore.location", "a chain.p7b"), ..KeyStore::default() };
    assert!(server(&tls(spaced)).unwrap_err().to_string().contains("/a chain.p7b' -out"));
    let error = crate::client(Some(&files.truststore("leaf.key")), None, true).unwrap_err().to_string();
    assert!(error.starts_with("ssl.truststore.location") && error.contains("only a PEM block PRIVATE KEY"), "{error}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_subject_is_written_as_java_writes_it() {
    let files = Files::made_by(
        r#"
        subject() { openssl req -x509 -key leaf.key -utf8 -multivalue-rdn -subj "$1" -outform DER -out $2.der; }
        subject '/DC=org/C=DE/O=Shop, Inc/CN=Jörg/emailAddress=a@b.c' 1
        subject '/serialNumber=7/street= a#=b /OU=x+UID=y/CN=<"\\;\+>' 2"#,
    );
    let subject = |name| crate::subject(&files.bytes(name).into()).unwrap();
    assert_eq!(subject("1.der"), r"1.2.840.113549.1.9.1=#16056140622e63,CN=Jörg,O=Shop\, Inc,C=DE,DC=org");
    assert_eq!(subject("2.der"), r#"CN=\<\"\\\;\+\>,OU=x+UID=y,STREET=\ a\#\=b\ ,2.5.4.5=#130137"#);
}
