//! Tests of persistent peer streams against a fake member.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::StreamExt as _;
use refrain_proto::peer::{
    PipeReply, PipeRequest, ReadIndexReply, ReadIndexRequest, pipe_reply, pipe_request,
};
use tokio::{net::TcpListener, sync::Notify};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Streaming, body::Body, codegen::http, server::Grpc};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::{
    cluster::{Node, cluster},
    network::non_member,
};
use crate::peers::pipe::Pipe;

/// The member replies to this request only after `Member::release` is notified.
const HELD: u64 = 100;
/// The member closes the stream after it has replied to this request.
const LAST: u64 = 200;

/// A member that replies to `ReadIndex` with the request's term as the index.
#[derive(Default)]
struct Member {
    stream_calls: AtomicUsize,
    holding: Notify,
    release: Notify,
}

fn echo(request: &ReadIndexRequest) -> ReadIndexReply {
    ReadIndexReply { index: request.term.unwrap(), ..ReadIndexReply::default() }
}

impl Member {
    /// Starts the member, and returns a pipe to it and the node that the pipe belongs to.
    async fn start(self: &Arc<Self>) -> (Pipe, Node) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let member = Arc::clone(self);
        let service = service_fn(move |request| Arc::clone(&member).handle(request));
        let server = tonic::transport::Server::builder();
        tokio::spawn(server.serve_with_incoming(service, TcpListenerStream::new(listener)));
        let node = cluster(1).await.remove(0);
        (Pipe::new(&non_member(&node), &address), node)
    }

    async fn handle(
        self: Arc<Self>,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Infallible> {
        self.stream_calls.fetch_add(1, Ordering::Relaxed);
        let streaming = service_fn(move |request: Request<Streaming<PipeRequest>>| {
            let (member, mut requests) = (Arc::clone(&self), request.into_inner());
            let replies = async_stream::stream! {
                while let Ok(Some(PipeRequest { request })) = requests.message().await {
                    let Some(pipe_request::Request::ReadIndex(request)) = request else {
                        panic!("unexpected request");
                    };
                    if request.term == Some(HELD) {
                        member.holding.notify_one();
                        member.release.notified().await;
                    }
                    yield Ok(PipeReply { reply: Some(pipe_reply::Reply::ReadIndex(echo(&request))) });
                    if request.term == Some(LAST) {
                        break;
                    }
                }
            };
            std::future::ready(Ok(Response::new(replies.boxed())))
        });
        let mut grpc = Grpc::new(ProstCodec::default());
        Ok(grpc.streaming(streaming, request).await)
    }

    fn stream_calls(&self) -> usize {
        self.stream_calls.load(Ordering::Relaxed)
    }
}

async fn assert_echoes(pipe: &mut Pipe, term: u64) {
    let request = ReadIndexRequest { envelope: None, term: Some(term) };
    assert_eq!(pipe.read_index(request).await.unwrap().index, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_is_reused_and_reopened_after_it_ends() {
    let member = Arc::new(Member::default());
    let (mut pipe, _node) = member.start().await;
    for term in [1, 2, LAST] {
        assert_echoes(&mut pipe, term).await;
    }
    assert_eq!(member.stream_calls(), 1);
    assert_echoes(&mut pipe, 3).await;
    assert_eq!(member.stream_calls(), 2);
}

/// A late reply would give the next read an outdated index.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reply_to_canceled_request_is_not_given_to_the_next() {
    let member = Arc::new(Member::default());
    let (mut pipe, _node) = member.start().await;
    assert_echoes(&mut pipe, 1).await;
    tokio::select! {
        () = assert_echoes(&mut pipe, HELD) => panic!("the reply was not held"),
        () = member.holding.notified() => member.release.notify_one(),
    }
    assert_echoes(&mut pipe, 2).await;
}
