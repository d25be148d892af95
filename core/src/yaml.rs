//! Parses YAML within limits. With aliases or deep nesting, a short text could exhaust the memory or the stack.

use std::collections::HashMap;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::{Yaml, YamlLoader};

const MAX_DEPTH: usize = 64;
/// The memory that a document may take once its aliases are expanded.
const MAX_BYTES: usize = 32 << 20;
/// What a value takes beside its text.
const NODE_BYTES: usize = size_of::<Yaml>();

/// A list or a mapping whose end has not come yet.
struct OpenNode {
    anchor: usize,
    bytes_before: usize,
}

/// The documents of a text.
///
/// # Errors
/// It is no YAML, or it is past a limit.
pub fn parse(text: &str) -> Result<Vec<Yaml>, String> {
    check_size(text)?;
    YamlLoader::load_from_str(text).map_err(|error| error.to_string())
}

fn check_size(text: &str) -> Result<(), String> {
    let mut parser = Parser::new_from_str(text);
    let mut open = Vec::new();
    let mut bytes_of_anchor = HashMap::new();
    let mut bytes = 0;
    loop {
        let (event, _) = parser.next_token().map_err(|error| error.to_string())?;
        let finished = match event {
            Event::StreamEnd => return Ok(()),
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push(OpenNode { anchor, bytes_before: bytes });
                bytes += NODE_BYTES;
                None
            }
            Event::SequenceEnd | Event::MappingEnd => open.pop(),
            Event::Scalar(text, _, anchor, _) => {
                let node = OpenNode { anchor, bytes_before: bytes };
                bytes += NODE_BYTES + text.len();
                Some(node)
            }
            Event::Alias(anchor) => {
                bytes += bytes_of_anchor.get(&anchor).unwrap_or(&NODE_BYTES);
                None
            }
            _ => None,
        };
        if let Some(node) = finished.filter(|node| node.anchor > 0) {
            // The loader keeps a copy of each value that has an anchor.
            let node_bytes = bytes - node.bytes_before;
            bytes_of_anchor.insert(node.anchor, node_bytes);
            bytes += node_bytes;
        }
        if open.len() > MAX_DEPTH {
            return Err(format!("it is nested more than {MAX_DEPTH} levels deep"));
        }
        if bytes > MAX_BYTES {
            return Err(format!("with its aliases expanded, it takes more than {} MiB", MAX_BYTES >> 20));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_are_expanded_up_to_a_limit() {
        assert_eq!(parse("a: &a [1]\nb: *a").unwrap()[0]["b"][0], Yaml::Integer(1));
        let level = |n: usize| format!("a{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(9));
        let bomb = format!("a0: &a0 x\n{}", String::from_iter((1..10).map(level)));
        assert!(parse(&bomb).unwrap_err().contains("32 MiB"));
    }

    #[test]
    fn deep_nesting_is_refused() {
        for opening in ["- ", "["] {
            assert!(parse(&opening.repeat(200_000)).is_err(), "{opening}");
        }
    }
}
