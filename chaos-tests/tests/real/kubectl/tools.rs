//! Outside programs for the long tests, and images that are made from them.
//!
//! `.ci/install kubernetes` installs the programs. The shell of a long test names their directory in
//! `SWARM_KUBERNETES`.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::node::Node;

/// Begins the directory `root` with busybox and the files that most programs expect.
const BASE: &str =
    "rm -rf root; mkdir -p root/{bin,etc,usr/local/{bin,lib}}; mkdir -m 1777 root/tmp
    cp /bin/busybox root/bin/
    (cd root/bin; /bin/busybox --list | grep -vx busybox | perl -lne 'symlink q(busybox), $_')
    echo root:x:0:0::/:/bin/sh >root/etc/passwd";
/// Adds the loader, and the libraries that the files `$@` need. Those of the tools go to `/usr/local/lib`.
const LIBRARIES: &str = r#"for file in $(ldd "$@" /bin/sh 2>/dev/null | grep -oP '\s\K/\S+' | sort -u); do
        case $file in
            "$SWARM_KUBERNETES"/*) cp -L "$file" root/usr/local/lib/ ;;
            *) cp -L --parents "$file" root/ ;;
        esac
    done"#;

/// The sorted names in a directory. `SWARM_ONLY` selects some by their beginnings, with commas between them.
pub(super) fn selected(folder: &Path) -> Result<Vec<String>> {
    let only = std::env::var("SWARM_ONLY").unwrap_or_default();
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.retain(|name| only.split(',').any(|it| name.starts_with(it)));
    ensure!(!names.is_empty(), "no name in {} begins with {only:?}", folder.display());
    names.sort();
    Ok(names)
}

impl Node {
    /// Makes an image of busybox. The script `fill` adds files to `root`. `settings` are lines of a Dockerfile.
    pub(super) fn image_with(&self, name: &str, fill: &str, settings: &str) -> Result<()> {
        self.run(&format!("{BASE}\n{fill}\n{LIBRARIES}"))?;
        self.run("tar -C root -c . | swarm image import - files:1; rm -r root; mkdir -p build")?;
        let base = "FROM files:1\nENV PATH=/usr/local/bin:/bin";
        self.write("build/Dockerfile", format!("{base}\n{settings}\n"))?;
        self.run(&format!("swarm image build -q -t {name} build")).map(drop)
    }

    /// Makes an image whose entry point is one of the tools.
    pub(super) fn image_of(&self, program: &str, name: &str) -> Result<()> {
        let fill = format!(
            r#"set -- "$SWARM_KUBERNETES/bin/{program}"; cp -L "$1" root/usr/local/bin/
            ln -s /usr/local/bin/{program} root/bin/"#
        );
        self.image_with(name, &fill, &format!(r#"ENTRYPOINT ["{program}"]"#))
    }

    /// Makes an image whose entry point is Python, with the packages of the tools.
    pub(super) fn python_image(&self, name: &str) -> Result<()> {
        self.image_with(name, &python_without("pip"), r#"ENTRYPOINT ["python"]"#)
    }
}

/// A script for [`Node::image_with`] that adds Python, except for one directory of its library.
pub(super) fn python_without(folder: &str) -> String {
    format!(
        r#"set -- "$SWARM_KUBERNETES"/{{bin/python,lib/python3.12/lib-dynload/*.so}}
        cp -L "$1" root/usr/local/bin/
        tar -C "$SWARM_KUBERNETES" -c --exclude={{{folder},idlelib,ensurepip,'config-3*'}} lib/python3.12 |
            tar -C root/usr/local -x"#
    )
}
