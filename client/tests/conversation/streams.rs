//! The reports of event streams that stall, and of healthy ones that look similar.

mod provider;

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use breaker_client::CallReport;
use tokio::time::{sleep, timeout};

use self::provider::Event::{Data, End, Error};
use self::provider::{Adapter, HEALTHY, Provider, Script};

const MS: Duration = Duration::from_millis(1);
const ADAPTERS: [Adapter; 2] = [Adapter::Tower, Adapter::Reqwest];

const SILENT: Script = &[];
const ONE_EVENT: Script = &[(100, Data)];
const LONG: Script = &[(200, Data); 30];
const CUT: Script = &[(100, Data), (100, Error(ErrorKind::ConnectionReset))];

/// A deferred stream returns its permit at the headers.
const RETURNED: &str = "permit Cancelled";
const SUCCESS: [&str; 2] = [RETURNED, "batch Success"];
const STALL: [&str; 2] = [RETURNED, "batch Timeout"];

async fn read_for(provider: &Provider, script: Script, ms: u32) {
    timeout(ms * MS, provider.open(script).await.drain()).await.ok();
}

/// Reads a stream inside a guard, which then ends with `verdict`.
async fn read_in_guard(provider: &Provider, script: Script, ms: u32, verdict: CallReport) {
    let reading = async {
        read_for(provider, script, ms).await;
        Ok::<_, ()>(())
    };
    provider.client.call("model", reading, |_| verdict).await.expect("the call is allowed");
}

#[tokio::test(start_paused = true)]
async fn giving_up_is_a_stall_only_after_an_unusual_wait() {
    let cases: [(Script, u32, &[&str]); 8] = [
        (HEALTHY, 2_000, &SUCCESS),
        (SILENT, 400, &SUCCESS),
        (SILENT, 600, &STALL),
        (ONE_EVENT, 1_000, &SUCCESS),
        (ONE_EVENT, 1_200, &STALL),
        (LONG, 3_100, &SUCCESS),
        (LONG, 8_000, &[RETURNED, "batch Success", "batch Timeout"]),
        (CUT, 2_000, &SUCCESS),
    ];
    for adapter in ADAPTERS {
        for (index, (script, ms, expected)) in cases.into_iter().enumerate() {
            let provider = Provider::familiar(adapter, "model").await;
            read_for(&provider, script, ms).await;
            assert_eq!(provider.take_outcomes().await, expected, "{adapter:?}, case {index}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_before_the_first_data_is_a_stall_only_in_a_read() {
    for (delay_ms, expected) in [(0, STALL), (400, SUCCESS)] {
        let provider = Provider::familiar(Adapter::Reqwest, "model").await;
        let stream = provider.open(&[(300, Error(ErrorKind::TimedOut))]).await;
        sleep(delay_ms * MS).await;
        stream.drain().await;
        assert_eq!(provider.take_outcomes().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_readers_hold_no_worker_and_add_no_latency() {
    for adapter in ADAPTERS {
        for reads in 0..3 {
            let mut provider = Provider::familiar(adapter, "model").await;
            let mut stream = provider.open(HEALTHY).await;
            for _ in 0..reads {
                sleep(2_000 * MS).await;
                assert!(stream.read().await);
            }
            sleep(60_000 * MS).await;
            assert_eq!(provider.held_workers(), 0);
            drop(stream);
            let reports = provider.take_reports().await;
            assert_eq!(reports[1..], [("batch", CallReport::success().took(Duration::ZERO))], "{adapter:?} {reads}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_when_a_read_is_dropped_before_its_stream() {
    for adapter in ADAPTERS {
        for (ms, expected) in [(50, SUCCESS), (2_000, STALL)] {
            let mut provider = Provider::familiar(adapter, "model").await;
            let mut stream = provider.open(SILENT).await;
            timeout(ms * MS, stream.read()).await.unwrap_err();
            sleep(10_000 * MS).await;
            assert_eq!(provider.held_workers(), 0);
            drop(stream);
            assert_eq!(provider.take_outcomes().await, expected, "{adapter:?} {ms}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_reconnects_at_each_timeout_succeeds_at_its_headers() {
    for adapter in ADAPTERS {
        for script in [SILENT, ONE_EVENT] {
            let provider = Provider::new(adapter, "model");
            for _ in 0..30 {
                read_for(&provider, script, 3_000).await;
            }
            assert_eq!(provider.take_outcomes().await, ["permit Success"; 30]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_stream_holds_a_worker_until_it_is_overtaken() {
    let scripts: [Script; 2] = [&[(40_000, Data), (0, End)], &[(100, Data), (40_000, End)]];
    for adapter in ADAPTERS {
        for script in scripts {
            let mut provider = Provider::familiar(adapter, "model").await;
            let thinker = tokio::spawn(provider.open(script).await.drain());
            sleep(3_000 * MS).await;
            assert_eq!(provider.held_workers(), 1);
            provider.open(HEALTHY).await.drain().await;
            sleep(2_000 * MS).await;
            assert_eq!(provider.held_workers(), 0);
            thinker.await.unwrap();
            assert_eq!(provider.take_outcomes().await, [RETURNED, RETURNED, "batch Success", "batch Success"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn open_streams_may_outnumber_the_workers_and_the_slots() {
    for adapter in ADAPTERS {
        let mut provider = Provider::familiar(adapter, "limited").await;
        for _ in 0..40 {
            tokio::spawn(provider.open(LONG).await.drain());
        }
        sleep(3_000 * MS).await;
        assert_eq!(provider.held_workers(), 0);
        assert_eq!(provider.take_outcomes().await, [RETURNED; 40]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_waits_for_its_stream_only_after_a_stall() {
    for adapter in ADAPTERS {
        let provider = Provider::familiar(adapter, "model").await;
        provider.is_recovering.store(true, Ordering::Relaxed);
        read_for(&provider, SILENT, 2_000).await;
        assert_eq!(provider.take_outcomes().await, ["permit Success", "batch Timeout"]);
        for script in [SILENT, ONE_EVENT] {
            read_for(&provider, script, 8_000).await;
            assert_eq!(provider.take_outcomes().await, ["permit Timeout"]);
        }
        let _unread = provider.open(SILENT).await;
        sleep(4_900 * MS).await;
        assert!(provider.take_outcomes().await.is_empty());
        sleep(400 * MS).await;
        assert_eq!(provider.take_outcomes().await, ["permit Success"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_trouble_ends_after_three_probes_in_a_row_have_worked() {
    for adapter in ADAPTERS {
        let provider = Provider::familiar(adapter, "model").await;
        provider.is_recovering.store(true, Ordering::Relaxed);
        for script in [SILENT, HEALTHY, HEALTHY, SILENT, HEALTHY, HEALTHY] {
            read_for(&provider, script, 2_000).await;
        }
        provider.take_outcomes().await;
        for at_headers in [0, 1] {
            let stream = provider.open(LONG).await;
            assert_eq!(provider.take_outcomes().await.len(), at_headers);
            timeout(5_500 * MS, stream.drain()).await.unwrap_err();
            assert_eq!(provider.take_outcomes().await.len(), 1 - at_headers);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn guard_around_the_reading_decides_the_outcome_of_calls_and_probes() {
    let overloaded = || CallReport::failure("overloaded");
    for adapter in ADAPTERS {
        let provider = Provider::familiar(adapter, "model").await;
        read_in_guard(&provider, HEALTHY, 2_000, overloaded()).await;
        assert_eq!(provider.take_outcomes().await, [RETURNED, "batch Failure"]);
        provider.is_recovering.store(true, Ordering::Relaxed);
        read_in_guard(&provider, HEALTHY, 2_000, overloaded()).await;
        read_in_guard(&provider, HEALTHY, 2_000, CallReport::success()).await;
        assert_eq!(provider.take_outcomes().await, ["permit Failure", "permit Success"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_waits_at_most_five_seconds_for_its_guard() {
    for adapter in ADAPTERS {
        let provider = Provider::familiar(adapter, "model").await;
        read_for(&provider, SILENT, 2_000).await;
        assert_eq!(provider.take_outcomes().await, STALL);
        provider.is_recovering.store(true, Ordering::Relaxed);
        let job = async {
            provider.open(HEALTHY).await.drain().await;
            sleep(4_700 * MS).await;
            let early = provider.take_outcomes().await;
            sleep(200 * MS).await;
            Ok::<_, ()>((early, provider.take_outcomes().await))
        };
        let (early, late) = provider.client.call("model", job, |_| CallReport::success()).await.unwrap();
        assert!(early.is_empty());
        assert_eq!(late, ["permit Success"]);
        assert!(provider.take_outcomes().await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stall_inside_a_guard_counts_once() {
    for adapter in ADAPTERS {
        for (script, expected) in [(SILENT, "batch Timeout"), (LONG, "batch Failure")] {
            let provider = Provider::familiar(adapter, "model").await;
            read_in_guard(&provider, script, 8_000, CallReport::failure("incomplete")).await;
            assert_eq!(provider.take_outcomes().await, [RETURNED, expected]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stall_counts_after_a_guard_around_the_request_has_ended() {
    for adapter in ADAPTERS {
        let provider = Provider::familiar(adapter, "model").await;
        let request = async { Ok::<_, ()>(provider.open(SILENT).await) };
        let stream = provider.client.call("model", request, |_| CallReport::success()).await.unwrap();
        timeout(2_000 * MS, stream.drain()).await.unwrap_err();
        assert_eq!(provider.take_outcomes().await, STALL);
    }
}

#[tokio::test(start_paused = true)]
async fn streams_that_break_early_fail_from_two_strikes_until_one_lasts() {
    for adapter in ADAPTERS {
        let provider = Provider::new(adapter, "model");
        for _ in 0..3 {
            read_for(&provider, CUT, 2_000).await;
        }
        assert_eq!(provider.take_outcomes().await, ["permit Success", "permit Success", RETURNED, "batch Failure"]);
        let _unread = provider.open(SILENT).await;
        sleep(5_300 * MS).await;
        read_for(&provider, CUT, 2_000).await;
        assert_eq!(provider.take_outcomes().await, [RETURNED, "batch Success", "permit Success"]);
    }
}
