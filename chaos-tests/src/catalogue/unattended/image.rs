//! Makes an image with this machine's nginx, PostgreSQL and busybox, and a small application for them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::real::BUSYBOX;

const NGINX: &str = "/usr/sbin/nginx";

/// The image's own files. The application is a CGI script: it stores the number in its query, or lists all
/// numbers.
const FILES: [(&str, &str); 6] = [
    (
        "etc/passwd",
        "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n",
    ),
    ("etc/group", "root:x:0:\nnogroup:x:65534:\npostgres:x:999:\n"),
    (
        "etc/nginx.conf",
        "daemon off; pid /tmp/pid; error_log stderr; events {}
        http {
            access_log off; client_body_temp_path /tmp/a; proxy_temp_path /tmp/b;
            fastcgi_temp_path /tmp/c; uwsgi_temp_path /tmp/d; scgi_temp_path /tmp/e;
            server { listen 80; location / { proxy_pass http://app:8000; } }
        }",
    ),
    (
        "www/cgi-bin/rows",
        r#"#!/bin/sh
        printf 'Content-Type: text/plain\r\n\r\n'
        read -r PGPASSWORD </run/secrets/password
        export PGPASSWORD PGHOST=db PGUSER=postgres
        case $QUERY_STRING in
        create) sql='create table if not exists rows (n bigint primary key)' ;;
        list) sql='select n from rows' ;;
        *) sql="insert into rows values ($((QUERY_STRING)))" ;;
        esac
        psql -tAc "$sql" 2>&1 && echo acknowledged"#,
    ),
    (
        "bin/database",
        r#"#!/bin/sh
        set -e
        if [ ! -e /data/pg ]; then
            rm -rf /data/new
            initdb -D /data/new --pwfile /run/secrets/password --auth md5 --no-locale --wal-segsize 1
            echo 'host all all all md5' >>/data/new/pg_hba.conf
            mv /data/new /data/pg
            sync
        fi
        exec postgres -D /data/pg -h '*' -k /tmp -c shared_buffers=8MB -c jit=off"#,
    ),
    ("data/.keep", ""),
];

/// The version of Debian's PostgreSQL on this machine, if nginx and busybox are installed too.
pub(in crate::catalogue) fn postgres_version() -> Option<String> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let server = versions.filter(|it| it.path().join("bin/postgres").exists()).last()?;
    let has_rest = Path::new(NGINX).exists() && Path::new(BUSYBOX).exists();
    has_rest.then(|| server.file_name().to_string_lossy().into_owned())
}

/// Writes an archive for `swarm image import` into `scratch`.
pub(super) fn archive(scratch: &Path) -> Result<PathBuf> {
    let version = postgres_version().context("PostgreSQL is not installed")?;
    let root = scratch.join("image");
    for dir in ["bin", "etc", "data", "tmp", "www/cgi-bin"] {
        fs::create_dir_all(root.join(dir))?;
    }
    fs::set_permissions(root.join("tmp"), fs::Permissions::from_mode(0o1777))?;
    std::os::unix::fs::chown(root.join("data"), Some(999), Some(999))?;
    for (path, content) in FILES {
        fs::write(root.join(path), content)?;
        fs::set_permissions(root.join(path), fs::Permissions::from_mode(0o755))?;
    }
    fs::copy(BUSYBOX, root.join("bin/busybox"))?;
    for name in ["sh", "cat", "httpd", "mv", "rm", "sleep", "sync"] {
        symlink("busybox", root.join("bin").join(name))?;
    }
    let postgres = format!("/usr/lib/postgresql/{version}");
    let mut files = BTreeSet::from([format!("/usr/share/postgresql/{version}")]);
    let programs = ["initdb", "postgres", "psql"].map(|name| format!("{postgres}/bin/{name}"));
    for program in programs.iter().map(String::as_str).chain([NGINX]) {
        symlink(program, root.join("bin").join(program.rsplit('/').next().unwrap_or(program)))?;
        let libraries = output(Command::new("ldd").arg(program))?;
        let paths = libraries.split_whitespace().filter(|word| word.starts_with('/'));
        files.extend(paths.chain([program]).map(str::to_owned));
    }
    files.extend(["plpgsql", "dict_snowball"].map(|name| format!("{postgres}/lib/{name}.so")));
    // Links to dictionaries may dangle, so only the files themselves are dereferenced.
    output(Command::new("cp").args(["-RH", "--parents"]).args(&files).arg(&root))?;
    let archive = scratch.join("image.tar");
    output(Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(&root).arg("."))?;
    Ok(archive)
}

fn output(command: &mut Command) -> Result<String> {
    let done = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
