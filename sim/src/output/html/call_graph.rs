//! Draws who calls whom, from left to right, with the requests that each service's worst fault loses.

mod layout;

use std::collections::BTreeMap;

use super::markup::{element, escaped, legend};
use crate::describe::{count, percent_of};
use crate::metric::plain;
use crate::output::table::cut;
use crate::plan::{Callers, Scenario};
use crate::ranking::{CaseRun, RankedCase, Ranking};
use crate::scenario::what_if::Case;
use layout::{Layout, NODE_HEIGHT, NODE_WIDTH};

/// A service, an application, or a source of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node<'s> {
    Users,
    Callers,
    Named(&'s str),
}

#[derive(Clone, Copy, Debug, Default)]
struct Edge {
    /// Zero for a failover.
    rate: f64,
    is_required: bool,
}

type Edges<'s> = BTreeMap<(Node<'s>, Node<'s>), Edge>;

pub(super) fn figure(scenario: &Scenario, ranking: &Ranking) -> String {
    let mut edges = edges(scenario);
    let mut services = scenario.named_services();
    services.sort_by_cached_key(|name| {
        ranking.cases.iter().position(|it| it.case.service() == Some(name)).unwrap_or(usize::MAX)
    });
    let hidden = services.split_off(services.len().min(SERVICES_MAX));
    let is_hidden = |node: &Node<'_>| matches!(node, Node::Named(name) if hidden.contains(name));
    edges.retain(|(from, to), _| !is_hidden(from) && !is_hidden(to));
    let mut nodes: Vec<_> =
        edges.keys().flat_map(|(from, to)| [*from, *to]).chain(services.into_iter().map(Node::Named)).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let index = |node: &Node<'_>| nodes.partition_point(|other| other < node);
    let layout = Layout::of(nodes.len(), &edges.keys().map(|(from, to)| (index(from), index(to))).collect::<Vec<_>>());
    let busiest = edges.values().map(|edge| edge.rate).fold(f64::MIN_POSITIVE, f64::max);
    let arrows: String = edges.values().zip(&layout.routes).map(|(edge, route)| arrow(*edge, route, busiest)).collect();
    let boxes: String =
        nodes.iter().zip(&layout.nodes).map(|(node, at)| labelled_box(*node, *at, scenario, ranking)).collect();
    let shades =
        SHADES.iter().map(|(_, fill, meaning)| (format!("background:{fill};outline:1px solid #888"), ' ', *meaning));
    let lines = [('━', "calls; thicker for more"), ('╍', "optional calls, or a failover")];
    let (width, height) = layout.size;
    format!(
        "{}{}<div class=\"graph\"><svg xmlns=\"http://www.w3.org/2000/svg\" role=\"img\" aria-label=\"Call graph\" \
         font-size=\"12\" style=\"max-width:{width}px;min-width:{:.0}px\" viewBox=\"0 0 {width} {height}\">\n{ARROWHEAD}{arrows}{boxes}</svg></div>\n{}",
        element("p", "Each service shows its worst ranked fault, and the share of all requests that this loses."),
        legend(shades.chain(lines.map(|(mark, meaning)| (format!("color:{LINE}"), mark, meaning)))),
        width * 0.7,
        if hidden.is_empty() {
            String::new()
        } else {
            element("p", &format!("Not shown: {}.", count(hidden.len() as f64, "more service")))
        }
    )
}

fn edges(scenario: &Scenario) -> Edges<'_> {
    let mut edges = Edges::new();
    for line in scenario.callers.iter().filter(|line| !line.uses_workers && line.rate > 0.0) {
        add_calls(&mut edges, scenario, Node::Callers, line, true);
    }
    for application in &scenario.applications {
        let node = Node::Named(&application.name);
        if let Some(users) = application.users {
            edges.insert(
                (Node::Users, node),
                Edge { rate: users.rate * application.hosts.len() as f64, is_required: true },
            );
        }
        for step in &application.calls {
            step.instances.iter().for_each(|line| add_calls(&mut edges, scenario, node, line, !step.is_optional));
        }
    }
    edges
}

fn add_calls<'s>(edges: &mut Edges<'s>, scenario: &'s Scenario, from: Node<'s>, line: &'s Callers, is_required: bool) {
    let node = |service: &'s String| Node::Named(scenario.named_service(service));
    let edge = edges.entry((from, node(&line.service))).or_default();
    *edge = Edge { rate: edge.rate + scenario.calls_of(line), is_required: edge.is_required || is_required };
    for failover in line.routing.failover.iter().flatten() {
        edges.entry((from, node(failover))).or_default();
    }
}

fn arrow(edge: Edge, route: &[(f64, f64)], busiest: f64) -> String {
    let curve = |ends: &[(f64, f64)]| {
        let ((from_x, from_y), (x, y)) = (ends[0], ends[1]);
        let middle = f64::midpoint(from_x, x);
        format!("C{middle} {from_y} {middle} {y} {x} {y}")
    };
    let (x, y) = route[0];
    format!(
        "<path d=\"M{x} {y}{}\" fill=\"none\" stroke=\"{LINE}\" stroke-width=\"{:.1}\" stroke-dasharray=\"{}\" \
         marker-end=\"url(#head)\"><title>{}</title></path>\n",
        route.windows(2).map(curve).collect::<String>(),
        1.0 + 2.5 * (edge.rate / busiest).sqrt(),
        if edge.is_required { "none" } else { "5 4" },
        if edge.rate > 0.0 { format!("{} a second", plain(edge.rate)) } else { "failover".to_owned() }
    )
}

fn labelled_box(node: Node<'_>, (x, y): (f64, f64), scenario: &Scenario, ranking: &Ranking) -> String {
    let name = match node {
        Node::Users => "users",
        Node::Callers => "callers",
        Node::Named(name) => name,
    };
    let of_service = |case: &&RankedCase| node == Node::Named(name) && case.case.service() == Some(name);
    let cases = || ranking.ranked_and_assumed().0.iter().filter(of_service);
    let with = cases().rev().max_by_key(|case| case.lost().0).map(|case| (&case.case, &case.with_breakerd));
    let without = cases().rev().max_by_key(|case| case.lost().1).map(|case| (&case.case, &case.without_breakerd));
    let lines = match with.zip(without) {
        Some((with, without)) => vec![worst("with breakerd", with), worst("without", without)],
        None => {
            let application = scenario.applications.iter().find(|it| node == Node::Named(&it.name));
            application.map(|it| count(it.hosts.len() as f64, "host")).into_iter().collect()
        }
    };
    let share = with.map(|(_, run)| run.callers.total.lost_share());
    let fill =
        share.and_then(|share| SHADES.iter().find(|(from, ..)| share >= *from)).map_or("#fff", |(_, fill, _)| fill);
    let top = y + NODE_HEIGHT / 2.0 + 4.0 - LINE_HEIGHT * lines.len() as f64 / 2.0;
    let text = |(row, line): (u8, &String)| {
        format!("<text x=\"{}\" y=\"{}\">{}</text>", x + 10.0, top + LINE_HEIGHT * f64::from(row), escaped(line))
    };
    format!(
        "<g><title>{}</title><rect x=\"{x}\" y=\"{y}\" width=\"{NODE_WIDTH}\" height=\"{NODE_HEIGHT}\" rx=\"6\" fill=\"{fill}\" \
         stroke=\"#888\"/><text x=\"{}\" y=\"{top}\" font-weight=\"bold\">{}</text>{}</g>\n",
        escaped(name),
        x + 10.0,
        escaped(&cut(name, NAME_MAX)),
        (1..).zip(&lines).map(text).collect::<String>()
    )
}

fn worst(mode: &str, (case, run): (&Case, &CaseRun)) -> String {
    let total = &run.callers.total;
    let fault = match case {
        Case::Dies(_) => " (dies)",
        Case::Hangs(_) => " (hangs)",
        Case::Slow(_) => " (slow)",
        Case::LosesHalf(_) => " (half)",
        Case::NoFault | Case::CutOff(_) => "",
    };
    format!("{mode} {}{}", percent_of(total.lost, total.requests), if total.lost == 0 { "" } else { fault })
}

/// The fill from each share of lost requests on. The fills differ in lightness too.
const SHADES: [(f64, &str, &str); 4] = [
    (0.25, "#f0908a", "25 % or more with breakerd"),
    (0.10, "#fbc48a", "10 %"),
    (0.01, "#fff0b8", "1 %"),
    (0.0, "#eef7ee", "less"),
];

const LINE: &str = "#6b7694";

const ARROWHEAD: &str = "<marker id=\"head\" markerUnits=\"userSpaceOnUse\" markerWidth=\"10\" markerHeight=\"10\" refX=\"9\" \
                         refY=\"5\" orient=\"0\"><path d=\"M0 0L10 5L0 10z\" fill=\"#6b7694\"/></marker>\n";

const LINE_HEIGHT: f64 = 16.0;
const NAME_MAX: usize = 24;
const SERVICES_MAX: usize = 60;
