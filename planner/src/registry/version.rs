//! The order of the versions of a model, and how near two of them are. Versions are free text, such
//! as `v1.32.0` or `edge-25.4.1`.

use std::cmp::Reverse;

/// What kind of text a version is. A later class is preferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    NoNumber,
    PreRelease,
    Release,
}

/// The place of a version among others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Order {
    pub(super) class: Class,
    pub(super) numbers: [u32; 4],
}

impl Order {
    pub(super) fn of(version: &str) -> Self {
        let text = version.trim_start_matches(|c: char| !c.is_ascii_digit());
        let (core, rest) = text
            .split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));

        let mut numbers = [0; 4];
        for (number, part) in
            numbers.iter_mut().zip(core.split('.').filter(|part| !part.is_empty()))
        {
            *number = part.parse().unwrap_or(u32::MAX);
        }

        let class = match rest.chars().next() {
            _ if core.is_empty() => Class::NoNumber,
            None | Some('+') => Class::Release,
            Some(_) => Class::PreRelease,
        };
        Self { class, numbers }
    }

    /// Returns a key that is least for the `listed` version that suits this version best. The first
    /// number that differs decides. Of two versions that are equally near, the newer is preferred,
    /// because it has all fields that the design may use.
    pub(super) fn distance(self, listed: Self) -> impl Ord {
        let same = self
            .numbers
            .iter()
            .zip(listed.numbers)
            .take_while(|(one, other)| **one == *other)
            .count();
        let apart =
            self.numbers.get(same).map_or(0, |number| number.abs_diff(listed.numbers[same]));

        (
            listed.class == Class::NoNumber,
            Reverse(same),
            apart,
            Reverse(listed.class),
            listed.numbers < self.numbers,
        )
    }
}
