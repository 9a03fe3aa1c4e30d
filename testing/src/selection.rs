//! Which tests the caller asks for, in `SWARM_TESTS`.

/// The tests that have to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    /// Those that this machine can run, without the long ones.
    Possible,
    /// All but the long ones. A test fails if it lacks root or a tool.
    Usual,
    /// The long ones too.
    All,
}

impl Selection {
    pub(crate) fn from_environment() -> Result<Self, String> {
        match std::env::var("SWARM_TESTS").unwrap_or_default().as_str() {
            "" => Ok(Self::Possible),
            "usual" => Ok(Self::Usual),
            "all" => Ok(Self::All),
            other => Err(format!("SWARM_TESTS is `usual` or `all`, not `{other}`")),
        }
    }
}
