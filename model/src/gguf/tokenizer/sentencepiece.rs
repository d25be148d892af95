//! SentencePiece BPE (`tokenizer.ggml.model` = llama): merges rebuilt from the pieces' scores.
//! Not the unigram model of T5.

use super::super::value::Metadata;
use super::Parts;
use super::vocabulary::{Kind, Token, Vocabulary};
use crate::error::GgufError;
use serde_json::{Value, json};

const SCORES: &str = "tokenizer.ggml.scores";
/// Bytes a piece may have. Trainers stop at 16 characters; ways to split grow with the square.
const LONGEST: usize = 1024;
/// SentencePiece's visible space.
const SPACE: &str = "▁";

/// # Errors
/// Scores are missing, or two pieces that merges make have the same one: then the order of merging is not in the file.
pub(super) fn parts(m: &Metadata, vocabulary: &Vocabulary, unknown: Option<u32>) -> Result<Parts, GgufError> {
    let scores = m.floats(SCORES)?.ok_or_else(|| GgufError::missing(SCORES))?;
    if scores.len() != vocabulary.len() {
        let problem = format!("{} `{SCORES}` for {} tokens", scores.len(), vocabulary.len());
        return Err(GgufError::Contradiction(problem));
    }
    let prefix = m.boolean("tokenizer.ggml.add_space_prefix")?.unwrap_or(true);
    let bytes = vocabulary.iter().any(|token| token.kind == Kind::Byte);
    let visible = json!({"type": "Replace", "pattern": {"String": " "}, "content": SPACE});
    let normalizer = match prefix {
        true => json!({"type": "Sequence", "normalizers": [{"type": "Prepend", "prepend": SPACE}, visible]}),
        false => visible,
    };
    let mut decoders = vec![
        json!({"type": "Replace", "pattern": {"String": SPACE}, "content": " "}),
        json!({"type": "ByteFallback"}),
        json!({"type": "Fuse"}),
    ];
    if prefix {
        decoders.push(json!({"type": "Strip", "content": " ", "start": 1, "stop": 0}));
    }
    Ok(Parts {
        normalizer,
        pre_tokenizer: Value::Null,
        decoder: json!({"type": "Sequence", "decoders": decoders}),
        model: json!({
            "type": "BPE",
            "dropout": null,
            "unk_token": unknown.and_then(|id| vocabulary.token(id)),
            "continuing_subword_prefix": null,
            "end_of_word_suffix": null,
            "fuse_unk": true,
            "byte_fallback": bytes,
            "ignore_merges": false,
            "vocab": vocabulary.json(),
            "merges": merges(vocabulary, &scores)?,
        }),
        adds_bos: true,
    })
}

/// Two pieces that make a third, and the score of that third.
struct Merge<'a> {
    score: f64,
    left: &'a str,
    right: &'a str,
}

/// Every way to make a piece of two others, in the order in which they are tried: the best score of the piece first,
/// then the longest left part, which grows a run of spaces (whose pieces share one score) from the left as
/// SentencePiece does.
fn merges(vocabulary: &Vocabulary, scores: &[f64]) -> Result<Vec<[String; 2]>, GgufError> {
    let mut made: Vec<Merge> = Vec::new();
    for Token { id, text: piece, kind } in vocabulary.iter() {
        if piece.len() > LONGEST {
            let problem = format!("a piece of {} bytes at {id}, more than any real one", piece.len());
            return Err(GgufError::Contradiction(problem));
        }
        let score = scores.get(id as usize).copied().unwrap_or_default();
        let splits = piece.char_indices().skip(1).map(|(at, _)| piece.split_at(at));
        let both = |part: &(&str, &str)| vocabulary.id(part.0).is_some() && vocabulary.id(part.1).is_some();
        if kind == Kind::Normal {
            made.extend(splits.filter(both).map(|(left, right)| Merge { score, left, right }));
        }
    }
    made.sort_by(|a, b| {
        b.score.total_cmp(&a.score).then(b.left.len().cmp(&a.left.len())).then(b.right.len().cmp(&a.right.len()))
    });
    for pair in made.windows(2) {
        let a = &pair[0];
        let b = &pair[1];
        let first = format!("{}{}", a.left, a.right);
        let second = format!("{}{}", b.left, b.right);
        if a.score == b.score && first != second && !(is_run(&first) && is_run(&second)) {
            let what = format!(
                "gives the pieces {first:?} and {second:?} the same score, so the order of merging is not known"
            );
            return Err(GgufError::unsupported(what, "take its safetensors checkpoint"));
        }
    }
    Ok(made.into_iter().map(|Merge { left, right, .. }| [left.to_owned(), right.to_owned()]).collect())
}

/// One character again and again.
fn is_run(piece: &str) -> bool {
    let mut chars = piece.chars();
    let first = chars.next();
    chars.all(|c| Some(c) == first)
}
