//! Lets hyper use one read buffer for an HTTP/1 connection, instead of two.
//!
//! The target and the headers of a request point into the buffer in which they have arrived. As long as
//! they exist, hyper needs a second buffer for the body, and to notice that the client leaves.

use http::{HeaderValue, Request, Uri};

/// Gives the target and the headers of a request memory of their own.
pub(super) fn copy_head<B>(request: &mut Request<B>) {
    // These have been parsed before, so no conversion fails.
    if let Ok(copy) = Uri::try_from(request.uri().to_string()) {
        *request.uri_mut() = copy;
    }
    for value in request.headers_mut().values_mut() {
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn copy_is_equal_and_frees_the_buffer() {
        for target in ["/a%2F?b=%zz", "//a", "/?", "*", "http://a:1/b?c", "a:443"] {
            let buffer = Bytes::from(target.to_owned());
            let request = Request::get(Uri::from_maybe_shared(buffer.clone()).unwrap());
            let value = HeaderValue::from_maybe_shared(buffer.clone()).unwrap();
            let mut request = request.header("x", value).body(()).unwrap();

            copy_head(&mut request);
            assert!(buffer.is_unique(), "{target}");
            assert_eq!(request.uri().to_string(), target);
            assert_eq!(request.headers()["x"], target);
        }
    }
}
