//! Finds the commit that is being built.
//!
//! *Why* a macro: a new commit then rebuilds only the program that uses it. A build script would rebuild the library of
//! the same package too.

use std::path::Path;
use std::process::Command;

use proc_macro::TokenStream;

/// The abbreviated commit, as a `&'static str`: `BUILD_COMMIT` if that is set, as in a build without git's files, else
/// git's `HEAD`, else `unknown`.
#[proc_macro]
pub fn head(_: TokenStream) -> TokenStream {
    let given = std::env::var("BUILD_COMMIT").ok().filter(|commit| !commit.is_empty());
    // Sources that were unpacked inside another repository must not take its commit.
    let is_tracked = given.is_none() && git(&["ls-files", "--error-unmatch", "Cargo.toml"]).is_some();
    let head = is_tracked.then(|| git(&["rev-parse", "--short=8", "HEAD"])).flatten();
    let commit = given.or(head).unwrap_or_else(|| "unknown".to_owned());
    // Cargo watches the files and variables that the code includes. The reflog grows with each commit and checkout.
    let path = |name| git(&["rev-parse", "--path-format=absolute", "--git-path", name]);
    let files = ["HEAD", "logs/HEAD"].into_iter().filter(|_| is_tracked).filter_map(path);
    let watch = |file| format!("const _: &[u8] = include_bytes!({file:?});");
    let watched: String = files.filter(|file| Path::new(file).exists()).map(watch).collect();
    let code = format!(r#"{{ {watched} const _: Option<&str> = option_env!("BUILD_COMMIT"); {commit:?} }}"#);
    code.parse().expect("it is valid Rust")
}

/// Runs git in the folder of the package that is being compiled.
fn git(arguments: &[&str]) -> Option<String> {
    let folder = std::env::var_os("CARGO_MANIFEST_DIR")?;
    let output = Command::new("git").args(arguments).current_dir(folder).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
