//! Measures contenders in alternating turns.

use std::time::Duration;

/// Runs the given number of iterations, and returns the elapsed time.
pub(crate) type Measure = Box<dyn FnMut(u64) -> Duration>;

/// Returns each contender's nanoseconds per iteration, turn by turn.
pub(crate) fn take(contenders: &mut [(&'static str, Measure)]) -> Vec<Vec<f64>> {
    let times: Vec<u64> = contenders.iter_mut().map(|(_, measure)| times_a_turn(measure)).collect();
    let mut taken = vec![Vec::with_capacity(TURNS); contenders.len()];
    for _ in 0..TURNS {
        for (((_, measure), times), taken) in contenders.iter_mut().zip(&times).zip(&mut taken) {
            taken.push(measure(*times).as_nanos() as f64 / *times as f64);
        }
    }
    taken
}

pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    at(values, 0.5)
}

/// Returns the quantile `part` of the values.
pub(crate) fn at(values: impl IntoIterator<Item = f64>, part: f64) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values[((values.len() - 1) as f64 * part) as usize]
}

fn times_a_turn(measure: &mut Measure) -> u64 {
    let mut times = 64;
    while measure(times) < TURN {
        times *= 2;
    }
    times
}

const TURNS: usize = 101;

/// Far longer than a wake-up, far shorter than another program's burst of work.
const TURN: Duration = Duration::from_millis(3);
