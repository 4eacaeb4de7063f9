//! A bounded list of problems.

use super::Problem;

/// The problems found so far. Beyond a limit they are only counted, so that a document full of
/// mistakes costs no more than any other.
#[derive(Debug, Default)]
pub struct Problems {
    kept: Vec<Problem>,
    bytes: usize,
    left_out: usize,
}

impl Problems {
    /// Limit for the memory of the stored problems in bytes, enough for more than ten thousand of
    /// the usual length.
    const MOST: usize = 8 << 20;

    /// Adds a problem. The closure is called only if the problem is stored: a path alone can be as
    /// long as a hundred keys.
    pub fn add(&mut self, problem: impl FnOnce() -> Problem) {
        if self.bytes > Self::MOST {
            self.left_out += 1;
            return;
        }

        let problem = problem();
        let subject =
            problem.component.as_ref().map_or(0, |subject| subject.id.len() + subject.name.len());
        self.bytes += size_of::<Problem>() + problem.field.len() + problem.message.len() + subject;
        self.kept.push(problem);
    }

    /// Adds a problem.
    pub fn push(&mut self, problem: Problem) {
        self.add(|| problem);
    }

    /// Returns the number of problems, including those that are only counted.
    pub fn count(&self) -> usize {
        self.kept.len() + self.left_out
    }

    /// Reports whether there are no problems.
    pub fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// Returns the stored problems in the order in which they were found.
    pub fn kept(&self) -> &[Problem] {
        &self.kept
    }

    /// Returns the stored problems, and the number of those that were only counted.
    pub fn into_parts(self) -> (Vec<Problem>, usize) {
        (self.kept, self.left_out)
    }
}

impl From<Vec<Problem>> for Problems {
    fn from(kept: Vec<Problem>) -> Self {
        let mut problems = Self::default();
        for problem in kept {
            problems.push(problem);
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{problem::ProblemCode, text::At};

    #[test]
    fn what_nobody_could_read_is_counted() {
        let mut problems = Problems::default();
        for _ in 0..100 {
            problems
                .add(|| Problem::new(ProblemCode::WrongType, "x".repeat(1 << 20), At::START, ""));
        }
        assert_eq!(problems.count(), 100);
        let (kept, left_out) = problems.into_parts();
        assert_eq!((kept.len(), left_out), (8, 92));
    }
}
