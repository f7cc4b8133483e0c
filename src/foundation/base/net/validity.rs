//! The validity period of a certificate chain, for logs and metrics. An expired certificate stays
//! in use.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The period in which every certificate of a chain is valid, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Validity {
    /// The latest `notBefore`.
    pub(super) from_s: i64,
    /// The earliest `notAfter`.
    pub(super) until_s: i64,
}

/// Warnings begin this many seconds before a certificate expires: 14 days.
const EXPIRY_WARNING_S: i64 = 14 * 86_400;

/// A problem with a certificate's validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateProblem {
    /// The certificate expires within 14 days.
    ExpiresSoon,
    /// `notAfter` has passed.
    Expired,
    /// `notBefore` is in the future.
    NotValidYet,
}

impl Validity {
    /// Returns the period, or `None` if the chain is empty or contains an invalid certificate.
    pub(super) fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let mut overlap: Option<Self> = None;
        for der in chain {
            let (_, certificate) = X509Certificate::from_der(der).ok()?;
            let dates = certificate.validity();
            let from_s = dates.not_before.timestamp();
            let until_s = dates.not_after.timestamp();
            overlap = Some(overlap.map_or(Self { from_s, until_s }, |overlap| Self {
                from_s: overlap.from_s.max(from_s),
                until_s: overlap.until_s.min(until_s),
            }));
        }
        overlap
    }

    /// Returns the problem with the validity period at the time `now_s`, if there is one.
    pub(super) fn problem(&self, now_s: i64) -> Option<DateProblem> {
        if now_s >= self.until_s {
            Some(DateProblem::Expired)
        } else if now_s < self.from_s {
            Some(DateProblem::NotValidYet)
        } else {
            (self.until_s - now_s <= EXPIRY_WARNING_S).then_some(DateProblem::ExpiresSoon)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(years: std::ops::Range<i32>) -> CertificateDer<'static> {
        let mut params = rcgen::CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(years.start, 1, 1);
        params.not_after = rcgen::date_time_ymd(years.end, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn a_chain_is_valid_while_all_its_certificates_are() {
        let chain = [certificate(2020..2040), certificate(2010..2030)];
        let validity = Validity::of(&chain).unwrap();
        // The two periods overlap from 2020-01-01 to 2030-01-01.
        assert_eq!(validity.from_s, 1_577_836_800);
        assert_eq!(validity.until_s, 1_893_456_000);
        assert_eq!(validity.problem(1_577_836_799), Some(DateProblem::NotValidYet));
        assert_eq!(validity.problem(1_600_000_000), None);
        assert_eq!(validity.problem(1_893_456_000), Some(DateProblem::Expired));
    }

    #[test]
    fn an_invalid_or_empty_chain_has_no_validity() {
        let other = CertificateDer::from(vec![0x30, 3, 1, 2, 3]);
        assert_eq!(Validity::of(&[other]), None);
        assert_eq!(Validity::of(&[]), None);
    }
}
