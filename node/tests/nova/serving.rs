//! Which servers move and where to, and what becomes of compute services.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::{Nova, clouds};
use quorumfence_drivers::order::{ComputeServices, Leave};
use quorumfence_machine::{ClusterTime, Duty, LogIndex, Outcome, ServiceState, ServiceWork};

use super::entering::openstack;
use super::site::Site;

fn service(site: &Site, host: &str) -> (String, bool) {
    site.cloud.ask(&format!("service/{host}"))
}

/// One cloud for all of it: Nova takes longer to start than any of this does.
#[test]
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
    site.wait_for_event("is settled: Nova knows");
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

/// Asks the driver as a leader does after admission and probation, of a host that is not to be the reserve.
/// Those take two minutes, and stories tell them.
fn returns(site: &Site) {
    let described = std::fs::read_to_string(site.lab.path("clouds.yaml")).expect("it was written");
    let nova = Nova::new(Box::new(move || Ok(clouds::Cloud::parse(&described, "credential")?)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let tend = |returns, lasts| {
        let host = "cmp-1".parse().expect("a name");
        let work = ServiceWork { host, errand: LogIndex(1), returns, duty: Duty::Works, not_before: ClusterTime(0) };
        runtime.block_on(nova.tend(&work, &Leave::new(move || lasts), Duration::from_secs(60)))
    };
    assert_eq!(tend(true, true), Outcome::Observed(ServiceState::NotRestarted));
    site.cloud.ask::<()>("start/cmp-1");
    assert_eq!(tend(false, true), Outcome::Observed(ServiceState::ForcedDown), "nobody asked for its return");
    assert!(matches!(tend(true, false), Outcome::Unknown(_)), "the intent has ended");
    assert_eq!(service(site, "cmp-1"), ("disabled".into(), true));
    let heard = (0..300).map(|_| tend(true, true)).find(|seen| {
        std::thread::park_timeout(Duration::from_millis(200));
        *seen != Outcome::Observed(ServiceState::Silent)
    });
    assert_eq!(heard, Some(Outcome::Observed(ServiceState::Enabled)));
    assert_eq!(service(site, "cmp-1"), ("enabled".into(), false));
}
