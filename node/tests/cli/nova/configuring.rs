//! Differential test: openstacksdk and the controller read the same configuration files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorumfence_drivers::hypervisor::nova::clouds::{Cloud, Login, Named};
use quorumfence_drivers::secret::Secret;
use quorumfence_node_server::config::OpenStack;
use serde_json::{Value, json};

const USER: &str = "username: ha, password: plum, project_name: service";
const DOMAINS: &str = "user_domain_name: Staff, project_domain_id: d1";
const URL: &str = "auth_url: 'http://keystone/v3'";

/// The entry of cloud `lab`. URL, USER and DOMAINS stand for the constants, and AUTH for all three.
const ENTRIES: [&str; 27] = [
    "auth: {AUTH}",
    "auth: {AUTH, password: 0815}",
    "auth: {AUTH, password: 20260101}",
    "auth: {AUTH, password: 1e5}",
    "auth: {AUTH, password: '{a} # b'}",
    "auth: {AUTH, user_id: u1, project_id: p1}",
    "auth: {URL, USER, default_domain_name: Staff}",
    "auth: {URL, USER, domain_name: Staff}",
    "auth: {URL, DOMAINS, username: ha, password: plum, tenant_name: old}",
    "auth: {URL, USER, user-domain-name: Staff, project-domain-id: d1}, region-name: Two",
    "URL, USER, DOMAINS",
    "auth: {AUTH}, project_name: outer, username: outer",
    "auth: {AUTH}, auth_type: v3password, regions: [Two, One]",
    "auth: {AUTH}, region_name: 'Two,One'",
    "auth: {AUTH}, interface: admin, regions: [{name: Two, values: {interface: internal}}]",
    "auth: {USER, DOMAINS, auth_url: 'http://{region_name}.example/v3'}, region_name: Two",
    "auth: {AUTH}, endpoint_type: internalURL",
    "auth: {AUTH}, interface: internal, compute_interface: admin, region_name: One, compute_region_name: Two",
    "auth: {AUTH}, interface: [internal, public]",
    "auth: {AUTH}, compute_endpoint: 'http://nova/v2.1'",
    "auth: {AUTH}, compute_endpoint_override: '', cacert: '', region_name: '', cert: ~",
    "auth: {AUTH}, cacert: ~/ca.pem, cert: /client.pem, key: ~/client.key",
    "auth: {AUTH}, verify: false, cacert: /ca.pem",
    "auth: {AUTH}, insecure: 'True'",
    "auth: {AUTH}, verify: /ca.pem",
    "auth_type: v3applicationcredential, auth: {URL, application_credential_id: c1, application_credential_secret: plum}",
    "auth_type: v3applicationcredential, auth: {URL, DOMAINS, username: ha, application_credential_name: n, application_credential_secret: s}",
];

const KOLLA_OPENRC: &str = "# Clear any old environment.\nfor key in $( set | awk '{FS=\"=\"} /^OS_/ {print $1}' ); do unset $key ; done\n\
    export OS_PROJECT_DOMAIN_NAME='Default'\nexport OS_USER_DOMAIN_NAME=Default # a comment\nexport OS_PROJECT_NAME=\"admin\"\n\
    export OS_TENANT_NAME=$OS_PROJECT_NAME\nexport OS_USERNAME=admin\nexport OS_PASSWORD='a$b #c'\\''d'\n\
    export OS_AUTH_URL=http://keystone/v3\nexport OS_INTERFACE=internal\nexport OS_ENDPOINT_TYPE=internalURL\n\
    export OS_REGION_NAME=One\nexport OS_AUTH_PLUGIN=password\nexport OS_PROJECT_ID=p1\nunset OS_PROJECT_ID\n";

fn cases() -> Vec<Vec<(&'static str, String)>> {
    let filled = |text: &str| {
        text.replace("AUTH", "URL, USER, DOMAINS")
            .replace("{URL", &format!("{{{URL}"))
            .replace("USER", USER)
            .replace("DOMAINS", DOMAINS)
    };
    let lab = |entry: &str| filled(&format!("clouds:\n  lab: {{{entry}}}\n"));
    let mut cases = Vec::from_iter(ENTRIES.map(|entry| vec![("clouds.yaml", lab(entry))]));
    let merged = "clouds:\n  a: &a {auth: {AUTH}, interface: admin}\n  b: &b {interface: internal, region_name: Two}\n  lab:\n    <<: [*a, *b]\n    region_name: One\n";
    let profile = "public-clouds:\n  ours: {auth: {URL}, regions: [Two, One], interface: internal}\n";
    cases.extend([
        vec![("clouds.yaml", filled(merged))],
        vec![("clouds.yaml", lab("auth: {AUTH}")), ("secure.yaml", lab("auth: {password: other}"))],
        vec![("clouds.yaml", lab("profile: ours, auth: {USER, DOMAINS}")), ("clouds-public.yaml", filled(profile))],
        vec![
            ("clouds.yaml", lab("cloud: ours, region_name: One, auth: {USER, DOMAINS}")),
            ("clouds-public.yaml", filled(profile)),
        ],
        vec![("openrc", KOLLA_OPENRC.into())],
    ]);
    cases
}

fn by_sdk(directory: &Path) -> Value {
    let python = PathBuf::from(std::env::var("QUORUMFENCE_TEST_OPENSTACK").unwrap()).join("python3");
    let script = std::env::current_dir().unwrap().join("tests/cli/nova/read_with_sdk.py");
    let mut command = Command::new("bash");
    command.args(["-c", "[ ! -e openrc ] || . ./openrc; exec \"$@\"", "-"]).args([python, script]);
    let output = command.current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn by_us(file: PathBuf) -> Value {
    let Cloud { auth_url, login, selector, compute, tls } =
        OpenStack { clouds: file, cloud: "lab".into(), shared_disks: false }.read().unwrap();
    let text = |secret: Secret| String::from_utf8(secret.expose().to_vec()).unwrap();
    let named = |named| match named {
        Named::Id(id) => id,
        Named::Name { name, domain_id, domain } => format!("{name}@{}", domain_id.unwrap_or(domain)),
    };
    let login = match login {
        Login::Credential { id, secret } => vec![id, text(secret)],
        Login::NamedCredential { name, user, secret } => vec![name, named(user), text(secret)],
        Login::Password { user, password, project } => vec![named(user), text(password), named(project)],
    };
    // The one intended difference: without a choice the SDK takes the public endpoint, and a controller the internal one.
    let interfaces = if selector.interfaces.is_empty() { vec!["public".into()] } else { selector.interfaces };
    let verify = if tls.is_unverified { json!(false) } else { tls.authorities.map_or(json!(true), |path| json!(path)) };
    let cert = Vec::from_iter(tls.certificate.into_iter().chain(tls.key));
    json!({"auth_url": auth_url, "login": login, "region": selector.region, "interfaces": interfaces, "compute": compute, "verify": verify, "cert": cert})
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn what_openstacksdk_reads_is_read_alike() {
    for files in cases() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in &files {
            fs::write(directory.path().join(name), text).unwrap();
            fs::set_permissions(directory.path().join(name), Permissions::from_mode(0o600)).unwrap();
        }
        assert_eq!(by_us(directory.path().join(files[0].0)), by_sdk(directory.path()), "{files:?}");
    }
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn only_the_file_with_the_password_must_be_private() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, auth: &str, mode| {
        fs::write(directory.path().join(name), format!("clouds: {{lab: {{auth_type: password, auth: {{{auth}}}}}}}"))
            .unwrap();
        fs::set_permissions(directory.path().join(name), Permissions::from_mode(mode)).unwrap();
    };
    let openstack =
        OpenStack { clouds: directory.path().join("clouds.yaml"), cloud: String::new(), shared_disks: false };
    write("clouds.yaml", URL, 0o644);
    write("secure.yaml", USER, 0o644);
    assert!(format!("{:?}", openstack.read().unwrap_err()).contains("NotPrivate"));
    write("secure.yaml", USER, 0o600);
    assert_eq!(openstack.read().unwrap().auth_url, "http://keystone/v3");
}
