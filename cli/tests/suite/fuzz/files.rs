//! Fuzzes answer parsing, and the files of models, data sets and runs.

use crate::fake::TEST;
use crate::fuzz::gguf::{Builder, Meta};
use crate::fuzz::ports::Served;
use crate::fuzz::{bytes, survives};
use image::{ImageFormat, RgbImage};
use quorum_cli::show::report;
use quorum_core::answer::{canonical, equivalent, extract};
use quorum_core::config::{RunConfig, from_toml, to_toml};
use quorum_data::{Dataset, Limits, OpenOptions, decode};
use quorum_model::{Checkpoint, SaveDtype, gguf};
use quorum_store::ledger::{Browser, Ledger};
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::fs;
use std::io::Cursor;
use std::path::Path;

const MODEL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/model");

#[test]
fn answers() {
    let whole = [
        r"so \boxed{\frac{x^{2}+1}{\sqrt{3}}}",
        r"The answer is $70,000$ or 3\text{ million}",
        r"\boxed{(-\infty, 3] \cup \{5, 7\}} \begin{pmatrix} 1 & 2 \\ 3 & 4 \end{pmatrix}",
        "<think>12</think> **B) 12 cm²** 答案是 二十",
    ];
    let rule = RunConfig::default().vote.extract;
    survives("answers", &bytes(&whole), |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let answer = extract(&text, &rule).unwrap_or_else(|| text.clone().into_owned());
        drop((canonical(&answer), equivalent(&answer, &text)));
    });
}

/// The bundled model's files, except its weights.
fn files() -> BTreeMap<String, Vec<u8>> {
    let named = |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, fs::read(entry.path()).ok()?));
    let all = fs::read_dir(MODEL).unwrap().flatten().filter_map(named);
    all.filter(|(name, _)| !name.ends_with(".safetensors")).collect()
}

#[test]
fn configurations_tokenizers_and_templates_of_models() {
    let mut files = files();
    let template: serde_json::Value = serde_json::from_slice(&files["chat_template.json"]).unwrap();
    let bare = ("chat_template.jinja".to_owned(), Vec::from(template["chat_template"].as_str().unwrap()));
    // These files are ignored when tokenizer.json is present.
    files.retain(|name, _| name != "vocab.json" && name != "merges.txt");
    Checkpoint::from_files(&files).unwrap();
    let image = RgbImage::new(56, 56);
    for (name, whole) in files.clone().into_iter().chain([bare]) {
        survives(&name, &[whole], |bytes| {
            let mut files = files.clone();
            if name == "chat_template.jinja" {
                files.remove("chat_template.json");
            }
            files.insert(name.clone(), bytes.to_vec());
            if let Ok(model) = Checkpoint::from_files(&files) {
                drop(model.processor.encode_prompt("<image>What is 1 + 2?", std::slice::from_ref(&image)));
            }
        });
    }
}

#[test]
fn heads_of_weights() {
    let dir = tempfile::tempdir().unwrap();
    files().iter().for_each(|(name, bytes)| fs::write(dir.path().join(name), bytes).unwrap());
    let file = dir.path().join("model.safetensors");
    let whole = fs::read(Path::new(MODEL).join("model.safetensors")).unwrap();
    let head = 8 + u64::from_le_bytes(whole[..8].try_into().unwrap()) as usize;
    let read = |length: &[u8], bytes: &[u8]| {
        fs::write(&file, [length, bytes, &whole[head..]].concat()).unwrap();
        drop(Checkpoint::open(dir.path()).and_then(|model| model.load_weights()));
    };
    // With a matching length prefix, the mutations reach the tensor table.
    survives("safetensors", &[whole[8..head].to_vec()], |bytes| read(&(bytes.len() as u64).to_le_bytes(), bytes));
    survives("safetensors-length", &[whole[..head].to_vec()], |bytes| read(&[], bytes));
}

/// The smallest importable file: a Llama with one layer and five tokens.
fn small_gguf() -> Builder {
    let mut file = Builder::new();
    let texts = |texts: &[&str]| Meta::Texts(bytes(texts));
    file.set("general.architecture", "llama").set("llama.attention.layer_norm_rms_epsilon", Meta::F32(1e-5));
    for (keys, value) in [
        (["block_count", "attention.head_count", "attention.head_count_kv"], 1),
        (["context_length", "embedding_length", "feed_forward_length"], 32),
    ] {
        for key in keys {
            file.set(&format!("llama.{key}"), Meta::U32(value));
        }
    }
    file.set("tokenizer.ggml.model", "gpt2")
        .set("tokenizer.ggml.pre", "qwen2")
        .set("tokenizer.ggml.tokens", texts(&["<|im_end|>", "a", "b", "ab", "c"]))
        .set("tokenizer.ggml.token_type", Meta::I32s(vec![3, 1, 1, 1, 1]))
        .set("tokenizer.ggml.merges", texts(&["a b"]))
        .set("tokenizer.ggml.eos_token_id", Meta::U32(0))
        .set("tokenizer.chat_template", "{{ messages[0].content }}<|im_end|>")
        .f32("token_embd.weight", &[5, 32], &[0.5; 160]);
    for name in ["output_norm", "blk.0.attn_norm", "blk.0.ffn_norm"] {
        file.f32(&format!("{name}.weight"), &[32], &[1.0; 32]);
    }
    for name in ["attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down"] {
        file.f32(&format!("blk.0.{name}.weight"), &[32, 32], &[0.5; 1024]);
    }
    file
}

#[test]
fn heads_of_gguf_files() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("m.gguf");
    let to = dir.path().join("m");
    let (whole, [.., head]) = small_gguf().bytes();
    let import = |bytes: &[u8]| {
        let _ = fs::remove_dir_all(&to);
        fs::write(&file, [bytes, &whole[head..]].concat()).unwrap();
        gguf::import(&file, &to, SaveDtype::F32)
    };
    import(&whole[..head]).unwrap();
    survives("gguf", &[whole[..head].to_vec()], |bytes| drop(import(bytes)));
}

#[test]
fn images() {
    let picture = RgbImage::from_fn(20, 12, |x, y| image::Rgb([(x * 12) as u8, (y * 20) as u8, 7]));
    let encoded = |format| {
        let mut bytes = Cursor::new(Vec::new());
        picture.write_to(&mut bytes, format).unwrap();
        bytes.into_inner()
    };
    let formats = [ImageFormat::Png, ImageFormat::Jpeg, ImageFormat::WebP, ImageFormat::Gif, ImageFormat::Bmp];
    let limits = Limits { max_pixels: 1 << 20, max_bytes: 1 << 20 };
    survives("images", &formats.map(encoded), |bytes| drop(decode(bytes, &limits)));
}

#[test]
fn data_sets() {
    let dir = tempfile::tempdir().unwrap();
    let parquet = dir.path().join("a.parquet");
    quorum_data::writer::write_parquet(
        &parquet,
        Dataset::open(&fake_data(dir.path()), &OpenOptions::default()).unwrap().records(),
    )
    .unwrap();
    let lines = r#"{"problem": "What is 2?", "answer": "2"}
{"messages": [{"role": "user", "content": "What is 3?"}], "answer": 3}
"#;
    let kinds = [
        ("jsonl", lines.as_bytes().to_vec()),
        ("json", br#"{"data": [{"question": "What is 2?", "answer": [1, 2.5, null]}]}"#.to_vec()),
        ("csv", b"question;answer\n\"What is \"\"2\"\"?\";2\nWhat is 3?;3\n".to_vec()),
        ("parquet", fs::read(&parquet).unwrap()),
    ];
    for (kind, whole) in kinds {
        let path = dir.path().join(format!("damaged.{kind}"));
        survives(kind, &[whole], |bytes| {
            fs::write(&path, bytes).unwrap();
            drop(Dataset::open(&path, &OpenOptions::default()));
        });
    }
}

fn fake_data(dir: &Path) -> std::path::PathBuf {
    let path = dir.join("whole.jsonl");
    fs::write(&path, "{\"problem\": \"What is 2?\", \"answer\": \"2\"}\n").unwrap();
    path
}

#[test]
fn settings() {
    let own = fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/configs/small.toml")).unwrap();
    let whole = [to_toml(&RunConfig::default()).unwrap().into_bytes(), own];
    survives("settings", &whole, |bytes| drop(from_toml(&String::from_utf8_lossy(bytes), "damaged.toml")));
}

#[test]
fn ledgers() {
    let run = Served::finished();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    // Use small pages, so that most mutations hit a row.
    let ledger = Connection::open(run.dir.path().join("run/ledger.db")).unwrap();
    ledger.execute_batch(&format!("PRAGMA page_size = 512; VACUUM INTO '{}'", path.display())).unwrap();
    drop((ledger, run));
    let whole = fs::read(&path).unwrap();
    let read = |file: &[u8], change: &dyn Fn(&Path)| {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.db");
        fs::write(&path, file).unwrap();
        change(&path);
        drop(Browser::new(&path).groups(0, 9));
        drop(Browser::new(&path).whole_groups(1));
        Ledger::inspect(&path)
            .is_ok_and(|history| report(&history, "run", TEST as u32, None, Default::default()).is_ok())
    };
    assert!(read(&whole, &|_| ()));
    survives("ledger", std::slice::from_ref(&whole), |bytes| _ = read(bytes, &|_| ()));

    // Rows of old ledgers have no hash, so the mutations reach their parsers. The first byte selects the column.
    let columns =
        [("steps", "metrics"), ("steps", "timings"), ("evals", "outcome"), ("groups", "vote"), ("meta", "value")];
    let rows = (0..).zip(columns).map(|(which, (table, column))| {
        let first = format!("SELECT {column} FROM {table} LIMIT 1");
        let text: String = Connection::open(&path).unwrap().query_row(&first, [], |row| row.get(0)).unwrap();
        [&[which], text.as_bytes()].concat()
    });
    let with_row = |bytes: &[u8]| {
        let Some((which, text)) = bytes.split_first() else { return false };
        let (table, column) = columns[usize::from(*which) % columns.len()];
        let update = format!("UPDATE {table} SET {column} = ?1, hash = NULL");
        read(&whole, &|path| {
            _ = Connection::open(path).unwrap().execute(&update, [String::from_utf8_lossy(text)]).unwrap()
        })
    };
    let rows: Vec<_> = rows.collect();
    assert!(rows.iter().all(|row| with_row(row)));
    survives("ledger-rows", &rows, |bytes| _ = with_row(bytes));
}
