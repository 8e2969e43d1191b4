//! A guarded call by the page allocates nothing: counted by the allocator itself, for the thread that calls.

#![expect(unsafe_code, reason = "an allocator that counts has to be one; it hands everything on to the system's")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::time::Duration;

use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, PATIENCE, eventually, policy};

struct Counting;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

// SAFETY: the system's allocator does all of it, with the arguments as they came.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.with(|count| count.set(count.get() + 1));
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(memory, layout) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

#[tokio::test]
async fn a_call_by_the_page_allocates_nothing_whether_it_goes_or_not() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 1h"));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let service = client.service("payments");
    eventually("calls to go by the page", || async {
        service.acquire().await.expect("allowed").success();
        (client.counters().by_page > 1).then_some(())
    })
    .await;
    let before = ALLOCATIONS.get();
    for _ in 0..10_000 {
        service.acquire().await.expect("allowed").success();
        client.acquire("payments").await.expect("allowed").success_after(Duration::from_millis(1));
    }
    assert_eq!(ALLOCATIONS.get() - before, 0, "calls that go");

    service.acquire().await.expect("allowed").failure("connect");
    eventually("a rejection by the page", || async {
        let before = client.counters().by_page;
        (service.acquire().await.is_err() && client.counters().by_page > before).then_some(())
    })
    .await;
    let before = ALLOCATIONS.get();
    for _ in 0..10_000 {
        assert!(service.acquire().await.is_err_and(|rejected| rejected.retry_after().is_some()));
    }
    assert_eq!(ALLOCATIONS.get() - before, 0, "calls that are rejected");
}
