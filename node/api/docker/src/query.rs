//! The query of a request. Unknown parameters are ignored.

use swarm_model::meta::Version;
use swarm_model::percent::decode_query;
use swarm_runtime::chunk::Size;

use super::error::Error;

/// The parameters.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(crate) fn parse(text: Option<&str>) -> Self {
        let pairs = text.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decode_query(name), decode_query(value))
        };
        Self(pairs.map(pair).collect())
    }

    /// The last value of a parameter; an empty value counts as missing.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let given = self.0.iter().rev().find(|(own, _)| own == name);
        given.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// All values of a parameter.
    pub(crate) fn texts(&self, name: &str) -> Vec<&str> {
        self.0.iter().filter(|(own, _)| own == name).map(|(_, value)| value.as_str()).collect()
    }

    /// The size of a terminal.
    ///
    /// # Errors
    /// When `h` or `w` is missing or not a number.
    pub(crate) fn size(&self) -> Result<Size, Error> {
        let [rows, columns] = ["h", "w"].map(|name| self.text(name)?.parse().ok());
        let size = rows.zip(columns).map(|(rows, columns)| Size { rows, columns });
        size.ok_or_else(|| Error::invalid("the parameters h and w must be numbers"))
    }

    /// A boolean parameter, in any of the spellings that clients use.
    pub(crate) fn flag(&self, name: &str) -> bool {
        !matches!(self.text(name).unwrap_or("0"), "0" | "false" | "False" | "no" | "none")
    }

    /// The version on which an update is based.
    ///
    /// # Errors
    /// When the version is missing or not a number.
    pub(crate) fn version(&self) -> Result<Version, Error> {
        let given = self.text("version").filter(|text| text.bytes().all(|it| it.is_ascii_digit()));
        given
            .and_then(|text| text.parse().ok())
            .map(Version)
            .ok_or_else(|| Error::invalid("the parameter version is missing, or is not a number"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switches_have_the_forms_of_all_clients() {
        let query = Query::parse(Some("a=1&b=true&c=True&d=0&e=False&f=&g&version=12"));
        let set = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| query.flag(name));
        assert_eq!(set, [true, true, true, false, false, false, false, false]);
        assert_eq!(query.version().ok(), Some(Version(12)));
        assert!(Query::parse(None).version().is_err());
    }
}
