//! Extracts the text bodies of the log records in an OpenTelemetry `ExportLogsServiceRequest`.
//!
//! Protocol Buffers are nested fields with a number and a length. The bodies are five levels down, and everything else
//! is skipped. This takes less code than using a library, and never allocates.

/// The text of each record.
pub fn bodies(message: &[u8]) -> impl Iterator<Item = &str> {
    within(message, RESOURCE_LOGS)
        .flat_map(|resource| within(resource, SCOPE_LOGS))
        .flat_map(|scope| within(scope, LOG_RECORDS))
        .flat_map(|record| within(record, BODY))
        .flat_map(|body| within(body, STRING_VALUE))
        .filter_map(|text| std::str::from_utf8(text).ok())
}

/// The contents of the fields with this number. Ends where the message makes no sense.
fn within(mut message: &[u8], wanted: u64) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            let (number, content) = field(&mut message)?;
            if let Some(content) = content.filter(|_| number == wanted) {
                return Some(content);
            }
        }
    })
}

/// Takes the next field: its number, and its content if it has a length.
fn field<'a>(message: &mut &'a [u8]) -> Option<(u64, Option<&'a [u8]>)> {
    let tag = varint(message)?;
    let content = match tag & 7 {
        0 => varint(message).map(|_number| None),
        1 => take(message, 8).map(|_number| None),
        2 => {
            let len = usize::try_from(varint(message)?).ok()?;
            take(message, len).map(Some)
        }
        5 => take(message, 4).map(|_number| None),
        _ => None,
    }?;
    Some((tag >> 3, content))
}

fn take<'a>(message: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    let (taken, left) = message.split_at_checked(len)?;
    *message = left;
    Some(taken)
}

/// Seven bits a byte, the lowest first; the eighth says that more follow.
fn varint(message: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let (byte, left) = message.split_first()?;
        *message = left;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

const RESOURCE_LOGS: u64 = 1;
const SCOPE_LOGS: u64 = 2;
const LOG_RECORDS: u64 = 2;
const BODY: u64 = 5;
const STRING_VALUE: u64 = 1;

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    fn within_field(number: u8, content: &[u8]) -> Vec<u8> {
        let mut field = vec![number << 3 | 2];
        let mut len = content.len();
        while len > 0x7f {
            field.push((len & 0x7f) as u8 | 0x80);
            len >>= 7;
        }
        field.push(len as u8);
        field.extend(content);
        field
    }

    /// A message as Envoy sends it, with a time and a trace beside each body.
    pub(crate) fn message(bodies: &[&str]) -> Vec<u8> {
        let records = bodies.iter().flat_map(|body| {
            let time = [&[1 << 3 | 1][..], &7_u64.to_le_bytes()].concat();
            let record = [time, within_field(5, &within_field(1, body.as_bytes())), vec![8 << 3 | 5, 1, 0, 0, 0]];
            within_field(2, &record.concat())
        });
        let scope = within_field(2, &records.collect::<Vec<u8>>());
        within_field(1, &[within_field(1, &[]), scope].concat())
    }

    #[test]
    fn the_bodies_are_found_in_order() {
        let long = "x".repeat(300);
        let message = message(&["one", &long, ""]);
        assert_eq!(bodies(&message).collect::<Vec<_>>(), ["one", &long, ""]);
        assert_eq!(bodies(&[]).count(), 0);
        assert_eq!(bodies(&message[..message.len() - 1]).count(), 0, "what is cut off is not guessed at");
    }

    proptest! {
        #[test]
        fn garbage_ends_it(mut garbage: Vec<u8>, at: prop::sample::Index, byte: u8) {
            bodies(&garbage).count();
            garbage = message(&["one", "two"]);
            *at.get_mut(&mut garbage) = byte;
            prop_assert!(bodies(&garbage).count() <= garbage.len());
        }
    }
}
