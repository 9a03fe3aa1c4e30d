//! The commands that problems advise. They are values, so that a test can give each to the real command line.

use std::fmt;

use swarm_model::namespace::Namespace;

macro_rules! verbs {
    ($($verb:ident $words:literal $takes_object:literal;)*) => {
        /// A command without its object.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Verb {$(
            #[doc = $words]
            $verb,
        )*}

        impl Verb {
            /// All verbs.
            pub const ALL: &[Self] = &[$(Self::$verb),*];

            fn words(self) -> (&'static str, bool) {
                match self {$(Self::$verb => ($words, $takes_object),)*}
            }
        }
    };
}

verbs! {
    Addresses        "address ls"                         false;
    Alerts           "alert ls"                           false;
    Autolock         "autolock"                           false;
    BackUpCluster    "backup now"                         false;
    BackUpVolume     "volume backup now"                  true;
    CreateBackup     "backup create --password-file FILE" false;
    DiskUsage        "system df"                          false;
    Doctor           "doctor"                             false;
    ExplainService   "service explain"                    true;
    FleetStatus      "fleet status"                       true;
    Fleets           "fleet ls -A"                        false;
    HubStatus        "hub status"                         false;
    InspectNamespace "namespace inspect"                  true;
    InspectNetwork   "network inspect"                    true;
    InspectSite      "site inspect"                       true;
    InspectVolume    "volume inspect"                     true;
    NetworkStatus    "network status"                     false;
    NodeTasks        "node ps"                            true;
    Routes           "route ls"                           false;
    Secrets          "secret ls"                          false;
    ServiceLogs      "service logs"                       true;
    ServiceRuns      "service runs"                       true;
    ServiceTasks     "service ps"                         true;
    Sinks            "log-sink ls"                        false;
    Sites            "site ls"                            false;
    Status           "status"                             false;
    TestChannel      "alert channel test"                 true;
    Tokens           "access-token ls"                    false;
    Top              "top"                                false;
    TrustRules       "trust ls"                           false;
}

/// A command line that users can paste into a shell.
#[derive(Debug, Clone, Copy)]
pub struct Advice<'a> {
    /// The site, if the command is typed on its hub.
    pub site: Option<&'a str>,
    /// The namespace of the object.
    pub namespace: Option<&'a Namespace>,
    /// What to do.
    pub verb: Verb,
    /// The name of the object, if the verb takes one.
    pub object: &'a str,
}

impl Verb {
    /// The advice for an object of the cluster.
    pub fn of(self, object: &str) -> Advice<'_> {
        Advice { site: None, namespace: None, verb: self, object }
    }

    /// The advice for an object of `namespace`.
    pub fn within<'a>(self, namespace: &'a Namespace, object: &'a str) -> Advice<'a> {
        Advice { namespace: Some(namespace), ..self.of(object) }
    }

    /// The advice without an object.
    pub fn alone(self) -> Advice<'static> {
        self.of("")
    }
}

impl fmt::Display for Advice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("swarm")?;
        if let Some(site) = self.site {
            write!(f, " --site {site}")?;
        }
        // After the verb, `-n` can have another meaning.
        if let Some(namespace) = self.namespace.filter(|it| !it.is_default()) {
            write!(f, " -n {namespace}")?;
        }
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@".contains(c);
        match self.verb.words() {
            (words, false) => write!(f, " {words}"),
            (words, true) if self.object.chars().all(is_plain) => {
                write!(f, " {words} {}", self.object)
            }
            (words, true) => write!(f, " {words} '{}'", self.object.replace('\'', r"'\''")),
        }
    }
}
