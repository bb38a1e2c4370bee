//! Keeps frame pointers and symbols in the packaged programs, so that `perf record -g` gets whole stacks with names.

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use project::command::{capture, command};

const ENCODED_FLAGS_VARIABLE: &str = "CARGO_ENCODED_RUSTFLAGS";
const SEPARATOR: &str = "\x1f";
/// The compiler flags that `.cargo/config.toml` has for this architecture.
const CONFIG_TOML_FLAGS: &[&str] = match cfg!(target_arch = "aarch64") {
    true => &["-Ctarget-feature=+crc", "-Cforce-frame-pointers=yes"],
    false => &["-Cforce-frame-pointers=yes"],
};

/// Makes `cargo` compile with the flags of RUSTFLAGS or its encoded form, and with the `further` flags. Cargo ignores the
/// flags of `.cargo/config.toml` when it gets flags from the environment, so this function adds them again.
pub(super) fn set_flags(cargo: &mut Command, further: &[&str]) {
    let plain = env::var("RUSTFLAGS").map(|flags| flags.replace(char::is_whitespace, SEPARATOR));
    let given = env::var(ENCODED_FLAGS_VARIABLE).or(plain).ok();
    if given.is_some() || !further.is_empty() {
        let given = given.iter().flat_map(|flags| flags.split(SEPARATOR)).filter(|flag| !flag.is_empty());
        let flags = given.chain(further.iter().chain(CONFIG_TOML_FLAGS).copied());
        cargo.env(ENCODED_FLAGS_VARIABLE, Vec::from_iter(flags).join(SEPARATOR));
    }
}

/// Fails if the program lacks symbols or frame pointers, as judged by the machine code of its `main`.
pub(super) fn check(program: &Path) -> Result<()> {
    let code = capture(command("objdump", ["--disassemble=main"]).arg(program))?;
    ensure!(code.contains("<main>:"), "{} has no symbols: do not strip it", program.display());
    ensure!(
        // These instructions set up the frame pointer, on x86-64 and on ARM.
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
