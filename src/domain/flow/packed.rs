//! A lossy two-byte floating-point format, which keeps stored time series small.

use serde::{Deserialize, Serialize};

/// The number of mantissas, 100 to 999.
const MANTISSAS: u16 = 900;
/// The decimal exponent of the smallest number, 0.0001, whose mantissa is 100.
const MIN_EXPONENT: i32 = -6;
const RANGE: (f64, f64) = (1e-4, 1e18);

/// A number that is not negative, with three significant digits. Only zero becomes zero, so no loss is rounded away.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Packed(u16);

impl Packed {
    pub(crate) const ZERO: Self = Self(0);

    #[expect(clippy::cast_possible_truncation, reason = "within `RANGE`, the exponent and the code are small")]
    pub(crate) fn new(value: f64) -> Self {
        if value.is_nan() || value <= 0.0 {
            return Self::ZERO;
        }
        let value = value.clamp(RANGE.0, RANGE.1);
        let exponent = value.log10().floor() as i32 - 2;
        // A mantissa that is rounded up to 1000 gives the code of the next exponent's 100.
        let mantissa = (value / 10f64.powi(exponent)).round() as i32;
        Self((1 + (exponent - MIN_EXPONENT) * i32::from(MANTISSAS) + mantissa - 100) as u16)
    }

    pub(crate) fn get(self) -> f64 {
        let Some(code) = self.0.checked_sub(1) else {
            return 0.0;
        };
        let mantissa = f64::from(code % MANTISSAS + 100);
        let exponent = i32::from(code / MANTISSAS) + MIN_EXPONENT;
        if exponent < 0 { mantissa / 10f64.powi(-exponent) } else { mantissa * 10f64.powi(exponent) }
    }
}

/// Rounds to the nearest whole number that a `u64` can hold.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub(crate) fn whole(value: f64) -> u64 {
    value.round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_digits_survive_and_only_zero_becomes_zero() {
        let cases = [(0.0, 0.0), (1e-9, 1e-4), (0.25, 0.25), (19.666, 19.7), (999.6, 1000.0), (52_711_424.0, 52.7e6)];
        for (value, expected) in cases.into_iter().chain([(f64::NAN, 0.0), (-1.0, 0.0), (f64::INFINITY, 1e18)]) {
            assert_eq!(Packed::new(value).get(), expected, "{value}");
        }
    }
}
