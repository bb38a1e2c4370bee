//! librdkafka's own tests, built from the sources in the crate that our tests use.
//!
//! Invariants: each test runs in a separate process, because the test program ends at the first failure. Tests against
//! librdkafka's mock broker are left out: they do not test our broker.

mod partial;
pub(crate) mod quick;
mod security;
pub(crate) mod share;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result};
use project::command::{cargo, command, output, quietly};
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;
use serde_json::Value;

use self::security::{Access, RIGS, rig_of};
use super::{Outcome, Skip, Test, brokers_with, logs, selection};

const NAME: &str = "librdkafka";
const CRATE: &str = "rdkafka-sys";
/// Number of tests that run in parallel. It may exceed the number of cores, because the tests mostly wait.
const AT_ONCE: usize = 4;
const SECONDS_MAX: &str = "1200";
/// The tests expect these settings. The delay lets both members of a new group join its first generation.
const SETTINGS: [&str; 2] = ["num.partitions=4", "group.initial.rebalance.delay.ms=500"];
/// The library would replace the tests' seed with one of only 1,000, so two tests could choose the same topic names.
const PROPERTIES: &str = "test.topic.random=true\ntest.timeout.multiplier=3\nenable.random.seed=false\n";
/// Tests that depend on timing. They fail now and then on a busy machine, so they get a second attempt. In 0045, the
/// client never subscribes again if it unsubscribes while a revocation is pending, also against Kafka. In 0097, it
/// reports another error code if a certificate is refused before the first `SSL_connect` returns. In 0115, it can learn
/// of a denial before `produce` returns. In 0142, it reports an error for a login that it has cut short itself.
const TRIED_TWICE: [&str; 15] = [
    "0026", "0030", "0041", "0045", "0055", "0084", "0086", "0091", "0093", "0097", "0102", "0103", "0115", "0125",
    "0142",
];

/// Tests of consumer groups, which run a second time with the protocol of KIP-848.
const BOTH_PROTOCOLS: [&str; 11] =
    ["0018", "0033", "0045", "0056", "0069", "0081", "0102", "0103", "0113", "0118", "0122"];
/// Ends the name of a test that runs with that protocol.
const KIP_848: &str = " KIP-848";
/// This job has a cluster of its own. It fails on topics that the classic run has left: that run's client creates them
/// again if it refreshes its metadata while it deletes them.
const ALONE: &str = "0033 KIP-848";

/// A build of librdkafka's own test program, `test-runner`.
struct TestProgram {
    /// The name under which the results are printed and the logs are kept.
    suite: &'static str,
    /// The folder of the build. The program is in its subfolder `tests`.
    home: PathBuf,
    /// The release of Kafka that the tests take the broker for. It decides which features they try, and what they
    /// expect.
    kafka_version: &'static str,
}

impl TestProgram {
    fn at(home: PathBuf) -> Self {
        Self { suite: NAME, home, kafka_version: "4.0.0" }
    }
}

/// One invocation of the test program. It runs either all tests with a given number, or a single subtest.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Job {
    number: String,
    part: Option<String>,
    uses_kip_848: bool,
}

impl Job {
    fn whole(number: &str) -> Self {
        Self { number: number.to_owned(), part: None, uses_kip_848: false }
    }

    fn name(&self) -> String {
        let part = self.part.as_ref().map(|part| format!("/{part}")).unwrap_or_default();
        format!("{}{part}{}", self.number, if self.uses_kip_848 { KIP_848 } else { "" })
    }
}

/// Builds the library and its tests; returns the version.
pub(crate) fn install(_client: &str) -> Result<String> {
    ensure_packages(Need::Build)?;
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::Suites)?;
    kafka::install()?;
    let (version, sources) = sources()?;
    once(&home(), &version, || {
        configure(&sources, &home())?;
        make(&home(), &["libs"])?;
        make(&home().join("tests"), &["build"])
    })?;
    quietly(command("chmod", ["+x", "tests/java/run-class.sh"]).current_dir(home()))?;
    Ok(version)
}

/// Copies librdkafka's sources into `folder`, and runs their `configure` script there.
fn configure(sources: &Path, folder: &Path) -> Result<()> {
    quietly(command("cp", ["-rT"]).arg(sources).arg(folder))?;
    // Cargo unpacks scripts without execute permission. Debian's RapidJSON has an invalid template that nothing uses.
    let script = "chmod +x configure mklove/* && ./configure --CXXFLAGS=-Wno-template-body";
    quietly(command("sh", ["-c", script]).current_dir(folder))
}

fn make(folder: &Path, arguments: &[&str]) -> Result<()> {
    let jobs = format!("-j{}", std::thread::available_parallelism()?);
    quietly(command("make", [jobs]).args(arguments).current_dir(folder))
}

/// Runs every test that needs a broker and is not skipped.
pub(crate) fn run(_client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let program = TestProgram::at(home());
    let tests = home().join("tests");
    let listed = fs::read_to_string(tests.join("test.c")).context("the list of tests")?;
    let mut results = Vec::new();
    for scenario in ["default", "noautocreate"] {
        let creates = format!("auto.create.topics.enable={}", scenario == "default");
        let mut jobs = jobs(&numbers(&listed, scenario), skips, |number| parts(&tests, number))?;
        jobs.retain(|job| !share::NUMBERS.contains(&job.number.as_str()) && selection::includes(&job.name()));
        for (rig @ (protocol, own), is_alone) in RIGS.into_iter().flat_map(|rig| [(rig, false), (rig, true)]) {
            let belongs = |job: &&Job| rig_of(job) == rig && (job.name() == ALONE) == is_alone;
            let jobs: Vec<Job> = jobs.iter().filter(belongs).cloned().collect();
            if jobs.is_empty() {
                continue;
            }
            let settings = [&SETTINGS[..], &[&creates], own].concat();
            // Test 0101 reads from a follower, and expects these racks.
            let cluster = brokers_with(protocol, 3, &settings, |node, options| {
                options.arguments(&["--set", &format!("broker.rack=RACK{node}")])
            })?;
            results.extend(run_all(jobs, &program, scenario, &cluster.bootstrap(), &Access::to(protocol)?)?);
        }
    }
    Ok(results)
}

fn home() -> PathBuf {
    workspace::target().join(NAME)
}

/// The version of librdkafka that the workspace depends on, and the folder that cargo has unpacked its sources into.
fn sources() -> Result<(String, PathBuf)> {
    let platform = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let mut cargo = cargo(["metadata", "--format-version", "1", "--filter-platform", &platform]);
    let metadata: Value = serde_json::from_str(&output(cargo.current_dir(workspace::root()))?)?;
    let packages = metadata["packages"].as_array().context("no packages")?;
    let package = packages.iter().find(|package| package["name"] == CRATE).context(CRATE)?;
    let (version, manifest) = package["version"].as_str().zip(package["manifest_path"].as_str()).context(CRATE)?;
    let (_, version) = version.split_once('+').context("the crate does not name librdkafka's version")?;
    Ok((version.to_owned(), Path::new(manifest).with_file_name(NAME)))
}

/// The numbers of the tests in `test.c` that need a broker and belong to a scenario, in order.
fn numbers(listed: &str, scenario: &str) -> Vec<String> {
    let table = listed.split("struct test tests[]").nth(1).unwrap_or_default();
    let is_for_a_broker =
        |row: &&str| !["TEST_F_LOCAL", "TEST_F_MANUAL", "_mock,"].iter().any(|word| row.contains(word));
    let rows = table.split("_TEST(").skip(1).filter(is_for_a_broker);
    let rows = rows.filter(|row| match row.split_once(".scenario = \"") {
        Some((_, scenarios)) => scenarios.starts_with(scenario),
        None => scenario == "default",
    });
    let mut numbers: Vec<String> = rows.filter_map(|row| row.get(..4)).map(str::to_owned).collect();
    numbers.dedup();
    numbers
}

/// Returns one job per test number and protocol. If some subtests of a test are skipped, each remaining subtest gets its own job.
fn jobs(numbers: &[String], skips: &[Skip], parts: impl Fn(&str) -> Result<Vec<String>>) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for uses_kip_848 in [false, true] {
        let names = skips.iter().map(|skip| skip.test.as_str());
        let skipped: Vec<&str> = names
            .filter_map(|name| name.strip_suffix(KIP_848).map_or(Some(name), |it| uses_kip_848.then_some(it)))
            .collect();
        let runs = |number: &&str| !uses_kip_848 || BOTH_PROTOCOLS.contains(number);
        for number in numbers.iter().map(String::as_str).filter(runs).filter(|number| !skipped.contains(number)) {
            let whole = Job { uses_kip_848, ..Job::whole(number) };
            if !skipped.iter().any(|test| test.starts_with(&format!("{number}/"))) {
                jobs.push(whole);
                continue;
            }
            let left =
                parts(number)?.into_iter().filter(|part| !skipped.contains(&format!("{number}/{part}").as_str()));
            jobs.extend(left.map(|part| Job { part: Some(part), ..whole.clone() }));
        }
    }
    Ok(jobs)
}

/// Returns the names of a test's subtests: the functions in its source file.
fn parts(tests: &Path, number: &str) -> Result<Vec<String>> {
    for entry in fs::read_dir(tests)? {
        let path = entry?.path();
        let is_source = path.extension().is_some_and(|extension| extension == "c" || extension == "cpp");
        if is_source && path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(number)) {
            return Ok(parts_in(&fs::read_to_string(&path)?));
        }
    }
    anyhow::bail!("{number} has no source")
}

fn parts_in(source: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let mut function = "";
    for line in source.lines() {
        if line.starts_with(|c: char| c.is_ascii_alphabetic()) && line.contains('(') {
            function = line.split('(').next().and_then(|head| head.rsplit([' ', '*']).next()).unwrap_or(function);
        } else if line.trim_start().starts_with("SUB_TEST") && !parts.iter().any(|part| part == function) {
            parts.push(function.to_owned());
        }
    }
    parts.retain(|part| !part.ends_with("_mock"));
    parts
}

/// Runs the test program, with a process for each job.
fn run_all(
    jobs: Vec<Job>,
    program: &TestProgram,
    scenario: &str,
    bootstrap: &str,
    access: &Access,
) -> Result<Vec<Test>> {
    let suite = program.suite;
    let configuration = logs(suite)?.join("test.conf");
    fs::write(&configuration, format!("bootstrap.servers={bootstrap}\n{PROPERTIES}{}", access.properties))?;
    let scripts = kafka::scripts()?;
    let run_one = |job: &Job, attempt: &str| -> Result<Option<Test>> {
        let mut name = job.name();
        if scenario != "default" {
            name = format!("{name} {scenario}");
        }
        let log = logs(suite)?.join(format!("{}{attempt}.log", name.replace(['/', ' '], "-")));
        let mut test = command("timeout", ["-k", "2", SECONDS_MAX, "./test-runner", "-L", "-p1", "-s", scenario]);
        test.current_dir(program.home.join("tests")).env("LD_LIBRARY_PATH", "../src:../src-cpp");
        test.env("RDKAFKA_TEST_CONF", &configuration).env("TEST_KAFKA_VERSION", program.kafka_version);
        test.env("KAFKA_PATH", &scripts).env("BROKERS", bootstrap).env("TESTS", &job.number);
        test.env("TEST_CONSUMER_GROUP_PROTOCOL", if job.uses_kip_848 { "consumer" } else { "classic" });
        test.envs(access.variables.iter().cloned());
        if let Some(part) = &job.part {
            // The text printed for a part begins with `function:line`.
            test.env("SUBTESTS", format!("{part}:"));
        }
        let output = fs::File::create(&log)?;
        let status = test.stdout(output.try_clone()?).stderr(output).status()?;
        let printed = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        let outcome = outcome(status.success(), &printed);
        // A part that belongs to another scenario or protocol has not run, and does not count.
        let has_run = job.part.as_ref().is_none_or(|part| printed.contains(&format!("[ {part}:")));
        Ok((has_run || outcome != Outcome::Passed).then_some(Test { name, outcome, log }))
    };
    let (left, done) = (Mutex::new(jobs.into_iter()), Mutex::new(Vec::new()));
    let work = || -> Result<()> {
        while let Some(job) = { left.lock().expect("no test panics").next() } {
            let Some(mut test) = run_one(&job, "")? else { continue };
            if test.outcome == Outcome::Failed && TRIED_TWICE.contains(&job.number.as_str()) {
                println!("{suite} {}: failed, once more", test.name);
                test = run_one(&job, "-again")?.unwrap_or(test);
            }
            println!("{suite} {test}");
            done.lock().expect("no test panics").push(test);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no test panics"))
    })?;
    let mut done = done.into_inner().expect("no test panics");
    done.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(done)
}

/// Reads a job's outcome from the test program's summary, which has a row for each test. Two kinds of skipped tests are
/// ignored, because they share the job's number but were not meant to run: mock tests (reason "Filtered") and tests of
/// another scenario (no reason).
fn outcome(succeeded: bool, printed: &str) -> Outcome {
    if !succeeded {
        return Outcome::Failed;
    }
    let tests = printed.lines().filter(|line| line.starts_with('|') && line.contains("SKIPPED"));
    let parts = printed.lines().filter_map(|line| Some(line.split_once(": SKIP: ")?.1));
    let mut reasons = tests.filter_map(|line| line.split('|').nth(4)).chain(parts).map(without_colours);
    match reasons.find(|reason| !reason.is_empty() && !reason.starts_with("Filtered")) {
        Some(reason) => Outcome::SkippedItself(reason),
        None => Outcome::Passed,
    }
}

/// Removes escape sequences, which end with an `m`.
fn without_colours(text: &str) -> String {
    let mut pieces = text.split('\u{1b}');
    let first = pieces.next().unwrap_or_default();
    let others = pieces.filter_map(|piece| Some(piece.split_once('m')?.1));
    std::iter::once(first).chain(others).collect::<String>().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = r#"
_TEST_DECL(0001_multiobj);
struct test tests[] = {
    _TEST(0001_multiobj, 0),
    _TEST(0004_conf, TEST_F_LOCAL),
    _TEST(0045_subscribe_update, 0, TEST_BRKVER(0, 9, 0, 0)),
    _TEST(0045_subscribe_update_topic_remove,
          0),
    _TEST(0107_topic_recreate, 0, .scenario = "noautocreate"),
    _TEST(0139_offset_validation_mock, 0),
    _TEST(8000_idle, TEST_F_MANUAL),
"#;

    #[test]
    fn tests_are_listed_by_number_and_scenario() {
        assert_eq!(numbers(TABLE, "default"), ["0001", "0045"]);
        assert_eq!(numbers(TABLE, "noautocreate"), ["0107"]);
    }

    #[test]
    fn a_partly_skipped_test_runs_its_other_parts() {
        let skip = |test: &str| Skip { client: NAME.into(), test: test.into(), reason: "no ACLs".into() };
        let source = "static void do_acls(int n) {\n        SUB_TEST(\"%d\", n);\nstatic void do_topics(\n        int n) {\n  SUB_TEST_QUICK();\n";
        let numbers = ["0001", "0018", "0081", "0103"].map(str::to_owned);
        let skips = ["0018/do_topics KIP-848", "0081/do_acls", "0103"].map(skip);
        let jobs = jobs(&numbers, &skips, |_| Ok(parts_in(source))).expect("a source");
        let names: Vec<String> = jobs.iter().map(Job::name).collect();
        let expected = ["0001", "0018", "0081/do_topics", "0018/do_acls KIP-848", "0081/do_topics KIP-848"];
        assert_eq!(names, expected);
    }

    #[test]
    fn a_test_that_skips_itself_has_not_passed() {
        let elsewhere = "| 0107_topic_recreate |    SKIPPED |   0.000s | \u{1b}[0m\n";
        let filtered = "| 0102_rebalance_mock |    SKIPPED |   0.000s | Filtered due to negative test flags\n";
        let skipped = "| 0098_consumer_txn   |    SKIPPED |   0.000s | RapidJSON not available\n";
        assert_eq!(outcome(true, filtered), Outcome::Passed);
        assert_eq!(outcome(false, filtered), Outcome::Failed);
        assert_eq!(outcome(true, "[ java_interop:2089: SKIP: no Java ]"), Outcome::SkippedItself("no Java ]".into()));
        assert_eq!(
            outcome(true, &[filtered, elsewhere, skipped].concat()),
            Outcome::SkippedItself("RapidJSON not available".into())
        );
    }
}
