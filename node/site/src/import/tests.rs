//! Importer tests. Each inventory in `fixtures/` has its expected site file, secrets and remarks beside it.

use super::*;

fn import(source: Source, text: &str, passwords: &str) -> Result<Imported, Vec<String>> {
    let passwords = if passwords.is_empty() { Vec::new() } else { spreadsheet::passwords(passwords).unwrap() };
    convert(source, text, passwords, "default".parse().unwrap(), Naming::Inventory)
}

fn csv(text: &str) -> Result<(Site, BTreeMap<String, String>), String> {
    import(Source::Csv, text, "").map(|imported| (imported.site, imported.secrets)).map_err(|causes| causes.join("\n"))
}

#[test]
fn each_inventory_gives_its_site_file_and_lists_the_rest() {
    for (source, file) in [
        (Source::Csv, "hosts.csv"),
        (Source::Ironic, "ironic.json"),
        (Source::Instackenv, "instackenv.json"),
        (Source::Instanceha, "fencing.yaml"),
        (Source::Pacemaker, "cib.xml"),
    ] {
        let read = |name: &str| std::fs::read_to_string(format!("fixtures/{name}")).unwrap();
        let passwords = if source == Source::Ironic { read("passwords.csv") } else { String::new() };
        let Imported { site, secrets, remarks } = import(source, &read(file), &passwords).unwrap();
        assert_eq!(Site::parse(&site.to_yaml()).as_ref(), Ok(&site), "{file}");
        let secrets = quorumfence_node_client::output::yaml::to_string(&secrets);
        let found = format!("{}---\n{secrets}---\n{}\n", site.to_yaml(), remarks.join("\n"));
        if std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|bless| bless == "1") {
            std::fs::write(format!("fixtures/{file}.expect"), &found).unwrap();
        }
        assert_eq!(found, read(&format!("{file}.expect")), "{file}");
    }
}

#[test]
fn a_spreadsheet_as_people_save_it_is_the_clean_one() {
    let clean = csv("host,bmc,user,password\na,b1,fence,0815\nb,b2,fence,1e5\n").unwrap();
    assert_eq!(Vec::from_iter(clean.1.values()), ["0815", "1e5"]);
    for saved in [
        "host;bmc;user;password\na;b1;fence;0815\nb;b2;fence;1e5",
        "sep=;\nRack 1, hosts;;;\n;;;\nHost Name;BMC IP;User;PASSWORD\n\nA;b1;fence;0815\n;;;\nB ; b2 ;fence;1e5\n;;;\n",
        "host\tbmc\tuser\tpassword\t\t\na\tb1\tfence\t0815\t\t\nb\tb2\tfence\t1e5\n",
        "host, bmc, user, password\na, b1, fence, 0815\nb, b2, fence, 1e5\nTotal\n",
        "notes,password,user,bmc,host\n\"two\nlines\",\"=\"\"0815\"\"\",fence,b1,a\nnotes,password,user,bmc,host\n,1e5,fence,b2,b\n",
    ] {
        assert_eq!(csv(saved).as_ref(), Ok(&clean), "{saved}");
    }
}

#[test]
fn a_wrong_row_is_named_with_its_cause_and_without_its_password() {
    for (rows, message) in [
        ("a,b1,u,hunter2\n\n\nA,b2,u,hunter2", "row 5: host a is also in row 2"),
        ("a,b1,u,hunter2\nb,B1:623,u,hunter2", "row 3: host b has device b1, and so has host a (row 2)"),
        ("a,b1,u,hunter2,3", "row 2 has more cells than the header"),
        ("a,b1,u,\"hunter2\nb,b2,u,p", "row 2: a quotation mark is not closed"),
        ("a,b1,u,1.23457E+11", "row 2: the spreadsheet has turned the password into a number"),
        ("a,b 1,u,hunter2", "row 2: host a: \"b 1\" is not an address"),
        ("a,b1,u,#NAME?", "row 2: the spreadsheet has taken the password for a formula"),
        ("a,192.0.2.010,u,hunter2", "row 2: host a: \"192.0.2.010\" is not an address"),
        (",b1,u,hunter2", "row 2: it names no host"),
        ("", "it has no host that can be imported"),
    ] {
        let why = csv(&format!("host,bmc,user,password\n{rows}\n")).unwrap_err();
        assert!(why.starts_with(message) && !why.contains("hunter2"), "{why}");
    }
    assert!(csv("a,b1,u,hunter2\n").unwrap_err().starts_with("no row is a header"));
    assert!(csv("host,name\na,b\n").unwrap_err().starts_with("row 1: two columns mean 'host'"));
}

#[test]
fn an_inventory_that_is_not_whole_is_refused() {
    for (source, text, message) in [
        (Source::Ironic, r#"[{"Name": "a"}]"#, "node 1 has no driver_info"),
        (Source::Ironic, r#"{"nodes": [], "next": "?marker=1"}"#, "it is one page"),
        (Source::Ironic, r#"[{"name": "a", "driver_info": {"content": "** Redacted **"}}]"#, "node 1: Ironic hides"),
        (Source::Instackenv, r#"{"nodes": [{"name": "a", "pm_password": 1.10}]}"#, "node 1: pm_password needs quotes"),
        (Source::Instackenv, "{\"nodes\": [", "it is not valid JSON"),
        (Source::Ironic, "# nothing\n", "it is empty"),
        (Source::Instanceha, "FencingConfig:\n  devices: [a]\n", "line 2: expected"),
        (Source::Pacemaker, "<cib>\n<a></cib>", "it is not valid XML at line 2"),
        (Source::Pacemaker, &"<a>".repeat(100_000), "its elements are nested"),
    ] {
        let why = import(source, text, "").unwrap_err().join("\n");
        assert!(why.starts_with(message), "{why}");
    }
}

#[test]
fn outlets_that_a_cib_has_in_no_level_must_all_be_off() {
    let pdu = |id: &str| {
        format!(
            "<primitive id='{id}' class='stonith' type='fence_apc'><instance_attributes><nvpair name='ip' value='{id}'/>\
         <nvpair name='pcmk_host_map' value='n1:1'/></instance_attributes></primitive>"
        )
    };
    let imported = import(Source::Pacemaker, &format!("<cib>{}{}</cib>", pdu("a"), pdu("b")), "").unwrap();
    let devices = imported.site.hosts.unwrap().remove(0).fencing.unwrap();
    assert_eq!(Vec::from_iter(devices.iter().map(|device| device.level)), [Some(1); 2]);
    assert!(imported.remarks.iter().any(|remark| remark.starts_with("n1: a and b share a level")));
}

/// Returns each host with the addresses and options of its devices.
fn devices_of(imported: &Imported) -> Vec<String> {
    let mut lines = Vec::new();
    for host in imported.site.hosts.iter().flatten() {
        let mut line = host.name.to_string();
        for device in host.fencing.iter().flatten() {
            line += &format!(" {}", device.address.as_deref().unwrap_or("-"));
            for (name, value) in device.options.iter().flatten().filter(|(name, _)| *name != "privilege") {
                line += &format!(" {name}={}", value.0);
            }
        }
        lines.push(line);
    }
    lines
}

#[track_caller]
fn assert_remark(imported: &Imported, beginning: &str) {
    assert!(imported.remarks.iter().any(|remark| remark.starts_with(beginning)), "{:#?}", imported.remarks);
}

#[test]
fn of_a_resources_sets_the_first_with_the_highest_score_counts() {
    for (first, second, outlet) in [("10", "1", 4), ("1", "10", 3), ("", "", 4), ("999", "INFINITY", 3), ("-1", "", 3)]
    {
        let cib = format!(
            "<cib><primitive id='pdu' class='stonith' type='fence_apc'>\
             <instance_attributes score='{first}'><nvpair name='pcmk_host_map' value='n1:4'/></instance_attributes>\
             <instance_attributes score='{second}'><nvpair name='pcmk_host_map' value='n1:3'/>\
             <nvpair name='ip' value='pdu'/></instance_attributes></primitive></cib>"
        );
        let imported = import(Source::Pacemaker, &cib, "").unwrap();
        assert_eq!(devices_of(&imported), [format!("n1 pdu plug={outlet}")], "{first} and {second}");
        assert_remark(&imported, "pdu: pcmk_host_map has several values");
    }
}

#[test]
fn a_remote_node_is_a_host_and_a_guest_node_is_not() {
    let cib = "<cib><node uname='control1'/><node uname='vm1' type='remote'/>\
               <primitive id='Compute1' class='ocf' provider='pacemaker' type='remote'/>\
               <primitive id='vm' class='ocf' provider='heartbeat' type='VirtualDomain'>\
               <meta_attributes><nvpair name='remote-node' value='vm1'/></meta_attributes></primitive></cib>";
    let imported = import(Source::Pacemaker, cib, "").unwrap();
    assert_eq!(devices_of(&imported), ["compute1", "control1"]);
    assert_remark(&imported, "vm1: a guest node");
}

#[test]
fn a_bmc_without_a_host_list_belongs_to_the_one_host_whose_level_names_it() {
    let with_levels = |hosts: &[&str]| {
        let levels = hosts.iter().map(|host| format!("<fencing-level target='{host}' index='1' devices='bmc1'/>"));
        let cib = format!(
            "<cib><node uname='n1'/><node uname='n2'/><primitive id='bmc1' class='stonith' type='fence_ipmilan'>\
             <instance_attributes><nvpair name='ip' value='b1'/></instance_attributes></primitive>{}</cib>",
            String::from_iter(levels)
        );
        import(Source::Pacemaker, &cib, "").unwrap()
    };
    for (hosts, devices, remark) in [
        (&["n1"][..], ["n1 b1", "n2"], "bmc1: it lists no host, so it is given to those"),
        (&["n1", "n2"][..], ["n1", "n2"], "bmc1: not imported: one BMC cannot switch several hosts"),
        (&[][..], ["n1", "n2"], "bmc1: not imported: neither pcmk_host_list"),
    ] {
        let imported = with_levels(hosts);
        assert_eq!(devices_of(&imported), devices);
        assert_remark(&imported, remark);
    }
}

#[test]
fn a_spreadsheet_names_a_redfish_system_in_the_url_or_in_a_column() {
    let text = "host,bmc,Redfish System\na,https://c/redfish/v1/Systems/1,\nb,c/redfish/v1/Systems/2/,\n\
                c,https://c/redfish/v1,3\nd,https://d/redfish/v1/Chassis/1,\n";
    let imported = import(Source::Csv, text, "").unwrap();
    assert_eq!(devices_of(&imported), ["a c system=1", "b c system=2", "c c system=3", "d d"]);
    assert_remark(&imported, "d: the path /redfish/v1/Chassis/1 of its BMC's URL is not carried over");
    assert!(csv("host,bmc,redfish system\na,b1,1\n").unwrap_err().starts_with("row 2: only a Redfish BMC"));
}

#[test]
fn instackenv_as_yaml_is_the_same_as_in_json() {
    let json = r#"{"nodes": [{"name": "a", "pm_addr": "b1", "pm_port": 6230, "pm_user": "u", "pm_password": "0815"}]}"#;
    let yaml = "nodes:\n  - name: a\n    pm_addr: b1\n    pm_port: 6230\n    pm_user: u\n    pm_password: '0815'\n";
    let [json, quoted] = [json, yaml].map(|text| import(Source::Instackenv, text, "").unwrap());
    assert_eq!((quoted.site, quoted.secrets, quoted.remarks), (json.site, json.secrets, json.remarks));

    for password in ["0815", "0x10", "1e5", "1_000", "yes", "12:30", "!abc", ".inf"] {
        match import(Source::Instackenv, &yaml.replace("'0815'", password), "") {
            Ok(imported) => assert_eq!(imported.secrets["a/1/password"], password),
            Err(why) => assert!(why[0].contains("quotes") && !why[0].contains(password), "{why:?}"),
        }
    }
}

#[test]
fn bifrosts_inventory_is_imported_with_its_passwords() {
    let text = "a:\n  driver: ipmi\n  driver_info: {ipmi_address: b1, ipmi_username: u, ipmi_password: one}\n\
                old:\n  name: b\n  driver_info:\n    power: {ipmi_address: b2, ipmi_username: u, ipmi_password: two}\n\
                spare:\n  driver: manual-management\n";
    let imported = import(Source::Ironic, text, "").unwrap();
    assert_eq!(devices_of(&imported), ["a b1", "b b2"]);
    assert_eq!(Vec::from_iter(imported.secrets.values()), ["one", "two"]);
    assert_remark(&imported, "entry spare: not imported");
}

#[test]
fn matched_nodes_get_their_agents_names_and_keep_their_passwords_and_the_rest_is_listed() {
    let node = |name: &str, last: u8| format!(r#"{{"name": "{name}", "pm_addr": "192.0.2.{last}", "pm_user": "u"}}"#);
    let nodes = [node("compute-0", 1), node("", 2), node("", 3), node("spare", 4), node("c", 5)];
    let passwords = spreadsheet::passwords("host,password\ncompute-0,own\n*,usual\n").unwrap();
    let matches = [
        ("compute-0", Ok("a".parse().unwrap())),
        ("unnamed-node-2", Ok("b".parse().unwrap())),
        ("unnamed-node-3", Err("it is silent".into())),
        ("spare", Err("it is silent".into())),
    ];
    let matches = matches.map(|(name, agent)| (name.to_string(), agent)).into();
    let text = format!(r#"{{"nodes": [{}]}}"#, nodes.join(","));
    let imported = convert(Source::Instackenv, &text, passwords, "default".parse().unwrap(), Naming::Matched(&matches));
    let Imported { site, secrets, remarks } = imported.unwrap();
    assert_eq!(Vec::from_iter(site.hosts.iter().flatten().map(|host| host.name.as_str())), ["a", "b", "spare", "c"]);
    assert_eq!([&secrets["a/1/password"], &secrets["b/1/password"]], ["own", "usual"]);
    let expected = [
        "compute-0: is host a, by the UUID of its BMC",
        "node 2 (192.0.2.2): is host b, by the UUID of its BMC",
        "node 3 (192.0.2.3): not imported, because it has no name that suits a host; it is silent",
        "spare: keeps this name, which no agent has: it is silent",
    ];
    assert_eq!(remarks[..4], expected);
}
