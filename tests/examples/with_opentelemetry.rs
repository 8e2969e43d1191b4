//! Marks the OpenTelemetry span of a rejected call: `cargo run -p breaker-tests --features examples --example with_opentelemetry`.
//!
//! Each checkout calls a service that is down, until the breaker opens. Without an agent, the local breaker does.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;

use breaker_client::{BreakerEvent, CallError, CallReport, Client, LocalBreaker};
use opentelemetry::context::FutureExt;
use opentelemetry::trace::{TraceContextExt, Tracer, TracerProvider, get_active_span};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::connect_default().with_local_breaker(LocalBreaker::default());
    client.set_listener(|event| {
        // A rejection arrives in the caller's task, so the active span is the caller's.
        if let BreakerEvent::Rejected { service, rejected } = event {
            let attributes =
                vec![KeyValue::new("service", service.to_owned()), KeyValue::new("reason", rejected.to_string())];
            get_active_span(|span| span.add_event("breaker.rejected", attributes));
        }
    })?;

    let provider = SdkTracerProvider::builder().with_simple_exporter(Printer).build();
    loop {
        let span = Context::current_with_span(provider.tracer("shop").start("checkout"));
        let call = client.call("payments", charge(), |_| CallReport::failure("connect"));
        if let Err(CallError::Rejected(_)) = call.with_context(span).await {
            return Ok(provider.shutdown()?);
        }
    }
}

async fn charge() -> std::io::Result<()> {
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    Err(std::io::ErrorKind::ConnectionRefused.into())
}

/// Prints each span with its first event.
#[derive(Debug)]
struct Printer;

impl SpanExporter for Printer {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        for span in spans {
            let event = span.events.first().map(|event| {
                event
                    .attributes
                    .iter()
                    .fold(event.name.to_string(), |text, of| format!("{text} {}={}", of.key, of.value))
            });
            println!("span {}: {}", span.name, event.as_deref().unwrap_or("no events"));
        }
        Ok(())
    }
}
