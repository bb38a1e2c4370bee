//! The stores through their public interface.

#![allow(clippy::unwrap_used)]

mod directory;
mod link;
mod mock;
mod s3;
mod sim;

use remote_store::{Store, StoreError};

async fn put(store: &Store, key: &str) -> Result<(), StoreError> {
    store.put(key, vec!["01234".into(), "56789".into()]).await
}

/// What every kind of store must do. It leaves the store empty.
async fn keeps_the_contract(store: &Store) {
    for key in ["t/1/a/0", "t/1/a.b", "t/10/c"] {
        put(store, key).await.unwrap();
    }
    assert_eq!(store.list("").await.unwrap(), ["t"]);
    assert_eq!(store.list("t/1").await.unwrap(), ["a", "a.b"]);
    assert_eq!(store.list_page("t/1", "a.", None).await.unwrap().names, ["a.b"]);
    assert_eq!(store.get("t/10/c", 10).await.unwrap(), "0123456789");
    assert_eq!(store.get_pieces("t/10/c", vec![3, 7, 7, 9]).await.unwrap(), ["3456", "", "78"]);
    std::assert_matches!(store.get("t/10/c", 9).await, Err(StoreError::TooLarge { .. }));
    for positions in [vec![3, 5, 11], vec![20, 30]] {
        std::assert_matches!(store.get_pieces("t/10/c", positions).await, Err(StoreError::TooShort(_)));
    }
    for key in ["none", "t/10/c/none"] {
        assert!(store.get(key, 10).await.unwrap_err().is_not_found());
        assert_eq!(store.list(key).await, Ok(Vec::new()));
        assert_eq!((store.delete(key).await, store.delete_folder(key).await), (Ok(()), Ok(())));
    }
    for key in ["", ".", "t/..", "t//1", "t/", remote_store::MARKER] {
        assert!(matches!(store.delete_folder(key).await, Err(StoreError::InvalidKey(_))), "{key}");
    }
    store.delete_folder("t/1").await.unwrap();
    assert_eq!(store.list("t").await.unwrap(), ["10"]);
    store.delete("t/10/c").await.unwrap();
    assert_eq!(store.list("").await, Ok(Vec::new()));
}
