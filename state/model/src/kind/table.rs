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
            /// Its namespace.
            pub fn namespace(&self) -> &crate::namespace::Namespace {
                match self {
                    $($(Self::$kind($spec { namespace, .. }) => namespace,)?)*
                }
            }

            /// Its namespace, for a change.
            pub fn namespace_mut(&mut self) -> &mut crate::namespace::Namespace {
                match self {
                    $($(Self::$kind($spec { namespace, .. }) => namespace,)?)*
                }
            }

            /// Its owner.
            pub fn owner(&self) -> &crate::owner::Owner {
                match self {
                    $($(Self::$kind($spec { owner, .. }) => owner,)?)*
                }
            }

            /// Its owner, for a change.
            pub fn owner_mut(&mut self) -> &mut crate::owner::Owner {
                match self {
                    $($(Self::$kind($spec { owner, .. }) => owner,)?)*
                }
            }

            /// Its labels, with the fields that clients see as labels.
            pub fn all_labels(&self) -> std::borrow::Cow<'_, crate::labels::Labels> {
                match self {
                    $($(Self::$kind(spec) => <$spec as crate::labels::Labelled>::all_labels(spec),)?)*
                }
            }

            /// The inverse of [`Self::all_labels`].
            pub fn set_labels(&mut self, all: crate::labels::Labels) {
                match self {
                    $($(Self::$kind(spec) => <$spec as crate::labels::Labelled>::set_labels(spec, all),)?)*
                }
            }

            /// Where the names in the spec are looked up.
            pub fn home(&self) -> crate::namespace::Home<'_> {
                self.owner().home(self.namespace())
            }

            /// See [`Home::is_global`](crate::namespace::Home::is_global).
            pub fn is_global(&self) -> bool {
                self.home().is_global
            }

            /// Writes the spec without its kind.
            ///
            /// # Errors
            /// Those of `to`.
            pub fn serialize_untagged<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                match self { $($(Self::$kind(spec) => <$spec as serde::Serialize>::serialize(spec, to),)?)* }
            }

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
