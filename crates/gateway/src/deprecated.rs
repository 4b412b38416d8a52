//! Former names of public items, so that programs that use them still compile.

#![allow(missing_docs, reason = "former names")]

use catena_middleware::Transport;

use crate::UserClient;
pub use catena_app::balanced_transport as balanced;

#[deprecated(note = "renamed to `UserClient`")]
pub type UserCalls = UserClient;

#[doc(hidden)]
impl UserClient {
    #[deprecated(note = "renamed to `remote`")]
    pub fn over(transport: Transport) -> Self {
        Self::remote(transport)
    }
}

#[cfg(test)]
mod tests {
    #![allow(deprecated, reason = "the old names are what is tested")]

    use crate::{
        UserCalls, balanced,
        extract::{Form, json::Value},
    };

    #[test]
    fn former_names_still_compile() {
        let _functions = (UserCalls::over, balanced);
        let _form: fn(Value) -> catena_middleware::Result<Form> = Value::form;
    }
}
