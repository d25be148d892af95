//! Says which item of a list is which. An item gets its id from what it first holds, and keeps it through all edits.
//! Pure.

use quorum_data::schema::{Item, ItemSchema};

/// What a saved line or a row of the form says of its item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatedId {
    Id(String),
    /// It has a place for an id, and that is blank.
    New,
    /// It has no place for one, as an item in JSON has none.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedItem {
    pub id: String,
    pub cells: Item,
}

/// The items of a label. If it has no `ids`, they get their first ones.
pub fn read_items(schema: &ItemSchema, label: Option<&str>, ids: &[String]) -> Vec<ListedItem> {
    let items = schema.read_label(label.unwrap_or_default());
    let ids = if ids.len() == items.len() { ids.to_vec() } else { make_first_ids(schema, &items) };
    std::iter::zip(ids, items).map(|(id, cells)| ListedItem { id, cells }).collect()
}

/// The ids of `items` that a person made from those of `base`.
///
/// An id counts if `base` has it, and no other item claims it better. An item that cannot state one is known by its
/// texts. All others are new.
pub fn inherit_ids(schema: &ItemSchema, base: &[ListedItem], items: &[Item], stated: &[StatedId]) -> Vec<String> {
    let first_ids = make_first_ids(schema, items);
    let first_ids_of_base = make_first_ids(schema, &Vec::from_iter(base.iter().map(|item| item.cells.clone())));
    let find_origin = |index: usize| match stated.get(index).unwrap_or(&StatedId::Unknown) {
        StatedId::Id(id) => base.iter().position(|item| item.id == *id),
        StatedId::New => None,
        StatedId::Unknown => {
            let by_texts = first_ids_of_base.iter().position(|id| *id == first_ids[index]);
            by_texts.or_else(|| base.iter().position(|item| item.cells == items[index]))
        }
    };
    let origins = Vec::from_iter((0..items.len()).map(find_origin));

    let mut ids: Vec<Option<String>> = vec![None; items.len()];
    for (origin, original) in base.iter().enumerate() {
        let claimants = Vec::from_iter((0..items.len()).filter(|&index| origins[index] == Some(origin)));
        // A person who copies a line copies its id.
        let owner = match claimants[..] {
            [only] => Some(only),
            _ => claimants.into_iter().find(|&index| items[index] == original.cells),
        };
        if let Some(owner) = owner {
            ids[owner] = Some(original.id.clone());
        }
    }
    // Two people who add an item with the same texts mean the same one.
    let name_new = |mut id: String| {
        id.insert(0, 'n');
        while base.iter().any(|item| item.id == id) {
            id.push('n');
        }
        id
    };
    std::iter::zip(ids, first_ids).map(|(id, first)| id.unwrap_or_else(|| name_new(first))).collect()
}

/// An item is named by its texts if no other has the same, and else by all of its cells and the number of equal items
/// before it. An id begins with a letter, so that no spreadsheet takes it for a number.
fn make_first_ids(schema: &ItemSchema, items: &[Item]) -> Vec<String> {
    let text_columns = Vec::from_iter(schema.columns().iter().filter(|column| column.field.is_free_text()));
    let list_texts = |item: &Item| Vec::from_iter(text_columns.iter().map(|column| item[column.index].clone()));
    let texts = Vec::from_iter(items.iter().map(list_texts));
    let make_id = |(index, item): (usize, &Item)| {
        let has_text = text_columns.iter().any(|column| item[column.index] != column.absent_label());
        let is_named = has_text && texts.iter().filter(|other| **other == texts[index]).count() == 1;
        let twins = items[..index].iter().filter(|other| *other == item).count();
        let name = if is_named { serde_json::json!(texts[index]) } else { serde_json::json!([item, twins]) };
        format!("i{:.10}", blake3::hash(name.to_string().as_bytes()).to_hex().as_str())
    };
    items.iter().enumerate().map(make_id).collect()
}
