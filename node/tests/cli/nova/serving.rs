//! Selection of servers and targets, and management of compute services.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::{Nova, clouds};
use quorumfence_drivers::order::{ComputeServices, SendDeadline};
use quorumfence_machine::{ClusterTime, DesiredService, LogIndex, Outcome, ServiceState, ServiceWork};

use super::entering::openstack;
use super::site::Site;

fn service(site: &Site, host: &str) -> (String, bool) {
    site.cloud.ask(&format!("service/{host}"))
}

/// One cloud for all of it: Nova takes longer to start than any of this does.
#[test]
#[ignore = "needs Nova and Keystone"]
fn what_is_tagged_goes_to_the_reserved_host_and_the_failed_one_returns_once_it_has_cleaned_up() {
    let mut site = Site::open("nova-shared-disks", "credential");
    let rules = "segment recovery north --method reserved_host --evacuate-all-instances false --metadata-key keep \
                 --ignore-instances-in-error-state false --add-reserved-host-to-aggregate true --disable-stopped-compute true";
    site.lab.must(&rules.split(' ').collect::<Vec<_>>());
    let [locked, broken, paused] = ["locked", "broken", "paused"].map(|how| {
        let id = site.cloud.boot("cmp-1", how);
        site.cloud.ask::<()>(&format!("tag/{id}/keep/True"));
        site.cloud.ask::<()>(&format!("make/{id}/{how}"));
        id
    });
    let untagged = site.cloud.boot("cmp-1", "untagged");
    for host in ["cmp-1", "cmp-2"] {
        site.cloud.ask::<()>(&format!("gather/{host}"));
    }
    for (id, fate, by) in [
        (&broken, "it is evacuated by method reserved_host", "metadata keep=True"),
        (&paused, "it stays: it was paused", "metadata keep=True"),
        (&untagged, "it stays: no tag asks", "no metadata keep"),
    ] {
        let told = site.lab.must(&["instance", "explain", id, "--config", "c1/controller.toml"]);
        assert!(told.contains(fate) && told.contains(by), "{told}");
    }

    site.lab.must(&["host", "reserve", "cmp-3"]);
    site.wait_for_event("host cmp-3 has a compute service that is disabled");
    assert_eq!(service(&site, "cmp-3"), ("disabled".into(), false));

    let payload = r#"{"event": "STOPPED", "process_name": "nova-compute"}"#;
    let report = ["notification", "create", "PROCESS", "cmp-1", "2026-12-24T01:38:50", payload];
    openstack(&site.lab, "password", &report).expect("it is taken");
    site.wait_for_event("is settled: its compute service is up to date in Nova");
    assert_eq!(service(&site, "cmp-1"), ("disabled".into(), false));

    site.fail_first_host();
    let guests = site.recovered();
    assert_eq!(guests["cmp-3"], [(locked.clone(), "running".into()), (broken.clone(), "running".into())].into());
    assert_eq!((site.cloud.calls().len(), site.events("2 started, 1 parked")), (2, 1));
    assert!(site.cloud.ask::<bool>(&format!("locked/{locked}")), "its lock went along");
    assert_eq!(site.cloud.ask::<Vec<Vec<String>>>("aggregates"), [vec!["cmp-1", "cmp-3"], vec!["cmp-2"]]);
    assert_eq!(service(&site, "cmp-3"), ("enabled".into(), false));

    returns(&site);
    assert_eq!(site.cloud.guests()["cmp-1"].keys().collect::<BTreeSet<_>>(), [&paused, &untagged].into());
}

/// One cloud again. Its second half is two minutes of waiting, for admission and probation, so it runs beside other tests.
#[test]
#[ignore = "needs Nova and Keystone"]
fn what_images_and_aggregates_ask_for_is_moved_and_the_controller_takes_its_host_back() {
    let mut site = Site::open("nova-shared-disks", "credential");
    let [plain, refusing, first] = ["plain", "refusing", "first"].map(|name| site.cloud.boot("cmp-1", name));
    for order in [
        format!("tag/{refusing}/HA_Enabled/no"),
        format!("tag/{first}/quorumfence:priority/900"),
        format!("tag/{first}/quorumfence:group/shop"),
        format!("tag/{plain}/instanceha:restart_group/shop"),
        "gather/cmp-1/true".into(),
    ] {
        site.cloud.ask::<()>(&order);
    }
    let check = |site: &Site, id: &str, words: &[&str]| {
        let told = site.lab.must(&["instance", "explain", id, "--config", "c1/controller.toml"]);
        assert!(words.iter().all(|words| told.contains(words)), "{told}");
    };
    site.lab.must(&["segment", "recovery", "north", "--evacuate-all-instances", "false", "--return-hosts", "true"]);
    check(&site, &plain, &["it stays", "900, by another server with metadata instanceha:restart_group=shop"]);
    site.lab.must(&["segment", "recovery", "north", "--ask-images-and-aggregates", "true"]);
    check(&site, &plain, &["it is evacuated", "aggregate cmp-1's metadata evacuable=true"]);
    site.cloud.ask::<()>("trap/fails/os-aggregates");
    check(&site, &plain, &["it stays", "they are read again", "its host's aggregates, which cannot be read"]);
    site.cloud.ask::<()>("image/no");
    check(&site, &plain, &["it stays", "the image's property evacuable=no"]);
    site.cloud.ask::<()>("trap/fails/images");
    check(&site, &plain, &["it stays", "they are read again", "its image, which cannot be read"]);
    site.cloud.ask::<()>("image/yes");
    check(&site, &refusing, &["it stays", "metadata HA_Enabled=no"]);

    // The survey cannot read the image, so it is read again for each server.
    site.cloud.ask::<()>("trap/fails/images");
    site.fail_first_host();
    let moved: BTreeSet<String> = site.recovered().into_values().flat_map(|guests| guests.into_keys()).collect();
    assert_eq!(moved, [plain, first].into());
    assert_eq!(site.cloud.ask::<u32>("trapped"), 3);

    site.boot_first_host();
    site.wait_for_event("host cmp-1 is on probation");
    site.cloud.ask::<()>("start/cmp-1");
    assert_eq!(service(&site, "cmp-1"), ("disabled".into(), true));
    site.wait_for_event("host cmp-1 has a compute service that is enabled");
    assert_eq!(service(&site, "cmp-1"), ("enabled".into(), false));
    assert_eq!(site.each_on_one_host()["cmp-1"].keys().collect::<Vec<_>>(), [&refusing]);
    assert_eq!(site.cloud.calls().len(), moved.len());
}

/// Asks the driver as a leader does after admission and probation, of a host that is not to be the reserve.
fn returns(site: &Site) {
    let described = std::fs::read_to_string(site.lab.path("clouds.yaml")).expect("it was written");
    let nova = Nova::new(Box::new(move || Ok(clouds::Cloud::parse(&described, "credential")?)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let reconcile = |returns, lasts| {
        let host = "cmp-1".parse().expect("a name");
        let work =
            ServiceWork { host, errand: LogIndex(1), returns, duty: DesiredService::Works, not_before: ClusterTime(0) };
        runtime.block_on(nova.reconcile(&work, &SendDeadline::new(move || lasts), Duration::from_secs(60)))
    };
    assert_eq!(reconcile(true, true), Outcome::Observed(ServiceState::NotRestarted));
    site.cloud.ask::<()>("start/cmp-1");
    assert_eq!(reconcile(false, true), Outcome::Observed(ServiceState::ForcedDown), "nobody asked for its return");
    assert!(matches!(reconcile(true, false), Outcome::Unknown(_)), "the intent has ended");
    assert_eq!(service(site, "cmp-1"), ("disabled".into(), true));
    let heard = (0..300).map(|_| reconcile(true, true)).find(|seen| {
        std::thread::park_timeout(Duration::from_millis(200));
        *seen != Outcome::Observed(ServiceState::Silent)
    });
    assert_eq!(heard, Some(Outcome::Observed(ServiceState::Enabled)));
    assert_eq!(service(site, "cmp-1"), ("enabled".into(), false));
}
