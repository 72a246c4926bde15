//! Hand-written guest tags, host limits and the `instance` commands.

use serde_json::json;

use crate::site::{NAMESPACE, PROGRAM, Site, guest, has, until};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_is_protected_or_named_however_it_was_tagged() {
    let site = Site::armed();
    let tagged = |name, tag| site.start(1, name, &guest(name, "").replace("enabled='true'", tag));
    tagged("capital", "enabled='True' priority='2000'");
    tagged("typo", "enabled='ture'");
    tagged("out", "enabled='yes'");
    site.start(1, "late", &guest("late", "").replace(NAMESPACE, "urn:other"));
    for (name, enabled) in [("late", true), ("out", false)] {
        site.sh(1, &format!("virsh metadata {name} {NAMESPACE} --key ha --set '<vm enabled=\"{enabled}\"/>'"));
    }
    site.says("doctor", "capital on host1 is protected, but the tag's priority=\"2000\"");
    site.says("doctor", "typo on host1 is not protected: the tag's enabled=\"ture\"");
    site.says("doctor", "late on host1 is protected, but its live and its persistent tag differ");
    site.says("doctor", "out on host1 is not protected");
    site.kill(1);
    site.says("event list", "2 started, 0 parked");
    site.runs_on("capital", &[2, 3]);
    has(&site.sh(site.runs_on("late", &[2, 3]), &format!("virsh metadata late {NAMESPACE} --config")), "\"true\"");
    assert_eq!(["typo", "out"].map(|name| site.show(name)["state"].clone()), ["down", "down"]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_thousand_guests_and_a_megabyte_are_protected_and_what_is_past_that_is_named() {
    let site = Site::armed();
    let padded = |name: &str, bytes| {
        guest(name, "").replace("<os>", &format!("<description>{}</description><os>", "x".repeat(bytes)))
    };
    site.start(1, "large", &padded("large", 1_040_000));
    site.define(1, &padded("huge", 1_100_000));
    let define = |number| {
        let file = site.shared(&format!("vm{number}.xml"));
        std::fs::write(&file, padded(&format!("vm{number}"), 8000)).unwrap();
        format!("define {file};")
    };
    site.sh(1, &format!("virsh -q '{}'", (1..1000).map(define).collect::<String>()));
    site.says("doctor", "1000 of 1001 guests have protection switched on");
    site.says("doctor", "Every protected guest could run on another host");
    site.wait_for_table(1, "vm999");
    site.define(1, &guest("extra", ""));
    site.says("doctor", "extra on host1 is not protected: its host has 1000 protected guests already");
    site.says("doctor", "huge on host1 is not protected: the definition has");
    site.kill(1);
    site.runs_on("large", &[2, 3]);
    site.run("instance start vm999");
    site.runs_on("vm999", &[2, 3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_is_set_stopped_started_exported_and_forgotten_by_name() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", "<graphics type='vnc' passwd='s3cret'><listen type='none'/></graphics>"));
    site.run("instance set web --priority 900 --may-lose tpm");
    for place in ["--live", "--config"] {
        has(
            &site.sh(1, &format!("virsh metadata web {NAMESPACE} {place}")),
            r#"enabled="true" priority="900" may-lose="tpm""#,
        );
    }
    assert_eq!(site.show("web")["targets"]["hosts"], json!(["host2", "host3"]));
    has(&site.run("explain instance web"), "carried out priority 900");
    let fails = |line, code, words| {
        let (exit, said) = site.attempt(line);
        has(&said, words);
        assert_eq!(exit, code, "{said}");
    };
    fails("instance start nobody", 3, "is not known");
    fails("instance forget web", 7, "may be running on host1");
    fails("instance stop web --timeout 5s", 5, "--force");
    has(&site.run("instance stop web --force"), "web is stopped");
    fails("instance forget web", 7, "still defined on host1");
    let exported = site.run("instance export web");
    assert_eq!(exported.trim(), site.sh(1, "virsh dumpxml --security-info --migratable web").trim());

    site.sh(1, "virsh undefine web");
    has(&site.run("instance start web"), "web is running on host1");
    site.sh(1, "virsh destroy web; virsh attach-disk web /dev/absent vdb --config --sourcetype block");
    fails("instance start web", 1, "/dev/absent");
    site.sh(1, "virsh undefine web");
    until(|| site.attempt("instance forget web"), |(code, _)| *code == 0);
    site.sh(2, &format!("{PROGRAM} agent guard allow web"));
    site.start(2, "web", &exported);
}
