//! What `chronik` does without a broker. The black-box tests have the rest.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Returns the exit code, and both outputs.
fn chronik(folder: &Path, line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_chronik"));
    command.env_clear().env("XDG_CONFIG_HOME", folder).current_dir(folder).args(line.split(' '));
    let output = command.output().expect("it runs");
    (output.status.code().expect("it ends"), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

#[test]
fn the_manual_has_todays_commands() {
    let is_current =
        chronik(Path::new("."), "--print-markdown").1 == include_str!("../../../../docs/reference/commands.md");
    assert!(is_current, "outdated: chronik --print-markdown > docs/reference/commands.md");
}

#[test]
fn a_profile_is_private_and_its_login_goes_to_no_other_address() {
    let folder = tempfile::tempdir().unwrap();
    let (run, saved) =
        (|line| chronik(folder.path(), line), |name| folder.path().join(format!("chronik/{name}.properties")));
    let login = "\u{feff}bootstrap.servers=a.invalid:1\r\nsecurity.protocol=SASL_PLAINTEXT\r\nsasl.mechanism=PLAIN\r\n";
    fs::write(folder.path().join("file"), format!("{login}sasl.username=ann\r\nsasl.password=hush")).unwrap();
    assert!(run("profile save a --command-config file --no-check").1.contains("the current one"));
    assert_eq!(saved("a").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(
        [
            "profile save copy -b a.invalid:1 --no-check",
            "-b b.invalid:1 profile save b",
            "profile save a",
            "profile save ../a"
        ]
        .map(|it| run(it).0),
        [0, 0, 1, 1]
    );
    assert_eq!(["copy", "b"].map(|name| fs::read_to_string(saved(name)).unwrap().contains("hush")), [true, false]);
    let (_, list) = run("profile list");
    assert!(list.contains("a *") && list.contains("ann") && !list.contains("hush"), "{list}");

    fs::remove_file(saved("a")).unwrap();
    assert!(run("profile save c").1.contains("there is no profile a"));
    assert_eq!(["profile use b", "profile save c"].map(|it| run(it).0), [0, 0]);
}

#[test]
fn a_bug_report_keeps_a_log_without_its_secrets_and_lists_what_it_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let log = [
        "+ export AWS_SECRET_ACCESS_KEY=hush",
        "+ chronik-server --set ssl.key.password=hush",
        "https://ann:hush@store",
        "-----BEGIN PRIVATE KEY-----\nhush\n-----END PRIVATE KEY-----",
        "a key without its end: -----BEGIN PRIVATE KEY-----",
        &format!("start.sh[7]: {}", "hush+/0A".repeat(8)),
        "FATAL chronik::server: last \x1b words",
    ];
    fs::write(folder.path().join("log"), log.join("\n")).unwrap();
    fs::write(folder.path().join("segment"), "\0\x02 chronik hush").unwrap();
    fs::write(folder.path().join("users"), "ann:hush").unwrap();
    let flags = "-o report --config none --log log --log segment --log users --timeout 1";
    let (code, said) = chronik(folder.path(), &format!("bug-report {flags} -b {}", silent.local_addr().unwrap()));
    assert_eq!(code, 0, "{said}");
    let lacking = said.split_once("It lacks:").unwrap().1;
    assert!(["a broker on", "log segment", "log users", "health"].iter().all(|it| lacking.contains(it)), "{said}");
    let path = folder.path().join("report");
    let report = fs::read_to_string(&path).unwrap();
    assert!(report.contains(r"last \u{1b} words") && !report.contains("hush"), "{report}");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}
