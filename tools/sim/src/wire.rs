//! A Kafka client's connection in the simulated network. The `kafka-protocol` crate encodes requests and decodes
//! responses.
//!
//! *Invariants*: a response belongs to the oldest request; no call waits longer than [`Wire::answer_time`].

use std::collections::VecDeque;
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use futures_lite::future::or;
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use net::frame::FrameReader;
use net::stream::{Net, WriteHalf};
use runtime::Rt;

/// A client abandons a connection after waiting this long, unless it chooses another time.
const ANSWER_TIME: Duration = Duration::from_millis(2_500);
const FRAME_BYTES_MAX: usize = 16 << 20;

pub(crate) struct Wire {
    rt: Rt,
    frames: FrameReader,
    write: WriteHalf,
    next_correlation_id: i32,
    waiting: VecDeque<i32>,
    /// The address of the broker at the other end.
    pub broker: SocketAddr,
    pub answer_time: Duration,
    pub client_id: Option<&'static str>,
}

impl Wire {
    pub(crate) async fn connect(rt: &Rt, net: &Net, address: SocketAddr) -> Result<Wire> {
        let (read, write) = in_time(rt, ANSWER_TIME, async { Ok(net.connect(address).await?) }).await?;
        let frames = FrameReader::new(read, FRAME_BYTES_MAX);
        Ok(Wire {
            rt: rt.clone(),
            frames,
            write,
            next_correlation_id: 0,
            waiting: VecDeque::new(),
            broker: address,
            answer_time: ANSWER_TIME,
            client_id: None,
        })
    }

    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<()> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        let api = ApiKey::try_from(R::KEY).ok().context("a key of Kafka's")?;
        let mut bytes = BytesMut::zeroed(4);
        RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(correlation_id)
            .with_client_id(self.client_id.map(Into::into))
            .encode(&mut bytes, api.request_header_version(version))?;
        request.encode(&mut bytes, version)?;
        let length = i32::try_from(bytes.len() - 4)?;
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        self.waiting.push_back(correlation_id);
        self.send_raw(&bytes).await
    }

    /// Sends a request that gets no response.
    #[cfg(test)]
    pub(crate) async fn send_without_response<R: Request>(&mut self, request: &R, version: i16) -> Result<()> {
        self.send(request, version).await?;
        self.waiting.pop_back();
        Ok(())
    }

    pub(crate) async fn send_raw(&mut self, bytes: &[u8]) -> Result<()> {
        let write = &mut self.write;
        in_time(&self.rt, self.answer_time, async { Ok(write.write_all_vectored(&[bytes]).await?) }).await
    }

    /// Receives the response to the oldest request, which must have been an `R`.
    pub(crate) async fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response> {
        let frames = &mut self.frames;
        let mut body = in_time(&self.rt, self.answer_time, async {
            let Some(length) = frames.next_length().await? else { bail!("closed") };
            Ok(frames.body(length).await?)
        })
        .await?;
        let header = ResponseHeader::decode(&mut body, R::Response::header_version(version))?;
        ensure!(Some(header.correlation_id) == self.waiting.pop_front(), "responses leave in request order");
        R::Response::decode(&mut body, version)
    }

    pub(crate) async fn ask<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.send(request, version).await?;
        self.receive::<R>(version).await
    }
}

async fn in_time<T>(rt: &Rt, time: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    or(work, async {
        rt.sleep(time).await;
        bail!("no answer in time")
    })
    .await
}
