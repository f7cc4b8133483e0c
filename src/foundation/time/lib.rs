//! One type of instant for each of the four clocks, so that code which mixes two clocks does not compile.
//!
//! An instant counts the milliseconds since the start of its clock, and is encoded like a `u64`. A duration is a plain
//! `u64` of milliseconds, whose name ends in `_ms`. All arithmetic saturates. This crate reads no clock.

pub mod duration;
pub mod rate;
pub mod timestamp;

use std::ops::{Add, AddAssign, Sub, SubAssign};

use serde::{Deserialize, Serialize};

/// A source of boot time and wall time. In a node, the wall time is cluster time, from `Consensus::clock`.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current boot time.
    fn boot_time(&self) -> BootTime;
    /// Returns the current wall time.
    fn wall_time(&self) -> WallTime;
}

/// Declares the instant of a clock. Unlike a generic type, it has a plain name in compiler errors and in `Debug`.
macro_rules! instant {
    ($(#[$attribute:meta])* $name:ident) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(u64);

        impl $name {
            /// The start of the clock. No instant is earlier.
            pub const ZERO: Self = Self(0);
            /// The instant that the clock never reaches. No instant is later.
            pub const MAX: Self = Self(u64::MAX);

            /// Returns the instant `ms` milliseconds after the start of the clock.
            #[inline]
            pub const fn from_ms(ms: u64) -> Self {
                Self(ms)
            }

            /// Returns the milliseconds since the start of the clock, for places that can hold only a number.
            #[inline]
            pub const fn as_ms(self) -> u64 {
                self.0
            }

            /// Returns `true` for [`Self::ZERO`]. It takes a reference, so that serde can skip such a field.
            #[inline]
            pub const fn is_zero(&self) -> bool {
                self.0 == 0
            }

            /// Returns the milliseconds from `earlier` to this instant; 0 if `earlier` is later.
            #[inline]
            pub const fn ms_since(self, earlier: Self) -> u64 {
                self.0.saturating_sub(earlier.0)
            }

            /// Returns the milliseconds between two instants, whichever is earlier.
            #[inline]
            pub const fn abs_diff(self, other: Self) -> u64 {
                self.0.abs_diff(other.0)
            }

            /// Returns the milliseconds by which this instant is later than `other`; negative if it is earlier.
            #[inline]
            pub const fn offset_from(self, other: Self) -> i64 {
                0_i64.saturating_add_unsigned(self.ms_since(other)).saturating_sub_unsigned(other.ms_since(self))
            }

            /// Returns the instant that is `offset_ms` later, or earlier if the offset is negative.
            #[inline]
            pub const fn offset_by(self, offset_ms: i64) -> Self {
                Self(self.0.saturating_add_signed(offset_ms))
            }
        }

        impl Add<u64> for $name {
            type Output = Self;

            #[inline]
            fn add(self, duration_ms: u64) -> Self {
                Self(self.0.saturating_add(duration_ms))
            }
        }

        impl Sub<u64> for $name {
            type Output = Self;

            #[inline]
            fn sub(self, duration_ms: u64) -> Self {
                Self(self.0.saturating_sub(duration_ms))
            }
        }

        impl AddAssign<u64> for $name {
            #[inline]
            fn add_assign(&mut self, duration_ms: u64) {
                *self = *self + duration_ms;
            }
        }

        impl SubAssign<u64> for $name {
            #[inline]
            fn sub_assign(&mut self, duration_ms: u64) {
                *self = *self - duration_ms;
            }
        }
    };
}

instant! {
    /// An instant of a node's `CLOCK_BOOTTIME`, which never jumps and continues during suspend. It means nothing on
    /// another machine.
    BootTime
}

instant! {
    /// An instant of *wall time*, the time of day, counted from 1970. This clock can jump, so it never decides a lease.
    WallTime
}

instant! {
    /// An instant of *fleet time*, the replicated monotonic time that the leader assigns to Raft log entries. It stands
    /// still without a leader.
    FleetTime
}

instant! {
    /// An instant of *deadline time*: cluster time, counted from an origin that the fleet records. Tokens, browser sessions
    /// and dispatches expire by this clock.
    DeadlineTime
}

impl DeadlineTime {
    /// Returns the wall time of this instant, given readings of both clocks at the same moment.
    pub const fn to_wall_time(self, now: Self, wall_time: WallTime) -> WallTime {
        WallTime(wall_time.0.saturating_add(self.0).saturating_sub(now.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates() {
        let (early, late) = (BootTime::from_ms(5), BootTime::from_ms(8));
        assert_eq!((early + 3, late - 3), (late, early));
        assert_eq!((early + u64::MAX, early - 6), (BootTime::MAX, BootTime::ZERO));
        assert_eq!((late.ms_since(early), early.ms_since(late), early.abs_diff(late)), (3, 0, 3));
        assert_eq!(
            (late.offset_from(early), early.offset_from(late), BootTime::MAX.offset_from(late)),
            (3, -3, i64::MAX)
        );
        assert_eq!((early.offset_by(3), late.offset_by(-3), late.offset_by(-9)), (late, early, BootTime::ZERO));
    }

    #[test]
    fn a_deadline_is_as_far_away_in_wall_time_as_in_deadline_time() {
        let (early, late, wall_time) = (DeadlineTime::from_ms(5), DeadlineTime::from_ms(8), WallTime::from_ms(100));
        assert_eq!(late.to_wall_time(early, wall_time), wall_time + 3);
        assert_eq!(early.to_wall_time(late, wall_time), wall_time - 3);
    }
}
