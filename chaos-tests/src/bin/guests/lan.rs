//! The network of the guests: a switch, and a router that has no uplink.
//!
//! The router serves DHCP, DNS, a web page and the registry. It is also the outside client of published ports.

use std::fs;
use std::path::{Path, PathBuf};

use crate::command::{Background, Output, Result, run};
use crate::hub::{self, HUB};

/// The address of the router.
pub(crate) const GATEWAY: &str = "192.168.77.254";
/// A full name of the router. DHCP announces its domain as the search domain.
pub(crate) const NAS: &str = "nas.site.test";
/// The page that the router serves on port 80.
pub(crate) const PAGE: &str = "hello from outside";
/// The numbers of the guests. Each has a port of the switch, and a fixed lease.
const GUESTS: [u8; 3] = [1, 2, 3];

pub(crate) fn address(guest: u8) -> String {
    format!("192.168.77.{guest}")
}

pub(crate) fn mac(guest: u8) -> String {
    format!("52:54:00:00:77:{guest:02x}")
}

/// The running network. It must be started in a network namespace of its own.
pub(crate) struct Lan {
    dir: PathBuf,
    _servers: [Background; 3],
}

impl Lan {
    /// Keeps the files of the servers in `dir`.
    pub(crate) fn start(dir: &Path, image: &Path) -> Result<Self> {
        fs::create_dir_all(dir.join("www"))?;
        fs::create_dir_all(dir.join("hub"))?;
        run(
            dir,
            &format!("ip link set lo up; ip link add switch up address {} type bridge", mac(254)),
        )?;
        run(dir, &format!("ip address add {GATEWAY}/24 dev switch"))?;
        let mut dnsmasq = format!(
            "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --interface=switch --local=/#/ \
             --host-record={HUB},{GATEWAY} --host-record={NAS},{GATEWAY} --domain=site.test --no-ping \
             --dhcp-range={},static --dhcp-authoritative --leasefile-ro",
            address(0)
        );
        for guest in GUESTS {
            run(dir, &format!("ip tuntap add port{guest} mode tap; ip link set port{guest} up"))?;
            dnsmasq += &format!(" --dhcp-host={},{},12h", mac(guest), address(guest));
        }
        fs::write(dir.join("www/index.html"), PAGE)?;
        let servers = [
            Background::start(dir, &dnsmasq, &dir.join("dnsmasq.log"))?,
            Background::start(dir, "/bin/busybox httpd -f -h www", &dir.join("httpd.log"))?,
            hub::start(&dir.join("hub"), image)?,
        ];
        Ok(Self { dir: dir.to_owned(), _servers: servers })
    }

    /// Offers a file for download from the router.
    pub(crate) fn offer(&self, file: &Path, name: &str) -> Result {
        let copied = fs::copy(file, self.dir.join("www").join(name));
        copied.map(drop).map_err(|error| format!("cannot copy {}: {error}", file.display()).into())
    }

    /// Connects a guest to the router and to all other guests.
    pub(crate) fn plug(&self, guest: u8) -> Result {
        self.unplug(guest)?;
        run(&self.dir, &format!("ip link set port{guest} master switch")).map(drop)
    }

    /// Drops all packets of a guest. The guest still sees a carrier.
    pub(crate) fn unplug(&self, guest: u8) -> Result {
        run(&self.dir, &format!("ip link set port{guest} nomaster")).map(drop)
    }

    /// Lets a guest reach the router, but not the other guests for which this is called.
    pub(crate) fn isolate(&self, guest: u8) -> Result {
        run(&self.dir, &format!("bridge link set dev port{guest} isolated on")).map(drop)
    }

    /// Requests the page at a port of a guest, once.
    pub(crate) fn fetch(&self, guest: u8, port: u16) -> Result<Output> {
        self.run(&format!(
            "curl -fsS --noproxy '*' --max-time 10 http://{}:{port}/",
            address(guest)
        ))
    }

    /// Runs a client on the router. The command has to succeed.
    pub(crate) fn run(&self, script: &str) -> Result<Output> {
        run(&self.dir, script)
    }
}
