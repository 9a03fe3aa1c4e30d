//! Sites, fleets and releases, and all decisions about them. Pure.
