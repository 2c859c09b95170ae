//! Tests of ensembles of replicas in memory.

mod close_tests;
mod defect_tests;
mod delay_tests;
mod ensemble_tests;
mod hostile_tests;
mod isolation_tests;
mod kept_tests;
mod local_session_tests;
mod observer_master_tests;
mod old_member_tests;
mod size_limit_tests;
mod stale_write_tests;
mod testing;
