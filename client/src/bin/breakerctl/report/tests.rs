//! What is summed up, and how it reads.

use breaker_client::views::ServiceImpact;
use breaker_client::wire::{STRETCHES, Stretch};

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

fn row(service: Option<&str>, page: &HistoryPage, since_s: u64, cost: Option<Money>) -> Row {
    Row::of(service, page, None, Period::of(since_s * 1_000), cost)
}

fn document(services: Vec<Row>) -> Document {
    let (since, shadow, timeline) = ("2026-12-17T00:00:00Z".to_owned(), Vec::new(), Timeline::default());
    Document {
        since,
        hosts: 3,
        answered: 2,
        drills: 0,
        drills_passed: 0,
        services,
        shadow,
        is_partial: false,
        timeline,
    }
}

#[test]
fn waiting_time_is_that_of_the_failed_calls_where_it_is_known() {
    let waiting = |timed_avoided_ppm, saved_us| {
        let impact = Impact { timed_avoided_ppm, saved_us, ..Impact::default() };
        Row::of(None, &page(), Some(impact), Period::of(60_000), None).waiting()
    };
    assert_eq!(waiting(90_500_000, 270_000_000).as_deref(), Some("4m 30s"));
    assert_eq!(waiting(45_250_000, 135_000_000).as_deref(), Some("at least 2m 15s"));
    assert_eq!(waiting(0, 0), None);
}

#[test]
fn shadow_mode_shows_what_enforcing_would_have_avoided_and_cost() {
    let impact = Impact { would_reject: 175, would_avoid: 160, would_save_us: 48_000_000, ..Impact::default() };
    let services = vec![ServiceImpact { service: "pay".into(), impact }];
    let view = HistoryView { steps: vec![Step { impact, ..Step::default() }], services, ..HistoryView::default() };
    let figures = Figures { calls: 400, failed: 170, ..Figures::default() };
    let history = HistoryPage { stretches: vec![Stretch { lasting_ms: 300_000, ago: 0, figures }], ..page() };
    let document = Document {
        shadow: shadow::rows(None, impact, &view, Some(Money(20_000))),
        timeline: Timeline::of(
            &history,
            &view,
            Period::of(60_000),
            SystemTime::UNIX_EPOCH + Duration::from_secs(3_600),
        ),
        ..document(vec![row(None, &history, 60, None)])
    };
    let expected = "
SHADOW MODE  WOULD REJECT  FAILED  SUCCEEDED  WAITING
all                   175     160         15  48s
pay                   175     160         15  48s
Shadow mode: enforcing would have rejected 175 calls. That would have avoided
160 failed calls (worth 3.20) and 48s of waiting, and cost 15 successful calls.
";
    let text = render(&document, Screen { palette: Palette::Plain, width: Some(80) });
    assert!(text.ends_with(expected), "{text}");
    let page = page::page(&document);
    for part in [">10 failed<", ">160 failed; enforcing", ">15 succeeded; enforcing", ">01:00<", "<dd>48s</dd>"] {
        assert!(page.contains(part), "{part} in {page}");
    }
}

#[test]
fn without_breakers_what_was_spared_would_have_failed_and_the_rest_gone_well() {
    let row = row(Some("pay"), &page(), 60, Some(Money(20_000)));
    assert_eq!((row.calls, row.failed, row.spared), (1_000, 9, 90));
    assert_eq!((row.well_ppm, row.well_without_ppm), (Some(891_000), Some(901_000)));
    assert_eq!((row.waiting_spared_ms, row.recovered_in_ms), (1_800, Some(25_000)));
    assert_eq!(row.cost_spared_millionths, Some(1_800_000));
    let row = self::row(None, &page(), 3_600, None);
    assert_eq!((row.calls, row.spared, row.cost_spared_millionths), (2_000, 181, None));
    assert_eq!(self::row(None, &HistoryPage::default(), WEEK.as_secs(), None).well_ppm, None);
}

#[test]
fn it_reads_as_a_table_with_sentences_and_prints_as_a_page() {
    let row = |name| row(name, &page(), 60, Some(Money(20_000)));
    let services = vec![row(None), row(Some("<b>pay</b>"))];
    let document = Document { drills: 3, drills_passed: 2, ..document(services) };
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
    let none = Document { services: vec![self::row(None, &HistoryPage::default(), WEEK.as_secs(), None)], ..document };
    let text = render(&none, Screen { palette: Palette::Plain, width: None });
    assert_eq!(text, "No calls recorded since 2026-12-17T00:00:00Z.\n");
}

#[test]
fn names_and_numbers_are_whole_in_80_columns() {
    for name in ["payments", "payments/eu-west/10.0.0.5:8080", &"long".repeat(15)] {
        let row = row(Some(name), &page(), WEEK.as_secs(), None);
        let row = Row { fallbacks: 31_800, fallbacks_answered: 30_000, well_ppm: Some(1_000_000), ..row };
        let document = document(vec![row]);
        let text = render(&document, Screen { palette: Palette::Plain, width: Some(80) });
        assert!(text.contains(name) && text.contains("100.00%") && !text.contains('…'), "{text}");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }
}
