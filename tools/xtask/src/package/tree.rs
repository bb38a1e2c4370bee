//! The files that the .deb and the .rpm install below `/usr`, and the tarball below `/usr/local`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use project::command::{capture, command};
use project::workspace;

use super::{PROGRAMS, notices};

/// The kind of package for which the files are laid out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Deb,
    Rpm,
    Tarball,
}

/// Files and folders of the repository, and where they go.
const COPIED: [(&str, &str); 6] = [
    ("README.md", "share/doc/chronik/README.md"),
    ("LICENSE", "share/doc/chronik/LICENSE"),
    ("docs", "share/doc/chronik/docs"),
    ("monitoring", "share/chronik/monitoring"),
    ("packaging/seccomp.json", "share/chronik/seccomp.json"),
    ("packaging/sysusers.conf", "lib/sysusers.d/chronik.conf"),
];

/// Likewise, for files that name paths below `/usr`.
const RELOCATED: [(&str, &str); 2] = [
    ("packaging/chronik.service", "lib/systemd/system/chronik.service"),
    ("packaging/chronik.toml", "share/chronik/chronik.toml"),
];

pub(super) fn lay_out(binaries: &Path, tree: &Path, format: Format) -> Result<()> {
    notices::write(&tree.join("share/doc/chronik"))?;
    let files = workspace::files()?;
    for (source, place) in COPIED {
        for file in &files {
            if let Ok(rest) = file.strip_prefix(source) {
                // Collecting drops the slash that an empty `rest` would leave.
                let path: PathBuf = tree.join(place).join(rest).components().collect();
                copy(&workspace::root().join(file), &path)?;
            }
        }
    }
    let prefix = if format == Format::Tarball { "/usr/local/" } else { "/usr/" };
    for (source, place) in RELOCATED {
        write(&tree.join(place), &workspace::read(source)?.replace("/usr/", prefix))?;
    }
    // Debian's zsh looks in another folder for the completions of packages than for local ones.
    let zsh = if format == Format::Deb { "vendor-completions" } else { "site-functions" };
    for program in PROGRAMS {
        copy(&binaries.join(program), &tree.join("bin").join(program))?;
        for (flag, place) in [
            ("--print-man", format!("share/man/man1/{program}.1")),
            ("--print-completions=bash", format!("share/bash-completion/completions/{program}")),
            ("--print-completions=zsh", format!("share/zsh/{zsh}/_{program}")),
            ("--print-completions=fish", format!("share/fish/vendor_completions.d/{program}.fish")),
        ] {
            write(&tree.join(place), &capture(&mut command(binaries.join(program), [flag]))?)?;
        }
    }
    Ok(())
}

fn copy(source: &Path, path: &Path) -> Result<()> {
    create_parent(path)?;
    fs::copy(source, path).map(drop).with_context(|| format!("copying {} to {}", source.display(), path.display()))
}

fn write(path: &Path, text: &str) -> Result<()> {
    create_parent(path)?;
    fs::write(path, text).with_context(|| path.display().to_string())
}

fn create_parent(path: &Path) -> Result<()> {
    fs::create_dir_all(path.parent().expect("it lies in the tree")).with_context(|| path.display().to_string())
}
