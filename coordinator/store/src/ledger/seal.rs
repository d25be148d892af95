//! BLAKE3 hashes for the rows of every table but `epochs`.
//! SQLite detects damaged pages, but not flipped bits in a value.

use rusqlite::types::{ToSqlOutput, Type, ValueRef};
use rusqlite::{Row, Transaction, params_from_iter};

/// A table with row hashes: its name, and its numbers of leading key columns and hashed columns, in read order.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sealed {
    table: &'static str,
    key: usize,
    columns: usize,
}

pub(super) const META: Sealed = Sealed { table: "meta", key: 1, columns: 2 };
pub(super) const STEPS: Sealed = Sealed { table: "steps", key: 1, columns: 7 };
pub(super) const EVALS: Sealed = Sealed { table: "evals", key: 3, columns: 5 };
pub(super) const QUARANTINE: Sealed = Sealed { table: "quarantine", key: 3, columns: 5 };
/// Its last column is the hash of the body, so that the row can be checked without it, and after the body was pruned.
pub(super) const GROUPS: Sealed = Sealed { table: "groups", key: 2, columns: 9 };

/// Columns of `groups` in read order: the hashed columns, then the hash.
pub(super) const GROUP: &str = "step, slot, prompt, version, samples, vote, rewards, worker, body_hash, hash";
/// Index of the body column when it is selected after `GROUP`.
pub(super) const BODY: usize = GROUPS.columns + 1;

/// A row that does not match its hash.
#[derive(Debug, thiserror::Error)]
#[error("table {table}, {key}: the row is not what was written")]
pub(super) struct Flipped {
    table: &'static str,
    key: String,
}

/// Hash of values in their order, types and lengths included.
fn hash<'a>(values: impl IntoIterator<Item = ValueRef<'a>>) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for value in values {
        let number;
        let (kind, bytes): (u8, &[u8]) = match value {
            ValueRef::Null => (0, &[]),
            ValueRef::Integer(v) => {
                number = v.to_le_bytes();
                (1, &number)
            }
            ValueRef::Real(v) => {
                number = v.to_le_bytes();
                (2, &number)
            }
            ValueRef::Text(text) => (3, text),
            ValueRef::Blob(blob) => (4, blob),
        };
        hasher.update(&[kind]).update(&(bytes.len() as u64).to_le_bytes()).update(bytes);
    }
    hasher.finalize()
}

/// SQLite has signed integers; ours never reach 2^63.
pub(super) fn int(v: u64) -> i64 {
    i64::try_from(v).unwrap_or(i64::MAX)
}

/// Inserts a row: `values`, their hash, then the unhashed columns `beside`.
pub(super) fn insert(
    tx: &Transaction<'_>,
    sql: &str,
    values: &[ValueRef<'_>],
    beside: &[ValueRef<'_>],
) -> rusqlite::Result<()> {
    let hash = hash(values.iter().copied());
    let all = values.iter().copied().chain([ValueRef::Blob(hash.as_bytes())]).chain(beside.iter().copied());
    tx.prepare_cached(sql)?.execute(params_from_iter(all.map(ToSqlOutput::Borrowed))).map(drop)
}

impl Sealed {
    /// Checks a row's values against the hash that follows them. A row without a hash passes.
    pub(super) fn check(self, row: &Row<'_>) -> rusqlite::Result<()> {
        let values = (0..self.columns).map(|i| row.get_ref(i)).collect::<rusqlite::Result<Vec<_>>>()?;
        match row.get_ref(self.columns)? {
            ValueRef::Null => Ok(()),
            ValueRef::Blob(known) if known == hash(values.iter().copied()).as_bytes() => Ok(()),
            _ => Err(self.flipped(row)),
        }
    }

    /// The error that names a row.
    fn flipped(self, row: &Row<'_>) -> rusqlite::Error {
        let value = |i: usize| match row.get_ref(i) {
            Ok(ValueRef::Integer(v)) => v.to_string(),
            Ok(ValueRef::Text(text)) => String::from_utf8_lossy(text).into_owned(),
            _ => "?".to_owned(),
        };
        let named = |i| format!("{} {}", row.as_ref().column_name(i).unwrap_or("?"), value(i));
        let key = (0..self.key).map(named).collect::<Vec<_>>().join(", ");
        let error = Flipped { table: self.table, key };
        rusqlite::Error::FromSqlConversionFailure(self.columns, Type::Blob, Box::new(error))
    }
}

/// Checks a row of `GROUP, body`; there is no body once it was pruned.
pub(super) fn check_group(row: &Row<'_>) -> rusqlite::Result<()> {
    GROUPS.check(row)?;
    match (row.get_ref(BODY)?, row.get_ref(GROUPS.columns - 1)?) {
        (ValueRef::Null, _) | (_, ValueRef::Null) => Ok(()),
        (ValueRef::Blob(body), ValueRef::Blob(known)) if known == blake3::hash(body).as_bytes() => Ok(()),
        _ => Err(GROUPS.flipped(row)),
    }
}

/// A description of a row's damage.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Damaged(String);

impl From<rusqlite::Error> for Damaged {
    fn from(error: rusqlite::Error) -> Self {
        Self(match error {
            rusqlite::Error::FromSqlConversionFailure(_, _, source) => source.to_string(),
            other => other.to_string(),
        })
    }
}
