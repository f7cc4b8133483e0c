//! The made-up logs of four services, and the counts of records by service.

use ampora_time::WallTime;
use opentelemetry_proto::tonic::logs::v1::{LogRecord, SeverityNumber};
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Metric, NumberDataPoint, Sum, metric, number_data_point,
};
use serde_json::Value;

use super::otlp::{encode_logs, encode_metrics, key_value, scope_metrics, string_value, unix_nano};

const HEALTH_ROUTE: &str = "/healthz";
const FILE_ATTRIBUTE: &str = "log.file.path";

/// The percentage of the logs that are not health checks.
pub(super) const PERCENT_WITHOUT_HEALTH_CHECKS: f64 = 88.0;

/// The number and the name of a severity.
type Level = (SeverityNumber, &'static str);

const DEBUG: Level = (SeverityNumber::Debug, "DEBUG");
const INFO: Level = (SeverityNumber::Info, "INFO");
const WARN: Level = (SeverityNumber::Warn, "WARN");
const ERROR: Level = (SeverityNumber::Error, "ERROR");

/// A kind of record: its percentage of all logs, its level, its route, and its body, in which `#` stands for a number.
type Line = (u32, Level, &'static str, &'static str);

const HEALTH_CHECK: Line = (4, INFO, HEALTH_ROUTE, "health check passed");

const FLOOD: &str = "rule evaluated for payment #: name=velocity result=pass weights={amount: 0.31, country: 0.12, \
                     device_age: 0.27, attempts_last_hour: 0.22, basket_size: 0.08} model=risk-v14 cache=hit";

const SERVICES: [(&str, &[Line]); 4] = [
    ("fraud-check", &[(46, DEBUG, "/score", FLOOD), (6, INFO, "/score", "payment # has a low risk"), HEALTH_CHECK]),
    (
        "checkout",
        &[
            (14, INFO, "/orders", "order # was placed"),
            (2, INFO, "/receipts", "the receipt of order # was sent to jo.miller@example.org"),
            HEALTH_CHECK,
        ],
    ),
    (
        "card-gateway",
        &[
            (10, INFO, "/authorize", "payment # was authorized"),
            (2, ERROR, "/authorize", "the issuer did not answer within 3000 ms for payment #"),
            (1, WARN, "/authorize", "card 4111 1111 1111 1111 was declined for payment #"),
            HEALTH_CHECK,
        ],
    ),
    ("ledger", &[(7, INFO, "/entries", "entry # was booked")]),
];

/// The effect of a collector's processors on the logs. OTTL is not evaluated: only these two cases are recognized.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProcessorEffects {
    /// Whether the settings of a `filter` processor mention [`HEALTH_ROUTE`].
    drops_health_checks: bool,
    /// Whether the settings of a `transform` processor mention [`FILE_ATTRIBUTE`].
    deletes_file_attribute: bool,
}

impl ProcessorEffects {
    /// Records the effect of one processor in a logs pipeline. Returns `true` if it is the first that drops the health
    /// checks.
    pub(super) fn note(&mut self, kind: &str, settings: &Value) -> bool {
        self.deletes_file_attribute |= kind == "transform" && settings.to_string().contains(FILE_ATTRIBUTE);
        let drops = kind == "filter" && !self.drops_health_checks && settings.to_string().contains(HEALTH_ROUTE);
        self.drops_health_checks |= drops;
        drops
    }

    /// Encodes what remains of a batch of about `records` logs.
    pub(super) fn logs(self, records: u32, now: WallTime) -> Vec<u8> {
        let requests = SERVICES.map(|(service, lines)| {
            let lines = self.kept(lines).flat_map(|line| std::iter::repeat_n(line, (records * line.0 / 100) as usize));
            let records = lines.zip(0..).map(|(&(_, (severity, level), route, body), index)| {
                let number = 100_000 + (now.as_ms() + index * 7_919) % 900_000;
                let mut attributes = vec![key_value("http.route", route)];
                if !self.deletes_file_attribute {
                    attributes.push(key_value(FILE_ATTRIBUTE, &format!("/var/log/pods/{service}/0.log")));
                }
                LogRecord {
                    time_unix_nano: unix_nano(now - number % 1_000),
                    severity_number: severity.into(),
                    severity_text: level.to_owned(),
                    body: Some(string_value(&body.replace('#', &number.to_string()))),
                    attributes,
                    ..LogRecord::default()
                }
            });
            let mut records = Vec::from_iter(records);
            records.sort_by_key(|record| record.time_unix_nano);
            encode_logs(vec![key_value("service.name", service)], String::new(), records)
        });
        requests.concat()
    }

    /// Divides the records that remain among the services.
    #[expect(clippy::cast_possible_truncation, reason = "collectors count whole records")]
    pub(super) fn by_service(self, records: f64) -> impl Iterator<Item = (&'static str, i64)> {
        let percents = SERVICES.map(|(name, lines)| (name, self.kept(lines).map(|line| f64::from(line.0)).sum()));
        let all: f64 = percents.iter().map(|(_, percent)| percent).sum();
        percents.into_iter().map(move |(name, percent): (_, f64)| (name, (records * percent / all).round() as i64))
    }

    fn kept(self, lines: &[Line]) -> impl Iterator<Item = &Line> {
        lines.iter().filter(move |(_, _, route, _)| !self.drops_health_checks || *route != HEALTH_ROUTE)
    }
}

/// Encodes an OTLP request with `hundreds` × 100 logs of four services, one of which floods with debug logs. Some are
/// errors or health checks, and a few have an e-mail address or a card number.
pub fn made_up_logs(hundreds: u32, now: WallTime) -> Vec<u8> {
    ProcessorEffects::default().logs(hundreds * 100, now)
}

/// Encodes what `count` connectors export. Each count is the index of an exit (the end of a pipeline), a service name
/// and a number of records.
pub fn encode_counts<'a>(counts: impl Iterator<Item = (usize, &'a str, i64)>, now: WallTime) -> Vec<u8> {
    let requests = counts.flat_map(|(exit, service, records)| {
        let value = Some(number_data_point::Value::AsInt(records));
        let point = NumberDataPoint { time_unix_nano: unix_nano(now), value, ..NumberDataPoint::default() };
        let aggregation_temporality = AggregationTemporality::Delta.into();
        let sum = Sum { data_points: vec![point], aggregation_temporality, is_monotonic: true };
        let count = Metric { name: exit.to_string(), data: Some(metric::Data::Sum(sum)), ..Metric::default() };
        let scope = "github.com/open-telemetry/opentelemetry-collector-contrib/connector/countconnector".to_owned();
        encode_metrics(vec![key_value("service.name", service)], vec![scope_metrics(scope, vec![count])])
    });
    requests.collect()
}
