//! Makes an image with this machine's nginx, PostgreSQL and busybox, and a small application for them.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::real::servers;

/// The image's own files. The application is a CGI script: it stores the number in its query, or lists all
/// numbers.
const FILES: [(&str, &str); 4] = [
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

/// Writes an archive for `swarm image import` into `scratch`.
pub(super) fn archive(scratch: &Path) -> Result<PathBuf> {
    let (root, archive) = (scratch.join("image"), scratch.join("image.tar"));
    servers::create_root(&root, &FILES)?;
    std::os::unix::fs::chown(root.join("data"), Some(999), Some(999))?;
    servers::add_program(&root, servers::NGINX)?;
    servers::add_postgres(&root)?;
    servers::pack(&root, &archive)?;
    Ok(archive)
}
