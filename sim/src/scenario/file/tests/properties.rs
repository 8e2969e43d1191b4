//! Property tests: no text makes the scenario reader panic.

use proptest::prelude::*;

use super::{around, read};

/// Words a hostile or clumsy writer may put anywhere.
fn word() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("h0..h99999999999".to_owned()),
        Just("h3..h1".to_owned()),
        Just("999999999999999999999%".to_owned()),
        Just("1e308/s".to_owned()),
        Just("s-0..s-4294967295".to_owned()),
        Just("584542046090y".to_owned()),
        Just("[[rest], rest, 50%]".to_owned()),
        Just("{from: 100%, to: rest}".to_owned()),
        Just("~".to_owned()),
        "[a-z0-9%./~-]{0,12}",
    ]
}

proptest! {
    #[test]
    fn no_text_makes_it_panic(text in any::<String>()) {
        let _ = read(&text);
    }

    #[test]
    fn no_word_at_any_place_makes_it_panic(word in word(), place in 0_usize..12) {
        let fault = |fault: String| around(&format!("faults:\n  - {{at: 1s, {fault}}}\n"));
        let text = match place {
            0 => around(&format!("link: {{latency: {word}}}\n")),
            1 => around(&format!("link: {{loss: {word}}}\n")),
            2 => around(&format!("agent: {word}\n")),
            3 => around(&format!("expect: {{overshoot: {word}, recovered: {word}}}\n")),
            4 => fault(format!("partition: [{word}, {word}]")),
            5 => fault(format!("one_way: {{from: {word}, to: {word}}}")),
            6 => fault(format!("crash: {word}, restart_after: {word}")),
            7 => fault(format!("service_down: {word}, mode: {word}")),
            8 => fault(format!("rolling_restart: {{every: {word}}}")),
            9 => format!("name: a\nduration: {word}\nhosts: {word}\n"),
            10 => format!("name: a\nduration: 9s\nhosts: 2\nservices: {{{word}: {{capacity: {word}}}}}\n"),
            _ => around(&format!("  - {{service: {word}, rate: {word}, hosts: {word}, timeout: {word}}}\n")),
        };
        let _ = read(&text);
    }
}
