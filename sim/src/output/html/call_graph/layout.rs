//! Places the nodes of a graph without cycles in columns, so that every edge leads to the right.
//!
//! An edge that skips columns gets a narrow slot in each, so it never passes behind a node. Each column is ordered by the
//! mean position of what leads to it, which avoids most crossings.

type Point = (f64, f64);

pub(super) struct Layout {
    /// The upper left corner of each node.
    pub(super) nodes: Vec<Point>,
    /// The points of each edge, from its start to its end.
    pub(super) routes: Vec<Vec<Point>>,
    pub(super) size: Point,
}

/// A node, or the passage of an edge.
#[derive(Clone, Default)]
struct Slot {
    column: usize,
    height: f64,
    sources: Vec<usize>,
    /// The distance of its middle from that of the figure.
    offset: f64,
}

impl Layout {
    pub(super) fn of(nodes: usize, edges: &[(usize, usize)]) -> Self {
        let mut slots = vec![Slot { height: NODE_HEIGHT, ..Slot::default() }; nodes];
        for _ in 0..nodes {
            edges.iter().for_each(|(from, to)| slots[*to].column = slots[*to].column.max(slots[*from].column + 1));
        }
        let chains: Vec<_> = edges.iter().map(|(from, to)| chain(&mut slots, *from, *to)).collect();
        let columns = slots.iter().map(|slot| slot.column + 1).max().unwrap_or(1);
        let height = (0..columns).map(|column| arrange(&mut slots, column)).fold(0.0, f64::max) + GAP;
        let left = |slot: &Slot| GAP + slot.column as f64 * (NODE_WIDTH + BETWEEN_COLUMNS);
        let middle = |slot: &Slot| height / 2.0 + slot.offset;
        let route = |chain: &Vec<usize>| {
            let sides = |slot: &Slot| [(left(slot), middle(slot)), (left(slot) + NODE_WIDTH, middle(slot))];
            let points: Vec<_> = chain.iter().flat_map(|slot| sides(&slots[*slot])).collect();
            points[1..points.len() - 1].to_vec()
        };
        Self {
            nodes: slots[..nodes].iter().map(|slot| (left(slot), middle(slot) - NODE_HEIGHT / 2.0)).collect(),
            routes: chains.iter().map(route).collect(),
            size: (2.0 * GAP + columns as f64 * (NODE_WIDTH + BETWEEN_COLUMNS) - BETWEEN_COLUMNS, height),
        }
    }
}

/// Adds a slot in each column that an edge skips, and returns all slots of the edge.
fn chain(slots: &mut Vec<Slot>, from: usize, to: usize) -> Vec<usize> {
    let mut chain = vec![from];
    for column in slots[from].column + 1..slots[to].column {
        chain.push(slots.len());
        slots.push(Slot { column, ..Slot::default() });
    }
    chain.push(to);
    chain.windows(2).for_each(|ends| slots[ends[1]].sources.push(ends[0]));
    chain
}

/// Orders and centres a column, and returns its height.
fn arrange(slots: &mut [Slot], column: usize) -> f64 {
    let pull =
        |slot: &Slot| slot.sources.iter().map(|it| slots[*it].offset).sum::<f64>() / slot.sources.len().max(1) as f64;
    let mut order: Vec<_> = (0..slots.len()).filter(|slot| slots[*slot].column == column).collect();
    order.sort_by(|one, other| pull(&slots[*one]).total_cmp(&pull(&slots[*other])));
    let height: f64 = order.iter().map(|slot| slots[*slot].height + GAP).sum();
    let mut top = -height / 2.0;
    for slot in order {
        slots[slot].offset = top + (slots[slot].height + GAP) / 2.0;
        top += slots[slot].height + GAP;
    }
    height
}

pub(super) const NODE_WIDTH: f64 = 200.0;
pub(super) const NODE_HEIGHT: f64 = 62.0;
const BETWEEN_COLUMNS: f64 = 70.0;
const GAP: f64 = 16.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edge_that_skips_a_column_passes_beside_its_nodes() {
        let layout = Layout::of(4, &[(1, 2), (0, 1), (0, 2), (0, 3)]);
        let [first, second, third, fourth] = layout.nodes[..] else { panic!("{:?}", layout.nodes) };
        assert!(first.0 < second.0 && second.0 < third.0 && fourth.0 == second.0);
        assert!((second.1 - fourth.1).abs() > NODE_HEIGHT);
        let passage = layout.routes[2][1];
        assert_eq!((layout.routes[2].len(), passage.0), (4, second.0));
        assert!([second, fourth].iter().all(|node| passage.1 < node.1 || passage.1 > node.1 + NODE_HEIGHT));
    }
}
