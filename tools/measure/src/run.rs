//! `cargo xtask measure`: runs the chosen rows in the order of the table.
//!
//! Invariants: a row is stored as soon as it is measured. A row that fails, or misses its goal, fails the command, but
//!   only after all other rows have run.

use anyhow::{Result, ensure};
use project::build::{self, BENCH, COMMAND, SERVER};

use crate::options::Options;
use crate::rig::{Rig, RunningSides};
use crate::stored::{self, Origin};
use crate::table::{self, Method, Row};
use crate::turns::Turn;
use crate::{disk, docs, rows};

pub(crate) fn run(options: &Options) -> Result<()> {
    if options.list {
        for section in table::sections() {
            println!("{}: {}", section.name, section.title);
            section.rows.iter().for_each(|row| println!("  {:<32} {}", row.name, row.about));
        }
        return Ok(());
    }
    if options.write_docs {
        return docs::write();
    }
    let mut rows = table::select(&options.rows)?;
    rows.iter_mut().try_for_each(|row| options.changes.apply(row))?;
    let mut programs = vec![SERVER, BENCH];
    programs.extend(rows.iter().any(|row| row.needs_command).then_some(COMMAND));
    let stores = options.stores_results() && rows.iter().any(|row| row.is_published);
    let origin = if stores { Some(Origin::build(&programs)?) } else { build::binaries(&programs).map(|()| None)? };

    let mut running = None;
    let mut failed = Vec::new();
    for row in &rows {
        if let Err(error) = measure(row, options, &mut running, origin.as_ref().filter(|_| row.is_published)) {
            eprintln!("{} FAILED: {error:#}", row.name);
            failed.push(row.name.as_str());
            // The row may have left a broker dead, or the disk full.
            running = None;
        }
    }
    ensure!(failed.is_empty(), "these rows failed: {}", failed.join(", "));
    Ok(())
}

/// Measures and prints one row, and stores its result if there is an `origin`.
///
/// The `running` brokers of the previous row are reused if both rows need the same brokers, because a new Kafka needs
/// minutes to warm up.
fn measure(row: &Row, options: &Options, running: &mut Option<RunningSides>, origin: Option<&Origin>) -> Result<()> {
    let setup = row.setup.of_brokers();
    let reusable = running.take().filter(|running| running.setup == setup);
    let running = running.insert(reusable.map_or_else(|| RunningSides::start(&setup, options), Ok)?);
    let mut rig = Rig { row, changes: &options.changes, running, warm_up_note: String::new() };
    let turns = match row.method {
        Method::Load(shape) => rows::load::measure(&mut rig, shape)?,
        Method::OnRig(measure) => measure(&mut rig)?,
        Method::Alone(measure) => rig.rounds_with_own_brokers(|| measure().map(|figures| Turn::from_json(&figures))),
    };
    println!("\n{}", docs::tables(&[(row, &turns)]));
    ensure!(turns.failed_count() < turns.0.values().flatten().count(), "no turn has succeeded");
    if let Some(origin) = origin {
        let limited = |rate| Ok(format!("XFS, on an emulated drive of {rate} MiB/s for each broker"));
        let storage = row.setup.drive_mib_per_s.map_or_else(|| disk::describe(row.setup.disk), limited)?;
        let origin = Origin { storage, note: rig.warm_up_note, ..origin.clone() };
        stored::put(&row.name, origin, turns.clone())?;
        docs::write()?;
    }
    ensure!(turns.failed_count() == 0, "some turns failed: see above");
    row.goal.map_or(Ok(()), |goal| goal.check(&turns))
}
