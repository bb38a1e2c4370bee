//! Shows what a command is about to do, and asks.
//!
//! One rule decides what asks: a change that can delete something in the cluster, or make something unavailable.
//! *Invariants*: only a terminal can answer, so no text in a pipe is ever taken for a yes.

use std::io::{self, IsTerminal, Write};

use kafka_client::Client;

use crate::{Failure, note};

#[derive(Debug, clap::Args)]
pub struct Consent {
    /// Does not ask before it deletes something or makes it unavailable
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// With `--yes`, the command shows no preview.
    pub fn is_given(&self) -> bool {
        self.yes
    }

    /// For a change that destroys no records. A script gets only a warning.
    pub fn ask_on_terminal(&self, client: &Client, preview: &str, deed: &str) -> Result<(), Failure> {
        if self.yes || (io::stdin().is_terminal() && io::stderr().is_terminal()) {
            return self.ask(client, preview, deed);
        }
        note(format_args!("warning: this will {deed}"));
        Ok(())
    }

    /// `deed` completes "this would ...". The question names the cluster, which a profile may have chosen unseen.
    pub fn ask(&self, client: &Client, preview: &str, deed: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        preview.lines().for_each(note);
        note(format_args!("In {}, this would {deed}.", client.cluster_name()));
        if !io::stdin().is_terminal() {
            return Err(Failure::Final("nothing was changed: add --yes to go ahead".to_owned()));
        }
        let mut answer = String::new();
        let asked = write!(io::stderr(), "Go ahead? [y/N] ").and_then(|()| io::stdin().read_line(&mut answer));
        match &*answer.trim().to_lowercase() {
            "y" | "yes" if asked.is_ok() => Ok(()),
            _ => Err(Failure::Final("nothing was changed".to_owned())),
        }
    }
}
