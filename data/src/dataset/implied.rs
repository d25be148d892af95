//! Columns that no setting names, but whose names imply their role in published data sets and other trainers' files.

use super::OpenOptions;
use super::available::Available;
use super::columns::{Chosen, spelled};
use crate::record::Columns;
use crate::template::TRIMMED_QUESTION;
use quorum_core::answer::options::letter;

/// Options that the question shows already, as `write_parquet` stores them.
pub(crate) const SHOWN_CHOICES: &str = "shown_choices";

/// The beginning of the assistant's turn, as `write_parquet` stores it.
pub(crate) const PREFILL: &str = "assistant_prefill";
/// verl's name for the set that a row comes from.
const SET: &str = "data_source";

const QUESTIONS: &str = "instruction|conversation|texts|question_text|user_prompt";
const LABELS: &str = "answers|multiple_choice_answer|correct_answer|gt_answer|gt_answers|gold_answer|final_answer|answer_key|answer_idx|\
                      answer_index|correct_choice_idx|correct_option|gt|label|labels|target|cls|solution";
const CHOICES: &str = "shown_choices|choices|options|option|answer_choices|answer_options";
const SYSTEM: &str = "system|system_prompt|system_message";
const CONTEXT: &str = "context|passage|hint";
const UNSUPPORTED: &str = "video|videos|video_path|video_paths|video_url|video_file|video_name|audio|audios|history";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Implied {
    /// The template is the default, so context and options are added to it.
    pub extend_prompt: bool,
    /// The answer column is a guess.
    pub label: bool,
    pub system: Option<String>,
    pub context: Vec<String>,
    /// What follows an instruction in the Alpaca layout.
    pub input: Option<String>,
    /// One column with all options, or one for each.
    pub choices: Vec<String>,
    /// The template shows them.
    pub shows_choices: bool,
    /// The columns that `data.add_columns` would show.
    pub not_added: Vec<String>,
    /// Further image columns, for rows in which the chosen ones are empty.
    pub spare_images: Vec<String>,
    /// The number by which other rows of a VLMEvalKit file refer to a row's image.
    pub index: Option<String>,
    /// Video, audio and earlier turns.
    pub unsupported: Vec<String>,
    pub prefill: Option<String>,
    pub set: Option<String>,
}

fn present<'a>(names: &'a str, available: &'a [Available]) -> impl Iterator<Item = String> + 'a {
    names.split('|').filter_map(|name| spelled(name, available))
}

/// `data.question_column`, or a less usual name if it is the default and finds nothing.
pub(super) fn question_spec(spec: &str, available: &[Available]) -> String {
    let first = |names| present(names, available).next();
    // `text` is a question in LLaVA's evaluation files, and a caption elsewhere.
    let other = first(QUESTIONS).or_else(|| first("question_id").and(first("text")));
    other.filter(|_| spec == Columns::default().question && first(spec).is_none()).unwrap_or_else(|| spec.to_owned())
}

pub(super) fn label_column(chosen: &Chosen, available: &[Available]) -> Option<String> {
    let is_shown =
        |name: &str| chosen.names().iter().any(|(n, role)| *n == name && !matches!(*role, "response" | "id"));
    present(LABELS, available).find(|name| !is_shown(name))
}

/// `A`, `B`, …; `option_a`, …; or `choice1`, ….
fn option_columns(available: &[Available]) -> Vec<String> {
    let series = |prefix: &str, mark: fn(usize) -> String| {
        Vec::from_iter((0..26).map_while(|i| spelled(&format!("{prefix}{}", mark(i)), available)))
    };
    let marks: [fn(usize) -> String; 3] = [letter, |i| i.to_string(), |i| (i + 1).to_string()];
    let named = ["option", "choice"].into_iter().flat_map(|prefix| marks.map(|mark| series(prefix, mark)));
    // `a` and `b` alone are more likely two operands.
    named.chain([series("", letter)]).find(|names| names.len() > 1 && *names != ["a", "b"]).unwrap_or_default()
}

impl Implied {
    pub fn infer(chosen: &Chosen, options: &OpenOptions, available: &[Available]) -> Self {
        // `eval --by` reads any column as the id, which must not change the prompt.
        let is_read = |name: &String| chosen.names().iter().any(|(n, role)| n == name && *role != "id");
        let unread = |names: &str| Vec::from_iter(present(names, available).filter(|name| !is_read(name)));
        let mut this = Self {
            spare_images: unread(&options.columns.image),
            index: present("index", available).next(),
            unsupported: unread(UNSUPPORTED),
            set: present(SET, available).next(),
            ..Self::default()
        };
        // One fixed question has nothing to do with the file's own.
        if chosen.template.is_fixed() {
            return this;
        }
        this.system = unread(SYSTEM).into_iter().next();
        this.prefill = unread(PREFILL).pop();
        this.choices = present(CHOICES, available).next().map_or_else(|| option_columns(available), |name| vec![name]);
        this.shows_choices = this.choices.iter().any(|name| is_read(name) || name == SHOWN_CHOICES);
        if !options.add_columns {
            let choices = if this.shows_choices { Vec::new() } else { std::mem::take(&mut this.choices) };
            this.not_added = this.system.take().into_iter().chain(choices).chain(unread(CONTEXT)).collect();
            return this;
        }
        // A preset knows its layout.
        if options.preset.is_empty() {
            this.extend_prompt = ["{question}", TRIMMED_QUESTION].contains(&options.template.as_str());
            this.context = unread(CONTEXT);
            this.input = unread("input").pop().filter(|_| chosen.question == present("instruction", available).next());
        }
        this
    }

    /// Its columns, each with its role if it reaches the model.
    pub fn names(&self) -> impl Iterator<Item = (&str, Option<&'static str>)> {
        let context = self.extend_prompt.then_some("context");
        let groups = [
            (self.system.as_slice(), Some("system")),
            (&self.context, context),
            (self.input.as_slice(), context),
            (&self.choices, (self.extend_prompt || self.shows_choices).then_some("choices")),
            (&self.spare_images, None),
            (self.index.as_slice(), None),
            (&self.unsupported, None),
            (self.prefill.as_slice(), Some("prefill")),
            (self.set.as_slice(), None),
        ];
        groups.into_iter().flat_map(|(names, role)| names.iter().map(move |name| (name.as_str(), role)))
    }
}
