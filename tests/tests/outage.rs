//! Tasks keep serving through failed deploys, drains and short outages.
