//! Shortens the lists in the details of conditions.

/// Returns the first `max` parts, and a count of the rest. A single further part is kept.
pub(super) fn shortened(parts: impl ExactSizeIterator<Item = String>, max: usize) -> Vec<String> {
    let rest = parts.len().saturating_sub(max);
    if rest <= 1 {
        return parts.collect();
    }
    parts.take(max).chain([format!("and {rest} more")]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_further_part_is_named_and_two_are_counted() {
        let text = |count: u8| shortened((0..count).map(|it| it.to_string()), 2).join("; ");
        assert_eq!([2, 3, 4].map(text), ["0; 1", "0; 1; 2", "0; 1; and 2 more"]);
    }
}
