//! Tables without borders, whose columns are two blanks apart.

use super::cell;

/// Lines in which the cells of each column begin at the same place. Rows may have different lengths.
pub fn columns(rows: &[Vec<String>]) -> String {
    aligned(rows, |_| false)
}

/// Like [`columns`], but the cells of some columns end at the same place.
pub(super) fn aligned(rows: &[Vec<String>], is_right_aligned: impl Fn(usize) -> bool) -> String {
    let width = |column: usize| {
        // Text at the end of a short row may run on below the other columns.
        let counted = rows.iter().filter(|row| is_right_aligned(column) || column + 1 < row.len());
        counted.filter_map(|row| row.get(column)).map(|text| cell::width(text)).max().unwrap_or(0)
    };
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..count).map(width).collect();
    let padded = |(column, text): (usize, &String)| {
        let padding = cell::padding(text, widths[column]);
        if is_right_aligned(column) { padding + text } else { format!("{text}{padding}") }
    };
    let line = |row: &Vec<String>| {
        let cells: Vec<String> = row.iter().enumerate().map(padded).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}
