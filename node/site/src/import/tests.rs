//! Importer tests. Each inventory in `fixtures/` has its expected site file, secrets and remarks beside it.

use super::*;

fn import(source: Source, text: &str, passwords: &str) -> Result<Imported, Vec<String>> {
    let passwords = if passwords.is_empty() { Vec::new() } else { spreadsheet::passwords(passwords).unwrap() };
    convert(source, text, passwords, "default".parse().unwrap())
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
