//! The data model of the history: statistics per interval of time, and queries over a time range.

mod comparison;
mod event;
mod interval;
mod query;
mod time_range;

pub use comparison::{PeriodComparison, Regression};
pub use event::{Deadlock, Marker, MarkerKind};
pub use interval::{Interval, Summary};
pub use query::{HistoryQuery, HistoryReport, Point, Selection, SlowOrder};
pub use time_range::{DAY_S, HOUR_S, InvalidRange, MINUTE_S, RESOLUTIONS_S, TimeRange};
