//! The thread that exports spans to the collector.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use tokio::sync::{mpsc, watch};
use tonic::transport::{Channel, Endpoint};

use super::{Tracer, attribute};
use crate::logging::{self, Field};
use config::TracingConfig;

/// The most spans in the queue. Further ones are dropped.
const QUEUE_MAX: usize = 2048;
/// The most spans in one request.
const BATCH_MAX: usize = 512;
/// How long the first span of a batch waits for others.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// The timeout of one attempt to send a batch.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses between attempts. After the last one, the batch is dropped.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(3), Duration::from_secs(9)];
/// How long the process waits at its end for the last spans to be sent.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The exporter's thread, and the channel that stops it.
pub struct Exporter {
    pub tracer: Arc<Tracer>,
    stop: watch::Sender<bool>,
    thread: JoinHandle<()>,
}

struct Sender {
    channel: Channel,
    resource: Resource,
    dropped: Arc<AtomicU64>,
    stopping: watch::Receiver<bool>,
}

impl Exporter {
    /// Fails if the address is invalid. A connection is opened only when there are spans to send.
    pub fn start(config: &TracingConfig) -> io::Result<Exporter> {
        let address = config.address.strip_prefix("http://").unwrap_or(&config.address);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|why| {
            io::Error::other(format!("--distributed-tracing-address={address} is not a valid address: {why}"))
        })?;
        let (queue, spans) = mpsc::channel(QUEUE_MAX);
        let (stop, stopping) = watch::channel(false);
        let dropped = Arc::new(AtomicU64::new(0));
        let tracer = Arc::new(Tracer::new(config.sampling_per_million, queue, dropped.clone()));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let resource = resource(config);
        let thread = std::thread::Builder::new().name("spans".to_owned()).spawn(move || {
            runtime.block_on(async {
                let channel = endpoint.connect_timeout(ATTEMPT_TIMEOUT).connect_lazy();
                Sender { channel, resource, dropped, stopping }.run(spans).await;
            });
        })?;
        let fields: [Field<'_>; 4] = [
            ("address", address.into()),
            ("service-name", (&config.service_name).into()),
            ("service-instance-id", (&config.instance_id).into()),
            ("sampling-rate", config.sampling_per_million.into()),
        ];
        logging::info("distributed tracing setup enabled", &fields);
        Ok(Exporter { tracer, stop, thread })
    }

    /// Stops the thread, after a short time to send the remaining spans.
    pub fn stop(self) {
        self.stop.send_replace(true);
        if self.thread.join().is_err() {
            logging::error("the thread that exports traces has failed", &[]);
        }
    }
}

fn resource(config: &TracingConfig) -> Resource {
    let mut attributes = vec![attribute::text("service.name", &config.service_name)];
    if !config.instance_id.is_empty() {
        attributes.push(attribute::text("service.instance.id", &config.instance_id));
    }
    Resource { attributes, ..Default::default() }
}

impl Sender {
    /// Runs until the process stops, then for a short time to send the remaining spans.
    async fn run(self, spans: mpsc::Receiver<Span>) {
        let mut stopping = self.stopping.clone();
        let export_spans = self.export_spans(spans);
        tokio::pin!(export_spans);
        tokio::select! {
            () = &mut export_spans => return,
            _ = stopping.wait_for(|stop| *stop) => {}
        }
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, export_spans).await.is_err() {
            logging::warn("the collector did not accept the last traces in time", &[]);
        }
    }

    async fn export_spans(mut self, mut spans: mpsc::Receiver<Span>) {
        let mut stopping = self.stopping.clone();
        let mut batch = Vec::new();
        loop {
            tokio::select! {
                biased;
                count = spans.recv_many(&mut batch, BATCH_MAX) => if count == 0 { return },
                // Spans that are already in the queue are still received after this.
                _ = stopping.wait_for(|stop| *stop), if !spans.is_closed() => {
                    spans.close();
                    continue;
                }
            }
            tokio::select! {
                biased;
                () = fill(&mut spans, &mut batch) => {}
                () = tokio::time::sleep(BATCH_DELAY) => {}
                _ = stopping.wait_for(|stop| *stop) => {}
            }
            self.send_batch(std::mem::take(&mut batch)).await;
        }
    }

    /// Sends a batch, with retries.
    async fn send_batch(&mut self, batch: Vec<Span>) {
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            logging::warn("dropped traces, because the collector is too slow", &[("spans", dropped.into())]);
        }
        let count = batch.len();
        let request = self.request(batch);
        let mut pauses = RETRY_PAUSES.iter();
        loop {
            let outcome = tokio::time::timeout(ATTEMPT_TIMEOUT, self.export(request.clone())).await;
            let failure = match outcome {
                Ok(Ok(())) => return,
                Ok(Err(status)) => format!("{:?}: {}", status.code(), status.message()),
                Err(_) => "no response in time".to_owned(),
            };
            let pause = pauses.next().filter(|_| !*self.stopping.borrow());
            let Some(pause) = pause else {
                logging::warn("failed to export traces", &[("spans", count.into()), ("error", failure.into())]);
                return;
            };
            tokio::select! {
                () = tokio::time::sleep(*pause) => {}
                _ = self.stopping.wait_for(|stop| *stop) => {}
            }
        }
    }

    fn request(&self, spans: Vec<Span>) -> ExportTraceServiceRequest {
        let (name, version) = ("quorate".to_owned(), env!("CARGO_PKG_VERSION").to_owned());
        let scope = InstrumentationScope { name, version, ..Default::default() };
        let scope_spans = vec![ScopeSpans { scope: Some(scope), spans, ..Default::default() }];
        let resource = Some(self.resource.clone());
        let resource_spans = vec![ResourceSpans { resource, scope_spans, ..Default::default() }];
        ExportTraceServiceRequest { resource_spans }
    }

    async fn export(&self, request: ExportTraceServiceRequest) -> Result<(), tonic::Status> {
        let response = TraceServiceClient::new(self.channel.clone()).export(request).await?;
        match response.into_inner().partial_success {
            Some(partial) if partial.rejected_spans > 0 => {
                let fields = [("spans", partial.rejected_spans.into()), ("error", partial.error_message.into())];
                logging::warn("the collector rejected traces", &fields);
            }
            _ => {}
        }
        Ok(())
    }
}

async fn fill(spans: &mut mpsc::Receiver<Span>, batch: &mut Vec<Span>) {
    while batch.len() < BATCH_MAX && spans.recv_many(batch, BATCH_MAX - batch.len()).await > 0 {}
}
