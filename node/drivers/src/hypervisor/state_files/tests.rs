use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;

use quorumfence_machine::{InstanceId, LogIndex, StateRestore};

use super::service::StateService;
use super::*;
use crate::order::StateReader;

const GUEST: InstanceId = InstanceId([1; 16]);
const OTHER: InstanceId = InstanceId([2; 16]);
const NVRAM: StateFileId = (GUEST, StateKind::Nvram);
const TPM: StateFileId = (GUEST, StateKind::Tpm);

/// A file system with libvirt's directories, and a service on it.
struct Host {
    root: tempfile::TempDir,
    client: StateClient,
}

impl Host {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        for directory in ["etc/libvirt/qemu", "run/libvirt/qemu", &NVRAM_DIRECTORY[1..]] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        let service = StateService::listen(root.path()).unwrap();
        std::thread::spawn(move || service.serve());
        let host = Self { client: StateClient::new(root.path()), root };
        host.define("win", GUEST, "");
        host
    }

    fn define(&self, name: &str, id: InstanceId, nvram: &str) -> String {
        let xml = format!(
            "<domain><name>{name}</name><uuid>{id}</uuid><memory>1</memory><os firmware='efi'>{nvram}</os>\
             <devices><tpm><backend type='emulator' version='2.0'/></tpm></devices></domain>"
        );
        fs::write(self.path(&format!("/etc/libvirt/qemu/{name}.xml")), &xml).unwrap();
        xml
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(&path[1..])
    }

    fn variables(&self, name: &str) -> PathBuf {
        self.path(&format!("{NVRAM_DIRECTORY}/{name}_VARS.fd"))
    }

    /// Returns the contents of all files of variables, in the order of their names.
    fn all_variables(&self) -> Vec<String> {
        let mut paths =
            Vec::from_iter(fs::read_dir(self.path(NVRAM_DIRECTORY)).unwrap().map(|file| file.unwrap().path()));
        paths.sort();
        paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect()
    }

    async fn read(&self, file: StateFileId) -> Result<Option<Vec<u8>>, String> {
        Ok(self.client.read(file).await?.map(|reading| unpack(&reading.copy).unwrap().expose().to_vec()))
    }

    fn restore(&self, restore: StateRestore) -> Result<(), String> {
        self.client.restore_all(&[restore])
    }
}

fn copy(file: StateFileId, at: u64, content: &[u8]) -> StateRestore {
    StateRestore { copy: pack(file, content).unwrap(), at: LogIndex(at), only_if_missing: false, may_fail: false }
}

/// Returns a state file as swtpm frames it.
fn tpm_state(body: &[u8]) -> Vec<u8> {
    [&[2, 1, 0, 10, 0, 0][..], &u32::try_from(body.len() + 10).unwrap().to_be_bytes(), body].concat()
}

#[tokio::test]
async fn restored_state_is_private_and_is_read_back() {
    let host = Host::new();
    assert_eq!([host.read(TPM).await, host.read(NVRAM).await], [Ok(None), Ok(None)]);
    host.client.restore_all(&[copy(TPM, 1, &tpm_state(b"keys")), copy(NVRAM, 2, b"boot order")]).unwrap();
    assert_eq!(host.read(TPM).await, Ok(Some(tpm_state(b"keys"))));
    assert_eq!(host.read(NVRAM).await, Ok(Some(b"boot order".to_vec())));
    let own = host.path(&format!("{TPM_DIRECTORY}/{GUEST}"));
    let paths = [own.clone(), own.join("tpm2"), own.join("tpm2/tpm2-00.permall"), host.variables("win")];
    assert_eq!(paths.map(|path| fs::metadata(path).unwrap().mode() & 0o777), [0o711, 0o700, 0o600, 0o600]);
}

#[test]
fn what_was_there_is_set_aside_unless_it_is_newer() {
    let host = Host::new();
    fs::write(host.variables("win"), "from an earlier stay").unwrap();
    host.restore(StateRestore { only_if_missing: true, ..copy(NVRAM, 5, b"copy") }).unwrap();
    assert_eq!(host.all_variables(), ["from an earlier stay"]);
    host.restore(copy(NVRAM, 5, b"copy")).unwrap();
    assert_eq!(host.all_variables(), ["copy", "from an earlier stay"]);

    // The guest ran here on that copy, and its host died before the cluster heard of it.
    fs::write(host.variables("win"), "advanced").unwrap();
    host.restore(copy(NVRAM, 5, b"copy")).unwrap();
    assert_eq!(host.all_variables(), ["advanced", "from an earlier stay"]);
}

#[test]
fn a_damaged_copy_is_never_restored() {
    let host = Host::new();
    let whole = copy(NVRAM, 5, b"boot order");
    let mut other_content = whole.clone();
    other_content.copy.data = copy(NVRAM, 5, b"boot 0rder").copy.data;
    let mut cut = whole.clone();
    cut.copy.data = StateData(whole.copy.data.0[1..].into());
    for damaged in [other_content, cut] {
        assert!(host.restore(damaged.clone()).unwrap_err().contains("copy is damaged"));
        assert!(host.restore(StateRestore { only_if_missing: true, ..damaged.clone() }).is_err());
        assert_eq!(host.restore(StateRestore { may_fail: true, ..damaged }), Ok(()));
    }
    assert!(host.restore(copy(TPM, 5, &tpm_state(b"keys")[..12])).unwrap_err().contains("cut short"));
    assert_eq!(host.all_variables(), [""; 0]);
}

#[tokio::test]
async fn no_definition_and_no_link_leads_to_another_file() {
    let host = Host::new();
    let secret = host.path("/etc/shadow");
    fs::write(&secret, "secret").unwrap();
    fs::write(host.variables("db"), "secret").unwrap();
    host.define("db", OTHER, "");
    let leads_nowhere = async || {
        assert_eq!(host.read(NVRAM).await.unwrap_or_default(), None);
        drop(host.restore(copy(NVRAM, 5, b"overwritten")));
        assert_eq!([&secret, &host.variables("db")].map(|path| fs::read_to_string(path).unwrap()), ["secret"; 2]);
    };
    for path in ["/etc/shadow", "NVRAM/../../../../../etc/shadow", "NVRAM/db_VARS.fd", "NVRAM/./db_VARS.fd", "NVRAM/.."]
    {
        host.define("win", GUEST, &format!("<nvram>{}</nvram>", path.replace("NVRAM", NVRAM_DIRECTORY)));
        leads_nowhere().await;
    }
    host.define("win", GUEST, "");
    symlink(&secret, host.variables("win")).unwrap();
    leads_nowhere().await;
    fs::remove_file(host.variables("win")).unwrap();
    fs::hard_link(&secret, host.variables("win")).unwrap();
    leads_nowhere().await;
    assert_eq!(host.read((OTHER, StateKind::Nvram)).await, Ok(Some(b"secret".to_vec())));
}

#[tokio::test]
async fn a_renamed_guest_keeps_its_file_and_a_running_one_is_not_restored() {
    let host = Host::new();
    let xml = host.define("win", GUEST, &format!("<nvram>{NVRAM_DIRECTORY}/old_VARS.fd</nvram>"));
    fs::write(host.variables("old"), "in use").unwrap();
    fs::write(host.path("/run/libvirt/qemu/win.xml"), format!("<domstatus>{xml}</domstatus>")).unwrap();
    assert!(host.restore(copy(NVRAM, 5, b"copy")).unwrap_err().contains("is running"));
    assert_eq!(host.read(NVRAM).await, Ok(Some(b"in use".to_vec())));
}

#[tokio::test]
async fn state_past_a_limit_is_refused() {
    let host = Host::new();
    let noise = Vec::from_iter((0_u32..20_000).flat_map(|block| Sha256::digest(block.to_le_bytes())));
    fs::write(host.variables("win"), noise).unwrap();
    assert!(host.read(NVRAM).await.unwrap_err().contains("576 KiB after compression"));
    let file = fs::File::create(host.variables("win")).unwrap();
    file.set_len(FILE_BYTES_MAX as u64).unwrap();
    assert_eq!(host.read(NVRAM).await.unwrap().map(|content| content.len()), Some(FILE_BYTES_MAX));
    file.set_len(FILE_BYTES_MAX as u64 + 1).unwrap();
    assert!(host.read(NVRAM).await.unwrap_err().contains("more than 64 MiB"));
}

#[test]
fn without_the_service_a_guest_starts_on_its_own_host_only() {
    let root = tempfile::tempdir().unwrap();
    let client = StateClient::new(root.path());
    let restore = copy(NVRAM, 5, b"copy");
    assert!(client.restore_all(std::slice::from_ref(&restore)).unwrap_err().contains("does not answer"));
    assert_eq!(client.restore_all(&[StateRestore { only_if_missing: true, ..restore }]), Ok(()));
}
