//! Public Rust items keep the paths that they had in a release: otherwise this does not compile.

#![expect(unused_imports, reason = "importing them is the test")]

macro_rules! exist {
    ($($module:ident)::+: $($item:ident)*) => {
        use $($module)::+::{$($item as _),*};
    };
}

mod release_0_1_0;
mod release_0_2_0;
mod release_0_3_0;
mod release_0_4_0;
