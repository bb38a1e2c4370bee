//! The broker's side of SASL exchanges.
