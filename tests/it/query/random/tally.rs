//! Bounds the share of random statements that the proxy refuses: a refused statement tests nothing.

/// How many statements were compared, and how many the proxy refused instead.
#[derive(Debug, Default, Clone, Copy)]
pub struct Tally {
    pub compared: usize,
    pub refused: usize,
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.compared += other.compared;
        self.refused += other.refused;
    }
}

impl Tally {
    /// Asserts that at most `percent` percent of the statements were refused. Callers pass a little more
    /// than the rate that their usual seeds give.
    pub fn check_refusals(self, percent: usize) {
        println!("{self:?}");
        let all = self.compared + self.refused;
        assert!(
            self.refused * 100 <= all * percent,
            "more than {percent} % are refused: {self:?}"
        );
    }
}
