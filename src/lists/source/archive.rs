//! Selects the list in a ZIP archive.

use zip::ZipArchive;

use super::{
    Content, Source,
    budget::Budget,
    find_part,
    scratch::{Stored, store},
    select_part,
    sniff::{file_type, read_prefix},
};
use crate::{Mapping, Part, Question, TableError};

/// Maximum number of members that are unpacked to find the list.
const MAX_INSPECTED_MEMBERS: usize = 16;

pub type Zip = ZipArchive<Stored>;

pub fn open(stored: Stored) -> Result<Zip, TableError> {
    let mut remaining = stored.size;
    let zip = ZipArchive::new(stored).map_err(unreadable)?;
    if zip.has_duplicate_names() {
        return Err(unreadable("several members have the same name"));
    }
    // Members that share their data could expand far beyond the ratio that deflate can reach.
    for index in 0..zip.len() {
        let member = zip.by_index_data(index).map_err(unreadable)?;
        let rest = remaining.checked_sub(member.compressed_size());
        remaining = rest.ok_or_else(|| unreadable("its members overlap"))?;
    }
    Ok(zip)
}

pub fn unreadable(error: impl std::fmt::Display) -> TableError {
    TableError::Invalid(format!(
        "the file is not a readable ZIP archive or .xlsx workbook: {error}"
    ))
}

pub fn select_member(
    mut zip: Zip,
    budget: &Budget,
    mapping: &Mapping,
    depth: usize,
) -> Result<Source, TableError> {
    let members = member_names(&zip)?.into_iter().enumerate();
    let (indexes, names): (Vec<_>, Vec<_>) = members.filter(|(_, name)| is_data(name)).unzip();
    let is_only_choice = names.len() == 1 || mapping.member.is_some();
    let mut open = |name: &str| {
        let position = names.iter().position(|other| other == name);
        let index = indexes[position.unwrap_or_default()];
        let prefix = read_prefix(&mut zip.by_index(index).map_err(unreadable)?)?;
        // Documents and images are skipped, but any other unreadable member might be a list.
        let attachments: [&[u8]; 3] = [b"%PDF-", b"\x89PNG", b"\xff\xd8\xff"];
        if !is_only_choice && attachments.iter().any(|magic| prefix.starts_with(magic)) {
            return Ok(None);
        }
        file_type(&prefix).map_err(|error| if is_only_choice { error } else { ask(&names) })?;
        let member = zip.by_index(index).map_err(unreadable)?;
        // The declared size is not trusted. It only lets an oversized member fail sooner.
        budget.check(member.size())?;
        let stored = store(budget.part().meter(member), budget)?;
        Source::unpack(Content::Stored(stored), budget, mapping, depth).map(Some)
    };
    match &mapping.member {
        Some(requested) => {
            let name = find_part(Part::Member, &names, requested)?;
            select_part(Part::Member, &[name.to_owned()], &[], mapping, open)
        }
        None if names.is_empty() => Err(TableError::invalid("the archive is empty")),
        None if names.len() > MAX_INSPECTED_MEMBERS => Err(ask(&names)),
        None => select_part(Part::Member, &names, &[], mapping, &mut open),
    }
}

fn ask(names: &[String]) -> TableError {
    TableError::from(Question::Part { part: Part::Member, names: names.to_vec() })
}

/// Returns the name of each member, in the order of their indexes.
pub fn member_names(zip: &Zip) -> Result<Vec<String>, TableError> {
    let names = zip.file_names();
    names.map(|name| Ok(name.map_err(unreadable)?.into_owned())).collect()
}

/// Returns the names of the members that could be lists.
pub fn data_members(zip: &Zip) -> Result<Vec<String>, TableError> {
    let mut names = member_names(zip)?;
    names.retain(|name| is_data(name));
    if names.len() > MAX_INSPECTED_MEMBERS {
        return Err(ask(&names));
    }
    Ok(names)
}

/// Returns false for directories and for the metadata files that macOS adds.
fn is_data(name: &str) -> bool {
    let file_name = name.rsplit('/').next().unwrap_or_default();
    !file_name.is_empty() && !file_name.starts_with('.') && !name.starts_with("__MACOSX/")
}
