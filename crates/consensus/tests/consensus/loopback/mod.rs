//! Real hosts over loopback, with temporary folders as drives.

mod children;
mod cluster;
mod exchange;
mod forward;
mod hosts;
mod no_room;
mod old_copies;
