//! Routes HTTP and HTTPS requests to back ends.
