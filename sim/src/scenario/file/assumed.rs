//! Finds the values that a capture could not measure. Their lines end in the comment `# assumed`.
//!
//! A value from the command line has no line, so it is never assumed.

use breaker_agent::config::yaml::tree::{Node, Value};

use super::scalar::duration_of;
use crate::plan::Assumptions;

pub(super) fn read(tree: &Node, text: &str) -> Assumptions {
    let is_marked = |line: &str| line.trim_end().ends_with("# assumed") || line.contains("# assumed:");
    let marked: Vec<u32> = (1..).zip(text.lines()).filter(|(_, line)| is_marked(line)).map(|(at, _)| at).collect();
    let mut assumed = Assumptions::default();
    if !marked.is_empty() {
        collect(tree, "", &marked, &mut assumed);
    }
    assumed
}

fn collect(node: &Node, path: &str, marked: &[u32], assumed: &mut Assumptions) {
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    match &node.value {
        Value::Map(entries) => entries.iter().for_each(|(key, node)| collect(node, &below(&key.text), marked, assumed)),
        Value::List(items) => {
            (0..).zip(items).for_each(|(index, node)| collect(node, &below(&u32::to_string(&index)), marked, assumed));
        }
        Value::Scalar(scalar) if marked.binary_search(&node.position.line).is_ok() => {
            assumed.keys.insert(path.to_owned());
            assumed.timeouts.extend(duration_of(scalar).filter(|_| path.ends_with(".timeout")));
        }
        Value::Scalar(_) | Value::Nothing => {}
    }
}
