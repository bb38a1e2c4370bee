//! Builds the server with profile-guided optimisation: once with counters, and after a training load with their counts.
//!
//! Owns: `target/guided`.
//! Invariants: the tools are tried before anything is built. Both builds have the same Cargo profile, because the names
//!   of symbols depend on it, and the compiler silently ignores counts under another name.
//! Not here: the training load (tools/measure).
//! Why only the server: the other programs would have code optimised for size that they need and the server does not.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use project::build::BENCH;
use project::command::{capture, command, quietly, run};
use project::workspace;

use super::{PROGRAMS, dist_build};

const SERVER: &str = "chronik-server";
/// The counters are placed before link-time optimisation, so this build can skip that longest step.
const COUNTING: [&str; 3] = ["-Cprofile-generate", "-Clto=off", "-Clinker-plugin-lto=no"];

/// Returns the folder of all programs.
pub(super) fn build(training_dir: Option<&Path>) -> Result<PathBuf> {
    let folder = workspace::empty_folder(workspace::target().join("guided"))?;
    let data = training_dir.unwrap_or(&folder).canonicalize().context("--training-dir")?;
    let tools = Tools::find(&folder)?;

    let (dist, others) = (workspace::target().join("dist"), PROGRAMS.into_iter().filter(|name| *name != SERVER));
    run(&mut dist_build(others.clone().chain(["measure"]), &[]))?;
    for program in others {
        fs::copy(dist.join(program), folder.join(program)).context(program)?;
    }

    let mut training = command(dist.join("measure"), ["train", "--dir"]);
    training.arg(data).arg(tools.server(&COUNTING)?).env(BENCH.variable, dist.join("chronik-bench"));
    let guidance = tools.profile(&mut training, folder.join("counts"))?;
    fs::copy(tools.server(&[&guidance])?, folder.join(SERVER)).context(SERVER)?;
    Ok(folder)
}

struct Tools {
    host: String,
    profdata: PathBuf,
}

impl Tools {
    fn find(folder: &Path) -> Result<Self> {
        let about = capture(&mut command("rustc", ["-vV"]))?;
        let field =
            |name| about.lines().find_map(|line| line.strip_prefix(name)).context("unknown output of rustc -vV");
        let libraries = capture(&mut command("rustc", ["--print", "target-libdir"]))?;
        let of_rustup = Some(Path::new(libraries.trim()).with_file_name("bin/llvm-profdata")).filter(|it| it.exists());
        let profdata = std::env::var_os("LLVM_PROFDATA").map(PathBuf::from).or(of_rustup);
        let tools =
            Self { host: field("host: ")?.into(), profdata: profdata.unwrap_or_else(|| "llvm-profdata".into()) };
        tools.try_out(folder).context(format!(
            "--guided needs the llvm-profdata of LLVM {}: run `rustup component add llvm-tools`, or name one in \
             LLVM_PROFDATA. A trial with an empty program failed",
            field("LLVM version: ")?
        ))?;
        Ok(tools)
    }

    /// Takes an empty program through all steps.
    fn try_out(&self, folder: &Path) -> Result<()> {
        fs::write(folder.join("trial.rs"), "fn main() {}")?;
        quietly(command("rustc", COUNTING).arg("trial.rs").current_dir(folder))?;
        let guidance = self.profile(&mut Command::new(folder.join("trial")), folder.join("trial-counts"))?;
        // A profile that the compiler cannot read is only a warning.
        let warnings = command("rustc", [&guidance, "trial.rs"]).current_dir(folder).output()?.stderr;
        ensure!(warnings.is_empty(), "{}", String::from_utf8_lossy(&warnings));
        Ok(())
    }

    /// Runs programs that have counters. Returns the compiler's flag for using their counts.
    fn profile(&self, load: &mut Command, counts: PathBuf) -> Result<String> {
        // With `%m`, all processes of a program add their counts to one file.
        run(load.env("LLVM_PROFILE_FILE", counts.join("%m.profraw")))?;
        let merged = counts.with_extension("profdata");
        quietly(command(&self.profdata, ["merge", "--output"]).args([&merged, &counts]))?;
        Ok(format!("-Cprofile-use={}", merged.display()))
    }

    /// Builds the server with further flags, and returns its path.
    fn server(&self, flags: &[&str]) -> Result<PathBuf> {
        // With a named target, the flags do not reach build scripts and macros, and the unguided server stays.
        run(dist_build([SERVER], flags).args(["--target", &self.host]))?;
        Ok(workspace::target().join(&self.host).join("dist").join(SERVER))
    }
}
