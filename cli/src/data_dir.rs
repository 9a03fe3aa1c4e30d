//! The default data directories of root and of ordinary users.

use std::path::{Path, PathBuf};

use swarm_node::config::CONFIG_FILE;

/// The data directory of a node that runs as root.
pub(crate) const SYSTEM_DATA_DIR: &str = "/var/lib/swarm";

/// Whether an ordinary user has probably forgotten `sudo`: `data_dir` is the user's default directory and holds no
/// node, but root's data directory exists.
pub(crate) fn needs_sudo(data_dir: &Path) -> bool {
    !rustix::process::geteuid().is_root()
        && users_data_dir().is_some_and(|own| own == data_dir)
        && has_only_system_node(data_dir, Path::new(SYSTEM_DATA_DIR))
}

/// An ordinary user cannot look into `system`, so its existence has to do.
fn has_only_system_node(own: &Path, system: &Path) -> bool {
    system.is_dir() && !own.join(CONFIG_FILE).exists()
}

/// The default data directory of the user who runs the command.
pub(crate) fn users_data_dir() -> Option<PathBuf> {
    let path = |name: &str| std::env::var_os(name).map(PathBuf::from);
    own_data_dir(path("XDG_DATA_HOME"), path("HOME"))
}

/// The data directory of a node that runs as an ordinary user.
fn own_data_dir(xdg: Option<PathBuf>, home: Option<PathBuf>) -> Option<PathBuf> {
    let set = |path: &PathBuf| path.is_absolute();
    xdg.filter(set)
        .or_else(|| home.filter(set).map(|home| home.join(".local/share")))
        .map(|base| base.join("swarm"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_users_have_a_data_directory_at_home() {
        let path = |text: &str| Some(PathBuf::from(text));
        assert_eq!(own_data_dir(path("/x"), path("/h")), path("/x/swarm"));
        assert_eq!(own_data_dir(None, path("/h")), path("/h/.local/share/swarm"));
        assert_eq!(own_data_dir(path("relative"), path("/h")), path("/h/.local/share/swarm"));
        assert_eq!(own_data_dir(None, None), None);
    }

    #[test]
    fn the_node_of_root_is_only_suggested_to_a_user_without_a_node() {
        let home = tempfile::tempdir().expect("is made");
        let (own, system) = (home.path(), home.path().join("system"));
        assert!(!has_only_system_node(own, &system));
        std::fs::create_dir(&system).expect("is made");
        assert!(has_only_system_node(own, &system));
        std::fs::write(own.join(CONFIG_FILE), "").expect("is written");
        assert!(!has_only_system_node(own, &system));
    }
}
