//! What is summed up, and how it reads.

use breaker_client::views::{Coverage, IncidentSummary, ServiceImpact, ShadowCalls};
use breaker_client::wire::{Cost, Figures, Incident};

use super::*;
use crate::screen::Palette;

fn outage() -> Step {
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
    let impact = Impact { timed_avoided_ppm: 90_500_000, saved_us: 1_800_000, ..Impact::default() };
    Step { figures, impact, estimated: 100 }
}

fn view(step: Step) -> HistoryView {
    let coverage = Coverage { hosts: 3, answered: 2, ..Coverage::default() };
    HistoryView { coverage, step_ms: 300_000, steps: vec![step], ..HistoryView::default() }
}

fn overload(cost: Cost) -> Vec<IncidentSummary> {
    let service = "pay".into();
    let incident = Incident {
        service,
        ago_ms: 0,
        noticed_by: None,
        noticed_ms: None,
        lasted_ms: None,
        recovered: false,
        hosts: 1,
    };
    let overload = IncidentReport { incident, first_cause: None, cost };
    vec![IncidentSummary {
        report: overload,
        cause: None,
        is_override: false,
        is_end_unknown: false,
        is_overload: true,
        would_reject: 175,
        shadow: None,
        outage: None,
    }]
}

fn report(view: &HistoryView) -> Document {
    Document::of(None, view, Some(Money(20_000)), SystemTime::UNIX_EPOCH + Duration::from_secs(3_600))
}

fn document(services: Vec<Row>) -> Document {
    Document { services, ..report(&view(outage())) }
}

#[test]
fn waiting_time_is_that_of_the_failed_calls_where_it_is_known() {
    let waiting = |timed_avoided_ppm, saved_us| {
        let impact = Impact { timed_avoided_ppm, saved_us, ..Impact::default() };
        Row::of(None, Step { impact, ..outage() }, None).waiting()
    };
    assert_eq!(waiting(90_500_000, 270_000_000).as_deref(), Some("4m 30s"));
    assert_eq!(waiting(45_250_000, 135_000_000).as_deref(), Some("at least 2m 15s"));
    assert_eq!(waiting(0, 0), None);
}

#[test]
fn shadow_mode_shows_what_enforcing_would_have_avoided_and_cost() {
    let impact = Impact { would_reject: 175, would_avoid: 160, would_save_us: 48_000_000, ..Impact::default() };
    let services = vec![ServiceImpact { service: "pay".into(), impact }];
    let figures = Figures { calls: 400, failed: 170, ..Figures::default() };
    let mut view = HistoryView { services, ..view(Step { figures, impact, estimated: 0 }) };
    let document = report(&view);
    let expected = "
SHADOW MODE  WOULD REJECT  FAILED  SUCCEEDED  WAITING
all                   175     160         15  48s
pay                   175     160         15  48s
Shadow mode: enforcing would have rejected 175 calls. That would have avoided
160 failed calls (worth 3.20) and 48s of waiting, and cost 15 successful calls.
Calls that an application's own breaker rejected have no outcome, and are not
counted here.
";
    let text = render(&document, Screen { palette: Palette::Plain, width: Some(80) });
    assert!(text.ends_with(expected), "{text}");
    let page = page::page(&document);
    for part in [">10 failed<", ">160 failed; enforcing", ">15 succeeded; enforcing", ">01:00<", "<dd>48s</dd>"] {
        assert!(page.contains(part), "{part} in {page}");
    }

    view.incidents = overload(Cost::default());
    for text in [render(&report(&view), Screen::PIPE), page::page(&report(&view))] {
        assert!(text.contains("cannot show") && !text.contains("160") && !text.contains("48s"), "{text}");
    }
}

#[test]
fn rejections_without_an_estimate_give_no_figure() {
    for (case, estimated, spared, without, avoided) in [
        ("an outage", 100, 90, "90.10%", "90"),
        ("an outage and its ramp", 70, 70, "at most 92.10%", "70+"),
        ("an overload with a short trip", 10, 5, "unknown", "5+"),
        ("an overload", 0, 0, "unknown", "unknown"),
        ("an outage in an earlier release", 0, 95, "89.60%", "95"),
    ] {
        let figures = Figures { spared_ppm: spared * 1_000_000, ..outage().figures };
        let document = report(&view(Step { figures, estimated, ..outage() }));
        assert_eq!(document.services[0].cells()[5..7], [without, avoided], "{case}");
        assert_eq!(document.services[0].well_without_ppm.is_none(), without == "unknown", "{case}");
        assert_eq!(page::page(&document).contains("rejected; effect unknown"), estimated < 100, "{case}");
    }
}

#[test]
fn it_reads_as_a_table_with_sentences_and_prints_as_a_page() {
    let row = |name| Row::of(name, outage(), Some(Money(20_000)));
    let services = vec![row(None), row(Some("<b>pay</b>"))];
    let document = Document { drills: 3, drills_passed: 2, ..document(services) };
    let expected = "\
Since 1970-01-01T01:00:00Z (rounded to 5m), for all services on 2 of 3 hosts.
SERVICE     CALLS  FAILED  REJECTED  SUCCESS  WITHOUT BREAKERS
all          1000       9       100   89.10%  90.10%
<b>pay</b>   1000       9       100   89.10%  90.10%

SERVICE     AVOIDED  TRIPS  MEAN RECOVERY  FALLBACKS
all              90      2            25s  -
<b>pay</b>       90      2            25s  -
Breakers avoided about 90 failed calls (worth 1.80) and 1.8s of waiting.
Drills passed: 2 of 3.
";
    let text = render(&document, Screen { palette: Palette::Plain, width: None });
    assert_eq!(text.strip_suffix(&format!("{METHOD}\n")), Some(expected));
    let page = page::page(&document);
    assert!(page.contains("<td>&lt;b&gt;pay&lt;/b&gt;</td>") && !page.contains("<b>"), "{page}");
    let none = report(&view(Step::default()));
    let text = render(&none, Screen { palette: Palette::Plain, width: None });
    assert_eq!(text, "No calls recorded since 1970-01-01T01:00:00Z for all services on 2 of 3 hosts.\n");
}

#[test]
fn names_and_numbers_are_whole_in_80_columns() {
    for name in ["payments", "payments/eu-west/10.0.0.5:8080", &"long".repeat(15)] {
        let row = Row::of(Some(name), outage(), None);
        let row = Row { fallbacks: 31_800, fallbacks_answered: 30_000, well_ppm: Some(1_000_000), ..row };
        let document = document(vec![row]);
        let text = render(&document, Screen { palette: Palette::Plain, width: Some(80) });
        assert!(text.contains(name) && text.contains("100.00%") && !text.contains('…'), "{text}");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }
}

#[test]
fn overload_with_trips_gives_no_figure_unless_the_service_was_down() {
    for (spared_ppm, without) in [(50_000_000, "unknown"), (90_000_000, "90.10%")] {
        let view = HistoryView { incidents: overload(Cost { failed: 9, refused: 100, spared_ppm }), ..view(outage()) };
        assert_eq!(report(&view).services[0].cells()[5], without);
    }
}

#[test]
fn shadow_mode_names_a_service_that_filled_its_pool_and_gives_no_figure() {
    let mut view = HistoryView { incidents: overload(Cost::default()), ..view(outage()) };
    let shadow = Some(ShadowCalls { pool_full: 900, ..ShadowCalls::default() });
    view.incidents[0] = IncidentSummary { is_overload: false, would_reject: 0, shadow, ..view.incidents[0].clone() };
    let document = report(&view);
    assert_eq!(document.shadow[1].cells(), ["pay", "unknown", "unknown", "unknown", "unknown"]);
    assert!(render(&document, Screen::PIPE).contains("no room for 900 calls"));

    let impact = Impact { would_reject: 175, would_avoid: 160, ..Impact::default() };
    view.services = vec![ServiceImpact { service: "pay".into(), impact }];
    view.steps[0].impact = Impact { would_reject: 180, ..impact };
    let document = report(&view);
    assert_eq!(document.shadow[1].cells(), ["pay", "175+", "160+", "15+", "unknown"]);
    assert!(render(&document, Screen::PIPE).contains("omits would have lost 5 successful calls"));
}
