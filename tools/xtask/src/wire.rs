//! Hand-encodes three Kafka requests: CreateTopics, DeleteTopics, and Metadata to count the partitions that have a leader.
//!
//! Not here: a general client.
//! Why by hand: Kafka's own tools take seconds to start their JVM, which would be measured too.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const CREATE_TOPICS: (i16, i16) = (19, 4);
const DELETE_TOPICS: (i16, i16) = (20, 3);
const METADATA: (i16, i16) = (3, 4);
const LIMIT: Duration = Duration::from_secs(30);

/// A connection to a broker on this machine.
pub(crate) struct Wire(TcpStream);

impl Wire {
    pub(crate) fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).context("the broker does not listen")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(LIMIT))?;
        Ok(Self(stream))
    }

    /// Creates a topic, and waits for the answer. With several replicas, two must be in sync for writes.
    pub(crate) fn create_topic(&mut self, name: &str, partitions: i32, replicas: u16) -> Result<()> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        text(&mut body, name)?;
        body.extend(partitions.to_be_bytes());
        body.extend(replicas.to_be_bytes());
        // No assignments; one config.
        body.extend(0_i32.to_be_bytes());
        body.extend(1_i32.to_be_bytes());
        text(&mut body, "min.insync.replicas")?;
        text(&mut body, &replicas.min(2).to_string())?;
        body.extend(10_000_i32.to_be_bytes());
        body.push(0);
        self.change_topic(CREATE_TOPICS, &body).with_context(|| format!("{name} is not created"))
    }

    pub(crate) fn delete_topic(&mut self, name: &str) -> Result<()> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        text(&mut body, name)?;
        body.extend(10_000_i32.to_be_bytes());
        self.change_topic(DELETE_TOPICS, &body).with_context(|| format!("{name} is not deleted"))
    }

    fn change_topic(&mut self, api: (i16, i16), body: &[u8]) -> Result<()> {
        let answer = self.ask(api, body)?;
        let mut rest = Fields(&answer);
        // Skips the throttle time, the number of topics, and the topic's name.
        rest.take(4 + 4)?;
        rest.text()?;
        let error = rest.i16()?;
        ensure!(error == 0, "error {error}");
        Ok(())
    }

    /// Number of the topic's partitions that have a leader, according to this broker.
    pub(crate) fn led_partitions(&mut self, topic: &str) -> Result<i32> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        text(&mut body, topic)?;
        // The request must not create the topic.
        body.push(0);
        let answer = self.ask(METADATA, &body)?;
        let mut rest = Fields(&answer);
        // Skips the throttle time.
        rest.take(4)?;
        for _ in 0..rest.i32()? {
            // Skips a broker's id, host, port and rack.
            rest.take(4)?;
            rest.text()?;
            rest.take(4)?;
            rest.text()?;
        }
        // Skips the cluster id, the controller id, the number of topics, and the topic's error, name and internal flag.
        rest.text()?;
        rest.take(4 + 4 + 2)?;
        rest.text()?;
        rest.take(1)?;
        let mut led = 0;
        for _ in 0..rest.i32()? {
            // The fields of a partition are error, index, leader, replicas and in-sync replicas.
            rest.take(2 + 4)?;
            led += i32::from(rest.i32()? >= 0);
            for _ in 0..2 {
                let count = usize::try_from(rest.i32()?)?;
                rest.take(4 * count)?;
            }
        }
        Ok(led)
    }

    fn ask(&mut self, (api, version): (i16, i16), body: &[u8]) -> Result<Vec<u8>> {
        let mut request = Vec::new();
        request.extend(api.to_be_bytes());
        request.extend(version.to_be_bytes());
        request.extend(1_i32.to_be_bytes());
        text(&mut request, "xtask")?;
        request.extend(body);
        self.0.write_all(&[&i32::try_from(request.len())?.to_be_bytes()[..], &request].concat())?;
        let mut size = [0; 4];
        self.0.read_exact(&mut size)?;
        let mut answer = vec![0; usize::try_from(i32::from_be_bytes(size))?];
        self.0.read_exact(&mut answer)?;
        // The answer begins with the correlation id.
        ensure!(answer.len() >= 4, "an answer without a header");
        Ok(answer.split_off(4))
    }
}

fn text(bytes: &mut Vec<u8>, text: &str) -> Result<()> {
    bytes.extend(i16::try_from(text.len())?.to_be_bytes());
    bytes.extend(text.as_bytes());
    Ok(())
}

/// The part of an answer that has not been read yet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).context("an answer that ends too soon")?;
        self.0 = rest;
        Ok(taken)
    }

    fn i16(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(self.take(2)?.try_into()?))
    }

    fn i32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into()?))
    }

    /// Reads a string; a null string is returned as empty.
    fn text(&mut self) -> Result<&'a [u8]> {
        let count = self.i16()?;
        self.take(usize::try_from(count).unwrap_or(0))
    }
}
