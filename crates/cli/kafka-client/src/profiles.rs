//! Where profiles are kept. A profile is a client's properties file, so it also serves as a `--command-config`.

use std::path::PathBuf;

pub const SUFFIX: &str = ".properties";

pub fn folder() -> Result<PathBuf, String> {
    let given = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let base = given.or_else(|| Some(std::env::home_dir()?.join(".config")));
    Ok(base.ok_or("profiles need a folder: set HOME or XDG_CONFIG_HOME")?.join("chronik"))
}

pub fn path(name: &str) -> Result<PathBuf, String> {
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(|it| it.is_alphanumeric() || "._-".contains(it)) {
        return Err("a profile's name begins with a letter or a digit, and may also have `.`, `_` and `-`".to_owned());
    }
    Ok(folder()?.join(format!("{name}{SUFFIX}")))
}

pub fn read(name: &str) -> Result<crate::Settings, String> {
    let path = path(name)?;
    if !path.exists() {
        return Err(format!("there is no profile {name}; `chronik profile list` shows the profiles"));
    }
    match crate::Settings::read(&path).map_err(|error| error.to_string())? {
        // The default address would be that of another cluster.
        settings if settings.bootstrap_servers().is_empty() => {
            Err(format!("{} has no bootstrap.servers", path.display()))
        }
        settings => Ok(settings.of_profile(name)),
    }
}
