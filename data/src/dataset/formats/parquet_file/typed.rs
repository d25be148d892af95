//! Gives decimals and timestamps their types, which the `parquet` crate's rows have only as text or as integers.

use crate::dataset::cells::Cell;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::record::Field;
use parquet::schema::types::ColumnDescriptor;

/// How the crate ends every timestamp, whether or not it has a time zone.
const UTC: &str = " +00:00";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueType {
    Decimal,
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
        let Some(text) = cell.as_str() else { return cell };
        let Self::Timestamp { is_nanoseconds, is_utc } = self else { return Cell::number(text.trim_end_matches('.')) };
        let moment = match text.parse::<i64>() {
            Ok(nanoseconds) if is_nanoseconds => Field::TimestampMicros(nanoseconds.div_euclid(1000)).to_string(),
            _ => text.to_owned(),
        };
        Cell::Text(if is_utc { moment } else { moment.replace(UTC, "") })
    }
}
