//! Keeps the page's data small: times are relative, texts are stored once, and long lists have
//! arrays in place of objects.

use std::collections::HashMap;

use serde::{Serialize, Serializer};

use crate::printable;
use crate::time::Band;

/// The visible time range. Converts times to microseconds from its start.
#[derive(Clone, Copy)]
pub(super) struct Viewport {
    pub(super) shown: Band,
}

/// A time range in microseconds from the start of the viewport.
#[derive(Clone, Copy)]
pub(super) struct BandData {
    pub(super) from: u64,
    pub(super) to: u64,
}

impl Viewport {
    pub(super) fn at(self, at: u64) -> u64 {
        (at.clamp(self.shown.from, self.shown.to) - self.shown.from) / 1000
    }

    pub(super) fn band(self, band: Band) -> BandData {
        BandData { from: self.at(band.from), to: self.at(band.to) }
    }

    /// Converts the visible ones of `bands`.
    pub(super) fn bands<'b>(self, bands: impl IntoIterator<Item = &'b Band>) -> Vec<BandData> {
        let visible = bands.into_iter().filter(|band| band.meets(self.shown));
        visible.map(|band| self.band(*band)).collect()
    }
}

impl Serialize for BandData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.from, self.to).serialize(serializer)
    }
}

/// A string table, so that a repeated text is stored once.
#[derive(Default)]
pub(super) struct Texts {
    numbers: HashMap<String, usize>,
    pub(super) all: Vec<String>,
}

impl Texts {
    /// Returns the index of `text`, adding it if it is new.
    pub(super) fn number(&mut self, text: String) -> usize {
        *self.numbers.entry(text).or_insert_with_key(|text| {
            self.all.push(printable(text).into_owned());
            self.all.len() - 1
        })
    }
}
