//! A cell for which a person has given different values, and the words for it. Pure.

use super::{NONE_OF_THESE, Place, Version};
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::{ABSENT, ItemSchema};

/// The most characters of a description. The review shows the values whole.
const LONGEST: usize = 2000;

pub struct Conflict {
    /// What the output holds until the person has chosen.
    pub standing: Version,
    pub rivals: Vec<Version>,
}

impl Place {
    pub fn describe(self) -> &'static str {
        match self {
            Self::Review => "in the review",
            Self::Sheet => "in the sheet",
            Self::OutdatedSheet => "in a sheet that was not reloaded",
            Self::KnownLabels => "in the known labels",
            Self::ReplacedFile => "from you for the earlier file",
            Self::Vote => "from the voters",
        }
    }
}

impl Conflict {
    /// Where a rival comes from, in words that differ from those for the standing label.
    pub fn describe_place(&self, rival: &Version) -> &'static str {
        if rival.place == self.standing.place { "before that" } else { rival.place.describe() }
    }

    /// One phrase for each cell in which the versions differ.
    pub fn list_differences(&self, record: &Record) -> Vec<String> {
        let field = record.field.as_ref();
        let subject = field.map(|question| format!("{}: ", question.name())).unwrap_or_default();
        let differences = match field.and_then(|question| question.field.items()) {
            Some(schema) => self.rivals.iter().flat_map(|rival| self.compare_lists(schema, rival)).collect(),
            None => vec![self.compare_values()],
        };
        differences.iter().map(|difference| format!("{subject}{difference}")).collect()
    }

    pub fn describe(&self, record: &Record) -> String {
        printable(&self.list_differences(record).join("; "), LONGEST)
    }

    fn compare_values(&self) -> String {
        let show = |version: &Version| quote(version.answer.as_deref().unwrap_or(NONE_OF_THESE));
        let mut values = vec![format!("{} {}", show(&self.standing), self.standing.place.describe())];
        values.extend(self.rivals.iter().map(|rival| format!("{} {}", show(rival), self.describe_place(rival))));
        values.join(" or ")
    }

    fn compare_lists(&self, schema: &ItemSchema, rival: &Version) -> Vec<String> {
        let items = self.standing.list_items(schema);
        let others = rival.list_items(schema);
        let here = self.standing.place.describe();
        let there = self.describe_place(rival);

        let mut differences = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let Some(partner) = others.iter().find(|other| other.id == item.id) else {
                differences.push(format!("the item {} {here}, but not {there}", quote(&item.cells.join(", "))));
                continue;
            };
            for column in schema.columns() {
                let value = quote(&item.cells[column.index]);
                let other = quote(&partner.cells[column.index]);
                if value != other {
                    let cell = format!("{} of item {}", column.name(), index + 1);
                    differences.push(format!("{cell} is {value} {here} or {other} {there}"));
                }
            }
        }
        for other in others.iter().filter(|other| items.iter().all(|item| item.id != other.id)) {
            differences.push(format!("the item {} {there}, but not {here}", quote(&other.cells.join(", "))));
        }
        if differences.is_empty() {
            differences.push(format!("the items have one order {here} and another {there}"));
        }
        differences
    }
}

fn quote(value: &str) -> String {
    format!("“{}”", if value == ABSENT { "absent" } else { value })
}

/// The terminal's line for a conflict with this description.
pub fn warn_of_conflict(record: &Record, description: &str) -> String {
    let name = record.id.clone().unwrap_or_else(|| format!("row {}", record.input_row().0));
    format!(
        "warning: {} has a conflict: {description}; the value named first holds until you choose in `quorum review`",
        printable(&name, 200)
    )
}
