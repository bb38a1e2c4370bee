//! The simulated store and its faults.

use std::time::Duration;

use remote_store::Store;
use remote_store::sim::{Faults, SimStore};
use runtime::sim::SimRuntime;

use crate::{keeps_the_contract, put};

/// Runs `work` as a process, which then dies.
fn run(runtime: &SimRuntime, shared: &SimStore, work: impl AsyncFnOnce(&Store) + 'static) {
    let (executor, rt) = runtime.new_executor("broker");
    let store = shared.attach(&rt);
    rt.spawn(async move { work(&store).await });
    runtime.run_ready();
    while let Some(due) = runtime.next_due() {
        runtime.run_due(due);
        runtime.run_ready();
    }
    assert_eq!(runtime.task_count(executor), 0);
    runtime.kill_executor(executor);
}

#[test]
fn the_simulated_store_keeps_the_contract() {
    run(&SimRuntime::new(1), &SimStore::default(), keeps_the_contract);
}

#[test]
fn a_failed_put_takes_effect_never_at_once_or_after_its_sender_died() {
    let (runtime, shared, late_by) = (SimRuntime::new(1), SimStore::default(), Duration::from_secs(3600));
    for (key, faults) in [
        ("down", Faults { is_down: true, ..Faults::default() }),
        ("frozen", Faults { is_frozen: true, ..Faults::default() }),
        ("late", Faults { late_percent: 100, late_by, ..Faults::default() }),
        ("lost", Faults { lost_answer_percent: 100, ..Faults::default() }),
    ] {
        shared.set_faults(faults);
        run(&runtime, &shared, async move |store| assert!(put(store, key).await.is_err()));
    }
    assert_eq!(Vec::from_iter(shared.objects().into_keys()), ["lost"]);
    runtime.run_due(runtime.now_ns() + late_by.as_nanos() as u64);
    run(&runtime, &shared, async |store| assert_eq!(store.list("").await.unwrap(), ["late", "lost"]));
    assert_eq!(shared.requests(), 5);
}

#[test]
fn a_listing_goes_on_after_its_names_are_deleted() {
    let shared = SimStore::default();
    for key in (0..1500).flat_map(|number| [format!("t/a{number}/0"), format!("t/a{number}/1"), format!("t/b{number}")])
    {
        shared.set_object(&key, Some("".into()));
    }
    run(&SimRuntime::new(1), &shared, async |store| {
        assert_eq!(store.list("t").await.unwrap().len(), 3000);
        let first = store.list_page("t", "a", None).await.unwrap();
        for name in &first.names {
            store.delete_folder(&format!("t/{name}")).await.unwrap();
        }
        let second = store.list_page("t", "a", first.next).await.unwrap();
        assert_eq!((first.names.len(), second.names.len(), second.next.is_none()), (1000, 500, true));
    });
}
