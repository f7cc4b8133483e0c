//! Formats rates and shares, and the columns that every table of rates has.

use ampora_api_types::flow::{Rates, Signal, SignalRates};

use crate::client::cells::optional;
use crate::client::table::Table;

/// Formats items per second with at most three digits, such as `900/s` or `9.7 k/s`. Only zero is shown as `0`.
pub(in crate::client) fn rate(per_second: f64) -> String {
    if per_second <= 0.0 {
        return "0".to_owned();
    }
    if per_second < 0.1 {
        return "< 0.1/s".to_owned();
    }
    format!("{}/s", scaled(per_second))
}

/// Formats the rate of sent items, followed by that of the items whose delivery is not confirmed.
pub(in crate::client) fn delivered(sent: f64, unconfirmed: f64) -> String {
    match (sent > 0.0, unconfirmed > 0.0) {
        (_, false) => rate(sent),
        (false, true) => format!("{} cannot be judged", rate(unconfirmed)),
        (true, true) => format!("{}, and {} cannot be judged", rate(sent), rate(unconfirmed)),
    }
}

/// Formats the size of records with at most three digits, such as `640 kB`.
pub(in crate::client) fn bytes(bytes: f64) -> String {
    let number = scaled(bytes.round());
    if number.contains(' ') { format!("{number}B") } else { format!("{} B", bytes.round()) }
}

/// Formats the memory of a process, such as `203 MiB`.
pub(in crate::client) fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

/// Formats a share between 0 and 1 as a percentage with two digits. Only zero is shown as `0 %`.
pub(in crate::client) fn share(share: f64) -> String {
    match share * 100.0 {
        percent if percent > 0.0 && percent < 0.1 => "< 0.1 %".to_owned(),
        percent => format!("{} %", rounded(percent, usize::from(percent < 10.0))),
    }
}

/// Formats a rate, followed by its share of `whole` unless one of them is zero.
pub(in crate::client) fn rate_with_share(part: f64, whole: f64) -> String {
    if part > 0.0 && whole > 0.0 { format!("{} ({})", rate(part), share(part / whole)) } else { rate(part) }
}

/// Formats a number with at most three digits, and with the prefix of its unit if it needs one.
fn scaled(mut value: f64) -> String {
    let mut prefix = "";
    for larger in [" k", " M", " G"] {
        if value >= 999.5 {
            value /= 1000.0;
            prefix = larger;
        }
    }
    rounded(value, usize::from(value < 100.0) + usize::from(value < 10.0)) + prefix
}

/// Rounds to at most this many decimals, without trailing zeros.
fn rounded(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}

/// Returns the signals that have any traffic, with their rates.
pub(in crate::client) fn signals_with_traffic(signals: &SignalRates) -> impl Iterator<Item = (Signal, &Rates)> {
    let all = Signal::ALL.iter().map(|&signal| (signal, signals.of(signal)));
    all.filter(|(_, rates)| rates.accepted + rates.refused + rates.sent + rates.failed > 0.0)
}

/// Adds one column for each outcome of an item, and one for the fullest queue.
pub(in crate::client) fn with_rates<'a, T>(table: Table<'a, T>, rates: impl Fn(&T) -> Rates) -> Table<'a, T> {
    let rates = &rates;
    let cells = |text: fn(Rates) -> String| move |item: &T| text(rates(item));
    table
        .column("ACCEPTED", cells(|rates| rate(rates.accepted)))
        .column("FILTERED", cells(|rates| rate_with_share(rates.filtered, rates.accepted)))
        .column("SENT", cells(|rates| delivered(rates.sent, rates.unconfirmed)))
        .column("FAILED", cells(|rates| rate_with_share(rates.failed, rates.sent + rates.failed)))
        .column("REFUSED", cells(|rates| rate_with_share(rates.refused, rates.accepted + rates.refused)))
        .column("QUEUE", cells(|rates| optional(rates.queue_share.map(share))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_have_at_most_three_digits() {
        let rates = [0.0, 0.004, 0.5, 12.34, 100.0, 900.4, 999.6, 9_700.0, 120_400.0, 1_080_000.0].map(rate);
        let expected = ["0", "< 0.1/s", "0.5/s", "12.3/s", "100/s", "900/s", "1 k/s", "9.7 k/s", "120 k/s", "1.08 M/s"];
        assert_eq!(rates, expected);
        assert_eq!([512, 212_400_000].map(mebibytes), ["1 MiB", "203 MiB"]);
    }

    #[test]
    fn shares_have_two_digits_and_no_loss_rounds_to_zero() {
        let shares = [0.0, 0.000_01, 0.075, 0.099_9, 0.254, 1.0].map(share);
        assert_eq!(shares, ["0 %", "< 0.1 %", "7.5 %", "10 %", "25 %", "100 %"]);
    }
}
