//! The records of the network protocols and of the files, generated from the schema files in `jute/schema`: one module for each file.

include!(concat!(env!("OUT_DIR"), "/records.rs"));
