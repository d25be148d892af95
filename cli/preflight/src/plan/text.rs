//! The plan as aligned text.

use super::batch::Amounts;
use super::gpus::{GpuPlan, OnGpu};
use super::time::{TimePlan, about};
use super::{DiskPlan, Footprint, MemoryPlan, ModelPlan, Plan, Prompts, Spread};
use quorum_core::text::{Column, write_table};
use quorum_core::text::{hanging, plural};
use quorum_store::record::text::{grouped, millions};
use std::fmt::Write;

/// A row of the memory table: label and accessor.
type MemoryRow = (&'static str, fn(&Footprint) -> u64);
/// A row of the GPU memory table.
type OfGpu = (&'static str, fn(&OnGpu) -> u64);

const MEMORY_ROWS: [MemoryRow; 11] = [
    ("weights", |f| f.weights),
    ("packed weights", |f| f.panels),
    ("frozen weights", |f| f.frozen),
    ("gradients", |f| f.gradients),
    ("optimiser", |f| f.optimizer),
    ("reference model", |f| f.reference),
    ("KV cache", |f| f.kv),
    ("activations", |f| f.activations),
    ("data and images", |f| f.data),
    ("process", |f| f.base),
    ("total", Footprint::total),
];

const ON_GPU: [OfGpu; 8] = [
    ("weights", |f| f.weights),
    ("gradients", |f| f.gradients),
    ("optimiser", |f| f.optimizer),
    ("activations", |f| f.activations),
    ("workspace", |f| f.workspace),
    ("margin", |f| f.margin),
    ("driver and libraries", |f| f.driver),
    ("total", OnGpu::total),
];

/// Maximum characters of each error in the summary line.
const SHORT: usize = 120;
/// Width of the first column.
const NAME: usize = 26;
const MEMORY_COLUMNS: [Column; 2] = [Column::Left(2 + NAME as u16), Column::Right(12)];

/// A text buffer that wraps long lines.
struct Sheet {
    text: String,
    /// Line width in columns.
    width: usize,
}

impl Write for Sheet {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.text.write_str(text)
    }
}

/// The whole plan in lines of at most `width` columns. Writing to a String cannot fail.
pub fn text(plan: &Plan, width: usize) -> String {
    let mut out = Sheet { text: String::new(), width };
    if let Some(model) = &plan.model {
        model_text(&mut out, model);
    }
    if let Some(prompts) = &plan.prompts {
        prompts_text(&mut out, prompts);
    }
    if let Some(batch) = &plan.batch {
        batch_text(&mut out, batch, plan.test_questions);
    }
    if let Some(memory) = &plan.memory {
        memory_text(&mut out, memory);
    }
    if let Some(gpus) = &plan.gpus {
        gpu_text(&mut out, gpus);
    }
    if let Some(disk) = &plan.disk {
        disk_text(&mut out, disk);
    }
    if let Some(time) = &plan.time {
        time_text(&mut out, time);
    }
    if !plan.notes.is_empty() {
        let _ = writeln!(out, "notes");
        list(&mut out, "  - ", &plan.notes);
    }
    if !plan.mistakes.is_empty() {
        let _ = writeln!(out, "\n{} to fix before a run can start:", count(plan.mistakes.len() as u64, "mistake"));
        list(&mut out, "  error: ", &plan.mistakes);
    }
    out.text
}

/// Summarises all errors in one line, using the first clause of each. `None` if there are no errors.
pub fn in_short(plan: &Plan) -> Option<String> {
    let short = |text: &String| {
        let first = text.lines().next().unwrap_or_default().split("; ").next().unwrap_or_default();
        let mut short: String = first.chars().take(SHORT).collect();
        if short.len() < first.len() {
            short.push('…');
        }
        short
    };
    let all: Vec<String> = plan.mistakes.iter().map(short).collect();
    let n = count(plan.mistakes.len() as u64, "mistake");
    (!all.is_empty()).then(|| format!("a run cannot start, {n}: {}", all.join("; ")))
}

fn line(out: &mut Sheet, name: &str, value: impl std::fmt::Display) {
    out.text += &hanging(&format!("  {name:<NAME$} "), &value.to_string(), NAME + 3, out.width);
}

fn list(out: &mut Sheet, indent: &str, items: &[String]) {
    for item in items {
        let mut lines = item.lines();
        out.text += &hanging(indent, lines.next().unwrap_or_default(), indent.len(), out.width);
        // Lines quoted from a file are not wrapped or indented.
        lines.for_each(|line| _ = writeln!(out, "{line}"));
    }
}

fn model_text(out: &mut Sheet, m: &ModelPlan) {
    let _ = writeln!(out, "model {} ({})", m.path, m.family);
    let named = [
        ("vision", m.parts.vision),
        ("embedding", m.parts.embedding),
        ("decoder", m.parts.decoder),
        ("head", m.parts.head),
    ];
    let parts: Vec<String> = named.iter().filter(|p| p.1 > 0).map(|(n, v)| format!("{n} {}", millions(*v))).collect();
    line(out, "parameters", millions(m.parameters));
    line(out, "by part", parts.join(", "));
    line(out, "trained", format!("{}, frozen {}", millions(m.trainable), millions(m.frozen)));
    let _ = writeln!(out);
}

fn prompts_text(out: &mut Sheet, p: &Prompts) {
    let _ = writeln!(out, "prompts ({} of {} measured)", grouped(p.measured), count(p.records, "training row"));
    let _ = writeln!(out, "  {:<NAME$} {:>9} {:>9} {:>9} {:>9}", "", "min", "median", "p95", "max");
    let mut row = |name: &str, s: &Spread| {
        let [a, b, c, d] = [s.min, s.median, s.p95, s.max].map(grouped);
        let _ = writeln!(out, "  {name:<NAME$} {a:>9} {b:>9} {c:>9} {d:>9}");
    };
    row("tokens", &p.tokens);
    row("image tokens among them", &p.image_tokens);
    row("image patches", &p.patches);
    line(out, "model's positions", grouped(p.positions));
    if p.skipped > 0 {
        line(out, "will be skipped", count(p.skipped, "row"));
        list(out, "    ", &p.first);
    }
    let _ = writeln!(out);
}

fn batch_text(out: &mut Sheet, b: &Amounts, questions: u64) {
    let _ = writeln!(out, "batch");
    let generated = match b.generated_tokens_per_step {
        0 => "none of them sampled".to_owned(),
        tokens => format!("at most {} tokens generated", grouped(tokens)),
    };
    let samples = format!(
        "{} × {} = {}, {generated}",
        count(b.prompts_per_step, "row"),
        grouped(b.group_size),
        count(b.samples_per_step, "response")
    );
    line(out, "a step", samples);
    let sizes: Vec<String> = b.gradient_batches.iter().take(8).map(|n| grouped(*n)).collect();
    let more = if b.gradient_batches.len() > 8 { ", …" } else { "" };
    let prompts = plural(b.gradient_batches.iter().copied().max().unwrap_or(0), "row");
    line(
        out,
        "gradient batches per step",
        format!("{} of {}{more} {prompts}", b.gradient_batches.len(), sizes.join(", ")),
    );
    line(out, "steps", format!("{} = {}", grouped(b.steps), count(b.optimizer_steps, "optimiser step")));
    line(out, "epochs over the data", format!("{:.2}", b.epochs));
    if b.teacher_leases > 0 {
        line(out, "labelled beforehand", count(b.teacher_leases, "row"));
    }
    if b.anchor_leases > 0 {
        line(out, "checked for drift", format!("{}, in all checks together", count(b.anchor_leases, "row")));
    }
    if b.evaluations > 0 {
        line(out, "evaluations", format!("{} of {}", grouped(b.evaluations), count(questions, "row")));
    }
    let _ = writeln!(out);
}

fn time_text(out: &mut Sheet, time: &TimePlan) {
    let _ = writeln!(out, "time on this machine, from a short trial, with an empty cache");
    for (name, seconds) in &time.phases {
        // A voter's name may be long.
        let (name, whose) =
            name.split_once(' ').map_or((&**name, String::new()), |(name, whose)| (name, format!(" ({whose})")));
        line(out, name, about(*seconds) + &whose);
    }
    let range =
        if about(time.seconds).starts_with("about") { "" } else { ", from short responses to those at the limit" };
    let without =
        if time.uncounted.is_empty() { String::new() } else { format!(", without {}", time.uncounted.join(", ")) };
    line(out, "all together", format!("{}{range}{without}", about(time.seconds)));
    let _ = writeln!(out);
}

fn memory_text(out: &mut Sheet, m: &MemoryPlan) {
    let _ = writeln!(out, "memory, peak of each process (estimate)");
    let worker = format!("worker (× {})", m.workers);
    let learner = if m.demand.ranks > 1 { format!("rank (× {})", m.demand.ranks) } else { "learner".to_owned() };
    let mut rows = vec![[String::new(), "coordinator".to_owned(), worker, learner]];
    for (name, get) in MEMORY_ROWS {
        let [c, w, l] = [&m.coordinator, &m.worker, &m.learner].map(get);
        if c + w + l > 0 {
            rows.push([format!("  {name}"), cell(c), cell(w), cell(l)]);
        }
    }
    write_table(&mut out.text, &MEMORY_COLUMNS, 1, &rows);
    if m.machine.ram == 0 {
        line(out, "all together", bytes(m.total));
        let _ = writeln!(out);
        return;
    }
    let total =
        format!("{} of {} RAM ({} available now)", bytes(m.total), bytes(m.machine.ram), bytes(m.machine.available));
    line(out, "all together", total);
    let status = match (m.fits, m.total <= m.machine.ram) {
        (true, _) => "fits",
        (false, true) => "does not fit in the memory that is currently free",
        (false, false) => "does not fit",
    };
    line(out, "this machine", status);
    if !m.remedies.is_empty() {
        let _ = writeln!(out, "  what would help");
        for r in &m.remedies {
            let status = if r.fits { "fits" } else { "still does not fit" };
            out.text += &hanging(&format!("    {:>10}  {status:<18}  ", bytes(r.total)), &r.change, 36, out.width);
        }
    }
    let _ = writeln!(out);
}

fn gpu_text(out: &mut Sheet, plan: &GpuPlan) {
    let _ = writeln!(out, "GPU memory, peak of each learner rank (from the code, not measured yet)");
    for (name, get) in ON_GPU.into_iter().filter(|(_, get)| get(&plan.learner) > 0) {
        line(out, name, bytes(get(&plan.learner)));
    }
    for turn in &plan.phases {
        let [all, server, learner] = [turn.server + turn.learner, turn.server, turn.learner].map(bytes);
        line(out, &format!("while {}", turn.phase), format!("{all}: vLLM {server}, learner {learner}"));
    }
    for gpu in &plan.gpus {
        let capacity = plan.room.map(|capacity| format!(" of {}", bytes(capacity))).unwrap_or_default();
        let status = match gpu.fits {
            Some(true) => ": fits",
            Some(false) => ": does not fit",
            None => "",
        };
        line(out, &gpu.name, format!("{}{capacity}{status} ({})", bytes(gpu.used), gpu.holds.join(", ")));
    }
    if let Some(r) = &plan.remedy {
        let status = if r.fits { "fits with" } else { "still does not fit with" };
        line(out, "what would help", format!("{} on the fullest: {status} {}", bytes(r.total), r.change));
    }
    let _ = writeln!(out);
}

fn disk_text(out: &mut Sheet, d: &DiskPlan) {
    let _ = writeln!(out, "disk");
    let retained = d.need.checkpoints / d.need.checkpoint.max(1);
    line(out, "checkpoints", format!("{} ({retained} × {})", bytes(d.need.checkpoints), bytes(d.need.checkpoint)));
    if d.need.published > 0 {
        line(out, "published weights", format!("{} while it runs", bytes(d.need.published)));
    }
    line(out, "ledger, at most", bytes(d.need.ledger));
    let free = d.free.map_or_else(|| "unknown".to_owned(), bytes);
    let status = if d.fits { "fits" } else { "does not fit; lower checkpoint.keep or choose another run.dir" };
    line(out, "run directory", format!("{}, free {free}: {status}", bytes(d.run_directory)));
    line(out, "export in bf16", bytes(d.need.export));
    let _ = writeln!(out);
}

fn cell(n: u64) -> String {
    if n == 0 { "–".into() } else { bytes(n) }
}

/// Three digits and a binary unit.
pub(super) fn bytes(n: u64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = n as f64;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < units.len() {
        value /= 1024.0;
        unit += 1;
    }
    let digits = if unit == 0 || value >= 99.95 { 0 } else { 1 };
    format!("{value:.digits$} {}", units[unit])
}

fn count(n: u64, what: &str) -> String {
    format!("{} {}", grouped(n), plural(n, what))
}
