//! What a relay caches, and what its readers receive.

use crate::edges::{coordinator, in_time};
use bytes::Bytes;
use quorum_cluster::member::LinkOptions;
use quorum_cluster::weights::{PolicyVersion, Sink, Stream};
use quorum_core::footprint::LARGE_VERSION;
use quorum_proto::v1::{self, relay_client::RelayClient};
use quorum_rollout_worker::relay::{Relay, RelayCache, RelayOptions, Tee};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Status, Streaming};

async fn relay(relay_seconds: f64) -> Relay {
    let (_, running) = coordinator(|c| (c.cluster.relay_fanout, c.cluster.relay_seconds) = (3, relay_seconds)).await;
    let mut relay = Relay::bind(RelayOptions { link: running.link(), ..Default::default() }).await.unwrap();
    relay.serve(&running.session().await).unwrap();
    relay
}

fn weights(version: u64) -> Arc<PolicyVersion> {
    Arc::new(PolicyVersion { version, params: vec![1.0].into(), digest: "digest".into() })
}

fn arriving(cache: &RelayCache, stream: Stream, total: usize) -> Tee {
    let mut tee = cache.tee(false);
    tee.begin(stream, total as u64, "digest").unwrap();
    tee
}

async fn ask(relay: &Relay, run: &str, version: u64, teacher: bool) -> Result<Streaming<v1::WeightChunk>, Status> {
    let caller = Some(v1::Caller { run_id: run.into(), ..Default::default() });
    let channel = tonic::transport::Endpoint::from_shared(relay.url.clone()).unwrap().connect_lazy();
    let request = v1::FetchWeightsRequest { caller, version, teacher, ..Default::default() };
    Ok(RelayClient::new(channel).fetch_weights(request).await?.into_inner())
}

/// The sizes of the chunks of a stream, and how it ends.
async fn read(stream: Result<Streaming<v1::WeightChunk>, Status>) -> (Vec<usize>, Code) {
    let mut stream = stream.unwrap();
    let mut sizes = Vec::new();
    loop {
        match in_time(stream.message()).await {
            Ok(Some(chunk)) if sizes.len() < 20 => sizes.push(chunk.data.len()),
            end => return (sizes, end.err().map_or(Code::Ok, |status| status.code())),
        }
    }
}

#[tokio::test]
async fn twice_its_fanout_read_along_and_are_sent_elsewhere_if_the_source_fails() {
    let relay = relay(600.0).await;
    assert_eq!(ask(&relay, "run-2", 1, false).await.unwrap_err().code(), Code::PermissionDenied);
    let readers = futures::future::join_all((0..6).map(|_| ask(&relay, "run-1", 1, false))).await;
    assert_eq!(ask(&relay, "run-1", 1, false).await.unwrap_err().code(), Code::ResourceExhausted);
    let mut tee = arriving(&relay.cache, Stream::Whole(1), 5);
    ["abc", "de"].into_iter().for_each(|part| tee.add(&Bytes::from(part)).unwrap());
    tee.finish(None);
    for reader in readers {
        assert_eq!(read(reader).await, (vec![3, 2], Code::Ok));
    }
    drop(arriving(&relay.cache, Stream::Whole(2), 5));
    assert_eq!(read(ask(&relay, "run-1", 2, false).await).await, (vec![], Code::Aborted));
    arriving(&relay.cache, Stream::Whole(2), 4).finish(Some(&weights(2)));
    assert_eq!(read(ask(&relay, "run-1", 2, false).await).await, (vec![4], Code::Ok), "from the weights themselves");

    let address = relay.url.replace("http://", "");
    drop(relay);
    let closed = async {
        while tokio::net::TcpStream::connect(&address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    in_time(closed).await;
}

#[tokio::test]
async fn what_never_comes_is_waited_for_with_signs_of_life() {
    let relay = relay(3.0).await;
    relay.cache.hold(&weights(1));
    assert_eq!(read(ask(&relay, "run-1", 1, false).await).await, (vec![4], Code::Ok));
    let (signs, end) = read(ask(&relay, "run-1", 1, true).await).await;
    assert!((2..=5).contains(&signs.len()), "{signs:?} {end}");
    assert_eq!(end, Code::NotFound, "{signs:?} {end}");
}

#[tokio::test]
async fn the_frozen_weights_stay_with_two_small_versions_or_a_large_one() {
    use Stream::{Delta, Frozen, Whole};
    let retained = async |streams: &[Stream], total| {
        let cache = relay(1.0).await.cache.clone();
        streams.iter().for_each(|s| drop(arriving(&cache, *s, if *s == Frozen { 1 } else { total })));
        streams.iter().copied().filter(|s| cache.get(*s).is_some()).collect::<Vec<_>>()
    };
    let versions = [Whole(1), Frozen, Whole(2), Whole(3)];
    assert_eq!(retained(&versions, LARGE_VERSION).await, versions[1..]);
    assert_eq!(retained(&versions, LARGE_VERSION + 1).await, [Frozen, Whole(3)]);
    let many = [Whole(3), Frozen, Delta(1, 4), Delta(2, 4), Delta(3, 4), Whole(4)];
    assert_eq!(retained(&many, 1).await, many[1..]);
}

#[tokio::test]
async fn nothing_is_kept_for_nobody_nor_much_in_memory() {
    assert!(!RelayCache::new(None).keeps(Stream::Frozen, 1), "before its first session");
    let relay = relay(600.0).await;
    relay.cache.tee(true).begin(Stream::Frozen, 1, "digest").unwrap();
    assert!(relay.cache.get(Stream::Frozen).is_none());
    let mut tee = arriving(&relay.cache, Stream::Whole(1), LARGE_VERSION);
    tee.add(&Bytes::from("abc")).unwrap();
    tee.finish(None);
    assert_eq!(read(ask(&relay, "run-1", 1, false).await).await, (vec![], Code::Aborted));

    let link = LinkOptions { url: relay.url.clone(), tls_cert: Some("cert.pem".into()), ..Default::default() };
    let near = Relay::bind(RelayOptions { link, ..Default::default() }).await.unwrap();
    assert!(near.url.starts_with("http://"), "on loopback no certificate is shown");
}
