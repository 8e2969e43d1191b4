//! What is summed up, and how it reads.

use super::*;
use crate::screen::Palette;

fn page() -> HistoryPage {
    let figures = Figures {
        calls: 900,
        failed: 9,
        refused: 100,
        spared_ppm: 90_500_000,
        timed: 900,
        took_us: 900 * 20_000,
        trips: 2,
        recovered: 2,
        recovering_ms: 50_000,
        ..Figures::default()
    };
    let stretch = |lasting_ms, ago| Stretch { lasting_ms, ago, figures };
    let stretches = STRETCHES.iter().flat_map(|(lasting_ms, _)| [stretch(*lasting_ms, 0), stretch(*lasting_ms, 3)]);
    let stretches = stretches.collect();
    HistoryPage { hosts: 3, answered: 2, stretches, incidents: Vec::new() }
}

#[test]
fn stretches_are_as_short_as_they_are_kept_for_so_long() {
    let [minute, hour, day] = [60, 3_600, 86_400].map(Duration::from_secs);
    let found = [minute, hour, hour + minute, day, 2 * day, WEEK, 30 * day, 35 * day].map(|since| {
        let Span { lasting_ms, stretches } = Span::of(since);
        (lasting_ms / 1_000, stretches)
    });
    let [minutes, hours, days, weeks] = [300, 3_600, 86_400, 604_800];
    let expected = [(minutes, 2), (minutes, 12), (hours, 3), (hours, 24), (days, 3), (days, 7), (weeks, 5), (weeks, 5)];
    assert_eq!(found, expected);
    let now = SystemTime::UNIX_EPOCH + day * 20_000 + hour;
    assert_eq!(Span::of(2 * day).since(now), SystemTime::UNIX_EPOCH + day * 19_998, "today and two days");
}

#[test]
fn without_breakers_what_was_spared_would_have_failed_and_the_rest_gone_well() {
    let row = Row::of(Some("pay"), &page(), Span::of(Duration::from_secs(60)), Some(Money(20_000)));
    assert_eq!((row.calls, row.failed, row.spared), (1_000, 9, 90));
    assert_eq!((row.well_ppm, row.well_without_ppm), (Some(891_000), Some(901_000)));
    assert_eq!((row.waiting_spared_ms, row.recovered_in_ms), (1_800, Some(25_000)));
    assert_eq!(row.cost_spared_millionths, Some(1_800_000));
    let row = Row::of(None, &page(), Span::of(Duration::from_secs(3_600)), None);
    assert_eq!((row.calls, row.spared, row.cost_spared_millionths), (2_000, 181, None));
    assert_eq!(Row::of(None, &HistoryPage::default(), Span::of(WEEK), None).well_ppm, None);
}

#[test]
fn it_reads_as_a_table_with_sentences_and_prints_as_a_page() {
    let row = |name| Row::of(name, &page(), Span::of(Duration::from_secs(60)), Some(Money(20_000)));
    let services = vec![row(None), row(Some("<b>pay</b>"))];
    let document = Document {
        drills: 3,
        drills_passed: 2,
        since: "2026-12-17T00:00:00Z".to_owned(),
        hosts: 3,
        answered: 2,
        services,
    };
    let expected = "\
Since 2026-12-17T00:00:00Z, on 2 of 3 hosts.
SERVICE     CALLS  FAILED  REJECTED  SUCCESS  WITHOUT BREAKERS
all          1000       9       100   89.10%  90.10%
<b>pay</b>   1000       9       100   89.10%  90.10%

SERVICE     AVOIDED  TRIPS  MEAN RECOVERY  FALLBACKS
all              90      2            25s  -
<b>pay</b>       90      2            25s  -
Breakers avoided 90 failed calls (worth 1.80) and 1.8s of waiting.
Drills passed: 2 of 3.
";
    let text = render(&document, Screen { palette: Palette::Plain, width: None });
    assert_eq!(text.strip_suffix(&format!("{METHOD}\n")), Some(expected));
    let page = page::page(&document);
    assert!(page.contains("<td>&lt;b&gt;pay&lt;/b&gt;</td>") && !page.contains("<b>"), "{page}");
    let none = Document { services: vec![Row::of(None, &HistoryPage::default(), Span::of(WEEK), None)], ..document };
    let text = render(&none, Screen { palette: Palette::Plain, width: None });
    assert_eq!(text, "No calls recorded since 2026-12-17T00:00:00Z.\n");
}

#[test]
fn names_and_numbers_are_whole_in_80_columns() {
    for name in ["payments", "payments/eu-west/10.0.0.5:8080", &"long".repeat(15)] {
        let row = Row::of(Some(name), &page(), Span::of(WEEK), None);
        let row = Row { fallbacks: 31_800, fallbacks_answered: 30_000, well_ppm: Some(1_000_000), ..row };
        let services = vec![row];
        let document = Document { drills: 0, drills_passed: 0, since: String::new(), hosts: 1, answered: 1, services };
        let text = render(&document, Screen { palette: Palette::Plain, width: Some(80) });
        assert!(text.contains(name) && text.contains("100.00%") && !text.contains('…'), "{text}");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }
}
