//! Header of a GGUF file, version 2 or 3: metadata and where each tensor lies.
//! Every count, length and offset is checked against the file before it is used.

use super::cursor::Cursor;
use super::quant::{self, Quant};
use super::value::Metadata;
use crate::error::GgufError;
use std::collections::BTreeMap;

const MAGIC: &[u8] = b"GGUF";
/// Smallest key-value pair: an empty key, a type and one byte.
const MIN_PAIR: usize = 13;
/// Smallest tensor entry: an empty name, one dimension, type and offset.
const MIN_TENSOR: usize = 32;

/// A parsed file, borrowing from its bytes.
#[derive(Debug)]
pub(super) struct GgufFile<'a> {
    pub metadata: Metadata<'a>,
    pub tensors: BTreeMap<&'a str, Stored<'a>>,
}

/// A tensor as the file has it.
#[derive(Debug)]
pub(super) struct Stored<'a> {
    /// Outermost dimension first, as in Hugging Face files (GGUF writes it last).
    pub shape: Vec<usize>,
    pub quant: Quant,
    pub data: &'a [u8],
}

impl<'a> GgufFile<'a> {
    /// # Errors
    /// The error describes what is wrong with the file. The caller adds the file's name.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, GgufError> {
        let mut cursor = Cursor::new(bytes);
        if bytes.get(..4) != Some(MAGIC) {
            let what = "is not a GGUF file (it does not begin with \"GGUF\")";
            return Err(GgufError::unsupported(what, "give a .gguf file"));
        }
        cursor.take(4, "the magic number")?;
        check_version(cursor.u32("the version")?)?;
        let tensors = cursor.count(0, "tensors")?;
        let pairs = cursor.count(MIN_PAIR, "metadata entries")?;
        let mut metadata = Metadata::default();
        for _ in 0..pairs {
            let key = cursor.string("a metadata key")?;
            let kind = cursor.u32("a metadata type")?;
            metadata.insert(key, cursor.value(kind, key)?)?;
        }
        if tensors > cursor.remaining() / MIN_TENSOR {
            let left = cursor.remaining();
            return Err(GgufError::Truncated(format!("it declares {tensors} tensors, but {left} bytes are left")));
        }
        let mut entries = Vec::new();
        for _ in 0..tensors {
            entries.push(TensorInfo::parse(&mut cursor)?);
        }
        let data = data_section(bytes, cursor.position(), alignment(&metadata)?);
        Ok(Self { metadata, tensors: locate(entries, data)? })
    }

    /// A tensor that has to be there.
    pub fn tensor(&self, name: &str) -> Result<&Stored<'a>, GgufError> {
        self.tensors.get(name).ok_or_else(|| GgufError::Contradiction(format!("no tensor {name}")))
    }
}

fn check_version(version: u32) -> Result<(), GgufError> {
    match version {
        2 | 3 => Ok(()),
        v if matches!(v.swap_bytes(), 2 | 3) => {
            Err(GgufError::unsupported("is a big-endian GGUF file", "take the little-endian file of this model"))
        }
        other => Err(GgufError::unsupported(
            format!("is GGUF version {other}"),
            "only versions 2 and 3 are read, so take a newer conversion of this model",
        )),
    }
}

fn alignment(metadata: &Metadata) -> Result<usize, GgufError> {
    const KEY: &str = "general.alignment";
    match metadata.integer(KEY, 1 << 20)? {
        None => Ok(32),
        Some(n) if n.is_power_of_two() && n >= 8 => Ok(n),
        Some(n) => {
            Err(GgufError::value(KEY, format!("{n}; it must be a power of two from 8 on, so download it again")))
        }
    }
}

/// What follows the header, from the next multiple of the alignment on.
fn data_section(bytes: &[u8], header: usize, alignment: usize) -> &[u8] {
    bytes.get(header.next_multiple_of(alignment)..).unwrap_or_default()
}

/// A tensor's entry in the header.
struct TensorInfo<'a> {
    name: &'a str,
    shape: Vec<usize>,
    quant: Quant,
    offset: u64,
    /// Bytes of its data.
    size: u64,
}

impl<'a> TensorInfo<'a> {
    fn parse(cursor: &mut Cursor<'a>) -> Result<Self, GgufError> {
        let name = cursor.string("a tensor name")?;
        let damaged = |problem: String| GgufError::Damaged(format!("tensor {name} has {problem}"));
        let count = cursor.u32("a number of dimensions")?;
        if !(1..=4).contains(&count) {
            return Err(damaged(format!("{count} dimensions")));
        }
        let mut shape = Vec::new();
        for _ in 0..count {
            let n = cursor.u64("a dimension")?;
            let n = usize::try_from(n).ok().filter(|&n| n > 0);
            shape.push(n.ok_or_else(|| damaged("an impossible dimension".into()))?);
        }
        let id = cursor.u32("a tensor type")?;
        let unread = || GgufError::TensorType { tensor: name.to_owned(), id, name: quant::name_of_unread(id) };
        let quant = Quant::from_id(id).ok_or_else(unread)?;
        let row = shape[0];
        if !row.is_multiple_of(quant.block()) {
            let block = quant.block();
            return Err(damaged(format!("rows of {row} values, but {quant} comes in blocks of {block}")));
        }
        let size = shape
            .iter()
            .try_fold(1u64, |product, &n| product.checked_mul(n as u64))
            .and_then(|n| (n / quant.block() as u64).checked_mul(quant.bytes() as u64))
            // Half of the range, so that no later product of a count and an element size overflows.
            .filter(|&n| n <= u64::MAX >> 8)
            .ok_or_else(|| damaged("a size too large to exist".into()))?;
        shape.reverse();
        Ok(Self { name, shape, quant, offset: cursor.u64("a tensor offset")?, size })
    }
}

/// The bytes of each tensor. Tensors lie inside the data section and never overlap.
fn locate<'a>(mut entries: Vec<TensorInfo<'a>>, data: &'a [u8]) -> Result<BTreeMap<&'a str, Stored<'a>>, GgufError> {
    entries.sort_by_key(|e| e.offset);
    let mut free = 0;
    let mut last = "";
    let mut tensors = BTreeMap::new();
    for e in entries {
        if e.offset < free {
            return Err(GgufError::Damaged(format!("tensors {last} and {} overlap", e.name)));
        }
        let end = e.offset.checked_add(e.size).filter(|&end| end <= data.len() as u64).ok_or_else(|| {
            let name = e.name;
            let from = e.offset;
            let to = e.offset.saturating_add(e.size);
            let all = data.len();
            GgufError::Truncated(format!("tensor {name} needs bytes {from} to {to} of the data, which has {all}"))
        })?;
        // Both fit usize, being at most the length of the data.
        let bytes = &data[e.offset as usize..end as usize];
        free = end;
        last = e.name;
        let stored = Stored { shape: e.shape, quant: e.quant, data: bytes };
        if tensors.insert(e.name, stored).is_some() {
            return Err(GgufError::Damaged(format!("tensor {} appears twice", e.name)));
        }
    }
    Ok(tensors)
}
