//! Has a spreadsheet compute a person's formulas again. It would otherwise show the values stored with them, which
//! follow from the labels before the update.

use super::xml::{find_elements, replace_elements};
use super::{Result, UNKNOWN_LAYOUT};

/// The elements of `workbook.xml` that its schema puts last before `calcPr`, the latest first.
const BEFORE_CALCULATION: [&str; 4] = ["definedNames", "externalReferences", "functionGroups", "sheets"];

/// Whether the content of a cell's element has a formula. LibreOffice saves a plain truth value as one.
pub(super) fn has_formula(content: &str) -> Result<bool> {
    Ok(find_elements(content, "f")?.iter().any(|formula| !["TRUE()", "FALSE()"].contains(&formula.content)))
}

/// Removes the stored values of a sheet's formulas, since LibreOffice computes only those that have none.
/// `is_kept` is given a cell's reference, such as `B2`.
pub(super) fn drop_stored_values(sheet: &str, is_kept: impl Fn(&str) -> bool) -> Result<String> {
    replace_elements(sheet, "c", |mut cell| {
        if !has_formula(cell.content)? || cell.read_attribute("r").is_some_and(|reference| is_kept(&reference)) {
            return Ok(None);
        }
        let formula = replace_elements(cell.content, "v", |_| Ok(Some(String::new())))?;
        // The type is that of the value.
        cell.remove_attribute("t");
        Ok(Some(cell.wrap(&formula)))
    })
}

/// Changes `workbook.xml` so that Excel computes all formulas when it opens the file.
pub(super) fn request_calculation(workbook: &str) -> Result<String> {
    if !find_elements(workbook, "calcPr")?.is_empty() {
        return replace_elements(workbook, "calcPr", |mut settings| {
            settings.set_attribute("fullCalcOnLoad", "1");
            Ok(Some(settings.wrap(settings.content)))
        });
    }
    for name in BEFORE_CALCULATION {
        if let Some(element) = find_elements(workbook, name)?.pop() {
            let (before, after) = workbook.split_at_checked(element.span.end).ok_or(UNKNOWN_LAYOUT)?;
            return Ok(format!(r#"{before}<calcPr fullCalcOnLoad="1"/>{after}"#));
        }
    }
    Err(UNKNOWN_LAYOUT.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_values_of_formulas_are_dropped() {
        let others = r#"<c r="A1"><v>1</v></c><c r="B1"><f>1+1</f><v>2</v></c><c r="C1"/>"#;
        let sheet = format!(r#"<row>{others}<c r="D1" t="str" s="2"><f t="shared" si="0"/><v>old</v></c></row>"#);
        let expected = format!(r#"<row>{others}<c r="D1" s="2"><f t="shared" si="0"/></c></row>"#);
        assert_eq!(drop_stored_values(&sheet, |reference| reference == "B1").unwrap(), expected);
    }

    #[test]
    fn the_request_joins_the_settings_or_stands_where_they_belong() {
        let with_settings = request_calculation(r#"<sheets/><calcPr fullCalcOnLoad="0" iterate="true"/>"#);
        assert_eq!(with_settings.unwrap(), r#"<sheets/><calcPr iterate="true" fullCalcOnLoad="1"></calcPr>"#);
        let without = request_calculation("<sheets/><definedNames></definedNames><extLst/>");
        assert_eq!(without.unwrap(), r#"<sheets/><definedNames></definedNames><calcPr fullCalcOnLoad="1"/><extLst/>"#);
    }
}
