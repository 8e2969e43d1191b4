//! The agent writes a slot of its page while a client reads it: every order in which that can happen, tried by `loom`.

use breaker_client::wire::{SharedWord, Word, read_shared, read_slot, write_shared, write_slot};
use loom::sync::Arc;
use loom::sync::atomic::{AtomicU64, fence};
use loom::thread;

struct Shared(AtomicU64);

impl SharedWord for Shared {
    fn read(&self) -> u64 {
        read_shared(|order| self.0.load(order), fence)
    }

    fn write(&self, value: u64) {
        write_shared(|order| self.0.store(value, order));
    }
}

#[test]
fn a_decision_is_never_read_with_the_time_of_an_earlier_one() {
    loom::model(|| {
        let slot = Arc::new([Shared(AtomicU64::new(1)), Shared(AtomicU64::new(1))]);
        let writer = {
            let slot = Arc::clone(&slot);
            thread::spawn(move || {
                for number in [2, 3] {
                    write_slot([&slot[0], &slot[1]], Word(number), number);
                }
            })
        };
        let mut before = 0;
        for _ in 0..2 {
            let (Word(decision), time) = read_slot([&slot[0], &slot[1]]);
            assert!(time >= decision, "decision {decision} with the time of {time}");
            assert!(decision >= before, "decisions come in their order");
            before = decision;
        }
        writer.join().unwrap();
    });
}
