//! Tests of the configuration parser. `node/tests/cli/nova/configuring.rs` compares it with openstacksdk.

use super::*;

const CLOUDS: &str = "clouds:\n  north:\n    auth:\n      auth_url: https://keystone.example:5000/\n      username: \
                      fencer\n      password: 12345\n      project_name: service\n      user_domain_id: default\n    \
                      region_name: one\n    cacert: /etc/ca.pem\n  south:\n    auth_type: v3applicationcredential\n    \
                      auth:\n      auth_url: http://keystone.example/identity/v3\n      application_credential_id: \
                      ac1\n      application_credential_secret: s3cret\n";

#[test]
fn a_password_and_an_application_credential_are_read() {
    let named = |name: &str, domain_id: Option<&str>| Named::Name {
        name: name.into(),
        domain_id: domain_id.map(Into::into),
        domain: "Default".into(),
    };
    let north = Cloud {
        auth_url: "https://keystone.example:5000/v3".into(),
        login: Login::Password {
            user: named("fencer", Some("default")),
            password: Secret::new("12345"),
            project: named("service", None),
        },
        selector: Selector { region: Some("one".into()), ..Selector::default() },
        compute: None,
        tls: Tls { authorities: Some("/etc/ca.pem".into()), ..Tls::default() },
    };
    assert_eq!(Cloud::parse(CLOUDS, "north"), Ok(north.clone()));
    let login = Login::Credential { id: "ac1".into(), secret: Secret::new("s3cret") };
    let auth_url = "http://keystone.example/identity/v3".into();
    let south = Cloud { auth_url, login, selector: Selector::default(), tls: Tls::default(), ..north };
    assert_eq!(Cloud::parse(CLOUDS, "south"), Ok(south.clone()));
    assert!(!format!("{south:?}").contains("s3cret"));
}

#[test]
fn a_cloud_with_another_login_is_written_as_it_is_read() {
    let north = Cloud::parse(CLOUDS, "north").expect("it is there");
    let credential = Credential { id: "ac1".into(), secret: Secret::new("a \"quote\": {and} more") };
    let login = Login::Credential { id: credential.id.clone(), secret: credential.secret.clone() };
    let written = north.described_with(&credential, "no");
    assert_eq!(Cloud::parse(&written, "no"), Ok(Cloud { login, ..north }), "{written}");
}

#[test]
fn a_mistake_is_named_and_no_secret_is() {
    let refusal = |text: &str, cloud: &str| Cloud::parse(text, cloud).expect_err("it is refused").to_string();
    assert_eq!(refusal(CLOUDS, "nroth"), "it has no cloud 'nroth'; available clouds: north, south");
    assert_eq!(refusal("", "north"), "it has no cloud 'north'; available clouds: none");
    assert_eq!(refusal(&CLOUDS.replace("password: 12345", ""), "north"), "cloud 'north' has no auth.password");
    assert_eq!(refusal(CLOUDS, ""), "it has several clouds, so name one: north, south");
    for line in ["auth_type: v3oidcpassword", "system_scope: all"] {
        let said = refusal(&CLOUDS.replace("cacert: /etc/ca.pem", line), "north");
        assert!(said.contains(line.split(':').next().unwrap()) && said.contains("is not supported"), "{said}");
    }
    assert!(refusal("clouds: {a: {profile: vexxhost}}", "a").contains("profile 'vexxhost'"));
    let broken = refusal("clouds:\n  north:\n   password: s3cret\n  \t- x: [s3cret", "north");
    assert!(broken.starts_with("it is not YAML: line") && !broken.contains("s3cret"), "{broken}");
}

#[test]
fn an_openrc_file_that_needs_a_shell_is_refused_with_its_line() {
    for (line, why) in [
        ("export OS_PASSWORD=$OS_PASSWORD_INPUT", "only a shell can compute OS_PASSWORD"),
        ("export OS_PASSWORD=\"s3cret$(cat file)\"", "only a shell can compute OS_PASSWORD"),
        ("export OS_PASSWORD='s3cret", "a quotation mark is not closed"),
        ("if true; then export OS_PASSWORD=s3cret; fi", "OS_PASSWORD is set under a condition or by another command"),
        ("source other.rc", "it reads another file"),
    ] {
        let read = Cloud::parse(&format!("export OS_USERNAME=ha\n{line}\n"), "");
        assert_eq!(read, Err(Error::Openrc { line: 2, why: why.into() }));
    }
}

#[test]
fn aliases_and_nesting_are_bounded() {
    let doubling = (1..40).map(|at| format!("a{at}: &a{at} [*a{0}, *a{0}]\n", at - 1));
    for text in
        [doubling.fold("a0: &a0 x\n".to_string(), |text, line| text + &line), "[".repeat(100) + &"]".repeat(100)]
    {
        assert_eq!(Cloud::parse(&text, "a"), Err(Error::Yaml("it has more than 32 levels or 100000 values".into())));
    }
}
