//! The flags that are no part of the load: which runs are made, and where their results go.

use super::Sweep;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Study {
    /// Write one line of JSON with configuration and figures to this file, or to standard output (-)
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub json: Option<String>,
    /// Run once for each value of one flag: --sweep concurrency=1,8,64,256
    #[arg(long, value_name = "FLAG=V1,V2,..", help_heading = "Output")]
    pub sweep: Option<Sweep>,
    /// Draw the results of the sweep to this file
    #[arg(long, value_name = "FILE", requires = "sweep", help_heading = "Output")]
    pub svg: Option<String>,
    /// Write a self-contained page with charts, figures, the command and this machine's hardware to this file
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub html: Option<String>,
    /// Describe the brokers' hardware on that page, e.g. '16 cores, NVMe, XFS, 25 Gbit/s'
    #[arg(long, value_name = "TEXT", requires = "html", help_heading = "Output")]
    pub broker_hardware: Option<String>,
}
