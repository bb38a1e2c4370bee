//! Tests on real executors. A test that ends its process runs in a child process.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::*;

fn spec(name: &str, main: Main) -> ExecutorSpec {
    ExecutorSpec { name: name.into(), placement: None, main }
}

fn main_of<F: Future<Output = ()> + 'static>(main: impl FnOnce(Rt) -> F + Send + 'static) -> Main {
    Box::new(move |rt| Box::pin(main(rt)))
}

#[test]
fn tasks_sleep_yield_and_unblock_on_a_real_executor() {
    let order = run_alone(|rt| async move {
        let (sender, receiver) = mpsc::channel();
        for name in ["first", "second"] {
            let (rt2, sender) = (rt.clone(), sender.clone());
            rt.spawn(async move {
                sender.send(name).expect("it listens");
                rt2.yield_if_needed().await;
            });
        }
        rt.yield_now().await;
        let before = rt.now();
        rt.sleep(Duration::from_millis(20)).await;
        assert!(rt.now().since(before) >= Duration::from_millis(20));
        assert_eq!(rt.unblock(|| 6 * 7).await, 42);
        assert_ne!(rt.random_u64(), rt.random_u64());
        assert!(rt.wall_ms() > 1_600_000_000_000);
        receiver.try_iter().collect::<Vec<_>>()
    })
    .expect("it starts");
    assert_eq!(order, ["first", "second"]);
}

#[test]
fn a_raised_flag_ends_waiting_executors() {
    let (stop, flag) = stop_pair();
    let waiting = main_of(move |rt| async move {
        let other = flag.clone();
        rt.spawn(async move { other.raised().await });
        flag.raised().await;
        assert!(flag.is_raised());
    });
    let executors = start(vec![spec("waiting", waiting)], &Options::default()).expect("it starts");
    stop.raise();
    executors.join();
}

#[test]
fn the_blocking_pool_of_a_pinned_executor_runs_on_the_processors_for_helpers() {
    let cpu = *allowed_cpus().last().expect("there is a processor");
    let (result, results) = mpsc::channel();
    let main = main_of(move |rt| async move { result.send(rt.unblock(allowed_cpus).await).expect("it listens") });
    let spec = ExecutorSpec { name: "pinned".into(), placement: Some(cpu), main };
    start(vec![spec], &Options::default()).expect("it starts").join();
    let mut helpers = topology::Topology::of_this_process().helper_cpus_for(cpu);
    helpers.sort_unstable();
    assert_eq!(results.recv().expect("it ran"), helpers);
}

#[test]
fn pinning_to_a_processor_that_is_not_ours_runs_unpinned() {
    for placement in [allowed_cpus().last().copied(), Some(4000)] {
        let (result, results) = mpsc::channel();
        let main = main_of(move |_| async move { result.send(allowed_cpus()).expect("it listens") });
        let spec = ExecutorSpec { name: "pinned".into(), placement, main };
        start(vec![spec], &Options::default()).expect("it starts").join();
        let cpus = results.recv().expect("it ran");
        match placement {
            Some(4000) => assert_eq!(cpus, allowed_cpus()),
            _ => assert_eq!(cpus, [placement.expect("there is a processor")]),
        }
    }
}

/// No wake-up may be lost permanently. Runs short tasks next to a thread that competes for the processor.
#[test]
fn a_busy_executor_never_stalls_for_long() {
    let longest = run_alone(|rt| async move {
        let mut longest = Duration::ZERO;
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(600) {
            let before = rt.now();
            rt.unblock(|| ()).await;
            longest = longest.max(rt.now().since(before));
        }
        longest
    })
    .expect("it starts");
    assert!(longest < Duration::from_secs(2), "stalled for {longest:?}");
}

/// The variable that tells a child process which case to run.
const CASE: &str = "CHRONIK_TEST_CASE";

/// The case to run, if this is such a child process.
fn case() -> Option<String> {
    std::env::var(CASE).ok()
}

/// A command that runs the test `name` again in a child process, as `case`.
fn child(name: &str, case: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("we run from a file"));
    command.args(["--exact", name, "--nocapture", "--test-threads", "1"]).env(CASE, case);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    // The test harness's own threads must not take the signals either. In a broker, the main thread blocks them first.
    // SAFETY: only signal masks are touched between fork and exec.
    unsafe {
        command.pre_exec(|| {
            block_stop_signals();
            Ok(())
        })
    };
    command
}

fn panics_in_a_task() {
    let main = main_of(|rt| async move {
        rt.spawn(async { panic!("the offsets is broken") });
        rt.sleep(Duration::from_secs(60)).await;
    });
    start(vec![spec("shard-7", main)], &Options::default()).expect("it starts").join();
}

fn panics_in_handed_off_work() {
    let main = main_of(|rt| async move { rt.unblock(|| panic!("cannot decompress")).await });
    start(vec![spec("shard-8", main)], &Options::default()).expect("it starts").join();
}

#[test]
fn a_panic_on_an_executor_ends_the_process_with_its_name() {
    match case().as_deref() {
        Some("task") => panics_in_a_task(),
        Some(_) => panics_in_handed_off_work(),
        None => watches_children_panic(),
    }
}

fn watches_children_panic() {
    let cases = [
        ("task", "executor shard-7 panicked", "the offsets is broken"),
        ("handed off", "executor shard-8 panicked", "cannot decompress"),
    ];
    for (case, name, reason) in cases {
        let output = child("tests::a_panic_on_an_executor_ends_the_process_with_its_name", case).output();
        let output = output.expect("the child starts");
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(101), "{text}");
        assert!(text.contains(name) && text.contains(reason), "{text}");
    }
}

fn waits_for_a_signal() {
    block_stop_signals();
    let (stop, flag) = stop_pair();
    let main = main_of(move |_| async move {
        println!("ready");
        flag.raised().await;
    });
    let executors = start(vec![spec("waiting", main)], &Options::default()).expect("it starts");
    let signal = wait_for_stop_signal();
    stop.raise();
    executors.join();
    println!("stopped by {signal:?}");
}

#[test]
fn a_stop_signal_reaches_the_main_thread_only() {
    if case().is_some() { waits_for_a_signal() } else { signals_children() }
}

fn signals_children() {
    use rustix::process::{Pid, Signal, kill_process};
    use std::io::{BufRead, BufReader, Read};
    for (signal, name) in [(Signal::TERM, "Terminate"), (Signal::INT, "Interrupt")] {
        let child = child("tests::a_stop_signal_reaches_the_main_thread_only", "wait").spawn();
        let mut child = child.expect("the child starts");
        let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut line = String::new();
        while !line.contains("ready") {
            line.clear();
            assert!(output.read_line(&mut line).expect("it can be read") > 0, "the child ended early");
        }
        assert_eq!(kill_process(Pid::from_child(&child), signal), Ok(()));
        let mut rest = String::new();
        output.read_to_string(&mut rest).expect("it can be read");
        assert!(child.wait().expect("it ends").success());
        assert!(rest.contains(&format!("stopped by {name}")), "{rest}");
    }
}

#[test]
fn limits_are_raised_to_the_hard_ones() {
    let limits = process::raise_limits();
    assert!(limits.open_files > 0);
    assert_eq!(limits, process::raise_limits());
}
