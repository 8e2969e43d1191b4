//! The dashboard of a full agent. The page gives up a request after a time.

#[path = "../system/external/dashboard/page.rs"]
mod page;

#[test]
fn ten_thousand_services_show_the_most_urgent_and_can_be_searched() {
    page::show_and_search(10_000, "9,999 healthy");
}
