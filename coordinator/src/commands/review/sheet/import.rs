//! Reads a filled-in sheet. Only cells that are new since it was last read count, so that no later decision is undone.

use super::answers::{Filled, SheetLine, unguard};
use super::cells::{CONFIRMATIONS, images_dir};
use super::history::{History, Reading, SavedFile};
use crate::commands::review::desk::Desk;
use crate::forms::sheet::{self, ITEM, normalize_keyword};
use anyhow::{Context, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_labels::known::{AnswersInUse, KnownLabel, Respellings, strip_new_marker};
use quorum_preflight::prepare::labels_file::may_become;
use quorum_preflight::prepare::matching::{RowKeys, match_lines};
use quorum_store::rundir::reviewed::JOURNAL;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

/// What the user should know about a line.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Remark {
    Blank,
    Gone,
    Superseded,
    TypedOver,
    TakenFromPseudoLabel,
    ChangedToOk,
}

impl Remark {
    fn describe(&self, lines: &[usize]) -> String {
        let rows = count(lines.len() as u64, "row");
        let first = format!("first on line {}", lines[0]);
        match self {
            Self::Blank => format!("it has {rows} without an answer, {first}"),
            Self::Gone => format!("warning: left out {rows} whose image is no longer in the data, {first}"),
            Self::Superseded => format!(
                "warning: kept the later decision on {rows}, {first}; to replace it, change that cell, as to `new: \
                 ANSWER`, and repeat the command"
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

struct Import {
    history: History,
    file: SavedFile,
    /// Whether a decision was made or undone after the file was saved.
    is_older_than_journal: bool,
    /// The number of decisions on each item.
    decisions: HashMap<String, usize>,
    in_use: AnswersInUse,
    new: Vec<KnownLabel>,
    respellings: Respellings,
    remarks: BTreeMap<Remark, Vec<usize>>,
}

/// Saves all of the file's new answers, or none.
pub(super) fn import(desk: &mut Desk, bytes: &[u8], path: &Path) -> anyhow::Result<()> {
    let history = History::load(&desk.dir)?;
    let lines = read_lines(bytes, &history)?;
    let mut import = Import::new(desk, history, &lines, path)?;
    let rows = import.find_rows(desk, &lines)?;
    for filled in &rows {
        import.take(filled).with_context(|| format!("nothing was saved; line {}", filled.line.number))?;
    }
    import.check_ok_is_meant(&rows)?;
    let number = count(import.new.len() as u64, "new label");
    // The decisions come first: after a kill between the two, reading the sheet again finds nothing to change.
    if !import.new.is_empty() {
        desk.record(import.new)?;
    }
    import.history.save()?;
    notify(&format!("read {number} from {}", path.display()));
    if let Some(note) = import.respellings.describe() {
        notify(&note);
    }
    for (remark, lines) in &import.remarks {
        notify(&remark.describe(lines));
    }
    Ok(())
}

fn read_lines(bytes: &[u8], history: &History) -> anyhow::Result<Vec<SheetLine>> {
    let rows =
        sheet::read(bytes, [&[ITEM], &["pseudo_label", "pseudo label", "pseudo-label"], &["answer"], &["chosen"]])?;
    let ids = HashMap::<_, _>::from_iter(sheet::read(bytes, [&[ITEM], &["sheet"]]).unwrap_or_default());
    let line = |(number, [item, pseudo_label, answer, chosen]): (usize, [String; 4])| {
        let id = ids.get(&number).map(|[_, id]| normalize_keyword(id)).unwrap_or_default();
        let entry = history.entry(&id, &normalize_keyword(&item));
        SheetLine { number, pseudo_label: unguard(&pseudo_label), answer: unguard(&answer), chosen, entry }
    };
    Ok(rows.into_iter().map(line).collect())
}

/// The items that any sheet of the run has had, by the copies of their images.
fn items_with_images(desk: &Desk) -> HashSet<String> {
    let files = std::fs::read_dir(images_dir(desk)).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.file_name().to_str()?.split_once('-')?.0.to_owned())).collect()
}

impl Import {
    fn new(desk: &Desk, history: History, lines: &[SheetLine], path: &Path) -> anyhow::Result<Self> {
        let file = SavedFile::inspect(path)?;
        let is_older_than_journal =
            SavedFile::inspect(&desk.dir.join(JOURNAL)).is_ok_and(|journal| journal.modified > file.modified);
        let mut decisions = HashMap::new();
        for label in desk.decisions.iter().filter(|label| !label.skipped) {
            *decisions.entry(label.item.clone()).or_default() += 1;
        }
        let mut in_use = desk.inputs.answers_in_use().clone();
        for answer in lines.iter().filter_map(|line| strip_new_marker(&line.answer)) {
            in_use.allow(answer);
        }
        Ok(Self {
            history,
            file,
            is_older_than_journal,
            decisions,
            in_use,
            new: Vec::new(),
            respellings: Respellings::default(),
            remarks: BTreeMap::new(),
        })
    }

    fn remark(&mut self, remark: Remark, line: &SheetLine) {
        self.remarks.entry(remark).or_default().push(line.number);
    }

    /// One line for each row, in the sheet's order.
    fn find_rows<'a>(&mut self, desk: &'a Desk, lines: &'a [SheetLine]) -> anyhow::Result<Vec<Filled<'a>>> {
        let keys = |line: &SheetLine| RowKeys {
            item: Some(line.entry.item.clone()),
            image_hash: line.entry.written.as_ref().and_then(|written| written.image_hash.clone()),
            question: line.entry.written.as_ref().map(|written| written.question.clone()),
            ..RowKeys::default()
        };
        let matches = match_lines(&Vec::from_iter(lines.iter().map(keys)), desk.inputs.train(), None);
        let former_items = items_with_images(desk);
        for line in matches.strays.iter().map(|stray| &lines[stray.line]).filter(|line| !line.answer.is_empty()) {
            ensure!(
                line.entry.written.is_some() || former_items.contains(&line.entry.item),
                "line {}: item {:?} is not of this run; restore the cell, or give the run that the file was written \
                 for",
                line.number,
                line.entry.item
            );
            self.remark(Remark::Gone, line);
        }
        let mut rows = BTreeMap::new();
        for (record, own) in &matches.rows {
            let filled = self.choose_line(desk, record, &Vec::from_iter(own.iter().map(|&at| &lines[at])))?;
            rows.entry(filled.line.number).or_insert(filled);
        }
        Ok(rows.into_values().collect())
    }

    /// The first of a row's lines that is filled in. The others must agree with it.
    fn choose_line<'a>(
        &self,
        desk: &'a Desk,
        record: &'a Record,
        lines: &[&'a SheetLine],
    ) -> anyhow::Result<Filled<'a>> {
        let mut filled = lines.iter().map(|line| Filled { desk, record, line }).filter(|line| !line.cell().is_empty());
        let Some(first) = filled.next() else { return Ok(Filled { desk, record, line: lines[0] }) };
        let answer = |line: &Filled| line.read(line.cell(), &self.in_use).ok().flatten().map(|label| label.answer);
        match filled.find(|other| answer(other) != answer(&first)) {
            Some(other) => bail!(
                "lines {} and {} label the same item differently; remove one",
                first.line.number,
                other.line.number
            ),
            None => Ok(first),
        }
    }

    fn take(&mut self, filled: &Filled) -> anyhow::Result<()> {
        let line = filled.line;
        let cell = filled.cell();
        if cell.is_empty() {
            self.remark(Remark::Blank, line);
        }
        if (cell.is_empty() || normalize_keyword(cell) == filled.confirmation()) && filled.is_typed_over() {
            self.remark(Remark::TypedOver, line);
        }
        if line.entry.is_outdated(cell, &self.file) || !cell.is_empty() && self.was_read(filled) {
            return Ok(());
        }
        let mut decisions = self.decisions.get(&filled.record.content()).copied().unwrap_or(0);
        let decided = filled.desk.review.guess(filled.record.row).filter(|guess| guess.by_person);
        match filled.read(cell, &self.in_use)? {
            None if cell.is_empty() => {}
            None => self.remark(Remark::Blank, line),
            Some(label) if decided.is_some_and(|decided| decided.answer == label.answer.as_deref()) => {}
            Some(_) if decided.is_some() && !self.is_latest(filled, decisions) => self.remark(Remark::Superseded, line),
            Some(label) => {
                if line.answer.is_empty() {
                    self.remark(Remark::TakenFromPseudoLabel, line);
                } else if normalize_keyword(cell) == CONFIRMATIONS[0] && label.answer != label.shown {
                    self.remark(Remark::ChangedToOk, line);
                }
                self.respellings.observe(&filled.desk.inputs, filled.record, cell, &label);
                decisions += 1;
                self.new.push(label);
            }
        }
        let mut entry = line.entry.clone();
        entry.readings.retain(|reading| reading.cell != cell);
        entry.readings.push(Reading { cell: cell.to_owned(), file: self.file.clone(), decisions });
        self.history.put(entry);
        Ok(())
    }

    /// Refuses a sheet that has the listed answer `ok` throughout, whatever the rows showed. It was most likely meant
    /// to confirm them.
    fn check_ok_is_meant(&self, rows: &[Filled]) -> anyhow::Result<()> {
        let [ok, confirm, _] = CONFIRMATIONS;
        let Some(changed @ [first, _, ..]) = self.remarks.get(&Remark::ChangedToOk).map(Vec::as_slice) else {
            return Ok(());
        };
        let mut filled = rows.iter().filter(|row| !row.cell().is_empty());
        let is_throughout =
            filled.all(|row| normalize_keyword(row.cell()) == ok && row.desk.inputs.listed_name(ok).is_some());
        ensure!(
            !is_throughout || changed.len() == self.new.len(),
            "nothing was saved; `{ok}` is a listed answer and would replace the pseudo-label of {}, first on line \
             {first}. Write `{confirm}` where the pseudo-label is right, or `new: {ok}` to change it",
            count(changed.len() as u64, "row")
        );
        Ok(())
    }

    /// Whether the cell says what it said when the line was last read.
    fn was_read(&self, filled: &Filled) -> bool {
        let Some(last) = filled.line.entry.readings.last() else { return false };
        let cell = filled.cell();
        let answer = |cell: &str| filled.read(cell, &self.in_use).ok().flatten().map(|label| label.answer);
        let is_respelled =
            || strip_new_marker(cell).is_none() && answer(cell).is_some_and(|now| Some(now) == answer(&last.cell));
        may_become(&last.cell, cell) || is_respelled()
    }

    /// Whether a new cell is known to be later than the last of the row's `decisions`. A sheet is written with
    /// undecided rows only, so at its first reading the decision counts as the later one.
    fn is_latest(&self, filled: &Filled, decisions: usize) -> bool {
        let entry = &filled.line.entry;
        let Some(last) = entry.readings.last() else { return false };
        let is_same_sheet = !entry.sheet.is_empty() || last.file.path == self.file.path;
        let is_edit = !last.cell.is_empty() && !self.is_older_than_journal;
        is_same_sheet && self.file.modified >= last.file.modified && (last.decisions == decisions || is_edit)
    }
}
