//! The operator's guide on three machines: its site file, and each of its commands as it stands there.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use tokio::time::Instant;

use crate::ansible::tool;
use crate::fleet::{Fleet, PASSWORD};
use crate::{Machine, package};

const GUIDE: &str = include_str!("../../../deploy/docs/guide.md");
const README: &str = include_str!("../../../README.md");

/// Accepts every message, and writes it to /var/tmp/messages.
const CHAT_SERVER: &str = r#"
import http.server

class Chat(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("/var/tmp/messages", "ab") as messages:
            messages.write(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()

http.server.HTTPServer(("192.0.2.3", 8080), Chat).serve_forever()
"#;

fn commands_in(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| line.starts_with("quorumfence "))
}

fn site_file_in(page: &str) -> &str {
    let (_, rest) = page.split_once("```yaml\n").expect("it shows a site file");
    rest.split_once("```").expect("the block is closed").0
}

fn refuses(machine: &Machine, line: &str, words: &str) {
    let ran = machine.run(line);
    assert!(!ran.status.success() && String::from_utf8_lossy(&ran.stderr).contains(words), "{line}: {ran:?}");
}

struct Site {
    fleet: Fleet,
    /// The commands of the guide that have not run yet.
    untried: RefCell<BTreeSet<&'static str>>,
}

impl Site {
    /// Boots three hosts with the package, the site file on host3, and the guests `web` and `db` on host1.
    fn boot(systems: [&Path; 3], package: &str) -> Self {
        let mut fleet = Fleet::boot_systems(systems, package);
        for machine in &fleet.machines {
            machine.must("dpkg --install /quorumfence.deb");
        }
        fleet.wire_in_band(3);
        for number in 1..=3 {
            fleet.let_controller_see_its_host(number);
        }
        // The machines share a bind mount, which unlike NFS must be declared.
        let site = site_file_in(GUIDE).replace("name: default", "name: default, shared_storage: /shared");
        fleet.host(3).must(&format!(
            "cd /var/tmp && umask 077 && echo {PASSWORD} >bmc.password && echo http://192.0.2.3:8080/chat >slack.url \
             && cat >site.yaml <<'END'\n{site}END"
        ));
        fleet.host(3).must(&format!("cat >/chat.py <<'END'\n{CHAT_SERVER}END\nsystemd-run python3 /chat.py"));
        fleet.machines[2].until_prints("ss --tcp --listening --numeric", "192.0.2.3:8080");
        for guest in ["web", "db"] {
            fleet.start_plain_guest(1, guest, "/shared");
        }
        Self { fleet, untried: RefCell::new(commands_in(GUIDE).collect()) }
    }

    /// Returns the first command of the guide that begins with these words, and counts it as tried.
    fn command(&self, beginning: &str) -> &'static str {
        let beginning = format!("quorumfence {beginning}");
        let command = commands_in(GUIDE).find(|command| *command == beginning);
        let command = command.or_else(|| commands_in(GUIDE).find(|command| command.starts_with(&beginning)));
        let command = command.unwrap_or_else(|| panic!("the guide does not show '{beginning}'"));
        self.untried.borrow_mut().remove(command);
        command
    }

    /// Runs a command of the guide, which must succeed. `--yes` stands for the operator's answer to its question.
    fn run(&self, host: usize, beginning: &str) -> String {
        self.fleet.host(host).must(&format!("cd /var/tmp && {} --yes", self.command(beginning)))
    }

    fn run_with_token(&self, machine: &Machine, beginning: &str, token: &str) -> String {
        machine.must(&self.command(beginning).replace("TOKEN", token.trim()))
    }

    fn until_prints(&mut self, line: &str, wanted: &str) {
        self.fleet.machines[2].until_prints(line, wanted);
    }

    fn run_until_accepted(&mut self, beginning: &str) {
        let line = format!("{} --yes && echo accepted", self.command(beginning));
        self.until_prints(&line, "accepted");
    }

    fn until_green(&mut self) {
        self.until_prints("quorumfence status", " 3 up,");
        self.until_prints("quorumfence status", "2 of 2 guests would be recovered");
        self.fleet.host(3).must("quorumfence status --check");
    }

    fn run_five_commands(&mut self) {
        let began = Instant::now();
        let created = self.run(1, "cluster init");
        let printed = commands_in(&created).next().expect("it prints the next command");
        let (join, token) = printed.rsplit_once(' ').expect("it ends with the token");
        for number in [2, 3] {
            self.run_with_token(self.fleet.host(number), join.trim_start_matches("quorumfence "), token);
        }
        self.run(3, "site apply");
        let armed = self.fleet.host(3).must(&format!("{} 2>&1", self.command("arm --reason \"site applied\"")));
        assert!(armed.contains("ok   Protected guests: 2 of 2"), "{armed}");
        assert!(
            armed.contains("BMC answers: recovered after about 6 s") && armed.contains("GAP  A host's plug is pulled"),
            "{armed}"
        );
        self.until_green();
        eprintln!("from the installed package to green: {:.1?}", began.elapsed());
        let status = self.run(2, "status");
        assert!(status.contains("2 of 2"), "{status}");
    }

    /// Ends host1 as a kernel panic would, and waits until each of its guests runs once on another host.
    fn lose_host1(&mut self) {
        self.fleet.kill(1);
        self.until_prints("quorumfence instance list | grep -wE 'web|db' | grep -wv host1 | grep -cw running", "2");
        let copies = [2, 3].map(|number| self.fleet.host(number).must("virsh list --name")).concat();
        let mut copies: Vec<&str> = copies.split_whitespace().filter(|guest| *guest != "scratch").collect();
        copies.sort_unstable();
        assert_eq!(copies, ["db", "web"]);
        assert_eq!(self.fleet.orders(), "/bmc1/orders:off\n");
    }

    /// These machines start no service by themselves.
    fn start_host1(&self) {
        self.fleet.let_controller_see_its_host(1);
        self.fleet.host(1).must("systemctl start quorumfence-controller quorumfence-agent");
    }

    fn check_the_result_and_choose_guests(&mut self) {
        assert!(self.run(3, "whatif host1").contains("web"));
        self.run(3, "notify test chat");
        self.fleet.host(3).must("test -s /var/tmp/messages");

        self.fleet.start_plain_guest(3, "scratch", "/var/tmp");
        self.until_prints("quorumfence finding list", "pinned");
        assert!(self.run(3, "instance list").contains("scratch"));
        self.run(3, "finding accept pinned scratch");
        self.run(3, "instance set scratch");
        self.run(3, "instance set web db");
        self.until_green();

        let link = self.run(2, "console login");
        let link = link.split_whitespace().find(|word| word.starts_with("https://")).expect("a link");
        let authority = "/var/lib/quorumfence/ca.pem";
        self.fleet.host(3).must(&format!("curl --fail --silent --show-error --cacert {authority} '{link}'"));
    }

    fn add_a_host_and_an_operator(&mut self, package: &str) {
        let fourth = self.fleet.boot_another(4, package);
        fourth.must("dpkg --install /quorumfence.deb");
        self.run_with_token(&fourth, "agent join", &self.run(3, "token create --role agent"));
        assert!(!fourth.run("quorumfence status").status.success(), "an agent alone has no command line");
        self.run_with_token(&fourth, "operator join", &self.run(3, "token create --role operator"));
        fourth.must("quorumfence status && quorumfence host remove host4 --reason tried --yes");
    }

    fn do_maintenance(&mut self) {
        self.until_green();
        self.run(3, "status --check");
        self.run(3, "doctor");
        let members = self.run(3, "member list");
        assert_eq!(members.matches(" voter ").count(), 3, "{members}");
        assert!(members.contains("host2"), "{members}");
        self.run(3, "host drain host2");
        assert!(self.run(3, "host list").contains("maintenance"));
        self.run(3, "host maintenance off host2");
        self.run(3, "host restore host2");
        self.run(3, "host maintenance on host2");
        self.run(3, "host maintenance off host2");
        self.run(3, "disarm");
        self.run(3, "arm --reason \"done\" --dry-run");
        self.run(3, "arm --reason \"done\"");
        self.run(3, "cluster backup");
        self.fleet.host(3).must("test -s /var/tmp/site.backup");
    }

    fn repair_a_fenced_host(&mut self) {
        assert!(self.run(3, "incident list").contains("host1"));
        assert!(self.run(3, "explain host host1").contains("off"));
        self.run(3, "host power on host1");
        assert!(self.fleet.orders().ends_with("/bmc1/orders:power-1\n"));
        self.fleet.boot_again();
        self.start_host1();
        self.until_green();

        assert!(self.run(3, "instance show web").contains("running"));
        self.fleet.host(3).must("quorumfence instance stop web --force --reason tried --yes");
        self.run(3, "instance start web");
        self.run(3, "cluster status");
        assert!(self.run(3, "status --local").contains("applied at controller-3"));
        self.run(3, "config validate");
    }

    fn help_a_fence_whose_bmc_is_dead(&mut self) {
        self.run(3, "fence test host1");
        self.fleet.host(3).must("ip address delete 192.0.2.101/24 dev lan");
        self.fleet.kill(1);
        self.until_prints("quorumfence status", "[silent]");
        self.fleet.host(3).must(&format!("{} --yes --no-wait", self.command("host fence host1")));
        self.run(3, "fence cancel host1");
        // It is refused until the dead controller's last vote has expired.
        self.run_until_accepted("host confirm-dead host1");
        self.fleet.host(3).must("ip address add 192.0.2.101/24 dev lan");
    }

    fn replace_a_controller(&mut self) {
        self.run(3, "member remove controller-1");
        self.run(3, "cert revoke host1.agent");
        let token = self.run(3, "token create --role controller");
        self.fleet.boot_again();
        self.fleet.let_controller_see_its_host(1);
        let first = self.fleet.host(1);
        assert!(!first.run("quorumfence member list").status.success(), "root's access ended with its controller");
        let join = self.command("controller join --console --with-agent --controller 192.0.2.3");
        let join = join.replace("TOKEN", token.trim());
        refuses(first, &join, "controller-1 was removed from the cluster");
        first.must(
            "systemctl stop quorumfence-controller quorumfence-agent && cd /var/lib && \
             mv quorumfence quorumfence-agent /var/tmp",
        );
        first.must(&join);
        assert_eq!(first.must("quorumfence member list").matches(" voter ").count(), 3);
        self.until_green();
    }

    fn report_a_bug_and_remove_a_host(&mut self) {
        self.run(3, "bug-report");
        let report = self.fleet.host(3).must("cat /var/tmp/report.txt");
        assert!(report.contains(env!("CARGO_PKG_VERSION")) && report.contains("host1"), "{report}");
        assert!(!report.contains(PASSWORD) && !report.contains("8080/chat"), "{report}");

        self.fleet.host(3).must("quorumfence member remove controller-2 --demote --reason tried --yes");
        self.fleet.host(3).must("quorumfence host fence host2 --reason tried --yes --force --no-wait");
        self.fleet.kill(2);
        self.until_prints("quorumfence instance list | grep -wE 'web|db' | grep -wv host2 | grep -cw running", "2");
        // It is refused while a power-off may still arrive.
        self.run_until_accepted("host remove host2");
    }
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn five_commands_protect_the_guests_of_debian_13_from_the_loss_of_the_first_host() {
    assert_eq!(site_file_in(README), site_file_in(GUIDE));
    let built = tempfile::tempdir().expect("a temporary directory");
    let debian_13 = tool("../debian-13");
    let mut site = Site::boot([&debian_13, &debian_13, Path::new("/")], &package(built.path()));
    site.run_five_commands();
    site.lose_host1();
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn every_command_of_the_guide_succeeds_on_debian_12() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let package = package(built.path());
    let mut site = Site::boot([Path::new("/"); 3], &package);
    site.run_five_commands();
    site.check_the_result_and_choose_guests();
    site.add_a_host_and_an_operator(&package);
    site.do_maintenance();
    site.lose_host1();
    site.repair_a_fenced_host();
    site.help_a_fence_whose_bmc_is_dead();
    site.replace_a_controller();
    site.report_a_bug_and_remove_a_host();
    assert_eq!(site.untried.into_inner(), BTreeSet::new());
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_first_setup_with_mistakes_ends_with_three_voters_and_three_agents() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut site = Site::boot([Path::new("/"); 3], &package(built.path()));
    let [first, second, third] = &site.fleet.machines;
    let init = site.command("cluster init");
    refuses(first, &init.replace("192.0.2.1", "127.0.0.1"), "other hosts cannot reach 127.0.0.1:7420");
    let created = first.must(init);
    let join = commands_in(&created).next().expect("it prints the next command");

    // A join is interrupted at several moments, and has a name that is taken.
    for seconds in ["0.1", "0.2", "0.4", "0.8"] {
        second.run(&format!("timeout --signal KILL {seconds} {join} --host host1"));
    }
    refuses(second, &format!("{join} --host host1"), "host1");
    second.must(join);
    assert!(first.must("quorumfence cert list").contains("host2.controller-2"));

    // A second cluster is created by mistake, and its agent is left running.
    third.must(&init.replace("192.0.2.1", "192.0.2.3"));
    refuses(third, join, "/var/lib/quorumfence /var/lib/quorumfence-agent /var/tmp/.config/quorumfence/operator.toml");
    third.must("mkdir /old && mv /var/lib/quorumfence /var/lib/quorumfence-agent /var/tmp/.config/quorumfence/* /old");
    refuses(third, join, "stop quorumfence-controller.service");
    third.must(&format!("systemctl stop quorumfence-controller.service && {join}"));

    let members = third.must("quorumfence member list");
    assert!(members.matches(" voter ").count() == 3 && members.lines().count() == 4, "{members}");
    site.run(3, "site apply");
    site.run(3, "arm --reason \"site applied\"");
    site.until_green();
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_witness_joins_with_one_command() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let site = Site::boot([Path::new("/"); 3], &package(built.path()));
    let [first, second, witness] = &site.fleet.machines;
    let created = first.must(site.command("cluster init"));
    let join = commands_in(&created).next().expect("it prints the next command");
    second.must(join);
    for _ in 0..2 {
        witness.must(&join.replace("--with-agent", "--witness"));
    }
    assert_eq!(witness.must("quorumfence member list").matches(" voter ").count(), 3);
    witness.must("systemctl is-enabled quorumfence-controller && ! systemctl is-enabled quorumfence-agent");
    assert!(!witness.must("quorumfence host list").contains("host3"));
}
