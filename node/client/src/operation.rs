//! Operations of several calls, which the command line, the console and the REST API share.

pub mod arm;
pub mod commit;
pub mod drain;
pub mod fence;
pub mod guest;
pub mod read;
pub mod segment;

/// Makes one call with retries: `rpc!(client.read, host_list, request)` or `rpc!(client.change, arm, request)`.
#[macro_export]
macro_rules! rpc {
    ($client:ident.$purpose:ident, $method:ident, $request:expr) => {
        $client.$purpose($request, |mut stub, request| async move { stub.$method(request).await }).await
    };
}
