//! An armed cluster whose three hosts are compute hosts of a real Nova.

use std::fmt::Debug;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use quorumfence_node_demo::hosts::ceph::Ceph;
use serde_json::{Value, json};

use super::control_plane::{BARBICAN, CINDER, ControlPlane, NEUTRON, PASSWORD, User};
use crate::site::{Site, until_within};
use crate::writer::sh;

/// Longer than any one step takes, such as a retry with its waits.
const STEP: Duration = Duration::from_secs(400);

/// Fields are in drop order: the servers end before their storage does.
pub(crate) struct Cloud {
    pub(crate) plane: ControlPlane,
    pub(crate) site: Site,
    pub(crate) ceph: Ceph,
    pub(crate) admin: User,
    pub(crate) tenant: User,
    /// The guest, as a file and as an image in Glance.
    pub(crate) guest: String,
    image: String,
    /// The network on which every server has a port.
    network: String,
    /// The type of encrypted volumes.
    luks_type: String,
    /// Where the first controller serves its metrics.
    pub(crate) metrics: String,
}

/// What a server boots from.
pub(crate) enum Disk {
    Image,
    Volume,
    /// A volume with LUKS, whose key is this secret of Barbican's.
    Encrypted(String),
}

pub(crate) struct Server {
    pub(crate) id: String,
    /// Its disk's name in Ceph.
    rbd: String,
}

#[track_caller]
pub(crate) fn eventually<T: Debug>(read: impl Fn() -> T, holds: impl Fn(&T) -> bool) {
    // Each reading costs Nova or a host a good part of a second.
    let paced = || {
        std::thread::sleep(Duration::from_millis(800));
        read()
    };
    until_within(STEP, paced, holds);
}

impl Cloud {
    pub(crate) fn start() -> Self {
        let mut site = Site::observing();
        let ceph = Ceph::start(site.0.rig()).unwrap();
        (1..=3).for_each(|host| ceph.give_key(site.host(host), "libvirt").unwrap());
        let rig = site.0.rig();
        let plane = ControlPlane::start(rig.directory().join("cloud"), rig.bridge_address(), &ceph.config());
        make_compute_hosts(&site, &plane);
        let metrics = open_ports(&site);
        connect_controllers(&mut site, &plane);
        let admin = plane.log_in("admin");
        let tenant = plane.log_in("tenant");
        let guest = site.image("guest.raw");
        let image = admin.upload(&guest, &Value::Null);
        for (name, ram) in [("small", 64), ("large", 96), ("huge", 600)] {
            admin.nova(
                "POST",
                "/flavors",
                &json!({"flavor": {"id": name, "name": name, "ram": ram, "vcpus": 1, "disk": 0}}),
            );
        }
        let network = create_network(&admin);
        let luks_type = create_luks_type(&admin);
        let cloud = Self { plane, site, ceph, admin, tenant, guest, image, network, luks_type, metrics };
        eventually(|| cloud.services(), |services| services.len() == 3);
        eventually(
            || {
                cloud.plane.manage("cell_v2 discover_hosts");
                cloud.admin.nova("GET", "/os-hypervisors", &Value::Null)["hypervisors"].as_array().unwrap().len()
            },
            |hosts| *hosts == 3,
        );
        eventually(|| cloud.switch_agents(), |alive| *alive == 3);
        cloud.enrol();
        cloud
    }

    fn enrol(&self) {
        let timing = "--check-interval 5s --failure-threshold 3 --minimum-healthy 0";
        self.site.run(&format!("segment create north --instances nova-shared-disks {timing}"));
        for host in 1..=3 {
            // Keystone takes seconds for each controller's first token, so an enrolment may ask to be tried again.
            let enrol = || self.site.attempt(&format!("host enrol host{host} --segment north --wait"));
            eventually(enrol, |(code, said)| {
                assert!(*code == 0 || said.contains("Nova did not list its compute services within"), "{said}");
                *code == 0
            });
        }
        self.site.arm();
    }

    pub(crate) fn services(&self) -> Vec<Value> {
        self.admin.nova("GET", "/os-services?binary=nova-compute", &Value::Null)["services"].as_array().unwrap().clone()
    }

    /// Returns the exit code and the words of `doctor openstack`, however it spaces them.
    pub(crate) fn doctor(&self) -> (i32, String) {
        let config = self.site.0.context().with_file_name("controller-1/controller.toml");
        let (code, said) = self.site.attempt(&format!("doctor openstack --shared-disks --config {}", config.display()));
        (code, Vec::from_iter(said.split_whitespace()).join(" "))
    }

    /// Returns how many of Neutron's agents are alive.
    pub(crate) fn switch_agents(&self) -> usize {
        let agents = self.admin.ask("GET", NEUTRON, "/v2.0/agents", &Value::Null);
        agents["agents"].as_array().unwrap().iter().filter(|agent| agent["alive"] == true).count()
    }

    /// Boots a tenant's server on a host, and waits until it has written to its disk.
    pub(crate) fn create(&self, name: &str, host: u8, disk: &Disk) -> Server {
        let server = self.request(name, host, disk, "small", None);
        self.boots_up(&server);
        server
    }

    /// Asks for a server, perhaps in a server group.
    pub(crate) fn request(&self, name: &str, host: u8, disk: &Disk, flavor: &str, group: Option<&str>) -> Server {
        let volume = if let Disk::Image = disk { None } else { Some(self.create_volume(disk)) };
        let mut source = match &volume {
            None => json!({"imageRef": self.image}),
            Some(id) => json!({"block_device_mapping_v2": [
                {"uuid": id, "source_type": "volume", "destination_type": "volume", "boot_index": 0}
            ]}),
        };
        source["flavorRef"] = flavor.into();
        let hints = group.map_or(json!({}), |group| json!({"group": group}));
        let id = self.request_server(name, host, source, &hints);
        let rbd = volume.map_or_else(|| format!("{id}_disk"), |volume| format!("volume-{volume}"));
        Server { id, rbd }
    }

    /// Waits until a new server has written to its disk.
    pub(crate) fn boots_up(&self, server: &Server) {
        self.settles(server, "ACTIVE");
        eventually(|| self.console(server), |printed| printed.ends_with('1'));
    }

    /// Returns the id of a new volume that holds the guest.
    pub(crate) fn create_volume(&self, disk: &Disk) -> String {
        let created = self.admin.ask("POST", CINDER, "/v3/volumes", &json!({"volume": {"size": 1}}));
        let id = created["volume"]["id"].as_str().unwrap().to_string();
        let path = format!("/v3/volumes/{id}");
        let status = || self.admin.ask("GET", CINDER, &path, &Value::Null)["volume"]["status"].take();
        eventually(status, |status| status != "creating");
        assert_eq!(status(), "available");
        self.admin.ask("POST", CINDER, &format!("{path}/action"), &json!({"os-set_bootable": {"bootable": true}}));
        let mut file = self.guest.clone();
        if let Disk::Encrypted(key) = disk {
            // Cinder would make a key of its own, and format the whole volume with it.
            let luks = &self.luks_type;
            self.plane.sql(&format!(
                "update cinder.volumes set volume_type_id='{luks}', encryption_key_id='{key}' where id='{id}'"
            ));
            file = self.encrypted_guest();
        }
        sh(&format!(
            "qemu-img convert -n -f raw -O raw {file} rbd:vms/volume-{id}:conf={}",
            self.ceph.config().display()
        ));
        id
    }

    pub(crate) fn request_server(&self, name: &str, host: u8, more: Value, hints: &Value) -> String {
        let networks = json!([{"uuid": self.network}]);
        let mut server =
            json!({"name": name, "flavorRef": "small", "networks": networks, "host": format!("host{host}")});
        server.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let request = json!({"server": server, "os:scheduler_hints": hints});
        self.admin.nova("POST", "/servers", &request)["server"]["id"].as_str().unwrap().into()
    }

    /// Stores a tenant's key of three zero bytes, and returns its id.
    pub(crate) fn store_key(&self) -> String {
        let secret = json!({"secret_type": "symmetric", "algorithm": "aes", "bit_length": 24, "payload": "AAAA",
            "payload_content_type": "application/octet-stream", "payload_content_encoding": "base64"});
        let stored = self.tenant.ask("POST", BARBICAN, "/v1/secrets", &secret);
        stored["secret_ref"].as_str().unwrap().rsplit('/').next().unwrap().into()
    }

    /// Nova takes a key's hexadecimal digits for the passphrase.
    fn encrypted_guest(&self) -> String {
        let file = self.site.shared("guest.luks");
        let secret = "--object secret,id=key,data=000000";
        let convert = format!("qemu-img convert {secret} -O luks -o key-secret=key,iter-time=10 {} {file}", self.guest);
        // Its measurement of the hash's speed fails now and then.
        sh(&format!("{convert} || {convert} || {convert}"));
        file
    }

    pub(crate) fn show(&self, server: &Server) -> Value {
        self.admin.nova("GET", &format!("/servers/{}", server.id), &Value::Null)["server"].take()
    }

    pub(crate) fn act(&self, user: &User, server: &Server, action: &Value) {
        user.nova("POST", &format!("/servers/{}/action", server.id), action);
    }

    /// Waits until Nova shows a server in this status, without a task.
    #[track_caller]
    pub(crate) fn settles(&self, server: &Server, status: &str) {
        let read = || {
            let shown = self.show(server);
            assert!(shown["status"] != "ERROR" || status == "ERROR", "{shown}");
            (shown["status"].clone(), shown["OS-EXT-STS:task_state"].clone())
        };
        eventually(read, |(shown, task)| shown == status && task.is_null());
    }

    pub(crate) fn delete(&self, server: &Server) {
        self.admin.nova("DELETE", &format!("/servers/{}", server.id), &Value::Null);
        let listed = || self.admin.nova("GET", "/servers", &Value::Null).to_string();
        eventually(listed, |servers| !servers.contains(&server.id));
        eventually(|| self.qemus(server), Vec::is_empty);
    }

    /// Returns the hosts on which a QEMU of a server runs.
    pub(crate) fn qemus(&self, server: &Server) -> Vec<u8> {
        let is_on = |host: &u8| self.site.host(*host).directory().join("init").exists();
        let search = format!("grep -las 'guest=instanc[e].*{}' /proc/[0-9]*/cmdline || true", server.id);
        (1..=3).filter(is_on).filter(|host| !self.site.sh(*host, &search).is_empty()).collect()
    }

    /// Returns how often the guest on a server's disk has booted, as Ceph has it.
    pub(crate) fn boots(&self, server: &Server) -> u8 {
        let rbd = format!("rbd --conf {} export --no-progress vms/{} -", self.ceph.config().display(), server.rbd);
        // The reader leaves early, of which rbd complains.
        sh(&format!("{rbd} 2>/dev/null | od -An -tu1 -j512 -N1")).parse().unwrap()
    }

    /// Returns what a server's guest has printed: after each write, how often it has booted.
    pub(crate) fn console(&self, server: &Server) -> String {
        let log = self.plane.directory.join(format!("instances/{}/console.log", server.id));
        String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into()
    }

    /// Waits until a server's guest has written in its second boot and Nova is done with it, and returns its only host.
    #[track_caller]
    pub(crate) fn is_recovered(&self, server: &Server) -> u8 {
        eventually(|| self.boots(server), |boots| *boots >= 2);
        eventually(
            || self.show(server),
            |shown| shown["status"] == "ACTIVE" && shown["OS-EXT-STS:task_state"].is_null(),
        );
        let [host] = self.qemus(server)[..] else { panic!("it runs on {:?}", self.qemus(server)) };
        eventually(|| self.show(server)["OS-EXT-SRV-ATTR:host"].clone(), |shown| *shown == format!("host{host}"));
        host
    }

    /// Waits until a command prints these words.
    #[track_caller]
    pub(crate) fn says(&self, line: &str, words: &str) {
        eventually(|| self.site.attempt(line).1, |said| said.contains(words));
    }

    /// Waits until a server's forecast has this result.
    #[track_caller]
    pub(crate) fn forecasts(&self, server: &Server, result: &str) {
        let shown =
            || serde_json::from_str::<Value>(&self.site.attempt(&format!("instance show {} -o json", server.id)).1);
        eventually(
            || shown().unwrap_or_default()["items"][0]["forecast"].clone(),
            |forecast| forecast["overall"]["result"] == result,
        );
    }

    /// Waits until nothing needs a person.
    #[track_caller]
    pub(crate) fn is_green(&self) {
        eventually(|| self.site.attempt("status --check"), |(code, _)| *code == 0);
    }

    /// Boots hosts that were fenced, and takes them back into service as an operator does.
    pub(crate) fn bring_back(&self, hosts: &[u8]) {
        for host in hosts {
            self.site.host(*host).heal().unwrap();
            self.site.host(*host).power_on().unwrap();
        }
        for host in hosts {
            let state = || self.site.items("host list")[usize::from(*host) - 1]["state"].clone();
            eventually(state, |state| state == "up");
            self.site.run(&format!("host maintenance off host{host} --reason repaired"));
            // The third loss within an hour quarantines a host. Otherwise there is nothing to end.
            self.site.attempt(&format!("host set host{host} --end-quarantine"));
        }
        self.is_in_service();
    }

    /// Waits until Nova and Neutron use all hosts.
    pub(crate) fn is_in_service(&self) {
        let works = |service: &Value| service["status"] == "enabled" && service["state"] == "up";
        eventually(|| self.services(), |services| services.iter().all(works));
        eventually(|| self.switch_agents(), |alive| *alive == 3);
    }
}

fn create_network(admin: &User) -> String {
    let network = admin.ask("POST", NEUTRON, "/v2.0/networks", &json!({"network": {"name": "net"}}));
    let id = network["network"]["id"].as_str().unwrap();
    let subnet = json!({"network_id": id, "cidr": "192.0.2.0/24", "ip_version": 4, "enable_dhcp": false});
    admin.ask("POST", NEUTRON, "/v2.0/subnets", &json!({"subnet": subnet}));
    id.into()
}

fn create_luks_type(admin: &User) -> String {
    let created = admin.ask("POST", CINDER, "/v3/types", &json!({"volume_type": {"name": "luks"}}));
    let id = created["volume_type"]["id"].as_str().unwrap();
    let encryption = json!({"encryption": {"provider": "luks", "control_location": "front-end"}});
    admin.ask("POST", CINDER, &format!("/v3/types/{id}/encryption"), &encryption);
    id.into()
}

/// Starts `nova-compute` and Neutron's agent on each host, now and at each boot.
fn make_compute_hosts(site: &Site, plane: &ControlPlane) {
    let names = (1..=3).map(|host| format!("{} host{host}\n", site.host(host).address()));
    std::fs::write(plane.directory.join("hosts"), names.collect::<String>() + "127.0.0.1 localhost\n").unwrap();
    let script = std::env::current_dir().unwrap().join("tests/rig/cloud/compute-host.sh");
    for host in (1..=3).map(|number| site.host(number)) {
        let agent = std::fs::read_to_string(host.directory().join("command")).unwrap();
        let arguments = format!("{} {} {}", plane.installed, plane.directory.display(), host.directory().display());
        host.set_command(&format!("unshare --uts {} {arguments}\n{agent}", script.display())).unwrap();
        host.kill_command().unwrap();
    }
}

/// Configures a console on every controller, and metrics on the first. Returns the URL of those.
fn open_ports(site: &Site) -> String {
    let listener = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let ids = site.0.controllers();
    let (metrics, consoles) = (listener(), Vec::from_iter(ids.iter().map(|_| listener())));
    let metrics = metrics.local_addr().unwrap();
    for (nth, (id, console)) in ids.iter().zip(&consoles).enumerate() {
        let drop_ins = site.0.context().with_file_name(format!("{id}/controller.d"));
        let mut ports = format!("console_listen = '{}'\n", console.local_addr().unwrap());
        ports.extend((nth == 0).then(|| format!("metrics_listen = '{metrics}'\n")));
        std::fs::create_dir_all(&drop_ins).unwrap();
        std::fs::write(drop_ins.join("ports.toml"), ports).unwrap();
    }
    format!("http://{metrics}")
}

/// Gives every controller the credential that the manual recommends.
fn connect_controllers(site: &mut Site, plane: &ControlPlane) {
    let [admins, own] = ["admin.yaml", "quorumfence.yaml"].map(|name| plane.directory.join(name));
    let auth = json!({"auth_url": plane.keystone_url(), "username": "admin", "password": PASSWORD,
        "project_name": "admin", "user_domain_id": "default", "project_domain_id": "default"});
    std::fs::write(&admins, json!({"clouds": {"north": {"auth": auth}}}).to_string()).unwrap();
    std::fs::set_permissions(&admins, std::fs::Permissions::from_mode(0o600)).unwrap();
    site.run(&format!(
        "openstack bootstrap-credential --clouds {} --cloud north --out {}",
        admins.display(),
        own.display()
    ));
    for id in site.0.controllers() {
        let drop_ins = site.0.context().with_file_name(format!("{id}/controller.d"));
        std::fs::write(drop_ins.join("openstack.toml"), format!("[openstack]\nclouds = '{}'\n", own.display()))
            .unwrap();
        site.0.kill(id).unwrap();
        site.0.start(id).unwrap();
    }
}
