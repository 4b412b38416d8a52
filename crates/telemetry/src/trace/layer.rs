//! Turns the [`tracing`] spans of a program into children of the current span.

use std::fmt::Debug;

use catena_util::secrets::may_be_secret;
use tracing::{
    Level, Subscriber,
    field::{Field, Visit},
    span::{Attributes, Id, Record},
};
use tracing_subscriber::{Layer, filter::filter_fn, layer::Context, registry::LookupSpan};

use super::{Attribute, Span, SpanKind, current};
use crate::log::is_library;

/// The layer for the program's own spans of level info and above.
pub(crate) fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let is_wanted = filter_fn(|it| it.is_span() && *it.level() <= Level::INFO && !is_library(it));
    ChildSpans.with_filter(is_wanted.with_max_level_hint(Level::INFO))
}

struct ChildSpans;

/// The state of a `tracing` span.
struct Linked {
    /// The child, or its parent if the trace is not sampled.
    span: Span,
    is_child: bool,
    /// The spans that were current when the span was entered.
    outer: Vec<Option<Span>>,
}

fn with_linked<S>(id: &Id, context: &Context<'_, S>, change: impl FnOnce(&mut Linked))
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    if let Some(span) = context.span(id)
        && let Some(linked) = span.extensions_mut().get_mut()
    {
        change(linked);
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for ChildSpans {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut parent = attributes.is_contextual().then(Span::current).flatten();
        if let Some(id) = attributes.parent() {
            with_linked(id, &context, |linked| parent = Some(linked.span.clone()));
        }

        let (Some(parent), Some(own)) = (parent, context.span(id)) else {
            return;
        };

        let child = parent.child(SpanKind::Internal);
        if let Some(child) = &child {
            child.set_name(attributes.metadata().name());
            attributes.record(&mut Fields(child));
        }
        own.extensions_mut().insert(Linked {
            is_child: child.is_some(),
            span: child.unwrap_or(parent),
            outer: Vec::new(),
        });
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        let mut child = None;
        with_linked(id, &context, |linked| {
            child = linked.is_child.then(|| linked.span.clone());
        });
        if let Some(child) = child {
            values.record(&mut Fields(&child));
        }
    }

    fn on_enter(&self, id: &Id, context: Context<'_, S>) {
        with_linked(id, &context, |linked| {
            let outer = current::replace(Some(linked.span.clone()));
            linked.outer.push(outer);
        });
    }

    fn on_exit(&self, id: &Id, context: Context<'_, S>) {
        with_linked(id, &context, |linked| {
            let (outer, current) = (linked.outer.pop().flatten(), current::replace(None));
            // A guard that is held across an `await` can be dropped outside of its task's scope.
            let is_own = current.as_ref().map(Span::context) == Some(linked.span.context());
            current::replace(if is_own { outer } else { current });
        });
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        with_linked(&id, &context, |linked| {
            if linked.is_child {
                linked.span.end();
            }
        });
    }
}

/// Records fields as attributes. `#[instrument]` records all arguments, even those with a password.
struct Fields<'a>(&'a Span);

impl Fields<'_> {
    fn set(&self, field: &Field, value: Attribute<'_>) {
        let is_hidden = may_be_secret(field.name())
            || matches!(value, Attribute::Text(text) if may_be_secret(text));
        let value = if is_hidden { "[hidden]".into() } else { value };
        self.0.set(field.name(), value);
    }
}

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.set(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field, Attribute::Integer(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match value.try_into() {
            Ok(value) => self.record_i64(field, value),
            Err(_) => self.record_debug(field, &value),
        }
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field, Attribute::Real(value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field, Attribute::Boolean(value));
    }
}

#[cfg(test)]
mod tests {
    use tracing::info_span;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;
    use crate::trace::{Recorder, Sampling, SpanContext, attribute};

    #[test]
    fn spans_of_a_handler_are_nested_children_without_secrets() {
        let recorder = Recorder::new(Sampling::default());
        recorder.start_spans();

        let caller = Some(SpanContext::new(7, 8, true));
        let request = recorder.tracer("shop").accept(caller, SpanKind::Server);
        let subscriber = tracing_subscriber::registry().with(layer());
        tracing::subscriber::with_default(subscriber, || {
            drop(info_span!("outside of a request"));
            let outer = request.in_scope(|| {
                let form = "Login { name: \"a\", password: \"b\" }";
                info_span!("outer", items = 2, pwd = 1234, form, url = "mysql://a:b@c")
            });
            // As in a spawned task, the request's span is not current here.
            outer.in_scope(|| drop(info_span!("inner")));
            assert!(Span::current().is_none());
        });

        let (spans, _dropped) = recorder.take_spans();
        let [inner, outer] = [0, 1].map(|index| &spans[index].span);
        assert_eq!(
            (&*inner.name, &*outer.name, spans.len()),
            ("inner", "outer", 2)
        );
        assert_eq!(inner.parent_span_id, outer.span_id);
        assert_eq!(outer.parent_span_id, request.context().span.to_be_bytes());

        let hidden = ["pwd", "form", "url"].map(|key| attribute(key, "[hidden]".into()));
        assert_eq!(
            outer.attributes[0],
            attribute("items", Attribute::Integer(2))
        );
        assert_eq!(outer.attributes[1..], hidden);
    }
}
