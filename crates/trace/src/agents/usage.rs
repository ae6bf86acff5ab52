//! Formats the tokens and the money that acts have spent.

use super::{Act, Cost};

pub(super) struct Usage {
    pub(super) cost: Cost,
    /// Whether more may have been spent than the spans record.
    pub(super) is_lower_bound: bool,
}

impl Usage {
    pub(super) fn of<'a>(acts: impl IntoIterator<Item = &'a Act>) -> Usage {
        let mut usage = Usage { cost: Cost::default(), is_lower_bound: false };
        for act in acts {
            usage.cost.add(act);
            usage.is_lower_bound |= act.lacks_usage() || act.shows_loss() || act.is_sampled();
        }
        usage
    }

    /// Returns `separator` and a text such as `at least 1910 tokens`, or nothing without usage.
    pub(super) fn suffix(&self, separator: &str) -> String {
        let bound = if self.is_lower_bound { "at least " } else { "" };

        let mut parts = Vec::new();
        match self.cost.total_tokens() {
            0 if self.is_lower_bound => parts.push("tokens unknown".to_owned()),
            0 => {}
            tokens => parts.push(format!("{bound}{tokens} tokens")),
        }
        for (currency, amount) in &self.cost.money {
            parts.push(format!("{bound}{amount:.6} {currency}"));
        }

        if parts.is_empty() { String::new() } else { format!("{separator}{}", parts.join(", ")) }
    }
}
