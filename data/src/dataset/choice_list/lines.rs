//! Lists with one answer a line: its names between separators, perhaps after an id and below a header.

use super::ids::{belong_to, is_id};
use super::{ChoiceList, tidy};
use crate::dataset::name::{folded, quoted};
use std::collections::HashSet;

/// The comma, and the separators that spreadsheets and Chinese keyboards use instead.
const SEPARATORS: [char; 4] = [',', ';', '\t', '，'];

const ID_COLUMNS: &str = "id index idx no nr number code # classid labelid categoryid classindex wnid synset mid";
/// The most likely name first.
const NAME_COLUMNS: &str = "displayname name names classname labelname categoryname label labels class classes \
                            category categories answer answers choice choices description";
const SYNONYM_COLUMNS: &str = "synonym synonyms alias aliases";

fn rank(columns: &str, cell: &str) -> Option<usize> {
    columns.split(' ').position(|column| column == folded(cell))
}

/// The cells of each line that has any.
pub(super) fn cells(text: &str) -> Result<Vec<Vec<String>>, String> {
    let unclosed = |line| format!("a quote is not closed in `{}`", quoted(line));
    let lines = text.split(['\n', '\r']).map(|line| split(line).ok_or_else(|| unclosed(line)));
    lines.filter(|cells| !cells.as_ref().is_ok_and(|cells| cells.iter().all(String::is_empty))).collect()
}

pub(super) fn filled(mut cells: Vec<String>) -> Vec<String> {
    cells.retain(|cell| !cell.is_empty());
    cells
}

/// `None` if a quote is left open. A cell in double quotes may hold separators, and two quote marks there stand for
/// one.
fn split(line: &str) -> Option<Vec<String>> {
    let mut cells = Vec::new();
    let mut cell = String::new();
    let mut quoted = false;
    let mut chars = line.chars().chain([',']).peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted && chars.next_if_eq(&'"').is_some() => cell.push(c),
            '"' if quoted || cell.trim().is_empty() => quoted = !quoted,
            _ if !quoted && SEPARATORS.contains(&c) => cells.push(tidy(&std::mem::take(&mut cell))),
            _ => cell.push(c),
        }
    }
    (!quoted).then_some(cells)
}

/// `extension` is the file's, in lower case.
pub(super) fn read(text: &str, extension: &str) -> Result<ChoiceList, String> {
    let is_remark = |line: &&str| line.trim_start().starts_with("# ") || line.starts_with("sep=");
    let rows = cells(&Vec::from_iter(text.split(['\n', '\r']).filter(|line| !is_remark(line))).join("\n"))?;
    // A spreadsheet may have titles above its header.
    let titles = rows.iter().take(3).take_while(|row| filled(row.to_vec()).len() == 1).count();
    let below_header = |at: usize| {
        ListColumns::from_header(rows.get(at)?, &rows[at + 1..], extension).map(|columns| (columns, at + 1))
    };
    if let Some((columns, first)) = below_header(titles).or_else(|| below_header(0)) {
        return columns.read(&rows[first..]).map(ChoiceList::with_ids_taken_out);
    }
    let mut answers = Vec::from_iter(rows.into_iter().map(filled));
    let column = |at: usize| answers.iter().map(|row| row.get(at).cloned()).collect::<Option<Vec<String>>>();
    let id_column = [(0, 1), (1, 0)].into_iter().find(|&(id, name)| {
        column(id)
            .zip(column(name))
            .is_some_and(|(ids, names)| belong_to(&ids, &names) && !names.iter().all(|n| is_id(n)))
    });
    let ids = id_column.map(|(at, _)| answers.iter_mut().map(|row| row.remove(at)).collect()).unwrap_or_default();
    Ok(ChoiceList { answers, ids }.with_ids_taken_out())
}

/// The columns of a list with a header. Others, such as a colour or a count, are ignored.
struct ListColumns {
    id: Option<usize>,
    name: usize,
    /// Cells from here on are synonyms.
    synonyms: usize,
}

impl ListColumns {
    /// `None` if `header` is an answer like the others.
    fn from_header(header: &[String], rows: &[Vec<String>], extension: &str) -> Option<Self> {
        let header = &header[..=header.iter().rposition(|cell| !cell.is_empty())?];
        let holds_ids = |at: &usize| rows.iter().all(|row| row.get(*at).is_some_and(|cell| is_id(cell)));
        let columns = || 0..header.len();
        let id = columns().find(|at| rank(ID_COLUMNS, &header[*at]).is_some() && header.len() > 1);
        // `no, nope` and `number, digit` are answers with their synonyms.
        let is_plain = |at: &usize| !matches!(&*folded(&header[*at]), "no" | "number" | "code") || holds_ids(at);
        // Numbers in another column, such as a count or a colour, are not ids.
        let may_be_id = |at: &usize| *at == 0 && !is_id(&header[0]) || rank(NAME_COLUMNS, &header[*at]).is_some();
        let is_unique = |at: &usize| rows.iter().map(|row| &row[*at]).collect::<HashSet<_>>().len() == rows.len();
        let unnamed = || columns().filter(|_| header.len() > 1).filter(may_be_id).filter(holds_ids).find(is_unique);
        let id = id.filter(is_plain).or_else(unnamed);
        let others = || columns().filter(|at| Some(*at) != id);
        let named = others().filter_map(|at| Some((holds_ids(&at), rank(NAME_COLUMNS, &header[at])?, at))).min();
        let name = named
            .map(|(.., at)| at)
            .or_else(|| others().find(|at| id.is_some_and(|id| holds_ids(&id)) && !holds_ids(at)))?;
        let synonyms = columns().find(|at| rank(SYNONYM_COLUMNS, &header[*at]).is_some());
        let is_known =
            |cell: &String| [ID_COLUMNS, NAME_COLUMNS, SYNONYM_COLUMNS].iter().any(|c| rank(c, cell).is_some());
        // Outside a table, `name` and `description` may well be answers, such as the fields of a form.
        let is_table = matches!(extension, "csv" | "tsv");
        let is_answer = !is_table && matches!(&*folded(&header[name]), "name" | "description") && header.len() == 1;
        let is_wide = is_table && header.len() > 1 && rows.iter().all(|row| row.len() >= header.len());
        let is_header = id.is_some() || is_wide || header.iter().all(is_known) && !is_answer;
        (is_header && rows.len() > 1).then_some(Self { id, name, synonyms: synonyms.unwrap_or(header.len()) })
    }

    fn read(&self, rows: &[Vec<String>]) -> Result<ChoiceList, String> {
        let mut list = ChoiceList::default();
        for row in rows {
            let cell = |at: usize, what: &str| {
                let lacks =
                    || format!("the line `{}` has no {what}; add it, or remove the line", quoted(&row.join(",")));
                row.get(at).filter(|cell| !cell.is_empty()).cloned().ok_or_else(lacks)
            };
            list.ids.extend(self.id.map(|at| cell(at, "id")).transpose()?);
            let synonyms = (self.synonyms..row.len()).filter(|at| *at != self.name && Some(*at) != self.id);
            let synonyms = synonyms.flat_map(|at| row[at].split(SEPARATORS).flat_map(|cell| cell.split('|')).map(tidy));
            list.answers.push(filled(std::iter::once(cell(self.name, "name")?).chain(synonyms).collect()));
        }
        Ok(list)
    }
}
