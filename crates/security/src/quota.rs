//! Quotas: whom they apply to.
