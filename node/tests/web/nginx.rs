//! Debian's nginx as a reverse proxy.

use std::net::TcpStream;

use crate::http::eventually;
use crate::lab::write;
use crate::receiver::cached;
use crate::site::Site;

/// Starts a server with these locations. It logs to `access.log`, and has the zone `all` for rate limits.
pub(crate) fn start(site: &mut Site, address: &str, locations: &str) {
    let paths =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};")).concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
         http {{
             access_log access.log; {paths}
             limit_req_zone $server_port zone=all:1m rate=5r/s; limit_req_status 429;
             server {{ listen {address}; {locations} }}
         }}"
    );
    write(&site.lab.path("nginx.conf"), &config);
    let prefix = site.lab.path("").display().to_string();
    let arguments = ["-p", &prefix, "-c", "nginx.conf", "-e", "stderr"];
    site.lab.start_program(&cached("nginx/usr/sbin/nginx"), &arguments, "nginx", &[]);
    eventually("nginx listens", || TcpStream::connect(address).ok());
}
