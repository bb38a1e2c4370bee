//! Downloads Apache Kafka's jars from Maven Central, as listed in tests/kafka-tools/pom.xml, and runs its programs.
//!
//! Invariants: if the pom has changed since the jars were downloaded, the folder is emptied and filled again.

use std::ffi::OsStr;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::command::{command, exists, quietly};
use crate::workspace;

const POM: &str = "tests/kafka-tools/pom.xml";
/// The Java clients that put load on brokers in measurements and comparisons.
const LOADS: [&str; 3] = [
    "tools/measure/src/rows/transactions/Loads.java",
    "tools/measure/src/rows/queues/Workers.java",
    "tests/clients/compare/Patterns.java",
];
const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";

/// Kafka's tools log only warnings and errors, to standard error.
const LOGGING: &str = "rootLogger.level=warn
rootLogger.appenderRef.s.ref=S
appender.s.type=Console
appender.s.name=S
appender.s.target=SYSTEM_ERR
appender.s.layout.type=PatternLayout
appender.s.layout.pattern=%d %p %c{1} %m%n
";

/// A tool runs for about a second, most of which is its start. So its JVM compiles little, and has the simplest garbage
/// collector and logger.
const TOOL_FLAGS: &str =
    "-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:CompileThresholdScaling=10 -Xlog:cds*=off
-Dlog4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory
-Dlog4j2.simplelogLevel=WARN -Dlog4j2.simplelogShowdatetime=true";

/// The folder with the jars, `log4j2.properties`, and `tool.flags`, the argument file for the JVM of a tool.
pub fn jars() -> PathBuf {
    workspace::target().join("kafka-tools")
}

/// Downloads the jars, unless they are up to date.
pub fn install() -> Result<()> {
    super::once(&jars(), &(workspace::read(POM)? + TOOL_FLAGS), || {
        fetch_jars(&workspace::root().join(POM), &jars())?;
        fs::write(jars().join("log4j2.properties"), LOGGING)?;
        let archive = jars().join("classes.jsa");
        fs::write(jars().join("tool.flags"), format!("{TOOL_FLAGS}\n-XX:SharedArchiveFile={archive:?}"))?;
        archive_classes(&archive)
    })
}

/// Downloads the jars of another release of Kafka, unless they are up to date. Returns their folder, for [`java_in`].
pub fn install_release(version: &str) -> Result<PathBuf> {
    let folder = workspace::target().join(format!("kafka-{version}"));
    let pom = workspace::read(POM)?.replace("${kafka.version}", version);
    super::once(&folder, &pom, || {
        fs::write(folder.join("pom.xml"), &pom)?;
        fs::write(folder.join("log4j2.properties"), LOGGING)?;
        fetch_jars(&folder.join("pom.xml"), &folder)
    })?;
    Ok(folder)
}

/// Lets the JVM store the classes that an admin tool loads, which halves the CPU time of each tool that the tests start.
/// A JVM that finds no usable archive loads the classes as usual, so the outcome is not checked.
fn archive_classes(archive: &Path) -> Result<()> {
    let (silent, settings) = (TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, jars().join("impatient.properties"));
    fs::write(&settings, "request.timeout.ms=100\ndefault.api.timeout.ms=100\n")?;
    let mut tool = java(&Vec::from_iter(TOOL_FLAGS.split_whitespace()), "")?;
    tool.arg(format!("-XX:ArchiveClassesAtExit={}", archive.display())).arg("org.apache.kafka.tools.TopicCommand");
    tool.args(["--list", "--bootstrap-server", &silent.local_addr()?.to_string()]);
    Ok(tool.arg("--command-config").arg(settings).output().map(drop)?)
}

/// Downloads the jars that a pom lists, and their dependencies, into a folder.
pub fn fetch_jars(pom: &Path, folder: &Path) -> Result<()> {
    let mut maven = command("mvn", ["-q", "-B", "-f"]);
    maven.arg(pom).arg(COPY).arg(format!("-DoutputDirectory={}", folder.display()));
    quietly(maven.arg("-DincludeScope=runtime"))
}

/// The Kafka release of the jars.
pub fn version() -> Result<String> {
    pom_property(&workspace::read(POM)?, "kafka.version")
}

pub fn pom_property(pom: &str, name: &str) -> Result<String> {
    let value = pom.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split_once('<'));
    value.map(|(value, _)| value.to_owned()).with_context(|| format!("the pom has no {name}"))
}

/// The command for a JVM with these flags. Its class path is `first`, which is empty or ends with a colon, and Kafka's
/// jars.
pub fn java(flags: &[&str], first: &str) -> Result<Command> {
    java_in(&jars(), flags, first)
}

/// As [`java`], with the jars in the folder `jars`.
pub fn java_in(jars: &Path, flags: &[&str], first: &str) -> Result<Command> {
    ensure!(exists("java"), "java is not installed: cargo xtask tools");
    let (mut java, jars) = (command("java", flags), jars.display());
    java.arg(format!("-Dlog4j2.configurationFile={jars}/log4j2.properties")).args(["-cp", &format!("{first}{jars}/*")]);
    Ok(java)
}

/// The folder with the classes of the Java clients that [`compile_loads`] compiles.
pub fn loads() -> PathBuf {
    workspace::target().join("java-loads")
}

/// Compiles the Java clients of the measurements, and returns the folder with their classes.
pub fn compile_loads() -> Result<PathBuf> {
    super::ensure_packages(super::Need::Clients)?;
    let classes = workspace::empty_folder(loads())?;
    compile(LOADS, &classes)?;
    Ok(classes)
}

/// Compiles Java files against Kafka's jars, into the folder `classes`. A warning of the compiler's lints is an error.
pub fn compile(sources: impl IntoIterator<Item: AsRef<OsStr>>, classes: &Path) -> Result<()> {
    install()?;
    // Two lints are off because they are about the manifests and annotations of the jars.
    let mut compiler = command("javac", ["--release=25", "-proc:none", "-Xlint:all,-path,-classfile", "-Werror", "-d"]);
    quietly(compiler.arg(classes).arg("-cp").arg(jars().join("*")).args(sources))
}

/// The command for one of Kafka's tools, with the JVM flags of `kafka-run-class.sh`. `class` is relative to
/// `org.apache.kafka.tools`.
pub fn tool(class: &str, bootstrap: &str) -> Result<Command> {
    let flags = ["-Xmx512m", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:MaxInlineLevel=15"];
    let mut java = java(&flags, "")?;
    java.arg(format!("org.apache.kafka.tools.{class}")).args(["--bootstrap-server", bootstrap]);
    Ok(java)
}

/// Creates a folder with a few scripts and the client's jar, as in Kafka's own distribution: other projects' tests use
/// them. The tools log in with the file that the variable `COMMAND_CONFIG` names, if it is set.
pub fn scripts() -> Result<PathBuf> {
    const LOGIN: &str = r#"${COMMAND_CONFIG:+--command-config "$COMMAND_CONFIG"}"#;
    let (home, jars) = (jars().join("scripts"), jars().display().to_string());
    fs::create_dir_all(home.join("bin"))?;
    let tool = |class| format!("'{jars}/*' org.apache.kafka.tools.{class} {LOGIN}");
    for (name, arguments) in [
        ("bin/kafka-topics.sh", tool("TopicCommand")),
        ("bin/kafka-acls.sh", tool("AclCommand")),
        ("bin/kafka-run-class.sh", format!("\"$CLASSPATH\":'{jars}/*'")),
    ] {
        let text = format!("#!/bin/sh\nexec java '@{jars}/tool.flags' -cp {arguments} \"$@\"\n");
        fs::write(home.join(name), text)?;
        fs::set_permissions(home.join(name), fs::Permissions::from_mode(0o755))?;
    }
    let client = format!("kafka-clients-{}.jar", version()?);
    fs::hard_link(Path::new(&jars).join(&client), workspace::empty_folder(home.join("libs"))?.join(&client))?;
    Ok(home)
}
