//! A DescribeConfigs response whose results are encoded as they are added.
//!
//! *Why*: tools describe all topics at once, and the structs of a topic's configs take ten times their encoded size.

use bytes::BytesMut;
use kafka_protocol::messages::DescribeConfigsResponse;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::protocol::buf::ByteBufMut;
use kafka_protocol::protocol::{Encodable, HeaderVersion};

use crate::throttle::NamesPause;
use crate::wire::error::{Code, ErrorCodes};

const FLEXIBLE_SINCE: i16 = 4;

pub(crate) struct DescribedConfigs {
    pause_ms: i32,
    pub(crate) results: Results,
}

pub(crate) struct Results {
    version: i16,
    codes: Vec<Code>,
    encoded: BytesMut,
    error: Option<String>,
}

impl DescribedConfigs {
    pub(super) fn new(version: i16) -> DescribedConfigs {
        let (codes, encoded, error) = Default::default();
        DescribedConfigs { pause_ms: 0, results: Results { version, codes, encoded, error } }
    }

    pub(super) fn bytes(&self) -> usize {
        self.results.encoded.len()
    }

    /// What stands before the results, and after them.
    fn around(&self, version: i16) -> (Vec<u8>, &'static [u8]) {
        let (mut head, count) = (self.pause_ms.to_be_bytes().to_vec(), self.results.codes.len() as u32);
        if version < FLEXIBLE_SINCE {
            head.extend(count.to_be_bytes());
            return (head, &[]);
        }
        let mut rest = count + 1;
        while rest >= 0x80 {
            head.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        head.push(rest as u8);
        (head, &[0])
    }
}

impl Extend<DescribeConfigsResult> for Results {
    fn extend<I: IntoIterator<Item = DescribeConfigsResult>>(&mut self, results: I) {
        for result in results {
            self.codes.push(result.error_code);
            if let Err(error) = result.encode(&mut self.encoded, self.version) {
                self.error = Some(error.to_string());
            }
        }
    }
}

impl Encodable for DescribedConfigs {
    fn encode<B: ByteBufMut>(&self, out: &mut B, version: i16) -> anyhow::Result<()> {
        if let Some(error) = &self.results.error {
            anyhow::bail!("{error}");
        }
        let (head, end) = self.around(version);
        [&head[..], &self.results.encoded, end].into_iter().for_each(|piece| out.put_slice(piece));
        Ok(())
    }

    fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
        let (head, end) = self.around(version);
        Ok(head.len() + self.bytes() + end.len())
    }
}

impl HeaderVersion for DescribedConfigs {
    fn header_version(version: i16) -> i16 {
        DescribeConfigsResponse::header_version(version)
    }
}

impl ErrorCodes for DescribedConfigs {
    fn error_codes(&self) -> impl Iterator<Item = Code> {
        self.results.codes.iter().copied()
    }
}

impl NamesPause for DescribedConfigs {
    fn set_pause(&mut self, _: i16, pause_ms: i32) {
        self.pause_ms = pause_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_codec() {
        for (version, count) in [(1, 0), (3, 300), (4, 0), (4, 127), (4, 300)] {
            let results = vec![DescribeConfigsResult::default().with_resource_name("t".into()); count];
            let (mut ours, mut bytes) = (DescribedConfigs::new(version), [BytesMut::new(), BytesMut::new()]);
            ours.results.extend(results.clone());
            ours.set_pause(version, 7);
            let whole = DescribeConfigsResponse::default().with_throttle_time_ms(7).with_results(results);
            ours.encode(&mut bytes[0], version).and(whole.encode(&mut bytes[1], version)).expect("both are valid");
            assert_eq!((&bytes[0], ours.compute_size(version).ok()), (&bytes[1], Some(bytes[1].len())));
        }
    }
}
