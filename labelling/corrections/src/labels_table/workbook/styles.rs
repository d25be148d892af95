//! Gives a replaced cell a number format under which its value means what was written. The rest of its style stays.

use super::Result;
use super::xml::{find_elements, replace_elements};
use quorum_data::dataset::shows_percentage_or_date;
use std::collections::HashMap;

/// The ids of built-in number formats.
const GENERAL: u32 = 0;
const TEXT: u32 = 49;

/// The cell styles of `styles.xml`. A cell names its style by index.
#[derive(Default)]
pub(super) struct Styles {
    /// The code of each number format that is not built in, by id.
    codes: HashMap<u32, String>,
    all: Vec<Style>,
}

#[derive(PartialEq)]
struct Style {
    xml: String,
    number_format: u32,
}

impl Styles {
    pub fn read(xml: &str) -> Result<Self> {
        let mut styles = Self::default();
        for list in find_elements(xml, "numFmts")? {
            for format in find_elements(list.content, "numFmt")? {
                let id = format.read_attribute("numFmtId").and_then(|id| id.parse().ok());
                styles.codes.extend(id.zip(format.read_attribute("formatCode")));
            }
        }
        for list in find_elements(xml, "cellXfs")? {
            for style in find_elements(list.content, "xf")? {
                let number_format = style.read_attribute("numFmtId").and_then(|id| id.parse().ok()).unwrap_or(GENERAL);
                styles.all.push(Style { xml: style.wrap(style.content), number_format });
            }
        }
        Ok(styles)
    }

    /// The `xml` that they were read from, with the styles that were added since.
    pub fn write(&self, xml: &str) -> Result<String> {
        replace_elements(xml, "cellXfs", |mut list| {
            list.set_attribute("count", &self.all.len().to_string());
            Ok(Some(list.wrap(&String::from_iter(self.all.iter().map(|style| style.xml.as_str())))))
        })
    }

    /// A style like this one, in which a spreadsheet leaves a correction such as `007` or `4-6` as it was typed.
    pub fn adapt_to_text(&mut self, index: usize) -> Result<usize> {
        let is_text = |id: u32| self.codes.get(&id).map_or(id == TEXT, |code| code == "@");
        match self.all.get(index) {
            Some(style) if !is_text(style.number_format) => self.derive(index, TEXT),
            _ => Ok(index),
        }
    }

    /// A style like this one, in which 19 is neither 1900% nor a day in January.
    pub fn adapt_to_number(&mut self, index: usize) -> Result<usize> {
        match self.all.get(index) {
            Some(style) if self.is_percentage_or_date(style.number_format) => self.derive(index, GENERAL),
            _ => Ok(index),
        }
    }

    fn is_percentage_or_date(&self, id: u32) -> bool {
        match self.codes.get(&id) {
            Some(code) => shows_percentage_or_date(code),
            // Those from 27 on, apart from 45 to 47, are East Asian and Thai.
            None => matches!(id, 9 | 10 | 14..=22 | 27..=36 | 45..=47 | 50..=58 | 67 | 68 | 71..=81),
        }
    }

    /// Finds or adds the style that differs from this one only in its number format.
    fn derive(&mut self, index: usize, number_format: u32) -> Result<usize> {
        let xml = replace_elements(&self.all[index].xml, "xf", |mut style| {
            style.set_attribute("numFmtId", &number_format.to_string());
            style.set_attribute("applyNumberFormat", "1");
            Ok(Some(style.wrap(style.content)))
        })?;
        let derived = Style { xml, number_format };
        if let Some(known) = self.all.iter().position(|style| *style == derived) {
            return Ok(known);
        }
        self.all.push(derived);
        Ok(self.all.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derived_style_keeps_its_looks_and_is_added_once() {
        let xml = concat!(
            r#"<numFmts><numFmt numFmtId="164" formatCode="0.0%"/><numFmt numFmtId="165" formatCode="@"/></numFmts>"#,
            r#"<cellXfs count="3"><xf numFmtId="2"/><xf numFmtId="164" fillId="3"><alignment/></xf>"#,
            r#"<xf numFmtId="165"/></cellXfs>"#
        );
        let mut styles = Styles::read(xml).unwrap();
        assert_eq!([0, 1, 1].map(|style| styles.adapt_to_number(style).unwrap()), [0, 3, 3]);
        assert_eq!([2, 0, 1, 3].map(|style| styles.adapt_to_text(style).unwrap()), [2, 4, 5, 5]);
        let written = styles.write(xml).unwrap();
        assert!(written.contains(r#"<cellXfs count="6">"#), "{written}");
        assert!(
            written.contains(r#"<xf fillId="3" numFmtId="0" applyNumberFormat="1"><alignment/></xf>"#),
            "{written}"
        );
    }
}
