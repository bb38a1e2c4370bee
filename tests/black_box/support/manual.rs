//! Runs the commands of the README and the manual as they are written there.
//!
//! A procedure is a block of `sh` under a heading, on any page. Bash runs it, and stops at the first command that
//! fails. It finds `chronik` and `chronik-server`, and none of Kafka's scripts. Its profile has the brokers' addresses,
//! and so does `$BROKERS`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::broker::{cli, server, without_test_variables};
use super::clients::{Output, run};
use super::temporary_folder;

const LIMIT: Duration = Duration::from_secs(180);

const OTHER_PROGRAMS: [&str; 4] = ["curl", "jq", "kcat", "openssl"];

/// The README, and the pages for operators.
pub(crate) fn pages() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = ["docs/start", "docs/operate"].iter().flat_map(|it| root.join(it).read_dir().expect("it exists"));
    let files = files.map(|file| file.expect("it is listed").path()).chain([root.join("README.md")]);
    let pages = files.filter(|file| file.extension().is_some_and(|it| it == "md"));
    pages.map(|page| (page.clone(), fs::read_to_string(page).expect("it is text"))).collect()
}

pub(crate) struct Manual {
    text: String,
    variables: Vec<(String, String)>,
    /// The working directory of all procedures.
    folder: tempfile::TempDir,
}

impl Manual {
    pub(crate) fn open(brokers: &str) -> Manual {
        let text = pages().into_iter().map(|(_, text)| text).collect();
        let folder = temporary_folder("manual-");
        // Profiles stay in the folder.
        if !brokers.is_empty() {
            let profiles = folder.path().join("chronik");
            fs::create_dir(&profiles).expect("ours");
            fs::write(profiles.join("test.properties"), format!("bootstrap.servers={brokers}\n")).expect("ours");
            fs::write(profiles.join("current"), "test").expect("ours");
        }
        let settings = folder.path().display().to_string();
        Manual { text, variables: Vec::new(), folder }.with("BROKERS", brokers).with("XDG_CONFIG_HOME", settings)
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Sets a shell variable that the page uses.
    pub(crate) fn with(mut self, variable: &str, value: impl ToString) -> Manual {
        self.variables.push((variable.to_owned(), value.to_string()));
        self
    }

    /// Replaces an example, such as a host or a path, wherever the page has it.
    pub(crate) fn replacing(mut self, example: &str, actual: impl ToString) -> Manual {
        assert!(self.text.contains(example), "the manual does not have {example:?}");
        self.text = self.text.replace(example, &actual.to_string());
        self
    }

    /// Answers the question that a command would ask on the reader's terminal.
    pub(crate) fn confirming(self, command: &str) -> Manual {
        self.replacing(command, format!("{command} --yes"))
    }

    /// The arguments of the first block under a heading, which starts a broker.
    pub(crate) fn arguments(&self, heading: &str) -> Vec<String> {
        let block = self.blocks(heading).swap_remove(0);
        block.split_whitespace().skip(1).filter(|word| *word != "\\").map(str::to_owned).collect()
    }

    /// Runs the first block under a heading, and returns its standard output. Panics if it fails.
    pub(crate) fn run(&self, heading: &str) -> String {
        let Output { status, stdout, stderr } = self.try_run(heading, 0);
        assert!(status.success(), "{heading:?} ended with {status}\n{stdout}\n{stderr}");
        stdout
    }

    /// Runs one of the blocks under a heading; the first has index 0.
    pub(crate) fn try_run(&self, heading: &str, index: usize) -> Output {
        let block = self.blocks(heading).into_iter().nth(index);
        self.shell(&block.unwrap_or_else(|| panic!("there is no block {index} under {heading:?}")))
    }

    /// Runs commands of the test's own, in the same setting.
    pub(crate) fn shell(&self, commands: &str) -> Output {
        let script = function("chronik-server", &Command::new(server())) + &function("chronik", &Command::new(cli()));
        // Checks that they are installed.
        other_programs_in(commands).for_each(|name| _ = super::clients::program(name));
        let mut bash = without_test_variables(Command::new("bash"));
        bash.args(["-euo", "pipefail", "-c", &(script + commands)]).envs(self.variables.iter().cloned());
        run(bash.current_dir(self.folder.path()), &[], LIMIT)
    }

    /// Runs `chronik ARGUMENTS --json` against the brokers, and parses what it prints.
    pub(crate) fn json(&self, arguments: &str) -> serde_json::Value {
        let Output { stdout, stderr, .. } = self.shell(&format!("chronik {arguments} -b $BROKERS --json"));
        serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{arguments}: {error}\n{stdout}\n{stderr}"))
    }

    /// The blocks of `sh` between a heading and the next one.
    fn blocks(&self, heading: &str) -> Vec<String> {
        let (mut blocks, mut is_wanted, mut lines) = (Vec::new(), false, self.text.lines());
        let mut was_found = false;
        while let Some(line) = lines.next() {
            if let Some(language) = line.trim_start().strip_prefix("```") {
                let block: Vec<&str> = lines.by_ref().take_while(|line| line.trim() != "```").collect();
                blocks.extend((is_wanted && language == "sh").then(|| block.join("\n")));
            } else if line.starts_with('#') {
                is_wanted = line.trim_start_matches('#').trim() == heading;
                assert!(!(is_wanted && was_found), "the manual has the heading {heading:?} twice");
                was_found |= is_wanted;
            }
        }
        blocks
    }
}

/// Returns the programs of `OTHER_PROGRAMS` that `commands` names. Only whole words count, because a random id or
/// folder name can contain a program's name.
fn other_programs_in(commands: &str) -> impl Iterator<Item = &str> {
    let words = commands.split(|it: char| it.is_whitespace() || "|;&()`".contains(it));
    words.filter(|word| OTHER_PROGRAMS.contains(word))
}

/// A shell function that runs `command` with further arguments.
fn function(name: &str, command: &Command) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let quoted: Vec<String> =
        words.map(|word| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"))).collect();
    format!("{name}() {{ command {} \"$@\"; }}\n", quoted.join(" "))
}

#[test]
fn an_id_that_contains_the_name_of_a_program_needs_no_program() {
    let found = |commands| other_programs_in(commands).collect::<Vec<_>>();
    assert!(found("chronik topic undelete 3Xjq-jq_curlA9 -b $BROKERS").is_empty());
    assert_eq!(found("id=$(curl -s $URL|jq .id)"), ["curl", "jq"]);
}
