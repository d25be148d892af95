//! Gives decimals and times their types, which the `parquet` crate's rows have only as text or as integers.

use crate::dataset::cells::Cell;
use crate::schema::is_exact;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::record::Field;
use parquet::schema::types::{ColumnDescriptor, Type, TypePtr};

/// How the crate ends every timestamp, whether or not it has a time zone.
const UTC: &str = " +00:00";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueType {
    Decimal,
    Float,
    Timestamp { is_nanoseconds: bool, is_utc: bool },
}

impl ValueType {
    pub fn from_column(column: &ColumnDescriptor) -> Option<Self> {
        match column.logical_type_ref() {
            Some(LogicalType::Timestamp(stamp)) => Some(Self::Timestamp {
                is_nanoseconds: stamp.unit == TimeUnit::NANOS,
                is_utc: stamp.is_adjusted_to_u_t_c,
            }),
            _ if column.converted_type() == ConvertedType::DECIMAL => Some(Self::Decimal),
            _ if column.physical_type() == Physical::INT96 => {
                Some(Self::Timestamp { is_nanoseconds: false, is_utc: false })
            }
            _ => None,
        }
    }

    pub fn apply(self, cell: Cell) -> Cell {
        if self == Self::Float {
            return keep_large_floats(cell);
        }
        let Some(text) = cell.as_str() else { return cell };
        let Self::Timestamp { is_nanoseconds, is_utc } = self else { return Cell::number(text.trim_end_matches('.')) };
        let moment = match text.parse::<i64>() {
            Ok(nanoseconds) if is_nanoseconds => Field::TimestampMicros(nanoseconds.div_euclid(1000)).to_string(),
            _ => text.to_owned(),
        };
        Cell::Text(if is_utc { moment } else { moment.replace(UTC, "") })
    }
}

/// Without an exponent, a number that has lost digits would pass for an exact integer.
fn keep_large_floats(cell: Cell) -> Cell {
    if let Cell::List(items) = cell {
        return Cell::List(items.into_iter().map(keep_large_floats).collect());
    }
    let number = cell.as_str().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| !is_exact(*number)).map_or(cell, |number| Cell::number(format!("{number:e}")))
}

/// What a file's schema says about a value, or about each item of a list. By default, nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct ParquetType<'a>(Option<&'a Type>);

impl<'a> ParquetType<'a> {
    pub fn new(declared: &'a Type) -> Self {
        let is_list = declared.get_basic_info().converted_type() == ConvertedType::LIST;
        match list_children(declared) {
            [repeated] if is_list => match list_children(repeated) {
                // Under these names, older writers repeat the item itself.
                [item] if repeated.name() != "array" && !repeated.name().ends_with("_tuple") => Self::new(item),
                _ => Self::new(repeated),
            },
            _ => Self(Some(declared)),
        }
    }

    #[must_use]
    pub fn find_child(self, name: &str) -> Self {
        let child = self.0.into_iter().flat_map(list_children).find(|child| child.name() == name);
        child.map(|child| Self::new(child)).unwrap_or_default()
    }

    /// The text of a timestamp or a time of day. It has a zone only if the file gives it one.
    pub fn format_time(self, field: &Field) -> Option<String> {
        let declared = self.0.filter(|declared| declared.is_primitive())?;
        let logical = declared.get_basic_info().logical_type_ref();
        let text = match (field, logical) {
            (Field::Long(time), Some(LogicalType::Timestamp(kind))) if kind.unit == TimeUnit::NANOS => {
                Field::TimestampMicros(time.div_euclid(1000)).to_string()
            }
            (Field::Long(time), Some(LogicalType::Time(kind))) if kind.unit == TimeUnit::NANOS => {
                Field::TimeMicros(time.div_euclid(1000)).to_string()
            }
            (Field::TimestampMillis(_) | Field::TimestampMicros(_), _) => field.to_string(),
            (Field::TimeMillis(_) | Field::TimeMicros(_), _) => field.to_string(),
            _ => return None,
        };
        let is_utc = match logical {
            Some(LogicalType::Timestamp(kind)) => kind.is_adjusted_to_u_t_c,
            _ => declared.get_physical_type() != Physical::INT96,
        };
        Some(match text.strip_suffix(UTC) {
            Some(_) if is_utc => text,
            Some(local) => local.to_owned(),
            None => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        })
    }
}

fn list_children(declared: &Type) -> &[TypePtr] {
    if declared.is_group() { declared.get_fields() } else { &[] }
}
