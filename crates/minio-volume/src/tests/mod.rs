//! Tests on volumes that real servers have written. `tests/volumes/make.py` describes them.

mod answers;
mod damage;
mod fixture;
mod fuzz;
mod real_folder;
mod settings;
mod walks;
