//! Makes the tutorial's images from this machine's servers, whatever their versions.
//!
//! They follow the official images in what the page relies on: paths, ports, users, variables and stop signals.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use swarm_chaos::real::{architecture, servers};

const NGINX_FILES: [(&str, &str); 2] = [
    (
        "etc/nginx/nginx.conf",
        "user nobody nogroup; pid /tmp/pid; error_log stderr; events {}
        http {
            access_log /dev/stdout; client_body_temp_path /tmp/a; proxy_temp_path /tmp/b;
            fastcgi_temp_path /tmp/c; uwsgi_temp_path /tmp/d; scgi_temp_path /tmp/e;
            server { listen 80; root /usr/share/nginx/html; }
        }",
    ),
    ("usr/share/nginx/html/index.html", "Welcome to nginx!\n"),
];

/// Starts as root, and requires a password for TCP from other hosts, but not for the socket. Small log segments and
/// an unsynced first start save time.
const POSTGRES_ENTRYPOINT: &str = r#"#!/bin/sh
    set -e
    if [ "$(busybox id -u)" = 0 ]; then
        export POSTGRES_PASSWORD="$(cat "$POSTGRES_PASSWORD_FILE")"
        busybox mkdir -p "$PGDATA" /var/run/postgresql
        busybox chown 999 "$PGDATA" /var/run/postgresql
        busybox chmod 700 "$PGDATA"
        exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
    fi
    if [ ! -s "$PGDATA/PG_VERSION" ]; then
        echo "${POSTGRES_PASSWORD:?}" >/tmp/password
        initdb --pwfile /tmp/password --auth trust --no-locale --wal-segsize 1 --no-sync
        echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
        echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    fi
    exec "$@""#;

/// Writes an archive for `swarm image load` into `scratch`.
pub(crate) fn archive(scratch: &Path) -> Result<PathBuf> {
    let saved = scratch.join("images");
    fs::create_dir(&saved)?;
    let mut manifest = Vec::new();

    let root = scratch.join("nginx");
    servers::create_root(&root, &NGINX_FILES)?;
    servers::add_program(&root, servers::NGINX)?;
    for version in ["1.27", "1.28"] {
        let config = json!({
            "Cmd": ["nginx", "-g", "daemon off;"],
            "Env": [format!("NGINX_VERSION={version}")],
            "ExposedPorts": {"80/tcp": {}},
            "StopSignal": "SIGQUIT",
        });
        manifest.push(save(&saved, &format!("nginx:{version}"), &root, &config)?);
    }

    let root = scratch.join("postgres");
    servers::create_root(&root, &[("bin/docker-entrypoint.sh", POSTGRES_ENTRYPOINT)])?;
    servers::add_postgres(&root)?;
    servers::add_program(&root, "/usr/bin/setpriv")?;
    let config = json!({
        "Entrypoint": ["docker-entrypoint.sh"],
        "Cmd": ["postgres"],
        "Env": ["PGDATA=/var/lib/postgresql/data"],
        "ExposedPorts": {"5432/tcp": {}},
        "StopSignal": "SIGINT",
        "Volumes": {"/var/lib/postgresql/data": {}},
    });
    manifest.push(save(&saved, "postgres:17", &root, &config)?);

    fs::write(saved.join("manifest.json"), json!(manifest).to_string())?;
    let archive = scratch.join("images.tar");
    servers::pack(&saved, &archive)?;
    Ok(archive)
}

/// Writes an image into `saved` as `docker save` does, and returns its entry for the manifest.
fn save(saved: &Path, name: &str, root: &Path, config: &Value) -> Result<Value> {
    let stem = name.replace(':', "-");
    let (layer, description) = (format!("{stem}.tar"), format!("{stem}.json"));
    servers::pack(root, &saved.join(&layer))?;
    let sum =
        String::from_utf8(Command::new("sha256sum").arg(saved.join(&layer)).output()?.stdout)?;
    let (digest, _path) = sum.split_once(' ').context("sha256sum has failed")?;

    let rootfs = json!({"type": "layers", "diff_ids": [format!("sha256:{digest}")]});
    let image =
        json!({"os": "linux", "architecture": architecture(), "config": config, "rootfs": rootfs});
    fs::write(saved.join(&description), image.to_string())?;
    Ok(json!({"Config": description, "RepoTags": [name], "Layers": [layer]}))
}
