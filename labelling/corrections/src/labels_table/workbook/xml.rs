//! Finds and replaces single elements of a workbook's XML, and leaves all other text as it is.

use super::Result;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};
use std::ops::Range;

pub(super) struct Element<'a> {
    pub tag: BytesStart<'a>,
    /// The XML between its tags.
    pub content: &'a str,
    /// Its bytes in the XML that it was found in.
    pub span: Range<usize>,
}

impl Element<'_> {
    pub fn read_attribute(&self, name: &str) -> Option<String> {
        let attribute =
            self.tag.attributes().flatten().find(|attribute| attribute.key.local_name().as_ref() == name)?;
        Some(unescape(&attribute.value).ok()?.into_owned())
    }

    pub fn remove_attribute(&mut self, name: &str) {
        let old = self.tag.clone();
        self.tag.clear_attributes();
        self.tag.extend_attributes(old.attributes().flatten().filter(|attribute| attribute.key.as_ref() != name));
    }

    pub fn set_attribute(&mut self, name: &str, value: &str) {
        self.remove_attribute(name);
        self.tag.push_attribute((name, value));
    }

    /// Its XML with this content.
    pub fn wrap(&self, content: &str) -> String {
        format!("<{}{}>{content}</{0}>", self.tag.name().as_ref(), self.tag.attributes_raw())
    }
}

/// The outermost elements of this name, in order.
pub(super) fn find_elements<'a>(xml: &'a str, name: &str) -> Result<Vec<Element<'a>>> {
    let mut reader = Reader::from_str(xml);
    let mut found = Vec::new();
    loop {
        let start = reader.buffer_position() as usize;
        let (tag, content) = match reader.read_event()? {
            Event::Empty(tag) if tag.local_name().as_ref() == name => (tag, ""),
            Event::Start(tag) if tag.local_name().as_ref() == name => {
                let inside = reader.read_to_end(tag.name())?;
                (tag, xml.get(inside.start as usize..inside.end as usize).ok_or(super::UNKNOWN_LAYOUT)?)
            }
            Event::Eof => return Ok(found),
            _ => continue,
        };
        found.push(Element { tag, content, span: start..reader.buffer_position() as usize });
    }
}

/// Puts what `replace` returns in place of each element of this name. `None` keeps the element.
pub(super) fn replace_elements(
    xml: &str,
    name: &str,
    mut replace: impl FnMut(Element) -> Result<Option<String>>,
) -> Result<String> {
    let mut replaced = String::new();
    let mut copied = 0;
    for element in find_elements(xml, name)? {
        let span = element.span.clone();
        if let Some(new) = replace(element)? {
            replaced += xml.get(copied..span.start).ok_or(super::UNKNOWN_LAYOUT)?;
            replaced += &new;
            copied = span.end;
        }
    }
    Ok(replaced + xml.get(copied..).ok_or(super::UNKNOWN_LAYOUT)?)
}
