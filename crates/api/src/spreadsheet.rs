//! Writes CSV in which no cell is a formula.

/// The characters with which a formula may begin, and their full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// One line of CSV. A cell that a spreadsheet would evaluate gets a leading apostrophe, unless it is a plain number.
pub fn csv_line(cells: impl IntoIterator<Item: AsRef<str>>) -> String {
    let cells = Vec::from_iter(cells.into_iter().map(|cell| {
        let cell = cell.as_ref();
        let is_number = cell.strip_prefix('-').is_some_and(is_decimal);
        let is_formula = cell.starts_with(['\t', '\r']) || cell.trim_start().starts_with(FORMULA_STARTS);
        if is_formula && !is_number { format!("'{cell}") } else { cell.to_owned() }
    }));
    // The writer scans the rest of a cell again each time that its buffer is full.
    let bytes_max = cells.iter().map(|it| 2 * it.len() + 3).sum::<usize>() + 3;
    let mut builder = csv::WriterBuilder::new();
    // Quotes also keep semicolons and tabs from starting a cell.
    let mut writer =
        builder.quote_style(csv::QuoteStyle::NonNumeric).buffer_capacity(bytes_max).from_writer(Vec::new());
    writer.write_record(cells).expect("one record is written to memory");
    String::from_utf8(writer.into_inner().expect("memory is flushed")).expect("the cells are text")
}

fn is_decimal(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_digit() || it == b'.') && text.parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_become_text_and_everything_else_is_kept() {
        for formula in ["=1+1", "+1", "-1+1", "@SUM(A1)", " =1", "\t1", "\n=1", "＝1", "-", "-inf"] {
            assert_eq!(csv_line([formula]), format!("\"'{formula}\"\n"));
        }
        assert_eq!(
            csv_line(["-1.5", "7", "a,\"b\"\nc", "Jürgen;=1"]),
            "-1.5,7,\"a,\"\"b\"\"\nc\",\"Jürgen;=1\"\n"
        );
    }
}
