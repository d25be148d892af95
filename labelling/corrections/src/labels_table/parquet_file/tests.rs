use super::*;
use arrow_array::{ArrayRef, Int64Array, RecordBatch, TimestampSecondArray};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use quorum_data::schema::ID_COLUMN;
use serde_json::json;
use std::sync::Arc;

#[test]
fn a_persons_column_keeps_its_time_zone_while_the_labels_get_their_type_back() {
    let seen: ArrayRef = Arc::new(TimestampSecondArray::from(vec![60, 120]).with_timezone("Asia/Tokyo"));
    let labels: ArrayRef = Arc::new(Int64Array::from(vec![7, 8]));
    let batch = RecordBatch::try_from_iter([("label", labels), ("seen", seen.clone())]).unwrap();
    let notes = |label_type: &str| {
        let columns = [("label", label_type), ("seen", "datetime64[s]")];
        json!({"columns": columns.map(|(name, noted)| json!({"field_name": name, "numpy_type": noted}))}).to_string()
    };
    let schema = Schema::new_with_metadata(batch.schema().fields().clone(), [("pandas", notes("Int64"))]);
    let mut writer = ArrowWriter::try_new(Vec::new(), schema.into(), None).unwrap();
    writer.write(&batch).unwrap();
    let saved = writer.into_inner().unwrap();

    let file = ParquetFile::read(saved, &super::super::list_known_columns(None), &[]).unwrap();
    let mut lines = file.lines.clone();
    lines[0].extend([("label".to_owned(), json!("007")), (ID_COLUMN.to_owned(), json!("k1"))]);
    let updated = Bytes::from(file.encode(&lines).unwrap());

    let read = read_parquet_lines(updated.clone(), |name| name != "seen").unwrap();
    assert_eq!(json!(read), json!([{"label": "007", ID_COLUMN: "k1"}, {"label": "8", ID_COLUMN: null}]));
    let reader = ParquetRecordBatchReaderBuilder::try_new(updated).unwrap();
    assert_eq!(reader.schema().metadata()["pandas"], notes("object"));
    assert_eq!(reader.build().unwrap().next().unwrap().unwrap().column(1), &seen);
}
