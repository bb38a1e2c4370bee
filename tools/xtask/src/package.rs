//! Builds the .deb, the .rpm and the tarball.
//!
//! Owns: `target/packages`, `target/cargo-deb`, `target/rpmbuild`, and the packages' version.
//! Not here: which file goes where (`tree`), the .deb's control fields (Cargo.toml), those of the .rpm
//!   (packaging/chronik.spec), the scripts of both (packaging/debian), and the tests of the installed packages (`trial`)
//!   and of the image (`container`).

pub(crate) mod ansible;
mod container;
mod frames;
mod guided;
mod machine;
mod notices;
mod tree;
mod trial;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::command::{capture, cargo, command, quietly, run as run_command};
use project::install::{self, Need, ensure_packages};
use project::workspace;
use tree::Format;

const PROGRAMS: [&str; 4] = ["chronik", "chronik-server", "chronik-bench", "chronik-log"];
/// Its second number is the metadata level.
const RELEASE: &str = env!("CARGO_PKG_VERSION");
const CARGO_DEB: &str = "cargo-deb@3.8.0";

/// Arguments of `cargo xtask package`.
#[derive(Args)]
pub(crate) struct Options {
    /// Packages the four programs in this folder, instead of building them.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Builds the server twice, and optimises it for what it does under a mixed load. Needs rustup's llvm-tools.
    #[arg(long, conflicts_with = "binaries")]
    guided: bool,
    /// Where that load keeps up to 3 GB of data, ideally on a drive like those of your brokers [default: the build folder].
    #[arg(long, value_name = "DIR", requires = "guided")]
    training_dir: Option<PathBuf>,
    /// Then boots a fresh Debian system, and installs, runs, upgrades and removes the packages there. Needs root.
    #[arg(long)]
    test: bool,
    /// Then builds the Dockerfile's last stage around the programs, and runs it with podman. Needs root.
    #[arg(long)]
    test_image: bool,
    /// Builds nothing, and only writes the license notices of the dependencies into this folder.
    #[arg(long, value_name = "DIR", exclusive = true)]
    notices_only: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(folder) = &options.notices_only {
        return notices::write(folder);
    }
    let version = version()?;
    let binaries = match &options.binaries {
        Some(folder) => std::path::absolute(folder)?,
        None => build(options)?,
    };
    ensure_packages(Need::Packages)?;
    for program in PROGRAMS {
        ensure!(binaries.join(program).is_file(), "{} has no {program}: build it first", binaries.display());
        let built = capture(&mut command(binaries.join(program), ["--version"]))?;
        ensure!(built.split(' ').nth(1) == Some(RELEASE), "{} is not release {RELEASE}: build it again", built.trim());
        frames::check(&binaries.join(program))?;
    }
    // Cargo.toml names this folder, so it does not follow CARGO_TARGET_DIR.
    let folder = workspace::empty_folder(workspace::root().join("target/packages"))?;
    let deb = deb(&binaries, &folder, &version)?;
    let rpm = rpm(&binaries, &folder, &version)?;
    let tarball = tarball(&binaries, &folder, &version)?;
    println!("{}\n{}\n{}", deb.display(), rpm.display(), tarball.display());
    if options.test {
        trial::run(&binaries, &deb, &rpm, &tarball)?;
    }
    if options.test_image { container::run(&binaries) } else { Ok(()) }
}

/// Such as `0.10.0+r812.9c1b7903`. The number of commits makes it rise, so that a later build counts as an upgrade.
fn version() -> Result<String> {
    let git = |line: &str| {
        let output = capture(&mut command("git", line.split(' ')));
        output.map(|text| text.trim().to_owned()).context("the version counts the commits: build from a git clone")
    };
    ensure!(
        git("rev-parse --is-shallow-repository")? == "false",
        "the version counts the commits, but this clone is shallow: run `git fetch --unshallow`"
    );
    Ok(format!("{RELEASE}+r{}.{}", git("rev-list --count HEAD")?, git("rev-parse --short=8 HEAD")?))
}

/// Returns the folder of the programs.
fn build(options: &Options) -> Result<PathBuf> {
    ensure_packages(Need::Build)?;
    if options.guided {
        return guided::build(options.training_dir.as_deref());
    }
    run_command(&mut dist_build(PROGRAMS, &[]))?;
    Ok(workspace::target().join("dist"))
}

fn dist_build(programs: impl IntoIterator<Item = &'static str>, compiler_flags: &[&str]) -> Command {
    let programs = programs.into_iter().flat_map(|program| ["--bin", program]);
    let mut build = cargo(["build", "--profile=dist", "--locked"].into_iter().chain(programs));
    frames::set_flags(&mut build, compiler_flags);
    build
}

fn deb(binaries: &Path, folder: &Path, version: &str) -> Result<PathBuf> {
    let tool = workspace::target().join("cargo-deb");
    // Without its default features it calls the system's xz, so it needs no optimisation.
    let mut installation = cargo(["install", "--locked", "--debug", "--no-default-features", CARGO_DEB, "--root"]);
    install::once(&tool, CARGO_DEB, || quietly(installation.arg(&tool)))?;
    tree::lay_out(binaries, &folder.join("deb"), Format::Deb)?;
    // Not stripped: backtraces and profiles need the symbols.
    let flags = ["--package", "chronik", "--no-build", "--no-strip", "--deb-version", version, "--output"];
    let path = capture(command(tool.join("bin/cargo-deb"), flags).arg(folder))?;
    Ok(path.trim().into())
}

fn rpm(binaries: &Path, folder: &Path, version: &str) -> Result<PathBuf> {
    let scratch = workspace::empty_folder(workspace::target().join("rpmbuild"))?;
    let (tree, sources) = (scratch.join("tree"), workspace::root().join("packaging"));
    tree::lay_out(binaries, &tree, Format::Rpm)?;
    let file = format!("chronik-{version}-1.{}.rpm", std::env::consts::ARCH);
    let macros = [
        format!("chronik_version {version}"),
        format!("chronik_tree {}", tree.display()),
        format!("_topdir {}", scratch.display()),
        format!("_sourcedir {}", sources.display()),
        format!("_rpmdir {}", folder.display()),
        format!("_rpmfilename {file}"),
    ];
    let definitions = macros.iter().flat_map(|definition| ["--define", definition]);
    quietly(command("rpmbuild", definitions).args(["-bb", "packaging/chronik.spec"]))?;
    fs::remove_dir_all(scratch)?;
    Ok(folder.join(file))
}

fn tarball(binaries: &Path, folder: &Path, version: &str) -> Result<PathBuf> {
    let name = format!("chronik-{version}-linux-{}", std::env::consts::ARCH);
    tree::lay_out(binaries, &folder.join(&name), Format::Tarball)?;
    let file = format!("{name}.tar.gz");
    let flags = ["--sort=name", "--owner=0", "--group=0", "--mode=u=rwX,go=rX", "--remove-files", "-czf", &file, &name];
    quietly(command("tar", flags).current_dir(folder))?;
    Ok(folder.join(file))
}
