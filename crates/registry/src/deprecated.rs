//! Former names of public items. Programs that use them still compile.

use crate::{
    Instance, Layout, ServiceSettings,
    balance::{self, Balancer, InstanceKey, InstanceView},
    channel::ResponseBody,
};
// Through a type alias, programs could neither use the value of a unit struct, nor import the
// variants of an enum.
pub use crate::{
    ParseUlidError as NotUlid, RegistrationState as RegState, balance::Fallback as Otherwise,
    channel::CallTimeout as Limit,
};

/// Renamed to [`InstanceKey`].
#[deprecated(note = "renamed to `InstanceKey`")]
pub type Key = InstanceKey;

/// Renamed to [`InstanceView`].
#[deprecated(note = "renamed to `InstanceView`")]
pub type SlotView = InstanceView;

/// Renamed to [`ResponseBody`].
#[deprecated(note = "renamed to `ResponseBody`")]
pub type AnswerBody = ResponseBody;

impl Layout {
    /// Renamed to [`Layout::can_represent`].
    #[deprecated(note = "renamed to `can_represent`")]
    #[doc(hidden)]
    pub fn shows(self, instance: &Instance) -> bool {
        self.can_represent(instance)
    }
}

impl balance::Selector {
    /// Renamed to [`balance::Selector::matches`].
    #[deprecated(note = "renamed to `matches`")]
    #[doc(hidden)]
    pub fn admits(&self, instance: &Instance) -> bool {
        self.matches(instance)
    }
}

impl Balancer {
    /// Renamed to [`Balancer::instances`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `instances`")]
    pub fn slots(&self) -> impl Iterator<Item = InstanceView> + '_ {
        self.instances()
    }
}

impl balance::Options {
    /// Renamed to [`balance::Options::with_settings`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `with_settings`")]
    pub fn overlaid(&self, settings: &ServiceSettings) -> (Self, Result<(), String>) {
        self.with_settings(settings)
    }
}

#[cfg(test)]
mod tests {
    #![expect(deprecated, reason = "the old names are what is tested")]

    use crate::{Instance, Layout, NotUlid, RegState, ServiceName, Ulid, balance, channel};

    #[test]
    fn old_names_compile() {
        assert_eq!("x".parse::<Ulid>(), Err(NotUlid));
        assert_eq!(RegState::Draining.as_str(), "draining");
        assert_eq!(channel::Limit::default(), channel::Limit::Default);
        assert_eq!(balance::Otherwise::default(), balance::Otherwise::Fail);

        let views: Vec<balance::SlotView> = balance::Balancer::new(balance::Options::default())
            .slots()
            .collect();
        let keys: Vec<balance::Key> = views.iter().map(|view| view.key).collect();
        assert!(keys.is_empty());

        let _body: Option<channel::AnswerBody> = None;
        let settings = crate::ServiceSettings::default();
        let options = balance::Options::default();
        assert_eq!(options.overlaid(&settings), (options.clone(), Ok(())));

        let instance = Instance::new(ServiceName::new("user").unwrap(), "a", Vec::new());
        assert!(Layout::Native.shows(&instance));
        assert!(balance::Selector::default().admits(&instance));
    }

    #[test]
    fn variants_of_renamed_enums_can_be_imported() {
        use crate::{RegState::Draining, balance::Otherwise::Fail, channel::Limit::Never};
        assert_eq!(crate::register::RegState::Draining, Draining);
        assert_eq!(Fail, balance::Fallback::Fail);
        assert_eq!(Never, channel::CallTimeout::Never);
    }

    /// A match over all of the former variants is still exhaustive.
    #[test]
    fn old_variant_compiles_in_a_match() {
        use Layout::{Article, GoZero, GrpcNaming, Kratos, Native};
        let service = ServiceName::new("user").unwrap();
        for layout in Layout::ALL {
            let prefix = match layout {
                Native => "/registry/v1/default/user/",
                Kratos => "/microservices/user/",
                GrpcNaming | GoZero => "user/",
                Article => "/services/user/",
            };
            assert_eq!(layout.prefix("default", &service), prefix);
        }
        assert_eq!(Article, Layout::Plain);
    }
}
