//! Certificates and their reload, for all listeners.
