//! When objects are deleted, from designs as users write them, on a cluster with controllers.

mod cases;
mod hanging;
mod histories;
mod losses;
mod model;
mod site;
mod throttled;
