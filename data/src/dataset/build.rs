//! From one row's cells to a record, or the reason against it. The same for every file format.

use super::answers::{self, Labels};
use super::cells::{Cell, wrong};
use super::chat::{Conversation, answered};
use super::columns::Chosen;
use super::documents::place_pages;
use super::images::Loader;
use super::kinds::is_video;
use super::later_turns::{self, NEXT_QUESTION};
use super::name::{folded, quoted};
use super::notes::Note;
use super::picture::{self, ImageCell};
use super::stored::Reread;
use super::{Skipped, choices, markup};
use crate::fault::Fault;
use crate::prompt::{IMAGE_PLACEHOLDER, mark_mentions, number_images, place_images};
use crate::record::{ImageBytes, Record, without_images};
use crate::template::{QUESTION, Shown};
use quorum_core::answer::Label;
use std::path::Path;

/// A `solution` longer than this many words is a worked solution, not a label.
const MAX_LABEL_WORDS: usize = 4;

#[derive(Default)]
pub(super) struct Built {
    /// Its row number and its answer are filled in later.
    pub record: Record,
    pub labels: Labels,
    pub notes: Vec<Note>,
    /// Its images in the order of the cell.
    pub images: Vec<ImageBytes>,
}

pub(super) struct Builder<'a> {
    pub row: &'a Cell,
    pub reread: Option<&'a Reread>,
    /// The images of the row that its image cell refers to.
    pub borrowed: Option<&'a Vec<ImageBytes>>,
    pub chosen: &'a Chosen,
    pub loader: &'a Loader<'a>,
    pub decimal_comma: bool,
}

impl Builder<'_> {
    pub fn build(&self) -> Result<Built, Fault> {
        self.record().map_err(|fault| fault.about(self.identify()))
    }

    /// What can be read of a row that makes no record.
    fn identify(&self) -> Skipped {
        let fits = |text: &String| text.len() as u64 <= self.loader.options.max_record_bytes;
        let question = match &self.chosen.question {
            Some(_) => self.conversation().ok().map(|chat| chat.question),
            None => Some(self.chosen.template.render(|_| None)),
        };
        let images = self.images_in(&self.chosen.images).ok().flatten().unwrap_or_default();
        Skipped {
            id: self.text(self.chosen.id.as_ref()).ok().flatten().filter(fits),
            images: images.into_iter().filter_map(ImageCell::name).filter(fits).collect(),
            question: question.filter(fits),
            ..Skipped::default()
        }
    }

    fn record(&self) -> Result<Built, Fault> {
        let chosen = self.chosen;
        let options = self.loader.options;
        let mut notes = Vec::new();
        let mut chat = self.conversation()?;
        notes.extend(self.merge_shadowed(&mut chat));
        let mut responses = self.take_responses(&mut chat, &mut notes)?.into_iter();
        notes.extend(
            (chat.more > 0).then_some(Note::LaterQuestions).into_iter().chain(chat.rendered.then_some(Note::Rendered)),
        );
        let prefill = chosen.implied.prefill.as_ref().and_then(|column| self.prose(column)).or(chat.prefill.take());
        notes.extend(prefill.is_some().then_some(Note::Continued));
        notes.extend((chat.has_stray_reply && prefill.is_none()).then_some(Note::AssistantLeftOut));
        let cells = self.images(&mut chat, &mut notes)?;
        let later_questions = chat.question.split_off(chat.question.find(NEXT_QUESTION).unwrap_or(chat.question.len()));
        let shown = self.shown(chat.question)?;
        let mut question =
            chosen.template.render(|name| shown.iter().find(|(n, _)| *n == name).map(|(_, s)| s.clone()));
        let choices = self.complete(&mut question, &mut notes);
        if question.trim().is_empty() && cells.is_empty() {
            return Err(Fault::new(Fault::MISSING_FIELD, "neither question nor image"));
        }
        let (question, order) = number_images(&(question + &later_questions), (0..cells.len()).collect());
        let question = place_images(&question, order.len(), options.placement)?;
        let labels = self.labels(!choices.is_empty(), &mut notes)?;
        let response = match responses.next() {
            Some(response) => Some(response),
            None => self.read_response(&choices)?.or(chat.response).filter(|r| !r.trim().is_empty()),
        };
        let responses = Vec::from_iter(responses);
        let system =
            Some(chat.system).filter(|s| !s.trim().is_empty()).or_else(|| self.prose(chosen.implied.system.as_ref()?));
        let id = self.text(chosen.id.as_ref())?;
        let label = Label::join(&labels.texts);
        let length: usize =
            [&id, &label, &response, &system].into_iter().flatten().chain(&responses).map(String::len).sum();
        if (question.len() + length) as u64 > options.max_record_bytes {
            return Err(Fault::too_long(options.max_record_bytes));
        }
        let mut loaded = Vec::new();
        for (index, cell) in cells.into_iter().enumerate() {
            loaded.push(self.loader.load(cell, index, self.reread)?);
        }
        let mut question = place_pages(&question, order.iter().map(|&i: &usize| loaded[i].len()));
        let later_turns = later_turns::split_off(&mut question, responses);
        let images = order.into_iter().flat_map(|i| loaded[i].clone()).collect();
        let set = chosen.implied.set.as_ref().and_then(|column| self.prose(column));
        let data_source = set.clone();
        let record = Record {
            id,
            question,
            images,
            response,
            later_turns,
            system,
            choices,
            prefill,
            set,
            data_source,
            ..Record::default()
        };
        Ok(Built { record, labels, notes, images: loaded.concat() })
    }

    /// All responses of a chat, if SFT learns them. A column of responses that the user has named replaces them, and
    /// so does any such column beside a chat that is meant as a prompt.
    fn take_responses(&self, chat: &mut Conversation, notes: &mut Vec<Note>) -> Result<Vec<String>, Fault> {
        let options = self.loader.options;
        let Some(column) = self.chosen.question.as_ref().filter(|_| options.all_turns) else { return Ok(Vec::new()) };
        let is_named = !options.columns.response.trim_end_matches("|none").contains('|');
        let is_prompt = chat.prefill.is_some()
            || chat.has_stray_reply
            || chat.response.as_ref().is_some_and(|r| r.trim().is_empty());
        let is_replaced = self.chosen.response.is_some() && (is_named || is_prompt);
        let is_continued = chat.prefill.is_some() && folded(column) == "prompt";
        if is_replaced || is_continued {
            return Ok(Vec::new());
        }
        let responses = later_turns::take_responses(column, chat)?;
        let other = self.chosen.response.as_ref().filter(|_| self.chosen.response != self.chosen.answer);
        notes.extend(other.filter(|_| !responses.is_empty()).map(|other| Note::OtherResponses(quoted(other))));
        Ok(responses)
    }

    /// The text in the column of responses.
    fn read_response(&self, choices: &[String]) -> Result<Option<String>, Fault> {
        let is_for_sft = self.loader.options.all_turns;
        if let Some(column) = self.chosen.response.as_ref().filter(|_| is_for_sft) {
            later_turns::check_completion(column, self.row.column(column))?;
        }
        let response = self.text(self.chosen.response.as_ref());
        if self.chosen.response != self.chosen.answer {
            return response;
        }
        // A label need not be text. If it names an option by its text or position, the letter is learned.
        let names_option =
            |text: &String| !choices.is_empty() && (choices.contains(text) || text.parse::<u8>().is_ok());
        Ok(response.ok().flatten().filter(|text| !(is_for_sft && names_option(text))))
    }

    fn conversation(&self) -> Result<Conversation, Fault> {
        let read = |column: &String| Conversation::from_cell(column, self.row.column(column));
        self.chosen.question.as_ref().map_or_else(|| Ok(Conversation::default()), read)
    }

    /// Takes the system prompt of a conversation that stands beside the question, and all of that conversation if it
    /// asks the same question. Returns a note if something of the column is left out.
    fn merge_shadowed(&self, used: &mut Conversation) -> Option<Note> {
        let column = self.chosen.shadowed.as_ref().filter(|column| !self.row.column(column).is_missing())?;
        let cell = self.row.column(column);
        let note = Some(Note::Shadowed(quoted(column)));
        let Ok(other) = Conversation::from_cell(column, cell) else { return note };
        let question = without_images(&used.question);
        let has_turns = !cell.parsed().is_scalar();
        if has_turns && used.system.is_empty() && other.question.contains(&question) {
            *used = other;
            return None;
        }
        if used.system.is_empty() {
            used.system.clone_from(&other.system);
        }
        let is_same = without_images(&other.question) == question && other.system == used.system;
        note.filter(|_| !is_same || other.prefill.is_some())
    }

    fn text(&self, column: Option<&String>) -> Result<Option<String>, Fault> {
        column.map_or(Ok(None), |column| answered(column, self.row.column(column)))
    }

    /// The text or paragraphs of an optional column.
    fn prose(&self, column: &str) -> Option<String> {
        let cell = Some(self.row.column(column)).filter(|cell| !cell.is_missing())?;
        let paragraphs = Vec::from_iter(cell.items().iter().chain([cell]).filter_map(Cell::as_str));
        (!paragraphs.is_empty()).then(|| paragraphs.join("\n"))
    }

    /// The values of the names in the template.
    fn shown(&self, question: String) -> Result<Vec<(&str, Shown)>, Fault> {
        let mut shown = vec![(QUESTION, Shown::Text(question))];
        for (spec, column) in &self.chosen.shown {
            let Some(column) = column else { continue };
            let cell = self.row.column(column);
            let value = match self.chosen.implied.choices == [column.as_str()] {
                true => {
                    let parsed = cell.parsed();
                    parsed.shown(column).unwrap_or_else(|_| Some(Shown::List(choices::read_from_cell(&parsed))))
                }
                false if cell.is_non_finite() => None,
                false => cell.shown(column)?,
            };
            shown.extend(value.filter(|value| !value.is_bare_letters()).map(|value| (spec.as_str(), value)));
        }
        Ok(shown)
    }

    /// Adds the context and options that the question lacks. Returns the options.
    fn complete(&self, question: &mut String, notes: &mut Vec<Note>) -> Vec<String> {
        let implied = &self.chosen.implied;
        if let Some(column) = &self.chosen.replaced {
            let own = Conversation::from_cell(column, self.row.column(column));
            let note = if self.chosen.answer.is_some() { Note::Replaced } else { Note::ReplacedUnlabelled };
            if own.is_ok_and(|own| without_images(&own.question) != without_images(question)) {
                notes.push(note(quoted(column)));
            }
        }
        for column in implied.context.iter().rev().chain(&implied.input).filter(|c| !self.row.column(c).is_missing()) {
            match self.prose(column) {
                Some(text) if question.contains(text.trim()) => {}
                Some(text) if implied.extend_prompt => {
                    let follows = implied.input.as_ref() == Some(column);
                    *question = if follows { format!("{question}\n{text}") } else { format!("{text}\n{question}") };
                    notes.push(Note::Added(format!("column `{column}`")));
                }
                _ => notes.push(Note::HiddenContext(column.clone())),
            }
        }
        notes.extend(implied.not_added.iter().map(|column| Note::NotAdded(quoted(column))));
        choices::read_from_row(self.row, implied, question, notes)
    }

    fn labels(&self, has_options: bool, notes: &mut Vec<Note>) -> Result<Labels, Fault> {
        let Some(column) = &self.chosen.answer else { return Ok(Labels::default()) };
        let cell = self.row.column(column);
        let options = self.loader.options;
        let implied = &self.chosen.implied;
        let accepted = answers::accepted(column, cell);
        let mut texts = if implied.label { accepted.unwrap_or_default() } else { accepted? };
        texts.retain(|text| !text.trim().is_empty());
        for text in &mut texts {
            *text = answers::unwrapped(text, options.answer_form, notes);
            if !has_options && let Some(number) = answers::with_decimal_point(text, self.decimal_comma, notes) {
                *text = number;
            }
        }
        if implied.label {
            let word_count =
                |text: &str| text.split_whitespace().filter(|word| word.contains(char::is_alphabetic)).count();
            let is_marked = notes.iter().any(|note| matches!(note, Note::Unwrapped(_)));
            texts.retain(|text| folded(column) != "solution" || is_marked || word_count(text) <= MAX_LABEL_WORDS);
            notes.extend((!texts.is_empty()).then(|| Note::GuessedLabel(column.clone())));
        }
        let lists_texts = |column: &String| matches!(self.row.column(column).items(), [Cell::Text(_), ..]);
        Ok(Labels { texts, typed: matches!(cell, Cell::Number(_)) && implied.choices.iter().any(lists_texts) })
    }

    /// `None` if all of these cells are empty.
    fn images_in(&self, columns: &[String]) -> Result<Option<Vec<ImageCell>>, Fault> {
        let mut found = None;
        for column in columns {
            if let Some(cells) = picture::images(column, self.row.column(column))? {
                found.get_or_insert_with(Vec::new).extend(cells);
            }
        }
        Ok(found)
    }

    /// The question's images: those of its tags, else of the image columns, else of its turns.
    fn images(&self, conversation: &mut Conversation, notes: &mut Vec<Note>) -> Result<Vec<ImageCell>, Fault> {
        let chosen = self.chosen;
        let inline = |cells| picture::images(chosen.question.as_deref().unwrap_or_default(), &Cell::List(cells));
        let mut found = match self.borrowed {
            Some(images) => Some(images.iter().cloned().map(ImageCell::Loaded).collect()),
            None => self.images_in(&chosen.images)?,
        };
        if found.as_ref().is_none_or(Vec::is_empty) {
            found = match conversation.images.is_empty() {
                true => chosen.implied.spare_images.chunks(1).find_map(|spare| self.images_in(spare).ok()?).or(found),
                false => inline(std::mem::take(&mut conversation.images))?,
            };
        }
        if found.is_some() {
            conversation.question = markup::image_tokens(&conversation.question);
        }
        let is_image = |name: &str| name.starts_with("data:image") || self.loader.locate(name).is_some();
        let (text, tagged) = markup::image_tags(&conversation.question, is_image);
        if !tagged.is_empty() && self.loader.options.columns.image != "none" {
            conversation.question = text;
            found = found
                .filter(|cells| cells.len() == tagged.len())
                .map_or_else(|| inline(tagged), |cells| Ok(Some(cells)))?;
        }
        self.check_media(&conversation.question, found.as_deref().unwrap_or_default())?;
        if let Some(cells) = found.as_mut().filter(|_| conversation.later_images > 0) {
            let own = conversation.question.matches(IMAGE_PLACEHOLDER).count();
            cells.truncate(own.max(cells.len().saturating_sub(conversation.later_images)));
        }
        let images = found.as_ref().map(Vec::len).or(chosen.images.is_empty().then_some(0));
        if let Some(marked) = mark_mentions(&conversation.question, images) {
            conversation.question = marked;
            notes.push(Note::MentionedImage);
        }
        if chosen.needs_images(self.loader.options) {
            found = found.filter(|cells| !cells.is_empty());
        }
        if let (None, Some(column)) = (&found, chosen.images.first()) {
            if chosen.template.is_fixed() || conversation.question.contains("<image") {
                return Err(Fault::new(Fault::MISSING_FIELD, format!("no image in column `{column}`")));
            }
            notes.push(Note::TextOnly);
        }
        Ok(found.unwrap_or_default())
    }

    /// Refuses a row that the model would have to answer without a part of it.
    fn check_media(&self, question: &str, images: &[ImageCell]) -> Result<(), Fault> {
        let medium = markup::medium(question);
        let only = "only text and images are read";
        for column in self.chosen.implied.unsupported.iter().filter(|c| !self.row.column(c).is_missing()) {
            let kind = folded(column);
            let name = quoted(&self.prose(column).unwrap_or_else(|| "embedded".into()));
            if kind == "history" {
                if !self.row.column(column).parsed().is_scalar() {
                    return Err(wrong(column, "holds earlier turns; a prompt of several turns is not read"));
                }
            // Next to an image, a single file name may just identify the video that the frame comes from.
            } else if images.is_empty() || medium.is_some() || kind.ends_with('s') {
                return Err(wrong(column, &format!("holds {} ({name}); {only}", kind.get(..5).unwrap_or_default())));
            }
        }
        let video = images.iter().find_map(|cell| match cell {
            ImageCell::Path(name) if is_video(Path::new(name)) => Some(format!("{} is a video", quoted(name))),
            _ => None,
        });
        let reason = video.or(medium.map(|medium| format!("the question refers to {medium}")));
        reason.map_or(Ok(()), |reason| Err(Fault::new(Fault::BAD_VALUE, format!("{reason}; {only}"))))
    }
}
