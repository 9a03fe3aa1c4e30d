//! The macro that makes the types `Kind` and `ObjectSpec` from the table of kinds.

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident($word:literal, $command:literal) $(= $spec:ident)?,)*) => {
        /// The kinds of objects.
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
        )]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            /// All kinds.
            pub const ALL: [Self; [$($word),*].len()] = [$(Self::$kind),*];
            /// The kinds of named objects, such as configs, secrets and volumes. Only these kinds have an
            /// [`ObjectSpec`].
            pub const NAMED: &'static [Self] = &[$($($spec::KIND,)?)*];

            /// A hint for an object that was not found. It is worded to end a sentence.
            pub(crate) fn where_to_look(self) -> &'static str {
                match self { $(Self::$kind => concat!(": see `", $command, "`"),)* }
            }

            /// Calls `visitor` with this kind's spec type as the type parameter. Returns `None` if this kind is
            /// not in [`Self::NAMED`].
            pub fn visit<V: SpecVisitor>(self, visitor: V) -> Option<V::Output> {
                $($(if self == Self::$kind {
                    return Some(visitor.visit::<$spec>());
                })?)*
                None
            }

            /// The schemas of this kind's spec and of the types that the spec contains, by name. The spec's own
            /// schema comes first.
            #[cfg(feature = "schema")]
            pub fn schemas(self) -> Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)> {
                let mut all = Vec::new();
                $($(if self == Self::$kind {
                    let name = <$spec as utoipa::ToSchema>::name().into_owned();
                    all.push((name, <$spec as utoipa::PartialSchema>::schema()));
                    <$spec as utoipa::ToSchema>::schemas(&mut all);
                })?)*
                all
            }
        }

        impl std::fmt::Display for Kind {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(match self { $(Self::$kind => $word,)* })
            }
        }

        /// The spec of a named object.
        #[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum ObjectSpec {
            $($(
                #[doc = concat!("The spec of a ", $word, ".")]
                $kind($spec),
            )?)*
        }

        impl ObjectSpec {
            /// Its kind.
            pub fn kind(&self) -> Kind {
                match self { $($(Self::$kind(_) => $spec::KIND,)?)* }
            }

            /// Unique among the objects of its kind.
            pub fn name(&self) -> &crate::name::Name {
                match self { $($(Self::$kind(spec) => $spec::name(spec),)?)* }
            }

            /// Labels, for information and for filtering.
            pub fn labels(&self) -> &std::collections::BTreeMap<String, String> {
                match self { $($(Self::$kind(spec) => $spec::labels(spec),)?)* }
            }

            /// The same labels, mutable.
            pub fn labels_mut(&mut self) -> &mut std::collections::BTreeMap<String, String> {
                match self { $($(Self::$kind($spec { labels, .. }) => labels,)?)* }
            }

            /// Checks the rules that the types cannot express.
            ///
            /// # Errors
            /// The first invalid field.
            pub fn validate(&self) -> Result<(), crate::spec_error::SpecError> {
                match self { $($(Self::$kind(spec) => $spec::validate(spec),)?)* }
            }
        }

        $($(
            impl From<$spec> for ObjectSpec {
                fn from(spec: $spec) -> Self {
                    Self::$kind(spec)
                }
            }

            impl Declaration for $spec {
                const KIND: Kind = Kind::$kind;

                fn of(spec: &ObjectSpec) -> Option<&Self> {
                    let ObjectSpec::$kind(spec) = spec else { return None };
                    Some(spec)
                }
            }
        )?)*
    };
}
