use super::*;

fn domain(settings: &str, devices: &str) -> String {
    format!(
        "<domain type='kvm'><name>db</name>{settings}<devices><emulator>/qemu</emulator>{devices}</devices></domain>"
    )
}

fn disk(name: &str, rest: &str) -> String {
    format!("<disk><source file='/{name}'/><target dev='{name}'/>{rest}</disk>")
}

fn pending(record: &Record) -> String {
    let [started, persistent] = [&record.started, record.to_define()].map(|text| document_of_any_length(text).unwrap());
    pending_edits(started.root_element(), persistent.root_element())
}

#[test]
fn what_a_start_or_an_installer_has_added_is_not_recorded() {
    let drive = |medium| format!("<disk device='cdrom'>{medium}<target dev='sda'/></disk>");
    let persistent = domain(
        "<os><type>hvm</type></os><cpu mode='host-model'><topology cores='2'/></cpu><on_reboot>restart</on_reboot>",
        &(disk("vda", "<boot order='1'/>") + &drive("")),
    );
    let live = domain(
        "<resource/><os><type>hvm</type><kernel>/installer</kernel><boot dev='cdrom'/></os><cpu mode='custom' \
         check='full'><model>EPYC</model><topology cores='2'/></cpu><on_reboot>destroy</on_reboot><seclabel/>",
        &(disk("vda", "<mirror file='/copy'/><backingStore/>") + &drive("<source file='/a.iso'/><backingStore/>")),
    );
    assert_eq!(Record::of_running(&persistent, &live), Ok(Record { started: persistent, persistent: None }));
}

#[test]
fn the_live_devices_are_started_and_the_pending_edits_travel_with_them() {
    let persistent = domain("<memory>1</memory>", &(disk("vda", "") + &disk("vdb", "")));
    let live = domain("<memory>2</memory>", &(disk("vda", "") + &disk("vdc", "")));
    let record = Record::of_running(&persistent, &live).unwrap();
    assert_eq!(record, Record { started: live, persistent: Some(persistent) });
    assert_eq!(Record::read(&record.text().unwrap()), record);
    assert_eq!(pending(&record), "disk vdb, disk vdc, memory");
}

#[test]
fn the_firmware_that_libvirt_chose_stays_and_is_no_pending_edit() {
    let folder = |binary| format!("<filesystem>{binary}<target dir='a'/></filesystem>");
    let persistent = domain("<os firmware='efi'><type>hvm</type></os>", &folder(""));
    let os = "<os><type>hvm</type><loader>/OVMF.fd</loader></os>";
    let record = Record::of_running(&persistent, &domain(os, &folder("<binary path='/virtiofsd'/>"))).unwrap();
    assert_eq!(record.started, domain(os, &folder("<binary />")));
    assert_eq!(pending(&record), "");
}

#[test]
fn the_digest_ignores_passwords_metadata_and_the_balloon() {
    let of = |settings, devices| digest(document_of_any_length(&domain(settings, devices)).unwrap().root_element());
    let plain = of("", "<graphics/>");
    assert_eq!(of("<metadata><a/></metadata><currentMemory>1</currentMemory>", " <graphics passwd='a'/>"), plain);
    assert_ne!(of("", "<graphics port='5951'/>"), plain);
}

#[test]
fn a_pending_boot_order_that_names_a_new_disk_is_not_mixed_with_the_running_one() {
    let second = disk("hdc", "<boot order='2'/>");
    let live = domain("", &(disk("vda", "<boot order='1'/>") + &second));
    for disks in [disk("sda", "<boot order='1'/>"), disk("vda", "") + &disk("vdb", "<boot order='1'/>")] {
        assert_eq!(Record::of_running(&domain("", &(disks + &second)), &live).unwrap().started, live);
    }
}

#[test]
fn the_overlay_of_a_transient_disk_is_not_recorded() {
    let persistent = domain("", &disk("vda", "<transient/>"));
    let live =
        persistent.replace("'/vda'/>", "'/vda.TRANSIENT-db'/><backingStore><source file='/vda'/></backingStore>");
    assert_eq!(Record::of_running(&persistent, &live), Ok(Record { started: persistent, persistent: None }));
}
