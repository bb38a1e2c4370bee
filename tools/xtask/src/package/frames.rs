//! Keeps frame pointers and symbols in the packaged programs, so that `perf record -g` gets whole stacks with names.

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use project::command::{capture, command};

const ENCODED: &str = "CARGO_ENCODED_RUSTFLAGS";
const SEPARATOR: &str = "\x1f";
/// The flags that `.cargo/config.toml` has for this architecture.
const CONFIGURED: &[&str] = match cfg!(target_arch = "aarch64") {
    true => &["-Ctarget-feature=+crc", "-Cforce-frame-pointers=yes"],
    false => &["-Cforce-frame-pointers=yes"],
};

/// Gives the compiler the flags of the environment, and `further` ones. Either kind replaces the flags of
/// `.cargo/config.toml`, so this adds those again.
pub(super) fn set_flags(cargo: &mut Command, further: &[&str]) {
    let plain = env::var("RUSTFLAGS").map(|flags| flags.replace(char::is_whitespace, SEPARATOR));
    let given = env::var(ENCODED).or(plain).ok();
    if given.is_some() || !further.is_empty() {
        let given = given.iter().flat_map(|flags| flags.split(SEPARATOR)).filter(|flag| !flag.is_empty());
        let flags = given.chain(further.iter().chain(CONFIGURED).copied());
        cargo.env(ENCODED, Vec::from_iter(flags).join(SEPARATOR));
    }
}

/// Judges a program by its `main`.
pub(super) fn check(program: &Path) -> Result<()> {
    let code = capture(command("objdump", ["--disassemble=main"]).arg(program))?;
    ensure!(code.contains("<main>:"), "{} has no symbols: do not strip it", program.display());
    ensure!(
        // On x86-64, and on ARM.
        code.contains("%rsp,%rbp") || code.contains("x29, sp"),
        "{} has no frame pointers: build it with -Cforce-frame-pointers=yes in RUSTFLAGS",
        program.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workspace_is_built_with_frame_pointers() {
        check(&env::current_exe().unwrap()).unwrap();
    }

    #[test]
    fn a_program_without_symbols_or_frame_pointers_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("main.c"), "int main() { return 0; }").unwrap();
        for (flag, lack) in [("-s", "no symbols"), ("-fomit-frame-pointer", "no frame pointers")] {
            capture(command("gcc", [flag, "main.c"]).current_dir(&folder)).unwrap();
            assert!(check(&folder.path().join("a.out")).unwrap_err().to_string().contains(lack));
        }
    }

    #[test]
    fn the_flags_of_a_guided_build_keep_frame_pointers() {
        let mut cargo = Command::new("cargo");
        set_flags(&mut cargo, &["-Cprofile-use=a b"]);
        let flags = cargo.get_envs().find_map(|(_, value)| value?.to_str()).unwrap();
        assert!(flags.contains("-Cprofile-use=a b\x1f") && flags.ends_with("-Cforce-frame-pointers=yes"), "{flags}");
        assert_eq!(flags.contains("+crc"), cfg!(target_arch = "aarch64"), "{flags}");
    }
}
