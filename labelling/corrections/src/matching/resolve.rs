//! Decides each line's rows, from its own keys and from what the other lines show about the file.

use super::index::{Index, plain_question};
use super::paths::{PathFit, has_image_extension, split_folder};
use super::{Key, Matches, RowKeys, Stray};
use quorum_cluster::foreign::printable;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

const SAME_PATH: &str = "write its path as the data does";

/// Why a line has no row, if there is more to say than that the data lacks it.
type Miss = Option<String>;

/// The rows that each key of a line points to.
struct LineLookup<'a> {
    keys: &'a RowKeys,
    path: Option<&'a str>,
    fit: Option<PathFit<'a>>,
    by_id: &'a [usize],
    by_question: &'a [usize],
    by_number: &'a [usize],
}

/// The rows that a line is about. They all have the same content.
struct Claim {
    key: Key,
    rows: Vec<usize>,
    /// Whether the line names them as the data does. A row that has such a line takes no other.
    is_exact: bool,
}

struct Resolver<'a> {
    index: &'a Index<'a>,
    /// The folder of the file.
    beside: Option<&'a Path>,
    /// Once some lines show how the file writes the data's folder, a path with less of it is of another folder.
    outer_folders: usize,
    /// Folders of the file that have the same file names, so that those tell nothing.
    rival_folders: HashSet<&'a str>,
    /// Whether any line has a question that the data asks. Otherwise the question was reworded.
    shares_questions: bool,
    /// Whether no line's row number is at odds with its other keys.
    numbers_hold: bool,
}

pub(super) fn resolve<'a>(keys: &[RowKeys], index: &Index<'a>, file: Option<&Path>) -> Matches<'a> {
    let shares_ids = !index.is_folder && keys.iter().any(|keys| !index.by_id.get(keys.id.as_deref()).is_empty());
    let lines = Vec::from_iter(keys.iter().map(|keys| LineLookup::look_up(keys, index, shares_ids)));
    let resolver = Resolver::new(&lines, index, file);
    let claims = Vec::from_iter(lines.iter().map(|line| resolver.claim(line)));
    let exact = claims.iter().flatten().filter(|claim| claim.is_exact);
    let taken: HashSet<usize> = exact.flat_map(|claim| claim.rows.iter().copied()).collect();
    let mut matches = Matches::default();
    let mut by_row = BTreeMap::<usize, Vec<usize>>::new();
    for (at, (line, claim)) in lines.iter().zip(claims).enumerate() {
        let claim = claim.and_then(|mut claim| {
            claim.rows.retain(|row| index.rows[*row].record.is_some() && (claim.is_exact || !taken.contains(row)));
            if claim.rows.is_empty() { Err(None) } else { Ok(claim) }
        });
        match claim {
            Ok(claim) => {
                matches.keys.insert(claim.key);
                matches.doubt = matches.doubt.or_else(|| resolver.doubt(line, &claim));
                claim.rows.into_iter().for_each(|row| by_row.entry(row).or_default().push(at));
            }
            Err(reason) => matches.strays.push(Stray { line: at, name: line.keys.name(), reason }),
        }
    }
    matches.rows = by_row.into_iter().filter_map(|(row, lines)| Some((index.rows[row].record?, lines))).collect();
    if let Some(first) = index.rows.first() {
        let id = first.id.filter(|_| keys.iter().all(|keys| keys.image.is_none()));
        matches.example = id.map_or_else(|| index.name(0), str::to_owned);
    }
    matches
}

impl<'a> LineLookup<'a> {
    fn look_up(keys: &'a RowKeys, index: &'a Index, shares_ids: bool) -> Self {
        let has_own_ids = !index.is_folder && index.rows.first().is_some_and(|row| row.id.is_some());
        // An id may be a file's name, but without its extension only where it can mean nothing else.
        let is_name = |id: &&str| !shares_ids && (has_image_extension(id) || keys.row.is_none() && !has_own_ids);
        let path = keys.image.as_deref().or(keys.id.as_deref().filter(is_name));
        Self {
            keys,
            path,
            fit: path.and_then(|path| index.paths.find(path)),
            by_id: index.by_id.get(keys.id.as_deref()),
            by_question: index.by_question.get(keys.question.as_deref().map(plain_question).as_deref()),
            by_number: index.by_number.get(keys.row.as_deref()),
        }
    }

    fn by_path(&self) -> &[usize] {
        self.fit.as_ref().map_or(&[], |fit| fit.rows)
    }

    fn folder(&self) -> &'a str {
        split_folder(self.path.unwrap_or_default()).0
    }

    fn number_holds(&self) -> bool {
        let others = [self.by_path(), self.by_id, self.by_question];
        self.by_number.iter().all(|row| others.iter().all(|rows| rows.is_empty() || has(rows, *row)))
    }
}

fn has(rows: &[usize], row: usize) -> bool {
    rows.binary_search(&row).is_ok()
}

fn intersect(a: &[usize], b: &[usize]) -> Vec<usize> {
    if a.len() > b.len() { intersect(b, a) } else { a.iter().copied().filter(|row| has(b, *row)).collect() }
}

impl<'a> Resolver<'a> {
    fn new(lines: &[LineLookup<'a>], index: &'a Index<'a>, file: Option<&'a Path>) -> Self {
        let fits = lines.iter().filter_map(|line| line.fit.as_ref());
        let outer_folders = fits.map(|fit| fit.outer_folders.max(fit.is_whole.into())).max().unwrap_or(0);
        let mut first_folders = HashMap::new();
        let mut rival_folders = HashSet::new();
        for line in lines {
            let Some(fit) = line.fit.as_ref().filter(|fit| !fit.is_whole && fit.outer_folders >= outer_folders) else {
                continue;
            };
            let first = *first_folders.entry(fit.rows[0]).or_insert(line.folder());
            if first != line.folder() {
                rival_folders.extend([first, line.folder()]);
            }
        }
        Self {
            index,
            beside: file.and_then(Path::parent),
            outer_folders,
            rival_folders,
            shares_questions: lines.iter().any(|line| !line.by_question.is_empty()),
            numbers_hold: lines.iter().all(LineLookup::number_holds),
        }
    }

    fn claim(&self, line: &LineLookup<'a>) -> Result<Claim, Miss> {
        let (key, rows) = self.find_candidates(line)?;
        // A number cannot choose among namesakes in a folder, where every new file shifts it.
        let by_number = if self.numbers_hold && !self.index.is_folder { line.by_number } else { &[] };
        let mut rows = Cow::Borrowed(rows);
        for others in [line.by_id, by_number, line.by_path(), line.by_question] {
            let may_narrow = rows.len() > 1 && others.len() < self.index.rows.len() && !std::ptr::eq(others, &*rows);
            if let Some(both) = may_narrow.then(|| intersect(&rows, others)).filter(|both| !both.is_empty()) {
                rows = Cow::Owned(both);
            }
        }
        let first = rows[0];
        if let Some(&other) = rows.iter().find(|&&row| self.index.rows[row].content != self.index.rows[first].content) {
            return Err(Some(self.describe_ambiguity(first, other)));
        }
        if self.asks_another_question(line, first) {
            return Err(Some("has a line about a question that the data does not ask of it".into()));
        }
        let has_path = line.fit.as_ref().is_some_and(|fit| fit.is_whole && !fit.is_respelled && has(fit.rows, first));
        let has_id = self.index.is_folder || line.keys.id.is_none() || self.index.rows[first].id.is_none();
        let is_exact = has(line.by_id, first) || has_id && (line.path.is_none() || has_path);
        Ok(Claim { key, rows: rows.into_owned(), is_exact })
    }

    /// The rows of the line's strongest key, of which there is at least one.
    fn find_candidates(&self, line: &LineLookup<'a>) -> Result<(Key, &'a [usize]), Miss> {
        let RowKeys { item, image_hash, .. } = line.keys;
        if item.is_some() || image_hash.is_some() {
            let found = [self.index.by_item.get(item.as_deref()), self.index.by_image_hash.get(image_hash.as_deref())];
            let column = if image_hash.is_some() { "image_hash" } else { "item" };
            let namesake = || self.describe_other(*line.by_path().first()?, &format!("remove the column `{column}`"));
            return found
                .into_iter()
                .find(|rows| !rows.is_empty())
                .map(|rows| (Key::Content, rows))
                .ok_or_else(namesake);
        }
        if let Some(file) = self.find_on_disk(line) {
            let other = printable(&file.to_string_lossy(), 200);
            let fix = format!("move the table or change the path, so that it does not lead to {other}");
            return match self.index.find_copies(&file) {
                [] => Err(line.by_path().first().and_then(|&row| self.describe_other(row, &fix))),
                rows => Ok((Key::Content, rows)),
            };
        }
        let Some(fit) = &line.fit else { return self.find_without_path(line) };
        let is_elsewhere = fit.outer_folders < self.outer_folders || self.rival_folders.contains(line.folder());
        match fit.is_whole {
            true if !fit.is_respelled => Ok((Key::Path, fit.rows)),
            false if is_elsewhere || fit.is_of_sibling && fit.has_other_root => {
                Err(self.describe_other(fit.rows[0], SAME_PATH))
            }
            false if fit.outer_folders > 0 => Ok((Key::Path, fit.rows)),
            _ => Ok((Key::FileName, fit.rows)),
        }
    }

    fn find_without_path(&self, line: &LineLookup<'a>) -> Result<(Key, &'a [usize]), Miss> {
        let is_named = |row: usize| self.index.paths.name(row).is_some();
        let (key, rows) = match (line.by_id, line.by_question, line.by_number) {
            (rows @ [_, ..], _, _) => (Key::Id, rows),
            (_, rows @ [first, ..], _) if !is_named(*first) => (Key::Question, rows),
            (_, _, rows @ [_, ..]) if self.numbers_hold => (Key::Row, rows),
            _ => {
                let namesake = line.path.and_then(|path| self.index.paths.find(split_folder(path).1));
                return Err(namesake.and_then(|fit| self.describe_other(fit.rows[0], SAME_PATH)));
            }
        };
        let row = &self.index.rows[rows[0]];
        let is_whole_text = key == Key::Question && row.record.is_some_and(|record| record.images.is_empty());
        let has_other_id = key != Key::Id && !is_whole_text && line.keys.id.is_some() && row.id.is_some();
        if line.path.is_some() && is_named(rows[0]) || has_other_id {
            return Err(self.describe_other(rows[0], "name it as the data does"));
        }
        Ok((key, rows))
    }

    /// The file that a line's path leads to, if its content tells more than the path does.
    fn find_on_disk(&self, line: &LineLookup) -> Option<PathBuf> {
        let path = line.path.filter(|path| has_image_extension(path))?.replace('\\', "/");
        let root = self.index.root.as_path();
        if let Some(fit) = line.fit.as_ref().filter(|fit| fit.is_whole) {
            // The file may lie among other images that have the same names.
            let file = self.beside?.join(path).canonicalize().ok()?;
            let ours = Path::new(&self.index.paths.absolute(fit.rows[0])).canonicalize().ok()?;
            return (file != ours && file.is_file()).then_some(file);
        }
        let has_folder = !line.folder().is_empty();
        let others = [Some(root), Some(Path::new("")), root.parent()].into_iter().flatten().filter(|_| has_folder);
        let file = self.beside.into_iter().chain(others).map(|dir| dir.join(&path)).find(|file| file.is_file())?;
        // Embedded images may have been encoded again, so only a namesake is ruled out.
        (line.fit.is_some() || !self.index.find_copies(&file).is_empty()).then_some(file)
    }

    fn asks_another_question(&self, line: &LineLookup, row: usize) -> bool {
        let is_pinned = !self.index.is_folder && has(line.by_id, row)
            || has(self.index.by_item.get(line.keys.item.as_deref()), row);
        let Some(theirs) = &line.keys.question else { return false };
        let Some(record) = self.index.rows[row].record else { return false };
        // The data's question may have gained options or a hint.
        self.shares_questions && !is_pinned && !plain_question(&record.question).contains(&plain_question(theirs))
    }

    fn describe_other(&self, row: usize, fix: &str) -> Miss {
        self.index.rows[row].record?;
        let ours = printable(&self.index.name(row), 200);
        let root = self.index.root.display();
        Some(format!("is about another image than `{ours}` in {root}; if it is the same one, {fix}"))
    }

    fn describe_ambiguity(&self, first: usize, other: usize) -> String {
        let [first, other] = [first, other].map(|row| printable(&self.index.name(row), 200));
        match first == other {
            true => "is ambiguous, as several rows have it; add a column `question` or `id`".to_owned(),
            false => format!("is ambiguous, as it fits both `{first}` and `{other}`; give its whole path or its id"),
        }
    }

    fn doubt(&self, line: &LineLookup, claim: &Claim) -> Option<String> {
        if claim.key == Key::Row && self.index.is_folder {
            return Some("row numbers shift when files are added, removed or renamed; add a column `image`".into());
        }
        line.fit.as_ref().filter(|fit| claim.key != Key::Content && (fit.has_other_root || fit.is_of_sibling))?;
        let theirs = printable(line.path?, 200);
        let ours = printable(&self.index.paths.absolute(claim.rows[0]), 200);
        Some(format!(
            "`{theirs}` is taken for `{ours}`, although the folders differ; check that they are the same images"
        ))
    }
}
