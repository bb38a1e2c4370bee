//! Collects the license notices of the dependencies from their source code, for the packages and the image.
//!
//! Invariants: every crate that the programs can contain is listed. Cargo's graph has the features of the whole
//!   workspace, so a few listed crates are not linked. A crate whose terms cannot be found is an error.
//! Not here: which licenses are acceptable (deny.toml).
//! Why not cargo-about: it takes minutes to build, and the image's first stage would have to build it too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use project::command::{capture, cargo, command};
use serde::Deserialize;

use super::PROGRAMS;

const PREFACE: &str = "\
Chronik's programs are built with the Rust crates below, with the C libraries that these bundle, and with Rust's standard
library (MIT OR Apache-2.0). This file lists the crates, and then their license texts and copyright notices. A crate that
comes without a text is used under the Apache License 2.0, which is in the file LICENSE, or under the text of the other
crate from its repository.

All crates are unchanged. The source code of each is available under its license, as the Rust crate of that name and
version. Chronik's own license does not limit your rights to that code. Any terms that differ from those below are
offered by Chronik's maintainers alone, and not by the authors of the crates.
";
/// A file counts as a license notice if its name contains one of these words.
const NOTICE_FILE_WORDS: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
/// Paths in crates whose notices are not shipped: folders with code that is never compiled, and the text of the GPL,
/// which zstd offers only as an alternative to its BSD license.
const EXCLUDED_PATHS: [&str; 4] = ["librdkafka/debian", "librdkafka/packaging", "zlib/contrib", "zstd/COPYING"];

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    resolve: DependencyGraph,
}

#[derive(Deserialize)]
struct Package {
    id: String,
    name: String,
    version: String,
    /// The registry that the crate comes from. `None` for the crates of this workspace.
    source: Option<String>,
    license: Option<String>,
    repository: Option<String>,
    authors: Vec<String>,
    manifest_path: PathBuf,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct DependencyGraph {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    id: String,
    deps: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    pkg: String,
    dep_kinds: Vec<DependencyKind>,
}

#[derive(Deserialize)]
struct DependencyKind {
    /// `dev` or `build` for a dependency of tests or build scripts. `None` for a dependency that is linked.
    kind: Option<String>,
}

/// Writes `NOTICES` into the folder, and also the notices of Rust's standard library if the toolchain has them. The
/// toolchains of rustup do.
pub(super) fn write(folder: &Path) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    fs::write(folder.join("NOTICES"), render(&dependencies()?)?)?;
    let toolchain = capture(&mut command("rustc", ["--print=sysroot"]))?;
    let of_rust = Path::new(toolchain.trim()).join("share/doc/rust/COPYRIGHT-library.html");
    if of_rust.exists() {
        fs::copy(of_rust, folder.join("NOTICES-rust.html"))?;
    }
    Ok(())
}

/// The third-party crates that the packaged programs depend on, directly or indirectly.
fn dependencies() -> Result<Vec<Package>> {
    let json = capture(&mut cargo(["metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"]))?;
    let Metadata { mut packages, resolve } = serde_json::from_str(&json)?;
    let has_program = |package: &&Package| package.targets.iter().any(|target| PROGRAMS.contains(&&*target.name));
    let mut pending = Vec::from_iter(packages.iter().filter(has_program).map(|package| &package.id));
    let mut reached = BTreeSet::new();
    while let Some(id) = pending.pop() {
        if reached.insert(id.clone()) {
            let edges = resolve.nodes.iter().filter(|node| node.id == *id).flat_map(|node| &node.deps);
            let linked = edges.filter(|edge| edge.dep_kinds.iter().any(|it| it.kind.is_none()));
            pending.extend(linked.map(|edge| &edge.pkg));
        }
    }
    packages.retain(|package| package.source.is_some() && reached.contains(&package.id));
    Ok(packages)
}

fn render(packages: &[Package]) -> Result<String> {
    let mut notices = PREFACE.to_owned();
    // Most crates share a few license texts, so each text is printed once, below the files that contain it. The key is
    // the text without its white space.
    let mut texts: BTreeMap<String, (Vec<String>, String)> = BTreeMap::new();
    for package in packages {
        let Package { name, version, license, repository, authors, .. } = package;
        ensure!(
            has_license_text(package, packages)?,
            "the crate {name} {version} has no license text that we could ship"
        );
        writeln!(notices, "\n{name} {version}: {}", license.as_deref().unwrap_or("see its text"))?;
        for line in repository.iter().chain(authors) {
            writeln!(notices, "    {line}")?;
        }
        for file in notice_files(package.folder())? {
            let text = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
            let (places, _) = texts.entry(text.split_whitespace().collect()).or_insert((Vec::new(), text));
            places.push(format!("{name} {version}, {}", file.strip_prefix(package.folder())?.display()));
        }
    }
    let rule = "=".repeat(80);
    for (places, text) in BTreeSet::from_iter(texts.into_values()) {
        writeln!(notices, "\n{rule}\n{}\n{rule}\n\n{}", places.join("\n"), text.trim_end())?;
    }
    Ok(notices)
}

/// Whether we can ship the crate's license text: the crate is available under Apache-2.0, whose text is our own LICENSE,
/// or it or another crate of its repository has a license file.
fn has_license_text(package: &Package, all: &[Package]) -> Result<bool> {
    if package.license.as_ref().is_some_and(|license| license.contains("Apache-2.0") && !license.contains("AND")) {
        return Ok(true);
    }
    let is_related = |other: &&Package| other.repository.is_some() && other.repository == package.repository;
    for other in all.iter().filter(is_related).chain([package]) {
        if notice_files(other.folder())?.iter().any(|file| other.is_own_license(file)) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Package {
    fn folder(&self) -> &Path {
        self.manifest_path.parent().expect("a manifest lies in a folder")
    }

    /// Whether a license file is the crate's, and not that of a bundled library. A crate may bundle its own repository.
    fn is_own_license(&self, file: &Path) -> bool {
        let repository = self.repository.as_ref().and_then(|url| url.rsplit('/').next());
        let own = [Some(self.folder().to_owned()), repository.map(|name| self.folder().join(name))];
        own.iter().flatten().any(|folder| file.parent() == Some(folder))
    }
}

/// The license files in a crate's folder and in all its subfolders, which may hold bundled C libraries.
fn notice_files(folder: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if EXCLUDED_PATHS.iter().any(|end| path.ends_with(end)) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            files.extend(notice_files(&path)?);
        } else if NOTICE_FILE_WORDS.iter().any(|word| name.contains(word)) && !name.ends_with(".RS") {
            files.insert(path);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notices_have_the_crates_and_the_bundled_libraries_but_not_the_tools_of_tests() {
        let notices = render(&dependencies().unwrap()).unwrap();
        // The copyright holders of librdkafka, zstd, mimalloc and tokio, and the two licenses that oblige us to say
        // where the source code is.
        for text in ["Magnus Edenhill", "Meta Platforms", "Daan Leijen", "Tokio Contributors", "CDDL", "Mozilla Public"]
        {
            assert!(notices.contains(text), "{text}");
        }
        for text in ["\nproptest ", "\nstorage ", "GNU GENERAL PUBLIC LICENSE"] {
            assert!(!notices.contains(text), "{text}");
        }
    }

    #[test]
    fn a_crate_without_its_license_text_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let package = serde_json::json!([{
            "id": "", "name": "bare", "version": "1.0.0", "license": "MIT", "authors": [], "targets": [],
            "manifest_path": folder.path().join("Cargo.toml"),
        }]);
        let packages: Vec<Package> = serde_json::from_value(package).unwrap();
        assert!(render(&packages).unwrap_err().to_string().contains("bare 1.0.0"));
        fs::write(folder.path().join("License.md"), "Copyright A. Holder").unwrap();
        assert!(render(&packages).unwrap().contains("Copyright A. Holder"));
    }
}
