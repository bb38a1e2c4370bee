//! Downloads Apache Kafka's jars from Maven Central, as listed in tests/kafka-tools/pom.xml.
//!
//! Invariants: if the pom has changed since the jars were downloaded, the folder is emptied and filled again.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::command::{command, quietly};
use crate::workspace;

const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies";

/// Kafka's tools log only warnings and errors, to standard error.
const LOGGING: &str = "rootLogger.level=warn
rootLogger.appenderRef.s.ref=S
appender.s.type=Console
appender.s.name=S
appender.s.target=SYSTEM_ERR
appender.s.layout.type=PatternLayout
appender.s.layout.pattern=%d %p %c{1} %m%n
";

/// The folder with the jars and `log4j2.properties`.
pub(crate) fn jars() -> PathBuf {
    workspace::target().join("kafka-tools")
}

/// Downloads the jars, unless they are up to date.
pub(crate) fn install() -> Result<()> {
    let pom_path = workspace::root().join("tests/kafka-tools/pom.xml");
    let pom = fs::read_to_string(&pom_path).with_context(|| pom_path.display().to_string())?;
    let stamp = jars().join(".installed");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == pom) {
        return Ok(());
    }
    println!("fetching Apache Kafka's tools from Maven Central");
    if jars().exists() {
        fs::remove_dir_all(jars()).context("emptying target/kafka-tools")?;
    }
    fetch_jars(&pom_path, &jars())?;
    fs::write(jars().join("log4j2.properties"), LOGGING)?;
    fs::write(stamp, pom).context("stamping target/kafka-tools")
}

/// Downloads the jars that a pom lists, and their dependencies, into a folder.
pub(crate) fn fetch_jars(pom: &Path, folder: &Path) -> Result<()> {
    let mut maven = command("mvn", ["-q", "-B", "-f"]);
    maven.arg(pom).arg(COPY).arg(format!("-DoutputDirectory={}", folder.display()));
    quietly(maven.arg("-DincludeScope=runtime"))
}

/// The Kafka release of the jars.
pub(crate) fn version() -> Result<String> {
    let pom = fs::read_to_string(workspace::root().join("tests/kafka-tools/pom.xml")).context("pom.xml")?;
    let version = pom.split_once("<kafka.version>").and_then(|(_, rest)| rest.split_once('<'));
    version.map(|(version, _)| version.to_owned()).context("pom.xml names no version of Kafka")
}

/// Creates a folder with `bin/kafka-topics.sh`, as in Kafka's own distribution: other projects' tests call that script.
pub(crate) fn scripts() -> Result<PathBuf> {
    let home = jars().join("scripts");
    let script = home.join("bin/kafka-topics.sh");
    fs::create_dir_all(script.parent().expect("it lies in bin"))?;
    let (jars, class) = (jars().display().to_string(), "org.apache.kafka.tools.TopicCommand");
    let java = format!(
        "java -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dlog4j2.configurationFile={jars}/log4j2.properties"
    );
    fs::write(&script, format!("#!/bin/sh\nexec {java} -cp '{jars}/*' {class} \"$@\"\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(home)
}
