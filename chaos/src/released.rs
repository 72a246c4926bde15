//! Methods under the names that they had in release 0.2.0.

use crate::model::Guard;
use crate::world::processes::switch::{self, Port, Switch};

#[doc(hidden)]
impl Guard {
    pub fn story(self) -> &'static str {
        self.scenario()
    }
}

#[doc(hidden)]
impl Switch {
    pub fn set_weather(&self, impairment: switch::Impairment) {
        self.set_impairment(impairment);
    }

    pub fn set_line_weather(&self, from: Port, to: Port, impairment: Option<switch::Impairment>) {
        self.set_line_impairment(from, to, impairment);
    }
}
