//! Loads and holds the keys, certificates and users that a broker reads from files.
//!
//! *Which core*: none; the main thread and that of `reload` read files, and any thread takes the present value without a lock.
//! *Invariants*: a start, a reload and `check` load and judge each store with the same function. [`FlawKind`] says what
//! follows from a flaw.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use auth::credential::ScramHash;
use auth::misplaced;
use auth::sasl::FileUsers;
use auth::settings::{File, Sasl, Tls};
use config::Config;
use runtime::Rt;
use rustls::ServerConfig;
use tls::{Flaw, FlawKind, Loaded, Loader, PeerConfigs};

const FILE_BYTES_MAX: u64 = 4 << 20;

/// The latest usable value of some files.
pub struct Reloaded<T>(ArcSwap<T>);

impl<T> Reloaded<T> {
    pub fn get(&self) -> Arc<T> {
        self.0.load_full()
    }
}

/// `None`: the settings name no such store, or it cannot be used, in which case [`Stores::usable`] fails.
type Slot<T> = Option<Arc<Reloaded<T>>>;

pub struct Stores {
    /// In the order of the settings.
    pub(super) listeners: Vec<ListenerStores>,
    pub(super) peer: Slot<PeerConfigs>,
    pub(super) admin_tls: Slot<ServerConfig>,
    pub(super) admin_users: Slot<FileUsers>,
    pub all: Vec<Store>,
}

pub(super) struct ListenerStores {
    pub(super) tls: Slot<ServerConfig>,
    pub(super) users: Slot<FileUsers>,
}

/// Files that are loaded together.
pub struct Store {
    pub name: String,
    pub holds_users: bool,
    pub files: Vec<PathBuf>,
    /// Of what is in use; or why the first load has failed.
    pub state: Result<State, String>,
    /// Of the contents that were tried last.
    pub(super) digests: Digests,
    replace: Box<Replace>,
}

pub(super) type Digests = Vec<Option<Vec<u8>>>;
/// Takes the flaws of what is in use.
type Replace = dyn Fn(&[Flaw]) -> Result<State, String> + Send;

pub struct State {
    /// 0: there is no certificate.
    pub expires_ms: i64,
    pub flaws: Vec<Flaw>,
}

impl<T> From<Loaded<T>> for State {
    fn from(loaded: Loaded<T>) -> State {
        State { expires_ms: loaded.expires_ms.unwrap_or(0), flaws: loaded.flaws }
    }
}

impl Stores {
    /// Goes on after a store that cannot be used, so that `check` can report all. `random` salts the users' passwords.
    pub fn load(config: &Config, random: [u8; 32]) -> Stores {
        let (policy, mut loading) = (&config.security, Loading { loader: Loader::default(), all: Vec::new(), random });
        let listeners = Vec::from_iter(config.process.listeners.iter().map(|it| ListenerStores {
            tls: loading.server(format!("listener {}", it.name), &it.tls, Some(it.advertised.host.clone())),
            users: loading.users(&it.name, &it.sasl),
        }));
        Stores {
            listeners,
            peer: loading.peer(config),
            admin_tls: loading.server("admin".into(), &policy.admin_tls, None),
            admin_users: loading.users("admin", &policy.admin_users),
            all: loading.all,
        }
    }

    /// Fails if a broker must not start with these stores, and logs their other flaws.
    pub(super) fn usable(self) -> Result<Stores, String> {
        for store in &self.all {
            refuse(&store.state.as_ref()?.flaws, FlawKind::prevents_start)?;
        }
        self.all.iter().for_each(Store::log_flaws);
        Ok(self)
    }
}

impl Store {
    /// An error leaves the earlier value in use.
    pub(super) fn reload(&mut self) -> Result<(), String> {
        self.state = Ok((self.replace)(&self.state.as_ref()?.flaws)?);
        self.log_flaws();
        Ok(())
    }

    fn log_flaws(&self) {
        for Flaw { kind, why } in self.state.iter().flat_map(|state| &state.flaws) {
            match kind {
                FlawKind::Doubt => tracing::warn!("{}: {why}", self.name),
                _ => tracing::error!("{}: {why}. Changed files need no restart", self.name),
            }
        }
    }
}

fn refuse(flaws: &[Flaw], prevents: impl Fn(FlawKind) -> bool) -> Result<(), String> {
    flaws.iter().find(|flaw| prevents(flaw.kind)).map_or(Ok(()), |flaw| Err(flaw.why.clone()))
}

struct Loading {
    loader: Loader,
    all: Vec<Store>,
    random: [u8; 32],
}

impl Loading {
    fn server(&mut self, name: String, tls: &Option<Tls>, host: Option<String>) -> Slot<ServerConfig> {
        let (files, tls) = (tls.as_ref()?.files(), tls.clone()?);
        self.add(name.clone(), false, &files, move |loader| {
            loader.server(&name, &tls, host.as_deref(), Rt::Ring.wall_ms()).map_err(|error| error.to_string())
        })
    }

    fn peer(&mut self, Config { security, process, .. }: &Config) -> Slot<PeerConfigs> {
        let (files, tls) = (security.peer.as_ref()?.files(), security.peer.clone()?);
        let host = process.advertised().host.clone();
        let others = Vec::from_iter(process.cluster.iter().flat_map(|it| &it.peers).map(|peer| peer.host.clone()));
        self.add("peer".into(), false, &files, move |loader| {
            loader.peer(&tls, &host, &others, Rt::Ring.wall_ms()).map_err(|error| error.to_string())
        })
    }

    fn users(&mut self, owner: &str, sasl: &Option<Sasl>) -> Slot<FileUsers> {
        let file = sasl.as_ref()?.users_file.as_ref()?;
        let (owned, random) = (file.clone(), self.random);
        self.add(format!("users of {owner}"), true, &[&file.path], move |_| {
            read_users(&owned, random).map(Loaded::without_certificate)
        })
    }

    fn add<T: Send + Sync + 'static>(
        &mut self,
        name: String,
        holds_users: bool,
        files: &[&Path],
        load: impl Fn(&Loader) -> Result<Loaded<T>, String> + Send + 'static,
    ) -> Slot<T> {
        let (files, loader) = (Vec::from_iter(files.iter().map(PathBuf::from)), self.loader.clone());
        // Taken first, so that a change during the load is noticed.
        let digests = digests(&files);
        let first = load(&loader);
        let slot = first.as_ref().ok().map(|loaded| Arc::new(Reloaded(ArcSwap::new(loader.adopt(loaded)))));
        let shared = slot.clone();
        let replace = Box::new(move |in_use: &[Flaw]| {
            let loaded = load(&loader)?;
            refuse(&loaded.flaws, |kind| kind.prevents_reload(in_use))?;
            shared.iter().for_each(|value| value.0.store(loader.adopt(&loaded)));
            Ok(loaded.into())
        });
        self.all.push(Store { name, holds_users, files, state: first.map(State::from), digests, replace });
        slot
    }
}

fn read_users(File { setting, path }: &File, random: [u8; 32]) -> Result<FileUsers, String> {
    const REMEDY: &str = "it must be a file of lines name:password that the broker's user can read";
    let shown = Some(misplaced::shown(path)).filter(|text| path.exists() || !misplaced::is_users(text));
    let users = read(path).map_err(|error| error.to_string()).and_then(|text| FileUsers::parse(&text, random));
    users.map_err(|why| format!("{setting}: {}: {why}; {REMEDY}", shown.as_deref().unwrap_or(misplaced::HIDDEN)))
}

pub(super) fn digests(files: &[PathBuf]) -> Digests {
    files.iter().map(|path| Some(ScramHash::Sha256.digest(&read(path).ok()?))).collect()
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would wait for its writer.
    if std::os::unix::fs::FileTypeExt::is_fifo(&std::fs::metadata(path)?.file_type()) {
        return Err(io::Error::other("it is a pipe"));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests;
