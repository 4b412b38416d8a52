//! [`State`]: what a registration says about its availability and its weight.

use crate::{Status, WEIGHT_MAX};

/// The names under which registrations have these properties.
pub(super) const STATE_FIELDS: [&str; 7] = [
    "weight", "enable", "enabled", "disabled", "healthy", "status", "state",
];

/// Each property is honoured, or gets a remark.
#[derive(Debug, Default)]
pub(in crate::layout) struct State {
    /// Go writes 0 for a weight that nobody has set.
    pub(super) weight: Option<u32>,
    pub(in crate::layout) is_disabled: bool,
    pub(in crate::layout) status: Status,
    /// What cannot be honoured as it is written.
    pub(in crate::layout) remarks: Vec<String>,
}

impl State {
    /// `field` returns the text of a property.
    pub(in crate::layout) fn read(field: impl Fn(&str) -> Option<String>) -> Self {
        let mut state = Self::default();
        for name in STATE_FIELDS {
            let text = field(name).unwrap_or_default().to_ascii_lowercase();
            if !text.is_empty() && state.set(name, &text).is_none() {
                state.remarks.push(format!(
                    "`{name}` has the unknown value {text:.40}, and is ignored"
                ));
            }
        }
        state
    }

    fn set(&mut self, name: &str, text: &str) -> Option<()> {
        match (name, text) {
            ("weight", _) => self.set_weight(text.parse().ok().filter(|weight| *weight >= 0.0)?),
            ("enable" | "enabled", _) => self.is_disabled |= !boolean(text)?,
            ("disabled", _) => self.is_disabled |= boolean(text)?,
            ("healthy", _) if boolean(text)? => {}
            ("healthy", _) => self.status = Status::Down,
            (
                _,
                "up" | "active" | "enabled" | "healthy" | "ok" | "online" | "passing" | "ready"
                | "running" | "serving",
            ) => {}
            (_, "inactive" | "disabled" | "maintenance" | "out_of_service" | "paused") => {
                self.is_disabled = true
            }
            (_, "down" | "critical" | "not_serving" | "offline" | "stopped" | "unhealthy") => {
                self.status = Status::Down
            }
            (_, "draining" | "stopping") => self.status = Status::Draining,
            (_, "starting") => self.status = Status::Starting,
            // The meaning of a number differs between projects.
            _ => return None,
        }
        Some(())
    }

    fn set_weight(&mut self, written: f64) {
        let weight = (written.ceil() as u32).min(WEIGHT_MAX);
        if written.fract() > 0.0 || written > f64::from(WEIGHT_MAX) {
            self.remarks
                .push(format!("the weight {written} counts as {weight}"));
        }
        self.weight = Some(weight);
    }
}

fn boolean(text: &str) -> Option<bool> {
    match text {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}
