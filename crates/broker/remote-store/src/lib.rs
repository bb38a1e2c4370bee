//! The client of the object store for tiered records and archived metadata: S3, a directory, or a simulated store.
//!
//! *Which core*: any executor asks; the real stores work on threads of their own.
//! *Invariants*: a request may take any time, but fails soon after it stops making progress. A put or delete that failed
//! or was dropped may still take effect, even much later.
//! Keys are relative paths, and none of their names is empty or begins with a dot.
//! *Not here*: what the objects hold (`tier`, `cluster::archive`), and budgets for their memory.

mod directory;
mod error;
mod location;
mod progress;
mod real;
mod s3;
pub mod sim;

use std::ops::Range;

use bytes::Bytes;
use model::boxed;

pub use directory::MARKER;
pub use error::StoreError;
pub use location::parse_url;
pub use real::{Options, RealStore};

const NAMES_MAX: usize = 1 << 20;

/// An executor's handle to a store. Cheap to clone; not `Send`.
#[derive(Clone)]
pub enum Store {
    Real(RealStore),
    Sim(sim::Attached),
}

/// A part of a listing.
#[derive(Debug)]
pub struct Page {
    /// Sorted within the page only. A page may be empty although more follow.
    pub names: Vec<String>,
    /// `None` on the last page.
    pub next: Option<Cursor>,
}

/// Where the listing of one folder and prefix continues. It stays valid while listed names are deleted.
#[derive(Clone, Debug)]
pub struct Cursor(String);

#[derive(Clone)]
enum Part {
    Whole {
        bytes_max: u64,
    },
    /// One piece between each two adjacent byte positions.
    Pieces(Vec<u64>),
}

enum Change {
    Put(Vec<Bytes>),
    Delete,
    DeleteFolder,
}

impl Store {
    /// Stores the pieces as one object, atomically and durably.
    pub async fn put(&self, key: &str, pieces: Vec<Bytes>) -> Result<(), StoreError> {
        self.change(key, Change::Put(pieces)).await
    }

    /// Fails if the object has more than `bytes_max` bytes.
    pub async fn get(&self, key: &str, bytes_max: u64) -> Result<Bytes, StoreError> {
        Ok(self.read(key, Part::Whole { bytes_max }).await?.remove(0))
    }

    /// Reads the pieces between rising positions with one request. Each piece has its own memory, so that keeping one
    /// does not keep the others. Fails if the object ends before the last position.
    pub async fn get_pieces(&self, key: &str, positions: Vec<u64>) -> Result<Vec<Bytes>, StoreError> {
        // HTTP cannot express an empty range.
        if span(&positions).is_empty() {
            return Ok(sizes(&positions).map(|_| Bytes::new()).collect());
        }
        self.read(key, Part::Pieces(positions)).await
    }

    /// The sorted names of the objects and folders directly in a folder. `""` is the root. A missing folder is empty.
    /// SeaweedFS may still list a folder whose objects are all deleted.
    pub async fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let Page { mut names, mut next } = self.list_page(folder, "", None).await?;
        while next.is_some() {
            if names.len() > NAMES_MAX {
                return Err(StoreError::failed(
                    format!("the store's folder `{folder}` has more than {NAMES_MAX} entries"),
                    "move other programs' data out of it",
                ));
            }
            let page = self.list_page(folder, "", next).await?;
            names.extend(page.names);
            next = page.next;
        }
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Like [`Store::list`], for the names that begin with `prefix`, with one request and bounded memory.
    #[boxed(?Send)]
    pub async fn list_page(&self, folder: &str, prefix: &str, from: Option<Cursor>) -> Result<Page, StoreError> {
        if !folder.is_empty() {
            check_key(folder)?;
        }
        if prefix.contains('/') {
            return Err(StoreError::InvalidKey(prefix.to_owned()));
        }
        let from = from.map(|cursor| cursor.0);
        let mut page = match self {
            Store::Real(store) => store.list(folder.to_owned(), prefix.to_owned(), from).await?,
            Store::Sim(store) => store.list(folder, prefix, from).await?,
        };
        page.names.retain(|name| is_name(name));
        page.names.sort_unstable();
        page.names.dedup();
        Ok(page)
    }

    /// Succeeds also if the object is missing.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.change(key, Change::Delete).await
    }

    /// Deletes everything below a folder other than the root. After a failure, some of it may be gone.
    pub async fn delete_folder(&self, folder: &str) -> Result<(), StoreError> {
        self.change(folder, Change::DeleteFolder).await
    }

    #[boxed(?Send)]
    async fn read(&self, key: &str, part: Part) -> Result<Vec<Bytes>, StoreError> {
        check_key(key)?;
        match self {
            Store::Real(store) => store.read(key.to_owned(), part).await,
            Store::Sim(store) => store.read(key, part).await,
        }
    }

    #[boxed(?Send)]
    async fn change(&self, key: &str, change: Change) -> Result<(), StoreError> {
        check_key(key)?;
        match self {
            Store::Real(store) => store.change(key.to_owned(), change).await,
            Store::Sim(store) => store.change(key, change).await,
        }
    }
}

impl Page {
    /// Makes a page of the lowest names, of which more may follow if there are `names_max`.
    fn of_sorted(names: Vec<String>, names_max: usize) -> Page {
        Page { next: names.get(names_max - 1).cloned().map(Cursor), names }
    }
}

impl Part {
    /// The positions of the pieces in an object of this size.
    fn within(self, key: &str, bytes: u64) -> Result<Vec<u64>, StoreError> {
        match self {
            Part::Whole { bytes_max } if bytes <= bytes_max => Ok(vec![0, bytes]),
            Part::Whole { bytes_max } => Err(StoreError::TooLarge { key: key.to_owned(), bytes_max }),
            Part::Pieces(positions) if span(&positions).end <= bytes => Ok(positions),
            Part::Pieces(_) => Err(StoreError::TooShort(key.to_owned())),
        }
    }
}

fn span(positions: &[u64]) -> Range<u64> {
    positions.first().zip(positions.last()).map_or(0..0, |(first, last)| *first..*last)
}

fn sizes(positions: &[u64]) -> impl Iterator<Item = usize> {
    positions.windows(2).map(|pair| (pair[1] - pair[0]) as usize)
}

/// Refuses a key that could lead out of the store. Keys may come from stored objects, so they are not trusted.
fn check_key(key: &str) -> Result<(), StoreError> {
    if key.split('/').all(is_name) { Ok(()) } else { Err(StoreError::InvalidKey(key.to_owned())) }
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && name != MARKER && !name.contains(char::is_control)
}
