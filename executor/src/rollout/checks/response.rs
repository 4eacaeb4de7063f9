//! Judges a response of Prometheus' query API
//! (<https://prometheus.io/docs/prometheus/latest/querying/api/>) by the bounds of a check.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::StatusCode;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::value::RawValue;
use switchyard_proto::v1::{CheckResult, CheckState, OnNoData, PlannedCheck};
use switchyard_service::{
    checks::{AGE_LABEL, rounded},
    status::capped,
};

use crate::mask::Unmasked;

/// Longest text from a response that a message quotes, in bytes. Every event of the cluster repeats
/// the message.
const MAX_QUOTED: usize = 320;
/// Largest response that is judged, in bytes.
pub(crate) const MAX_RESPONSE: usize = 4 << 20;
/// The age that samples are taken to have if a server does not tell it: the time between two
/// scrapes of a Prometheus with its default settings.
const ASSUMED_AGE: Duration = Duration::from_secs(60);

/// The status and the body of a response, or why there is none.
pub(crate) type Response = Result<(StatusCode, Bytes), QueryError>;

/// The body of a response of Prometheus, or the `Status` of an API server that could not reach
/// Prometheus.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Body {
    status: String,
    data: Option<Data>,
    error: Option<Unmasked>,
    warnings: Option<Vec<Unmasked>>,
    /// VictoriaMetrics sets this instead of a warning.
    is_partial: bool,
    kind: String,
    message: Unmasked,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Data {
    result_type: String,
    result: Box<RawValue>,
}

#[derive(Deserialize)]
struct Series {
    #[serde(default)]
    metric: BTreeMap<String, String>,
    /// A time and a number. A native histogram has none.
    value: Option<(IgnoredAny, String)>,
}

struct Sample {
    labels: BTreeMap<String, String>,
    value: f64,
}

/// Why a response has no samples that can be judged.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum QueryError {
    Unavailable(String),
    /// Waiting does not help.
    Refused(String),
}

impl QueryError {
    pub(crate) fn too_large() -> Self {
        Self::Refused(format!(
            "its result has more than {} MiB; reduce its series, as with max() or sum()",
            MAX_RESPONSE >> 20
        ))
    }
}

/// Judges the response to a check's query. `render` masks the secret values in a text of the
/// response.
pub(crate) fn judge(
    check: &PlannedCheck,
    response: Response,
    render: &dyn Fn(&Unmasked) -> String,
    now: SystemTime,
) -> CheckResult {
    let quote = |text: &Unmasked| capped(&render(text), MAX_QUOTED);
    let samples = samples(response, &quote);
    let result = match samples {
        Ok(samples) => compare(check, &samples, &quote),
        Err(QueryError::Unavailable(why)) => {
            result(CheckState::Unavailable, format!("cannot be evaluated: {why}"))
        }
        Err(QueryError::Refused(why)) => result(CheckState::Refused, format!("is refused: {why}")),
    };

    let name = check.name.clone();
    let message = if result.message.is_empty() {
        String::new()
    } else {
        format!("check {name} {}", result.message)
    };
    CheckResult { name, message, time: Some(now.into()), ..result }
}

/// Returns the greatest age in the response to the query for the ages of a check's samples, or
/// `None` if the check selects no series. The error is an outage, which the check has too.
pub(crate) fn sample_age(
    response: Response,
    render: &dyn Fn(&Unmasked) -> String,
) -> Result<Option<Duration>, QueryError> {
    let quote = |text: &Unmasked| capped(&render(text), MAX_QUOTED);
    match samples(response, &quote) {
        Ok(samples) => {
            let ages = samples.iter().filter(|sample| sample.labels.contains_key(AGE_LABEL));
            // The clock of whoever has taken a sample may be ahead, which gives a negative age.
            Ok(ages.map(|age| Duration::try_from_secs_f64(age.value).unwrap_or_default()).max())
        }
        // A server may refuse this query and still answer that of the check.
        Err(QueryError::Refused(_)) => Ok(Some(ASSUMED_AGE)),
        Err(outage @ QueryError::Unavailable(_)) => Err(outage),
    }
}

/// `message` follows the name of the check.
fn result(state: CheckState, message: String) -> CheckResult {
    CheckResult { state: state.into(), message, ..CheckResult::default() }
}

fn samples(
    response: Response,
    quote: &dyn Fn(&Unmasked) -> String,
) -> Result<Vec<Sample>, QueryError> {
    let (status, body) = response?;
    if body.len() > MAX_RESPONSE {
        return Err(QueryError::too_large());
    }

    let body: Body = serde_json::from_slice(&body).unwrap_or_default();
    if !status.is_success() {
        return Err(error(status, &body, quote));
    }
    if body.status != "success" {
        return Err(body
            .error
            .map_or_else(malformed, |error| QueryError::Unavailable(quote(&error))));
    }

    let data = body.data.ok_or_else(malformed)?;
    let series: Vec<Series> = match data.result_type.as_str() {
        "vector" => serde_json::from_str::<Option<_>>(data.result.get())
            .map_err(|_| malformed())?
            .unwrap_or_default(),
        "scalar" => {
            let value = serde_json::from_str(data.result.get()).map_err(|_| malformed())?;
            vec![Series { metric: BTreeMap::new(), value: Some(value) }]
        }
        "matrix" => {
            return Err(QueryError::Refused(
                "its result is a range; put the range into a function such as rate()".into(),
            ));
        }
        _ => return Err(QueryError::Refused("its result is no number".into())),
    };

    let warnings = body.warnings.unwrap_or_default();
    if let Some(mistake) = warnings.iter().find(|warning| warning.contains("PromQL warning:")) {
        return Err(QueryError::Refused(format!("{}; correct the query", quote(mistake))));
    }
    // A ratio of partial data can be wrong in both directions. Some versions put remarks on the
    // style of a query here too.
    if let Some(warning) = warnings.iter().find(|warning| !warning.contains("PromQL info:")) {
        return Err(QueryError::Unavailable(format!(
            "its result may be partial: {}",
            quote(warning)
        )));
    }
    if body.is_partial {
        return Err(QueryError::Unavailable("its result is partial".into()));
    }

    series.into_iter().map(to_sample).collect()
}

fn to_sample(Series { metric, value }: Series) -> Result<Sample, QueryError> {
    let advice = "its result is a native histogram; use histogram_quantile() or histogram_count()";
    let (_, number) = value.ok_or_else(|| QueryError::Refused(advice.into()))?;
    Ok(Sample { labels: metric, value: number.parse().map_err(|_| malformed())? })
}

fn malformed() -> QueryError {
    QueryError::Refused(
        "the response is not that of a Prometheus; check `prometheus` in the fleet".into(),
    )
}

/// Classifies a response with an error status. Only the errors of Prometheus and of an API server
/// are quoted. A caller could otherwise read any Service with the executor's credentials.
fn error(status: StatusCode, body: &Body, quote: &dyn Fn(&Unmasked) -> String) -> QueryError {
    let why = match &body.error {
        Some(error) if body.status == "error" => format!("Prometheus says: {}", quote(error)),
        _ if body.kind == "Status" => format!("the API server says: {}", quote(&body.message)),
        _ => format!("the response is {status}"),
    };

    // An API server has the same status code for a wrong port as for a Prometheus that is down.
    if body.kind == "Status" && body.message.contains("no service port") {
        return QueryError::Refused(format!("{why}; check `prometheus` in the fleet"));
    }

    match status.as_u16() {
        401 | 403 if body.kind == "Status" => {
            QueryError::Refused(format!("{why}; grant `get` on services/proxy for that Service"))
        }
        401 | 403 => QueryError::Refused(format!(
            "{why}; credentials go only to a `url` that --prometheus-config has"
        )),
        300..=399 | 404 => QueryError::Refused(format!("{why}; check `prometheus` in the fleet")),
        408 | 429 | 499.. => QueryError::Unavailable(why),
        _ => QueryError::Refused(why),
    }
}

fn compare(
    check: &PlannedCheck,
    samples: &[Sample],
    quote: &dyn Fn(&Unmasked) -> String,
) -> CheckResult {
    let numbers = samples.iter().filter(|sample| !sample.value.is_nan());
    let worst = numbers
        .max_by(|one, other| excess(check, one.value).total_cmp(&excess(check, other.value)));

    let judged = if let Some(sample) = worst.filter(|sample| excess(check, sample.value) > 0.0) {
        // Rounding must not bring the value that is shown within the bounds.
        let shown = if excess(check, rounded(sample.value)) > 0.0 {
            rounded(sample.value)
        } else {
            sample.value
        };
        let bound = match check.max {
            Some(max) if sample.value > max => format!("above its max of {max}"),
            _ => format!("below its min of {}", check.min()),
        };
        result(CheckState::Failed, format!("is {shown}{}, {bound}", sample.place(quote)))
    } else if let Some(sample) = samples.iter().find(|sample| sample.value.is_nan()) {
        no_data(
            check,
            format!("has no data: its value is NaN{}, as for 0 / 0", sample.place(quote)),
        )
    } else if samples.is_empty() {
        no_data(check, "has no data: its query finds no series".into())
    } else {
        result(CheckState::Passed, String::new())
    };

    CheckResult { value: worst.map(|sample| sample.value), ..judged }
}

/// Returns how far a value is outside the bounds of a check; zero or less if it is within them.
fn excess(check: &PlannedCheck, value: f64) -> f64 {
    let above = check.max.map_or(f64::NEG_INFINITY, |max| value - max);
    let below = check.min.map_or(f64::NEG_INFINITY, |min| min - value);
    above.max(below)
}

fn no_data(check: &PlannedCheck, message: String) -> CheckResult {
    match check.on_no_data() {
        OnNoData::Pass => result(CheckState::Passed, String::new()),
        OnNoData::Fail => result(CheckState::Failed, message),
        OnNoData::Wait | OnNoData::Unspecified => result(CheckState::NoData, message),
    }
}

impl Sample {
    /// Returns words such as ` for {pod="web-1"}`; empty for a series without labels.
    fn place(&self, quote: &dyn Fn(&Unmasked) -> String) -> String {
        let named = self.labels.iter().filter(|(key, _)| *key != "__name__");
        let labels: Vec<_> = named.map(|(key, value)| format!("{key}=\"{value}\"")).collect();
        if labels.is_empty() {
            String::new()
        } else {
            format!(" for {{{}}}", quote(&labels.join(", ").into()))
        }
    }
}

#[cfg(test)]
mod tests {
    use CheckState::{Failed, NoData, Passed, Refused, Unavailable};
    use serde_json::{Value, json};

    use super::*;
    use crate::mask::Secrets;

    fn judged(on_no_data: OnNoData, status: u16, body: &Value) -> CheckResult {
        let name = "errors".into();
        let check = PlannedCheck {
            name,
            min: Some(0.0),
            max: Some(0.5),
            on_no_data: on_no_data.into(),
            ..Default::default()
        };
        let response = Ok((StatusCode::from_u16(status).unwrap(), body.to_string().into()));
        judge(
            &check,
            response,
            &|text| Secrets::of_values(["planted-value"]).render(text),
            SystemTime::UNIX_EPOCH,
        )
    }

    fn success(result_type: &str, result: Value) -> Value {
        json!({"status": "success", "data": {"resultType": result_type, "result": result}})
    }

    fn vector(values: &[&str]) -> Value {
        let series =
            |(ix, value)| json!({"metric": {"pod": format!("web-{ix}")}, "value": [1.5, value]});
        success("vector", values.iter().enumerate().map(series).collect())
    }

    fn with(mut body: Value, key: &str, value: Value) -> Value {
        body[key] = value;
        body
    }

    #[test]
    fn every_series_must_be_within_the_bounds() {
        for (body, state, value, message) in [
            (vector(&["0.5", "0.2"]), Passed, Some(0.5), ""),
            (success("scalar", json!([1, "0"])), Passed, Some(0.0), ""),
            (
                vector(&["0.6", "0.912345", "0.1"]),
                Failed,
                Some(0.912345),
                "is 0.9123 for {pod=\"web-1\"}, above its max of 0.5",
            ),
            (vector(&["0.500001"]), Failed, Some(0.500001), "is 0.500001 for"),
            (vector(&["NaN", "-1"]), Failed, Some(-1.0), "below its min of 0"),
            (vector(&["+Inf"]), Failed, Some(f64::INFINITY), "above"),
            (vector(&["0.1", "NaN"]), NoData, Some(0.1), "NaN for {pod=\"web-1\"}"),
            (vector(&[]), NoData, None, "check errors has no data"),
            (
                with(vector(&["0.1"]), "warnings", json!(["PromQL info: no counter"])),
                Passed,
                Some(0.1),
                "",
            ),
        ] {
            let result = judged(OnNoData::Wait, 200, &body);
            assert_eq!((result.state(), result.value), (state, value), "{body}");
            assert!(
                result.message.contains(message) && result.message.is_empty() == (state == Passed),
                "{result:?}"
            );
        }
        for body in [vector(&[]), vector(&["NaN"])] {
            assert_eq!(
                [OnNoData::Pass, OnNoData::Fail].map(|choice| judged(choice, 200, &body).state()),
                [Passed, Failed]
            );
        }
    }

    #[test]
    fn response_without_a_whole_result_neither_passes_nor_fails() {
        let error = |text: &str| json!({"status": "error", "error": text});
        let status = |text: &str| json!({"kind": "Status", "status": "Failure", "message": text});
        for (code, body, state, message) in [
            (
                200,
                with(vector(&["0.9"]), "warnings", json!(["a store is down"])),
                Unavailable,
                "partial: a store is down",
            ),
            (200, with(vector(&[]), "isPartial", true.into()), Unavailable, "partial"),
            (
                200,
                with(vector(&["0.1"]), "warnings", json!(["down", "PromQL warning: no le"])),
                Refused,
                "PromQL warning: no le; correct the query",
            ),
            (503, error("timed out"), Unavailable, "Prometheus says: timed out"),
            (503, status("no endpoints"), Unavailable, "the API server says: no endpoints"),
            (429, json!("slow down"), Unavailable, "429"),
            (400, error("unexpected planted-value"), Refused, "unexpected [redacted]"),
            (422, error("many-to-many"), Refused, "many-to-many"),
            (403, status("forbidden"), Refused, "services/proxy"),
            (401, json!({"error": "private"}), Refused, "401 Unauthorized; credentials"),
            (302, json!({"message": "private"}), Refused, "302 Found; check"),
            (200, json!("private"), Refused, "not that of a Prometheus"),
            (200, vector(&["private"]), Refused, "not that of a Prometheus"),
            (200, success("matrix", json!([])), Refused, "rate()"),
            (200, success("string", json!([1, "1"])), Refused, "no number"),
            (
                200,
                success("vector", json!([{"metric": {}, "histogram": [1, {}]}])),
                Refused,
                "histogram_quantile",
            ),
        ] {
            for on_no_data in [OnNoData::Pass, OnNoData::Fail] {
                let result = judged(on_no_data, code, &body);
                assert_eq!((result.state(), result.value), (state, None), "{body}");
                assert!(
                    result.message.contains(message) && !result.message.contains("private"),
                    "{result:?}"
                );
            }
        }
    }

    #[test]
    fn result_that_is_too_large_is_refused() {
        let body = vec![b' '; MAX_RESPONSE + 1];
        let error = samples(Ok((StatusCode::OK, body.into())), &|_| String::new()).err();
        assert_eq!(error, Some(QueryError::too_large()));
    }

    #[test]
    fn age_of_samples_is_the_greatest_or_is_assumed_if_the_server_refuses_to_tell() {
        let age = |status: u16, body: Value| {
            let response = Ok((StatusCode::from_u16(status).unwrap(), body.to_string().into()));
            sample_age(response, &|_| String::new()).map(|age| age.map(|age| age.as_millis()))
        };
        let series = |age: &str| json!({"metric": {AGE_LABEL: age}, "value": [1, age]});
        let ages = json!([series("-1"), series("7.5"), series("2")]);
        assert_eq!(age(200, success("vector", ages)), Ok(Some(7_500)));
        assert_eq!(age(200, vector(&[])), Ok(None));
        assert_eq!(age(422, json!("")), Ok(Some(60_000)));
        assert!(age(503, json!("")).is_err());
    }
}
