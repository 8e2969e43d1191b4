//! Tests CSV files as various programs save them, and the errors for those that cannot be read.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;

const PLAIN: &str = "unix_ms,caller,service,duration_ms\n1000,shop,cart,12.5\n1002,größe,\"ads, \"\"new\"\"\",3\n";

/// Each call: when it began, who made it, to which service, how many microseconds it took, whether it failed.
fn read(bytes: &[u8]) -> Vec<(u64, String, String, u32, bool)> {
    let calls = Calls::read(bytes).unwrap_or_else(|error| panic!("{error}"));
    let shown = |call: &Call| {
        let (caller, service) = calls.parties(call);
        (call.began_ms, caller.to_owned(), service.to_owned(), call.took_us, call.failed)
    };
    calls.iter().map(shown).collect()
}

fn wrong(text: &str) -> String {
    Calls::read(text.as_bytes()).unwrap_err().to_string()
}

#[test]
fn a_file_is_the_same_however_it_was_saved() {
    // The one that ended first comes first.
    let expected = [
        (1_002, "größe".to_owned(), "ads, \"new\"".to_owned(), 3_000, false),
        (1_000, "shop".to_owned(), "cart".to_owned(), 12_500, false),
    ];
    let windows = PLAIN.replace('\n', "\r\n");
    let utf16: Vec<u8> = format!("\u{feff}{windows}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let mut zipped = GzEncoder::new(Vec::new(), Compression::fast());
    zipped.write_all(PLAIN.as_bytes()).unwrap();
    let spreadsheet = "\u{feff}Duration MS;Minute;Caller;Service;UNIX-ms\r\n12,5;a;shop;cart;1000\r\n\
                       3;b; größe ;\"ads, \"\"new\"\"\";1002\r\n";
    let files = [
        PLAIN.as_bytes().to_vec(),
        windows.into_bytes(),
        PLAIN.replace('\n', "\r").into_bytes(),
        utf16,
        zipped.finish().unwrap(),
        spreadsheet.as_bytes().to_vec(),
    ];
    for file in files {
        assert_eq!(read(&file), expected, "{}", String::from_utf8_lossy(&file));
    }
}

#[test]
fn failures_are_read_where_there_is_a_column_for_them() {
    let file = "unix_ms\tcaller\tservice\tduration_ms\tfailed\n1\ta\tb\t1\tTRUE\n2\ta\tb\t1\t0\n3\ta\tb\t1\t\n";
    let failed: Vec<_> = read(file.as_bytes()).into_iter().map(|call| call.4).collect();
    assert_eq!(failed, [true, false, false]);
}

#[test]
fn a_message_names_the_line_the_column_and_what_is_expected() {
    let line = |line: &str| wrong(&format!("unix_ms,caller,service,duration_ms,failed\n1,a,b,1,no\n{line}\n"));
    let rounded = line("1.66E+12,a,b,1,no");
    assert_eq!(rounded, "line 3: unix_ms is '1.66E+12', expected whole milliseconds since 1970, such as 1661140339210");
    assert!(line("1661140339210000000,a,b,1,no").contains("whole milliseconds"), "nanoseconds are no milliseconds");
    assert_eq!(line("1,a,b,-1,no"), "line 3: duration_ms is '-1', expected milliseconds, such as 12.5");
    assert!(line("1,a,b,NaN,no").contains("duration_ms"));
    assert!(line("1,a,b").contains("duration_ms is ''"));
    assert!(line("1,a,,1,no").contains("expected a service name"));
    let latin1 = Calls::read(&b"unix_ms,caller,service,duration_ms\n1,a,caf\xe9,1\n"[..]).unwrap_err();
    assert_eq!(latin1.to_string(), "line 2: expected UTF-8; save the file as UTF-8");
    assert!(line("1,a,b,1,maybe").contains("expected true or false"));
}

#[test]
fn damaged_or_unmarked_utf16_is_refused() {
    let text = "\u{feff}unix_ms,caller,duration_ms,service\n1,a,1,cart";
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let error = |bytes: &[u8]| Calls::read(bytes).unwrap_err().to_string();
    assert!(error(&bytes[2..]).contains("UTF-16 without a byte order mark"));
    assert_eq!(error(&bytes[..bytes.len() - 1]), "line 2: a name has a damaged character (U+FFFD)");
}

#[test]
fn a_file_without_the_columns_is_refused() {
    for text in ["", "\n\n", "time,service\n1,a\n", "{\"at_ms\": 0}\n", "unix_ms,caller,service\n1,a,b\n"] {
        assert!(wrong(text).contains("unix_ms, caller, service, duration_ms and perhaps failed"), "{text:?}");
    }
}

#[test]
fn more_services_than_an_agent_keeps_are_refused() {
    let lines: String = (0..=NAMES_MAX).map(|number| format!("1,a,s{number},1\n")).collect();
    let error = wrong(&format!("unix_ms,caller,service,duration_ms\n{lines}"));
    assert_eq!(error, "line 10001: more than 10000 service names; split the file");
}

#[test]
fn empty_rows_repeated_headers_and_times_with_fractions_change_nothing() {
    let plain = read(b"unix_ms,caller,service,duration_ms\n1661140339210,a,b,1\n");
    for rows in [
        "1661140339210,a,b,1\n,,,,\n",
        "unix_ms,caller,service,duration_ms\n1661140339210,a,b,1\n",
        "1661140339210.0,a,b,1\n",
        "1.661140339210e+12,a,b,1\n",
        "1661140339210,a,b,1,\"a note\nof two lines\"\n",
    ] {
        assert_eq!(read(format!("unix_ms,caller,service,duration_ms\n{rows}").as_bytes()), plain, "{rows}");
    }
}

#[test]
fn an_unclosed_quote_is_refused_instead_of_hiding_rows() {
    for later in ["2,a,b,1,\n3,a,b,1,\n", "2,a,b,1,\n3,a,b,1,closed\"\n4,a,b,1,\n"] {
        let error = wrong(&format!("unix_ms,caller,service,duration_ms,note\n1,a,b,1,\"cut off\n{later}"));
        assert_eq!(error, "line 2: a quote is not closed");
    }
}

#[test]
fn a_line_has_a_limit() {
    let header = "unix_ms,caller,service,duration_ms\n";
    let longest = format!("{header}1,a,b,1,{}\n2,a,b,1\n", "x".repeat(LINE_BYTES_MAX - 8));
    assert_eq!(read(longest.as_bytes()).len(), 2);
    let endless = Calls::read(header.as_bytes().chain(io::repeat(b'a'))).unwrap_err();
    assert!(endless.to_string().starts_with("line 2 is too long"), "{endless}");
}
