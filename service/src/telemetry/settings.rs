//! Detects invalid values of standard variables, which the SDK would silently ignore.

/// Variables whose values are whole numbers.
const NUMBERS: [&str; 11] = [
    "OTEL_BSP_MAX_QUEUE_SIZE",
    "OTEL_BSP_SCHEDULE_DELAY",
    "OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
    "OTEL_BSP_EXPORT_TIMEOUT",
    "OTEL_BSP_MAX_CONCURRENT_EXPORTS",
    "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_SPAN_EVENT_COUNT_LIMIT",
    "OTEL_SPAN_LINK_COUNT_LIMIT",
    "OTEL_EXPORTER_OTLP_TIMEOUT",
    "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT",
    "OTEL_METRIC_EXPORT_INTERVAL",
];

/// Variables that are lists of `key=value`.
const LISTS: [&str; 3] =
    ["OTEL_RESOURCE_ATTRIBUTES", "OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"];

const COMPRESSIONS: [&str; 2] =
    ["OTEL_EXPORTER_OTLP_COMPRESSION", "OTEL_EXPORTER_OTLP_TRACES_COMPRESSION"];

const SAMPLER: &str = "OTEL_TRACES_SAMPLER";
const SAMPLER_ARGUMENT: &str = "OTEL_TRACES_SAMPLER_ARG";
const SAMPLERS: [&str; 6] = [
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

/// Returns a warning for each invalid value. `read` returns the value of a variable. Lists are not
/// quoted, because they may contain credentials.
pub(super) fn troubles(read: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut troubles = Vec::new();
    for variable in NUMBERS {
        if let Some(value) = read(variable).filter(|value| value.parse::<u64>().is_err()) {
            troubles.push(format!(
                "{variable} is {value:?}, which is not a whole number; using the default"
            ));
        }
    }
    for variable in LISTS {
        if read(variable).is_some_and(|value| {
            !value.split(',').all(|pair| pair.trim().is_empty() || pair.contains('='))
        }) {
            troubles.push(format!(
                "{variable} has an entry that is not of the form key=value; ignoring that entry"
            ));
        }
    }
    for variable in COMPRESSIONS {
        if let Some(value) =
            read(variable).filter(|value| !matches!(&*value.to_lowercase(), "gzip" | "none"))
        {
            troubles
                .push(format!("{variable} is {value:?}, but must be gzip or none; ignoring it"));
        }
    }
    if let Some(sampler) = read(SAMPLER) {
        let ratio = read(SAMPLER_ARGUMENT);
        if !SAMPLERS.contains(&sampler.as_str()) {
            let known = SAMPLERS.join(", ");
            troubles.push(format!(
                "{SAMPLER} is {sampler:?}, but must be one of {known}; using parentbased_always_on"
            ));
        } else if sampler.ends_with("ratio")
            && !ratio
                .as_deref()
                .is_some_and(|ratio| ratio.parse().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio)))
        {
            let ratio = ratio.unwrap_or_default();
            troubles.push(format!(
                "{SAMPLER_ARGUMENT} is {ratio:?}, which is not a number from 0 to 1; sampling \
                 everything"
            ));
        }
    }
    troubles
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(variables: &[(&str, &str)]) -> Vec<String> {
        troubles(|name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn values_that_would_be_ignored_are_reported_without_secrets() {
        let warnings = warnings(&[
            ("OTEL_BSP_MAX_QUEUE_SIZE", "many"),
            ("OTEL_TRACES_SAMPLER", "sometimes"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "hunter2"),
        ]);
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        assert!(warnings[0].contains("OTEL_BSP_MAX_QUEUE_SIZE is \"many\""), "{warnings:?}");
        assert!(warnings.iter().all(|text| !text.contains("hunter2")), "{warnings:?}");
        assert!(warnings[2].contains("OTEL_TRACES_SAMPLER"), "{warnings:?}");
    }

    #[test]
    fn values_that_are_understood_are_not_reported() {
        let sampler = |ratio| {
            [
                ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio"),
                ("OTEL_TRACES_SAMPLER_ARG", ratio),
            ]
        };
        assert_eq!(warnings(&sampler("0.25")), Vec::<String>::new());
        assert_eq!(warnings(&sampler("2")).len(), 1);
        assert_eq!(
            warnings(&[
                ("OTEL_RESOURCE_ATTRIBUTES", "a=b, c=d"),
                ("OTEL_BSP_SCHEDULE_DELAY", "200")
            ]),
            Vec::<String>::new()
        );
    }
}
