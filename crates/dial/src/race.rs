//! Tries the addresses of one or more targets with overlapping attempts, and keeps the first connection. It starts no threads.
//!
//! The next address is tried as soon as an attempt fails or has been unanswered for a short delay. Earlier attempts continue, so a slow
//! address still gets the whole time limit. Names are looked up again meanwhile, because a silent server may have moved.

use std::io::{self, ErrorKind};
use std::net::{Ipv6Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

use crate::cache::{HEAD_START, NameCache, Source};
use crate::lookup::{self, Addresses};

/// The delay between attempts that RFC 8305 recommends.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// A short time limit is divided into at least this many delays, so that later addresses are tried too.
const DELAYS_PER_LIMIT: usize = 8;
/// How often a race checks for new addresses and for attempts that are due.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How often a race repeats its DNS lookups while an address is silent.
const LOOKUP_REPEAT: Duration = Duration::from_secs(1);
const ADDRESSES_PER_TARGET_MAX: usize = 16;

/// The index of a target, and one of its addresses.
type Candidate = (usize, SocketAddr);

pub(crate) fn connect_by_name<S: Source<Answer = Addresses>>(
    cache: &Arc<NameCache<S>>,
    targets: &[(&str, u16)],
    limit: Duration,
    select: &dyn Fn(usize, &mut Addresses),
) -> io::Result<(usize, SocketAddr, TcpStream)> {
    let Some(&(first_host, first_port)) = targets.first() else { return Err(io::Error::other("the list of servers is empty")) };
    let mut race = Race::new(limit);
    let head_start = HEAD_START.min(limit / 4);
    // Look up every name now, so that its addresses are known if DNS is slow at the next connection.
    let start_lookups = || targets.iter().for_each(|(host, _)| lookup::start(cache, host));
    start_lookups();
    let head_start_ends = Instant::now() + head_start;
    let mut repeat_at = Instant::now() + LOOKUP_REPEAT;
    cache.wait(|table| Some(table.entries.get(first_host)?.pending_since? + head_start));
    loop {
        if Instant::now() >= repeat_at && race.has_silent_address() {
            start_lookups();
            repeat_at = Instant::now() + LOOKUP_REPEAT;
        }
        let mut candidates = Vec::new();
        let mut awaits_lookup = false;
        for (index, &(host, port)) in targets.iter().enumerate() {
            let entry = lookup::entry(cache, host);
            if entry.pending_since.is_some_and(|since| Instant::now() < head_start_ends.min(since + head_start)) {
                awaits_lookup = true;
                break;
            }
            let mut addresses = in_order(&lookup::addresses(&entry, host, port).unwrap_or_default());
            awaits_lookup |= entry.pending_since.is_some() && addresses.is_empty();
            // /etc/hosts often maps localhost only to 127.0.0.1, even on a host without IPv4.
            if host == "localhost" {
                addresses.push(SocketAddr::from((Ipv6Addr::LOCALHOST, port)));
            }
            select(index, &mut addresses);
            candidates.extend(addresses.into_iter().map(|address| (index, address)));
        }
        if let Some(connected) = race.step(&candidates)? {
            return Ok(connected);
        }
        if race.is_late() || (race.has_failed(&candidates) && !awaits_lookup) {
            lookup::addresses(&lookup::entry(cache, first_host), first_host, first_port)?;
            return Err(race.first_error());
        }
    }
}

pub(crate) fn connect_by_address(addresses: &[SocketAddr], limit: Duration) -> io::Result<TcpStream> {
    if addresses.is_empty() {
        return Err(io::Error::other("the host name does not resolve to an address"));
    }
    let candidates: Vec<Candidate> = in_order(addresses).into_iter().map(|address| (0, address)).collect();
    let mut race = Race::new(limit);
    while !race.is_late() && !race.has_failed(&candidates) {
        if let Some((.., stream)) = race.step(&candidates)? {
            return Ok(stream);
        }
    }
    Err(race.first_error())
}

/// Alternates between IPv6 and IPv4, because a firewall often drops one of them entirely. Otherwise keeps the resolver's order.
pub(crate) fn in_order(addresses: &[SocketAddr]) -> Addresses {
    let (preferred, other): (Addresses, Addresses) =
        addresses.iter().copied().partition(|address| address.is_ipv6() == addresses[0].is_ipv6());
    let pairs = (0..addresses.len()).flat_map(|index| [preferred.get(index), other.get(index)]);
    pairs.flatten().copied().take(ADDRESSES_PER_TARGET_MAX).collect()
}

struct Attempt {
    candidate: Candidate,
    began: Instant,
    /// The socket while it is connecting.
    socket: Option<Socket>,
    error: Option<io::Error>,
}

impl Attempt {
    fn start(&mut self) {
        self.began = Instant::now();
        match start_connecting(self.candidate.1) {
            Ok(socket) => self.socket = Some(socket),
            Err(error) => self.error = Some(error),
        }
    }

    fn was_refused(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }
}

struct Race {
    began: Instant,
    limit: Duration,
    attempts: Vec<Attempt>,
}

impl Race {
    fn new(limit: Duration) -> Self {
        Self { began: Instant::now(), limit, attempts: Vec::new() }
    }

    fn is_late(&self) -> bool {
        self.began.elapsed() >= self.limit
    }

    fn has_silent_address(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.error.is_none())
    }

    fn untried(&self, candidates: &[Candidate]) -> Option<Candidate> {
        candidates.iter().copied().find(|candidate| self.attempts.iter().all(|attempt| attempt.candidate != *candidate))
    }

    fn has_failed(&self, candidates: &[Candidate]) -> bool {
        self.untried(candidates).is_none() && !self.has_silent_address()
    }

    /// Starts the attempts that are due, and waits briefly for a connection.
    fn step(&mut self, candidates: &[Candidate]) -> io::Result<Option<(usize, SocketAddr, TcpStream)>> {
        let delay = ATTEMPT_DELAY.min(self.limit / DELAYS_PER_LIMIT.max(2 * candidates.len()) as u32);
        // A server that refused may be restarting. Without a retry, a dead address would hide its return until the time limit.
        let is_due = |attempt: &&mut Attempt| attempt.was_refused() && attempt.socket.is_none() && attempt.began.elapsed() >= ATTEMPT_DELAY;
        self.attempts.iter_mut().filter(is_due).for_each(Attempt::start);
        while !self.is_late()
            && self.attempts.last().is_none_or(|last| last.error.is_some() || last.began.elapsed() >= delay)
            && let Some(candidate) = self.untried(candidates)
        {
            let mut attempt = Attempt { candidate, began: Instant::now(), socket: None, error: None };
            attempt.start();
            self.attempts.push(attempt);
        }
        let sockets = self.attempts.iter().filter_map(|attempt| attempt.socket.as_ref());
        let mut files: Vec<PollFd<'_>> = sockets.map(|socket| PollFd::new(socket, PollFlags::OUT)).collect();
        let time = CHECK_INTERVAL.min(self.limit.saturating_sub(self.began.elapsed()));
        match poll(&mut files, Timespec::try_from(time).ok().as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let ready: Vec<bool> = files.into_iter().map(|file| !file.revents().is_empty()).collect();
        for (attempt, is_ready) in self.attempts.iter_mut().filter(|attempt| attempt.socket.is_some()).zip(ready) {
            match attempt.socket.take_if(|_| is_ready).map(finish_connecting) {
                Some(Ok(stream)) => return Ok(Some((attempt.candidate.0, attempt.candidate.1, stream))),
                Some(Err(error)) => attempt.error = Some(error),
                None => {}
            }
        }
        Ok(None)
    }

    /// The first target's most informative error. A refusal shows that the host is up, whereas a missing route is normal for IPv6.
    fn first_error(self) -> io::Error {
        let attempts = self.attempts.into_iter().filter(|attempt| attempt.candidate.0 == 0);
        let best = attempts.min_by_key(|attempt| (!attempt.was_refused(), attempt.error.is_some()));
        best.and_then(|attempt| attempt.error).unwrap_or_else(|| io::Error::new(ErrorKind::TimedOut, "connection timed out"))
    }
}

fn start_connecting(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    match socket.connect(&address.into()) {
        Err(error) if error.raw_os_error() != Some(Errno::INPROGRESS.raw_os_error()) => Err(error),
        _ => Ok(socket),
    }
}

fn finish_connecting(socket: Socket) -> io::Result<TcpStream> {
    let stream = TcpStream::from(socket);
    if let Some(error) = stream.take_error()? {
        return Err(error);
    }
    // When it connects to a closed local port, the kernel may pick that same port as the source port.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(ErrorKind::ConnectionRefused.into());
    }
    stream.set_nonblocking(false)?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
