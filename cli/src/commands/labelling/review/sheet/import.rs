//! Reads a filled-in sheet. Only cells that are new since it was last read count, so that no later decision is undone.

use super::answers::{MatchedLine, SheetLine, strip_text_marker, strip_typed_marker};
use super::cells::{CONFIRMATIONS, images_dir};
use crate::commands::labelling::review::state::ReviewState;
use crate::forms::sheet::{self, ITEM, normalize_keyword};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_corrections::history::{CellReading, SavedFile, SheetHistory};
use quorum_data::Record;
use quorum_data::schema::is_ambiguous;
use quorum_preflight::prepare::labels_file::may_become;
use quorum_preflight::prepare::matching::{RowKeys, match_lines};
use quorum_votes::known::{AnswersInUse, KnownLabel, MAX_SKIPPED, Origin, Place, Respellings, strip_new_marker};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

/// A sheet with at least this many answers is no sample if less than this share of them confirms a label.
const MIN_TO_JUDGE: usize = 5;
const MIN_CONFIRMED: f64 = 0.2;

/// What the user should know about a line.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ImportRemark {
    Blank,
    Gone,
    InConflict,
    Reformatted,
    Ambiguous,
    TypedOver,
    TakenFromPseudoLabel,
    ChangedToOk,
}

impl ImportRemark {
    fn describe(&self, lines: &[usize]) -> String {
        let rows = count(lines.len() as u64, "row");
        let first = format!("first on line {}", lines[0]);
        match self {
            Self::Blank => format!("it has {rows} without an answer, {first}"),
            Self::Gone => format!("warning: left out {rows} whose image is no longer in the data, {first}"),
            Self::InConflict => format!(
                "warning: another decision disagrees with the answer of {rows}, {first}; both are kept until you choose \
                 in `quorum review`"
            ),
            Self::Reformatted => format!(
                "warning: kept the earlier answer of {rows}, {first}, as a spreadsheet may have reformatted it; if you \
                 changed it, write `new: ANSWER` there and repeat the command"
            ),
            Self::Ambiguous => format!(
                "warning: left out {rows} whose pseudo-label can be read in two ways, {first}; write the value itself \
                 there, a date as YYYY-MM-DD, and repeat the command"
            ),
            Self::TypedOver => format!(
                "warning: `pseudo_label` has changed in {rows}, {first}, and that change is not read; write \
                 corrections in the column `answer`"
            ),
            Self::TakenFromPseudoLabel => format!("took the changed `pseudo_label` as the answer of {rows}, {first}"),
            Self::ChangedToOk => format!(
                "warning: `ok` is an answer here, so it replaced the pseudo-label of {rows}, {first}; if that was \
                 right, write `{}` there and repeat the command",
                CONFIRMATIONS[1]
            ),
        }
    }
}

struct SheetImport {
    history: SheetHistory,
    file: SavedFile,
    in_use: AnswersInUse,
    new_labels: Vec<KnownLabel>,
    respellings: Respellings,
    remarks: BTreeMap<ImportRemark, Vec<usize>>,
}

/// Saves all of the file's new answers, or none.
pub(super) fn import(state: &mut ReviewState, bytes: &[u8], path: &Path) -> anyhow::Result<()> {
    let history = SheetHistory::load(&state.dir)?;
    let lines = read_lines(bytes, &history)?;
    let mut import = SheetImport::new(state, history, &lines, path)?;
    let rows = import.find_rows(state, &lines)?;
    for row in &rows {
        import.read_row(row).with_context(|| format!("nothing was saved; line {}", row.line.number))?;
    }
    import.check_ok_is_meant(&rows)?;
    let is_selection =
        !import.new_labels.is_empty() && (has_many_gaps(&rows) || lacks_confirmations(&import.new_labels));
    if is_selection {
        for label in &mut import.new_labels {
            label.origin = Origin::Picked;
        }
    }

    let number = count(import.new_labels.len() as u64, "new label");
    // The decisions come first: after a kill between the two, reading the sheet again finds nothing to change.
    state.save_decisions(import.new_labels)?;
    import.history.save()?;

    notify(&format!("read {number} from {}", path.display()));
    if let Some(note) = import.respellings.describe() {
        notify(&note);
    }
    for (remark, lines) in &import.remarks {
        notify(&remark.describe(lines));
    }
    if is_selection {
        notify("the answered rows are no fair sample; to measure the labels, confirm the right ones too");
    }
    Ok(())
}

/// Whether the person has chosen which lines to answer, rather than only stopped early. They may be the wrong ones.
fn has_many_gaps(rows: &[MatchedLine]) -> bool {
    let reached = rows.iter().rposition(|row| !row.cell().is_empty()).map_or(0, |last| last + 1);
    let gaps = rows[..reached].iter().filter(|row| row.cell().is_empty()).count();
    gaps as f64 > MAX_SKIPPED * reached as f64
}

/// Whether nearly all labels are corrections, as they are if the person has removed or sorted away the right rows.
fn lacks_confirmations(labels: &[KnownLabel]) -> bool {
    let confirmed = labels.iter().filter(|label| label.answer == label.shown).count();
    labels.len() >= MIN_TO_JUDGE && (confirmed as f64) < MIN_CONFIRMED * labels.len() as f64
}

fn read_lines(bytes: &[u8], history: &SheetHistory) -> anyhow::Result<Vec<SheetLine>> {
    let rows =
        sheet::read(bytes, [&[ITEM], &["pseudo_label", "pseudo label", "pseudo-label"], &["answer"], &["chosen"]])?;
    // The column `sheet` may be missing, so it is read on its own.
    let ids = HashMap::<_, _>::from_iter(sheet::read(bytes, [&[ITEM], &["sheet"]]).unwrap_or_default());

    let mut lines = Vec::new();
    for (number, [item, pseudo_label, answer, chosen]) in rows {
        let sheet_id = ids.get(&number).map(|[_, id]| normalize_keyword(id)).unwrap_or_default();
        let entry = history.look_up(&sheet_id, &normalize_keyword(&item));
        lines.push(SheetLine {
            number,
            pseudo_label: strip_text_marker(&pseudo_label),
            answer: strip_typed_marker(&answer),
            chosen,
            entry,
        });
    }
    Ok(lines)
}

/// The items that any sheet of the run has had, by the copies of their images.
fn list_items_with_images(state: &ReviewState) -> HashSet<String> {
    let mut items = HashSet::new();
    let Ok(files) = std::fs::read_dir(images_dir(state)) else { return items };
    for file in files.flatten() {
        // A copy is named `ITEM-NUMBER.EXTENSION`.
        if let Some(name) = file.file_name().to_str()
            && let Some((item, _)) = name.split_once('-')
        {
            items.insert(item.to_owned());
        }
    }
    items
}

/// What a line's row can be recognised by.
fn make_row_keys(line: &SheetLine) -> RowKeys {
    let mut keys = RowKeys { item: Some(line.entry.item.clone()), ..RowKeys::default() };
    if let Some(written) = &line.entry.written {
        keys.image_hash = written.image_hash.clone();
        keys.question = Some(written.question.clone());
    }
    keys
}

impl SheetImport {
    fn new(state: &ReviewState, history: SheetHistory, lines: &[SheetLine], path: &Path) -> anyhow::Result<Self> {
        let file = SavedFile::inspect(path)?;
        let mut in_use = state.inputs.answers_in_use().clone();
        for answer in lines.iter().filter_map(|line| strip_new_marker(&line.answer)) {
            in_use.allow(answer);
        }
        Ok(Self {
            history,
            file,
            in_use,
            new_labels: Vec::new(),
            respellings: Respellings::default(),
            remarks: BTreeMap::new(),
        })
    }

    fn remark(&mut self, remark: ImportRemark, line: &SheetLine) {
        self.remarks.entry(remark).or_default().push(line.number);
    }

    /// One line for each row, in the sheet's order.
    fn find_rows<'a>(
        &mut self,
        state: &'a ReviewState,
        lines: &'a [SheetLine],
    ) -> anyhow::Result<Vec<MatchedLine<'a>>> {
        let keys: Vec<_> = lines.iter().map(make_row_keys).collect();
        let matches = match_lines(&keys, state.inputs.train(), None);

        let former_items = list_items_with_images(state);
        for stray in &matches.strays {
            let line = &lines[stray.line];
            if line.answer.is_empty() {
                continue;
            }
            ensure!(
                line.entry.written.is_some() || former_items.contains(&line.entry.item),
                "line {}: item {:?} is not of this run; restore the cell, or give the run that the file was written \
                 for",
                line.number,
                line.entry.item
            );
            self.remark(ImportRemark::Gone, line);
        }

        let mut rows = BTreeMap::new();
        for (record, indices) in &matches.rows {
            let own_lines: Vec<_> = indices.iter().map(|&index| &lines[index]).collect();
            let row = self.choose_line(state, record, &own_lines)?;
            rows.entry(row.line.number).or_insert(row);
        }
        Ok(rows.into_values().collect())
    }

    /// The first of a row's lines that is filled in. The others must agree with it.
    fn choose_line<'a>(
        &self,
        state: &'a ReviewState,
        record: &'a Record,
        lines: &[&'a SheetLine],
    ) -> anyhow::Result<MatchedLine<'a>> {
        let rows = lines.iter().map(|line| MatchedLine { state, record, line });
        let mut answered = rows.filter(|row| !row.cell().is_empty());
        let Some(first) = answered.next() else { return Ok(MatchedLine { state, record, line: lines[0] }) };
        for other in answered {
            ensure!(
                self.try_read_answer(&other, other.cell()) == self.try_read_answer(&first, first.cell()),
                "lines {} and {} label the same item differently; remove one",
                first.line.number,
                other.line.number
            );
        }
        Ok(first)
    }

    /// Returns `None` for a blank or faulty cell, and `Some(None)` for one that says that no answer fits.
    fn try_read_answer(&self, row: &MatchedLine, cell: &str) -> Option<Option<String>> {
        let label = row.read(cell, &self.in_use).ok().flatten()?;
        Some(label.answer)
    }

    /// Takes a row's decision if its cell is new, and notes in the history that the cell has been read.
    fn read_row(&mut self, row: &MatchedLine) -> anyhow::Result<()> {
        let line = row.line;
        let cell = row.cell();
        let is_blank = cell.is_empty();
        if is_blank {
            self.remark(ImportRemark::Blank, line);
        }
        let keeps_pseudo_label = is_blank || normalize_keyword(cell) == row.confirmation();
        if keeps_pseudo_label && row.is_typed_over() {
            self.remark(ImportRemark::TypedOver, line);
        }
        let reading = CellReading { cell: cell.to_owned(), file: Some(self.file.clone()) };
        if !line.entry.is_new(&reading, |last| !is_blank && self.means_the_same(row, last)) {
            let has_same_answer = |last: &str| self.try_read_answer(row, last) == self.try_read_answer(row, cell);
            if line.entry.is_new(&reading, has_same_answer) {
                self.remark(ImportRemark::Reformatted, line);
            }
            return Ok(());
        }

        if let Some(label) = row.read(cell, &self.in_use)? {
            let has_notation = row.record.field.as_ref().is_some_and(|question| !question.field.is_free_text());
            if has_notation && label.answer.as_deref().is_some_and(is_ambiguous) {
                self.remark(ImportRemark::Ambiguous, line);
                return Ok(());
            }
            if let Some(merged) = self.merge_label(row, KnownLabel { place: Place::Sheet, ..label.clone() }) {
                self.remark_on_answer(row, cell, &label);
                self.new_labels.push(merged);
            }
        } else if !is_blank {
            // The cell holds a word for a missing label.
            self.remark(ImportRemark::Blank, line);
        }

        let mut entry = line.entry.clone();
        entry.record(reading);
        self.history.put(entry);
        Ok(())
    }

    /// The decision that follows from a line's new answer, unless it changes nothing.
    fn merge_label(&mut self, row: &MatchedLine, label: KnownLabel) -> Option<KnownLabel> {
        let Some(standing) = row.state.labels.iter().rfind(|known| known.item == label.item && !known.skipped) else {
            return Some(label);
        };
        // The line showed its pseudo-label until the person first answered it.
        let last_read = row.line.entry.last_reading().and_then(|last| self.try_read_answer(row, &last.cell));
        // Writing the same answer in other words, such as `new: ANSWER`, insists on it.
        if last_read.as_ref() == Some(&label.answer) {
            return (!label.repeats(standing)).then_some(label);
        }
        let shown = label.shown.clone();
        let base = last_read.unwrap_or_else(|| shown.clone());
        let merged = row.state.merge_decision(KnownLabel { shown: base, ..label }, standing, true)?;
        if !merged.rivals.is_empty() {
            self.remark(ImportRemark::InConflict, row.line);
        }
        Some(KnownLabel { shown, ..merged })
    }

    fn remark_on_answer(&mut self, row: &MatchedLine, cell: &str, label: &KnownLabel) {
        if row.line.answer.is_empty() {
            self.remark(ImportRemark::TakenFromPseudoLabel, row.line);
        } else if normalize_keyword(cell) == CONFIRMATIONS[0] && label.answer != label.shown {
            self.remark(ImportRemark::ChangedToOk, row.line);
        }
        self.respellings.observe(&row.state.inputs, row.record, cell, label);
    }

    /// Refuses a sheet that has the listed answer `ok` throughout, whatever the rows showed. It was most likely meant
    /// to confirm them.
    fn check_ok_is_meant(&self, rows: &[MatchedLine]) -> anyhow::Result<()> {
        let [ok, confirm, _] = CONFIRMATIONS;
        let Some(changed) = self.remarks.get(&ImportRemark::ChangedToOk) else { return Ok(()) };
        if changed.len() < 2 {
            return Ok(());
        }

        let first = changed[0];
        let mut answered = rows.iter().filter(|row| !row.cell().is_empty());
        let is_throughout =
            answered.all(|row| normalize_keyword(row.cell()) == ok && row.state.inputs.listed_name(ok).is_some());
        ensure!(
            !is_throughout || changed.len() == self.new_labels.len(),
            "nothing was saved; `{ok}` is a listed answer and would replace the pseudo-label of {}, first on line \
             {first}. Write `{confirm}` where the pseudo-label is right, or `new: {ok}` to change it",
            count(changed.len() as u64, "row")
        );
        Ok(())
    }

    /// Whether the row's cell says what it said when it held the text `last`.
    fn means_the_same(&self, row: &MatchedLine, last: &str) -> bool {
        let cell = row.cell();
        if may_become(last, cell) {
            return true;
        }
        // Adding `new:` is how a person insists on an answer that was read before.
        if strip_new_marker(cell).is_some() {
            return false;
        }
        let answer = self.try_read_answer(row, cell);
        answer.is_some() && answer == self.try_read_answer(row, last)
    }
}
