//! The database of `chaos life`. Each connection stores one row in `/data`, and then in `/log` if that exists.
//!
//! It reads its files for each row, so its answers show what is on the disk.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

/// The bytes of a row with its separator. A row never spans two blocks.
const ROW: usize = 8;
const REQUEST_WITHIN: Duration = Duration::from_secs(2);

fn main() -> io::Result<()> {
    let ballast = std::env::var("BALLAST").map_err(io::Error::other)?;
    let ballast = ballast.parse().map_err(io::Error::other)?;
    let writer = fs::read_to_string("/proc/sys/kernel/random/uuid")?;

    for client in TcpListener::bind("0.0.0.0:8000")?.incoming() {
        // After an error, the client gets no acknowledgement.
        client.and_then(|client| serve(client, writer.trim(), ballast)).ok();
    }
    Ok(())
}

fn serve(mut client: TcpStream, writer: &str, ballast: u64) -> io::Result<()> {
    let mut request = [0; ROW];
    client.set_read_timeout(Some(REQUEST_WITHIN))?;
    client.read_exact(&mut request)?;
    let row = format!(" {}", String::from_utf8_lossy(&request).trim());

    let has_log = Path::new("/log").is_dir();
    let data = read("/data");
    let mut log = if has_log { read("/log") } else { data.clone() };
    // Completes a row that a crash has interrupted.
    let last = &data[data.len().saturating_sub(ROW)..];
    if !log.contains(last) {
        append("/log", last)?;
        log += last;
    }

    append("/data", &row)?;
    if has_log {
        append("/log", &row)?;
    }
    client.write_all(format!("{writer},{data}{row},{log}{row},stored\n").as_bytes())?;
    drop(client);

    if row.ends_with('0') {
        let mut noise = File::open("/dev/urandom")?.take(ballast);
        io::copy(&mut noise, &mut File::create("/data/ballast")?)?;
    }
    Ok(())
}

/// After a power cut, zeros may stand in the place of a row that was not synced.
fn read(dir: &str) -> String {
    fs::read_to_string(Path::new(dir).join("rows")).unwrap_or_default().replace('\0', "")
}

fn append(dir: &str, row: &str) -> io::Result<()> {
    let mut file = File::options().create(true).append(true).open(Path::new(dir).join("rows"))?;
    file.write_all(row.as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}
