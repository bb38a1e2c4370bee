//! The files of the packages: the unit, the settings file, the scripts, the seccomp profile, man pages and completions.
//!
//! Not here: building and installing the packages, which takes minutes (`cargo xtask package --test`).

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::broker::cli;
use crate::support::clients::{program, succeed};
use crate::support::temporary_folder;

const SERVER: &str = env!("CARGO_BIN_EXE_chronik-server");

fn packaging(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(packaging(name)).expect("it is in the repository")
}

fn server(arguments: &[&str]) -> String {
    succeed(Command::new(SERVER).env_clear().args(arguments))
}

#[test]
fn the_second_number_of_the_version_is_the_metadata_level() {
    for program in [SERVER.into(), cli()] {
        let version = succeed(Command::new(program).arg("--version"));
        let level = version.split('.').nth(1).and_then(|number| number.parse().ok());
        assert_eq!(level, Some(model::level::NEWEST), "a new level needs a new version in Cargo.toml: {version}");
    }
}

#[test]
fn the_installed_files_name_only_pages_that_exist() {
    for file in ["chronik.service", "chronik.toml", "debian/postinst"] {
        for rest in read(file).split("/usr/share/doc/chronik/").skip(1) {
            let page = rest.split_inclusive(".md").next().unwrap();
            assert!(packaging("..").join(page).is_file(), "{file} names {page}");
        }
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn systemd_accepts_the_unit_and_rates_it_as_confined() {
    let folder = temporary_folder("unit-");
    let unit = folder.path().join("chronik.service");
    fs::write(&unit, read("chronik.service").replace("/usr/bin/chronik-server", SERVER)).unwrap();
    // An unknown key is only a warning.
    let verified = program("systemd-analyze").args(["verify", "--man=no"]).arg(&unit).output().unwrap();
    let complaints = String::from_utf8_lossy(&verified.stderr);
    assert!(verified.status.success() && !complaints.contains("chronik"), "{complaints}");
    // The exposure goes from 0 to 100. A unit with only `User=` has about 90.
    succeed(program("systemd-analyze").args(["security", "--offline=true", "--threshold=20"]).arg(&unit));
}

/// The settings that the unit's command line gets from this file.
fn settings_of(file: &str) -> Vec<String> {
    let folder = temporary_folder("settings-");
    let path = folder.path().join("chronik.toml");
    fs::write(&path, file).expect("it can be written");
    let unit = read("chronik.service");
    let line = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart=/usr/bin/chronik-server "))
        .expect("the unit starts the server");
    let words = line.split(' ').map(|word| if word.ends_with(".toml") { path.to_str().expect("text") } else { word });
    let printed = server(&words.chain(["--print-config"]).collect::<Vec<_>>());
    printed
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split(' ').next().expect("a word").into())
        .collect()
}

/// A setting that is commented out has no space after its `#`.
fn uncommented(text: &str) -> String {
    let lines =
        text.lines().map(|line| line.strip_prefix('#').filter(|rest| !rest.starts_with([' ', '#'])).unwrap_or(line));
    lines.flat_map(|line| [line, "\n"]).collect()
}

#[test]
fn the_settings_file_is_accepted_as_it_is_and_uncommented() {
    let file = read("chronik.toml");
    assert_eq!(settings_of(&file), ["data-dir"]);
    let (cluster, _) = file.split_once("## Optional").unwrap();
    assert_eq!(
        settings_of(&uncommented(cluster)),
        ["advertised-addr", "admin-bind-addr", "data-dir", "node-id", "raft-addr", "peers", "bootstrap"]
    );
    assert!(settings_of(&uncommented(&file)).contains(&"\"log.dirs\"".to_owned()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_maintainer_scripts_pass_shellcheck() {
    succeed(program("shellcheck").args(["postinst", "prerm", "postrm"]).current_dir(packaging("debian")));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_seccomp_profile_allows_io_uring_and_refuses_by_default() {
    let profile: serde_json::Value = serde_json::from_str(&read("seccomp.json")).unwrap();
    // With another error, the C library would not fall back from clone3 to clone.
    assert_eq!(profile["defaultAction"], "SCMP_ACT_ERRNO");
    assert_eq!(profile["defaultErrnoRet"], libc::ENOSYS);
    let rules = profile["syscalls"].as_array().unwrap().iter().filter(|rule| rule["action"] == "SCMP_ACT_ALLOW");
    let allowed: BTreeSet<&str> =
        rules.flat_map(|rule| rule["names"].as_array().unwrap()).map(|name| name.as_str().unwrap()).collect();
    assert!(allowed.is_superset(&["io_uring_setup", "io_uring_enter", "io_uring_register"].into()));
    // The broker would run without these, but other users could read its files, and rsync could skip changed ones.
    assert!(allowed.is_superset(&["umask", "chmod", "utimensat"].into()));
    // Container runtimes ignore a misspelt name.
    let known = succeed(program("systemd-analyze").args(["syscall-filter", "@known"]));
    assert_eq!(allowed.difference(&known.split_whitespace().collect()).collect::<Vec<_>>(), [&""; 0]);
}

/// The first word of each entry that `--help` lists under a heading, without the short form of a flag.
fn listed(help: &str, heading: &str) -> Vec<String> {
    let entries = help.split_once(heading).expect("the help has the heading").1.lines().skip(1);
    let entries = entries.take_while(|line| line.is_empty() || line.starts_with(' '));
    let names = entries.filter(|line| !line.starts_with(&" ".repeat(7)));
    names.filter_map(|line| line.split_whitespace().find(|word| !word.ends_with(',')).map(str::to_owned)).collect()
}

#[test]
fn the_man_page_and_the_completions_have_every_subcommand_and_flag() {
    let page = server(&["--print-man"]).replace("\\-", "-");
    let [bash, zsh, fish] = ["bash", "zsh", "fish"].map(|shell| server(&["--print-completions", shell]));
    let folder = temporary_folder("completions-");
    fs::write(folder.path().join("completions"), bash).unwrap();
    // What bash offers after `chronik-server SUBCOMMAND --`.
    let offer = r#". ./completions; COMP_WORDS=(chronik-server "$1" --); COMP_CWORD=2
        spec=$(complete -p chronik-server); function=${spec##* -F }
        "${function%% *}" chronik-server -- "$1"; printf '%s\n' "${COMPREPLY[@]}""#;
    let subcommands = listed(&server(&["--help"]), "Commands:");
    assert!(subcommands.contains(&"raft-cluster".to_owned()), "{subcommands:?}");
    for subcommand in subcommands.iter().filter(|name| *name != "help") {
        assert!(page.contains(&format!(".SS {subcommand}\n")), "{subcommand}");
        // These two run `chronik`, whose page has their flags.
        if ["convert", "init-secure"].contains(&subcommand.as_str()) {
            continue;
        }
        let offered = succeed(Command::new("bash").args(["-c", offer, "bash", subcommand]).current_dir(&folder));
        let flags = listed(&server(&[subcommand, "--help"]), "Options:");
        assert!(flags.contains(&"--help".to_owned()), "{subcommand}: {flags:?}");
        for flag in flags {
            assert!(page.contains(&flag) && zsh.contains(&flag), "{subcommand} {flag}");
            assert!(fish.contains(&flag.replacen("--", "-l ", 1)), "fish: {subcommand} {flag}");
            assert!(offered.lines().any(|line| line == flag), "bash: {subcommand} {flag}: {offered}");
        }
    }
}
