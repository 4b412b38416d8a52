//! Writes metrics whose values and labels are read at each scrape.

use prometheus::{
    TextEncoder,
    proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType},
};

/// Appends one metric in Prometheus's text format, for [`add_writer`](super::Registry::add_writer).
///
/// A sample has the names and values of its labels, and a value. The metric is a counter if `name`
/// ends with `_total`, and otherwise a gauge. Without samples, nothing is written.
pub fn write_samples<'a, const LABELS: usize>(
    text: &mut String,
    name: &str,
    help: &str,
    samples: impl IntoIterator<Item = ([(&'a str, &'a str); LABELS], u64)>,
) {
    let samples = samples.into_iter();
    let metrics = samples.map(|(labels, value)| metric(&labels, value));
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_help(help.to_owned());
    family.set_field_type(match name.ends_with("_total") {
        true => MetricType::COUNTER,
        false => MetricType::GAUGE,
    });
    family.set_metric(metrics.collect());
    // The encoder refuses only a metric without a name or samples, before it writes anything.
    let _empty = TextEncoder::new().encode_utf8(&[family], text);
}

/// A sample for both types of metrics.
fn metric(labels: &[(&str, &str)], value: u64) -> Metric {
    let labels = labels.iter().map(|&(name, value)| {
        let mut label = LabelPair::default();
        label.set_name(name.to_owned());
        label.set_value(value.to_owned());
        label
    });
    let (mut counter, mut gauge) = (Counter::default(), Gauge::default());
    counter.set_value(value as f64);
    gauge.set_value(value as f64);
    let mut metric = Metric::from_label(labels.collect());
    metric.set_counter(counter);
    metric.set_gauge(gauge);
    metric
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_keep_their_order_and_are_escaped() {
        let mut text = String::new();
        write_samples(
            &mut text,
            "a_total",
            "A.",
            [([("z", "\"\n"), ("y", "\u{7f}")], 7)],
        );
        write_samples::<0>(&mut text, "b", "B.", []);
        let expected =
            "# HELP a_total A.\n# TYPE a_total counter\na_total{z=\"\\\"\\n\",y=\"\u{7f}\"} 7\n";
        assert_eq!(text, expected);
    }
}
