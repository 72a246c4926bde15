//! The calls of librados and librbd that we use. The libraries are loaded at run time, so only Ceph's users need them.
//!
//! A client process has one session, which ends with it. So the library, the cluster handle and the pool handle are
//! never released, and are valid wherever a copy of them is.
#![expect(unsafe_code, reason = "the crates that wrap librados link to it, which every installation would then need")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};

use rustix::io::Errno;

/// Room for a heartbeat or an fsid.
const SMALL_BYTES: usize = 128;

/// Room for each list about the locks of one image. Past it the call fails.
const LIST_BYTES: usize = 16 << 10;

/// Room for the watchers of one image. Past it the call fails.
const WATCHERS_MAX: usize = 256;

/// `RBD_FEATURE_EXCLUSIVE_LOCK`.
const EXCLUSIVE_LOCK: u64 = 1 << 2;

/// `rbd_image_watcher_t`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Watcher {
    address: Buffer,
    id: i64,
    cookie: u64,
}

type Handle = *mut c_void;
type Text = *const c_char;
type Buffer = *mut c_char;
type Length = *mut usize;

macro_rules! functions {
    ($($name:ident($($argument:ty),*) -> $result:ty;)*) => {
        /// The functions, with the signatures of `librados.h` and `librbd.h`.
        pub(super) struct Library {
            $($name: unsafe extern "C" fn($($argument),*) -> $result,)*
            _loaded: libloading::Library,
        }

        impl Library {
            /// Loads librbd, which brings librados along.
            pub(super) fn load() -> Result<&'static Self, libloading::Error> {
                // SAFETY: the soname fixes the signatures, and the library is never unloaded.
                let library = unsafe {
                    let loaded = libloading::Library::new("librbd.so.1")?;
                    Self { $($name: *loaded.get(stringify!($name).as_bytes())?,)* _loaded: loaded }
                };
                Ok(Box::leak(Box::new(library)))
            }
        }
    };
}

functions! {
    rados_create(*mut Handle, Text) -> c_int;
    rados_conf_read_file(Handle, Text) -> c_int;
    rados_conf_set(Handle, Text, Text) -> c_int;
    rados_connect(Handle) -> c_int;
    rados_cluster_fsid(Handle, Buffer, usize) -> c_int;
    rados_getaddrs(Handle, *mut Buffer) -> c_int;
    rados_buffer_free(Buffer) -> ();
    rados_mon_command(Handle, *const Text, usize, Text, usize, *mut Buffer, Length, *mut Buffer, Length) -> c_int;
    rados_ioctx_create(Handle, Text, *mut Handle) -> c_int;
    rados_ioctx_set_namespace(Handle, Text) -> ();
    rados_ioctx_get_id(Handle) -> i64;
    rados_pool_reverse_lookup(Handle, i64, Buffer, usize) -> c_int;
    rados_read(Handle, Text, Buffer, usize, u64) -> c_int;
    rados_write_full(Handle, Text, Text, usize) -> c_int;
    rados_remove(Handle, Text) -> c_int;
    rados_rmxattr(Handle, Text, Text) -> c_int;
    rbd_open(Handle, Text, *mut Handle, Text) -> c_int;
    rbd_open_read_only(Handle, Text, *mut Handle, Text) -> c_int;
    rbd_watchers_list(Handle, *mut Watcher, Length) -> c_int;
    rbd_watchers_list_cleanup(*mut Watcher, usize) -> ();
    rbd_get_features(Handle, *mut u64) -> c_int;
    rbd_close(Handle) -> c_int;
    rbd_get_data_pool_id(Handle) -> i64;
    rbd_list_lockers(Handle, *mut c_int, Buffer, Length, Buffer, Length, Buffer, Length, Buffer, Length) -> isize;
    rbd_break_lock(Handle, Text, Text) -> c_int;
}

#[derive(Clone, Copy)]
pub(super) struct Cluster {
    library: &'static Library,
    handle: Handle,
}

#[derive(Clone, Copy)]
pub(super) struct Pool {
    library: &'static Library,
    handle: Handle,
}

// SAFETY: librados allows I/O on one context from several threads, as long as none changes its settings.
unsafe impl Send for Pool {}

/// An open RBD image. Opening it takes no lock.
pub(super) struct Image {
    library: &'static Library,
    handle: Handle,
}

pub(super) struct Lock {
    client: String,
    cookie: String,
    pub(super) address: String,
}

impl Library {
    pub(super) fn cluster(&'static self, user: &str) -> Result<Cluster, Errno> {
        let mut handle = null_mut();
        // SAFETY: both arguments outlive the call.
        checked(unsafe { (self.rados_create)(&raw mut handle, text(user)?.as_ptr()) })?;
        Ok(Cluster { library: self, handle })
    }
}

impl Cluster {
    /// Reads a configuration file; the default one if the path is empty.
    pub(super) fn read_config(self, path: &str) -> Result<(), Errno> {
        let file = text(path)?;
        let file = if path.is_empty() { null() } else { file.as_ptr() };
        // SAFETY: the path is null or outlives the call.
        checked(unsafe { (self.library.rados_conf_read_file)(self.handle, file) }).map(drop)
    }

    pub(super) fn set(self, option: &str, value: &str) -> Result<(), Errno> {
        // SAFETY: the strings outlive the call.
        checked(unsafe { (self.library.rados_conf_set)(self.handle, text(option)?.as_ptr(), text(value)?.as_ptr()) })
            .map(drop)
    }

    pub(super) fn connect(self) -> Result<(), Errno> {
        // SAFETY: the handle is valid.
        checked(unsafe { (self.library.rados_connect)(self.handle) }).map(drop)
    }

    pub(super) fn fsid(self) -> Result<String, Errno> {
        let mut buffer = [0_u8; SMALL_BYTES];
        // SAFETY: the buffer has the given length.
        checked(unsafe { (self.library.rados_cluster_fsid)(self.handle, buffer.as_mut_ptr().cast(), SMALL_BYTES) })?;
        strings(&buffer).next().ok_or(Errno::INVAL)
    }

    /// Returns this client's address as the monitors see it.
    pub(super) fn address(self) -> Result<String, Errno> {
        let mut allocated = null_mut();
        // SAFETY: on success the call leaves a string that is ours to free.
        unsafe {
            checked((self.library.rados_getaddrs)(self.handle, &raw mut allocated))?;
            let address = CStr::from_ptr(allocated).to_string_lossy().into_owned();
            (self.library.rados_buffer_free)(allocated);
            Ok(address)
        }
    }

    /// Sends a command to the monitors, and drops its output.
    pub(super) fn command(self, json: &str) -> Result<(), Errno> {
        self.query(json).map(drop)
    }

    /// Sends a command to the monitors, and returns its output.
    pub(super) fn query(self, json: &str) -> Result<String, Errno> {
        let json = text(json)?;
        let commands = [json.as_ptr()];
        let call = self.library.rados_mon_command;
        let mut buffer: Buffer = null_mut();
        let mut length = 0;
        // SAFETY: there is one command and no input; outputs that are not wanted may be null. The call leaves null, or a
        // buffer of that length which is ours to free.
        unsafe {
            let code = call(
                self.handle,
                commands.as_ptr(),
                1,
                c"".as_ptr(),
                0,
                &raw mut buffer,
                &raw mut length,
                null_mut(),
                null_mut(),
            );
            let mut output = String::new();
            if !buffer.is_null() {
                output = String::from_utf8_lossy(std::slice::from_raw_parts(buffer.cast(), length)).into_owned();
                (self.library.rados_buffer_free)(buffer);
            }
            checked(code).map(|_| output)
        }
    }

    pub(super) fn pool_name(self, id: i64) -> Result<String, Errno> {
        let mut buffer = [0_u8; LIST_BYTES];
        // SAFETY: the buffer has the given length.
        checked(unsafe {
            (self.library.rados_pool_reverse_lookup)(self.handle, id, buffer.as_mut_ptr().cast(), LIST_BYTES)
        })?;
        strings(&buffer).next().ok_or(Errno::INVAL)
    }

    pub(super) fn pool(self, name: &str, namespace: &str) -> Result<Pool, Errno> {
        let mut handle = null_mut();
        // SAFETY: the strings outlive the calls, and the new handle is used only after a success.
        unsafe {
            checked((self.library.rados_ioctx_create)(self.handle, text(name)?.as_ptr(), &raw mut handle))?;
            (self.library.rados_ioctx_set_namespace)(handle, text(namespace)?.as_ptr());
        }
        Ok(Pool { library: self.library, handle })
    }
}

impl Pool {
    pub(super) fn id(self) -> i64 {
        // SAFETY: the handle is valid.
        unsafe { (self.library.rados_ioctx_get_id)(self.handle) }
    }

    /// Reads the beginning of an object.
    pub(super) fn read(self, object: &str) -> Result<Vec<u8>, Errno> {
        let mut buffer = vec![0_u8; SMALL_BYTES];
        // SAFETY: the name outlives the call, and the buffer has the given length.
        let length = unsafe {
            (self.library.rados_read)(self.handle, text(object)?.as_ptr(), buffer.as_mut_ptr().cast(), SMALL_BYTES, 0)
        };
        buffer.truncate(checked(length)?);
        Ok(buffer)
    }

    pub(super) fn write(self, object: &str, bytes: &[u8]) -> Result<(), Errno> {
        // SAFETY: the name outlives the call, and the bytes have the given length.
        let code = unsafe {
            (self.library.rados_write_full)(self.handle, text(object)?.as_ptr(), bytes.as_ptr().cast(), bytes.len())
        };
        checked(code).map(drop)
    }

    pub(super) fn remove(self, object: &str) -> Result<(), Errno> {
        // SAFETY: the name outlives the call.
        checked(unsafe { (self.library.rados_remove)(self.handle, text(object)?.as_ptr()) }).map(drop)
    }

    pub(super) fn remove_attribute(self, object: &str, name: &str) -> Result<(), Errno> {
        // SAFETY: the names outlive the call.
        checked(unsafe { (self.library.rados_rmxattr)(self.handle, text(object)?.as_ptr(), text(name)?.as_ptr()) })
            .map(drop)
    }

    pub(super) fn image(self, name: &str) -> Result<Image, Errno> {
        let mut handle = null_mut();
        // SAFETY: the name outlives the call; null stands for no snapshot.
        checked(unsafe { (self.library.rbd_open)(self.handle, text(name)?.as_ptr(), &raw mut handle, null()) })?;
        Ok(Image { library: self.library, handle })
    }

    /// Opens an image without a watch, so that nobody takes this client for one of its users.
    pub(super) fn read_only_image(self, name: &str) -> Result<Image, Errno> {
        let mut handle = null_mut();
        // SAFETY: the name outlives the call; null stands for no snapshot.
        checked(unsafe {
            (self.library.rbd_open_read_only)(self.handle, text(name)?.as_ptr(), &raw mut handle, null())
        })?;
        Ok(Image { library: self.library, handle })
    }
}

impl Image {
    /// Returns the id of the pool that holds its data, which need not be the pool that holds its header.
    pub(super) fn data_pool_id(&self) -> i64 {
        // SAFETY: the image is open.
        unsafe { (self.library.rbd_get_data_pool_id)(self.handle) }
    }

    pub(super) fn has_exclusive_lock(&self) -> Result<bool, Errno> {
        let mut features = 0;
        // SAFETY: the image is open, and the number outlives the call.
        checked(unsafe { (self.library.rbd_get_features)(self.handle, &raw mut features) })?;
        Ok(features & EXCLUSIVE_LOCK != 0)
    }

    /// Returns the address of each watcher.
    pub(super) fn watchers(&self) -> Result<Vec<String>, Errno> {
        let mut watchers = [Watcher { address: null_mut(), id: 0, cookie: 0 }; WATCHERS_MAX];
        let mut count = WATCHERS_MAX;
        // SAFETY: the array has the given length. On success its first `count` items have strings that are ours to free.
        unsafe {
            checked((self.library.rbd_watchers_list)(self.handle, watchers.as_mut_ptr(), &raw mut count))?;
            let address = |watcher: &Watcher| CStr::from_ptr(watcher.address).to_string_lossy().into_owned();
            let addresses = watchers[..count].iter().map(address).collect();
            (self.library.rbd_watchers_list_cleanup)(watchers.as_mut_ptr(), count);
            Ok(addresses)
        }
    }

    pub(super) fn locks(&self) -> Result<Vec<Lock>, Errno> {
        let mut is_exclusive = 0;
        let [mut tag, mut clients, mut cookies, mut addresses] = [[0_u8; LIST_BYTES]; 4];
        let [mut tag_length, mut clients_length, mut cookies_length, mut addresses_length] = [LIST_BYTES; 4];
        // SAFETY: the image is open, and each buffer has the length that follows it.
        let count = unsafe {
            (self.library.rbd_list_lockers)(
                self.handle,
                &raw mut is_exclusive,
                tag.as_mut_ptr().cast(),
                &raw mut tag_length,
                clients.as_mut_ptr().cast(),
                &raw mut clients_length,
                cookies.as_mut_ptr().cast(),
                &raw mut cookies_length,
                addresses.as_mut_ptr().cast(),
                &raw mut addresses_length,
            )
        };
        let count = checked(c_int::try_from(count).map_err(|_| Errno::RANGE)?)?;
        let rows = strings(&clients).zip(strings(&cookies)).zip(strings(&addresses)).take(count);
        Ok(rows.map(|((client, cookie), address)| Lock { client, cookie, address }).collect())
    }

    pub(super) fn break_lock(&self, lock: &Lock) -> Result<(), Errno> {
        let client = text(&lock.client)?;
        let cookie = text(&lock.cookie)?;
        // SAFETY: the image is open, and the strings outlive the call.
        checked(unsafe { (self.library.rbd_break_lock)(self.handle, client.as_ptr(), cookie.as_ptr()) }).map(drop)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        // SAFETY: the image is open, and is not used again.
        unsafe { (self.library.rbd_close)(self.handle) };
    }
}

fn text(value: &str) -> Result<CString, Errno> {
    CString::new(value).map_err(|_| Errno::INVAL)
}

/// Splits a buffer of C strings.
fn strings(buffer: &[u8]) -> impl Iterator<Item = String> {
    buffer.split(|byte| *byte == 0).map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

/// Ceph returns errors as negative numbers.
fn checked(code: c_int) -> Result<usize, Errno> {
    usize::try_from(code).map_err(|_| Errno::from_raw_os_error(code.saturating_neg()))
}
