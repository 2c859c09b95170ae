//! Resource usage of a run: CPU time of the generator, CPU time and memory of servers on this machine (proc(5)).

use std::io;

use procfs::ProcResult;
use procfs::process::Process;
use rustix::time::{ClockId, clock_gettime};

use super::error::{BenchError, system};

/// CPU times at the beginning of a measurement, in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    client: f64,
    servers: f64,
}

/// Resource usage of a measurement.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Used {
    /// CPU time of the generator, in seconds.
    pub client_cpu: f64,
    /// CPU time of the servers, in seconds; zero when none are known.
    pub server_cpu: f64,
    /// Resident memory of the servers at the end, in bytes; zero when none are known.
    pub server_resident: u64,
}

impl Usage {
    /// Records the CPU times at the start of a measurement.
    ///
    /// # Errors
    /// When there is no such process.
    pub(crate) fn begin(pids: &[u32]) -> Result<Self, BenchError> {
        Ok(Self { client: own_cpu(), servers: sum(pids, cpu)? })
    }

    /// Returns the resource usage since `begin`.
    ///
    /// # Errors
    /// Does not currently fail. A process that has exited counts as zero.
    pub(crate) fn end(self, pids: &[u32]) -> Result<Used, BenchError> {
        let servers = sum(pids, |pid| Ok(cpu(pid).unwrap_or(0.0)))?;
        let resident = sum(pids, |pid| Ok(resident(pid).unwrap_or(0.0)))?;
        Ok(Used { client_cpu: own_cpu() - self.client, server_cpu: (servers - self.servers).max(0.0), server_resident: resident as u64 })
    }
}

fn own_cpu() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

fn sum(pids: &[u32], read: impl Fn(u32) -> ProcResult<f64>) -> Result<f64, BenchError> {
    pids.iter().try_fold(0.0, |sum, pid| {
        Ok(sum
            + read(*pid)
                .map_err(io::Error::other)
                .map_err(system(&format!("cannot read the resource usage of process {pid} of --pids")))?)
    })
}

/// User and system time of all threads, in seconds.
fn cpu(pid: u32) -> ProcResult<f64> {
    let stat = Process::new(pid.cast_signed())?.stat()?;
    Ok((stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64)
}

/// Resident memory, in bytes.
fn resident(pid: u32) -> ProcResult<f64> {
    Ok((Process::new(pid.cast_signed())?.statm()?.resident * procfs::page_size()) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_and_memory_of_this_process_are_measured() {
        let pids = [std::process::id()];
        let usage = Usage::begin(&pids).expect("this process is there");
        let mut sum = 0_u64;
        while cpu(pids[0]).expect("still there") - usage.servers < 0.06 {
            sum = sum.wrapping_add(std::hint::black_box(1));
        }
        let used = usage.end(&pids).expect("still there");
        assert!(used.server_cpu >= 0.02 && used.client_cpu >= 0.01, "{used:?}");
        assert!(used.server_resident > 1 << 20, "{used:?}");
    }

    #[test]
    fn a_missing_process_is_an_error() {
        assert!(Usage::begin(&[u32::MAX]).expect_err("no such process").to_string().contains("4294967295"));
    }
}
