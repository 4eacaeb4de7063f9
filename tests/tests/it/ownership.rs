//! Which deployment owns an object or a field, and when it may take one from others.

mod adoption;
mod field_manager;
mod fields;
