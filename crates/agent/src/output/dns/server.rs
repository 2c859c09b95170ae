//! The name server's UDP and TCP listeners. They run on dedicated threads, so that heavy DNS traffic cannot delay HTTP health checks.

use std::collections::VecDeque;
use std::io;
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::stream;
use super::zone::{Transport, Zone};
use crate::agent::Agent;
use crate::config::output::Dns;
use crate::system::listen;

const QUERY_BYTES_MAX: u16 = 1232;
/// At this limit, a new TCP connection evicts the oldest one, so that idle connections cannot lock clients out.
const CONNECTIONS_MAX: usize = 64;
const IDLE: Duration = Duration::from_secs(5);
const ERROR_PAUSE: Duration = Duration::from_millis(20);

struct Server {
    agent: Arc<Agent>,
    settings: Dns,
}

/// Binds the port and starts threads that end with the process.
pub(crate) fn start(agent: &Arc<Agent>, settings: &Dns) -> io::Result<()> {
    let socket = listen::udp(settings.listen)?;
    let listener = listen::tcp(settings.listen)?;
    agent.read_hosts();
    let server = Arc::new(Server { agent: Arc::clone(agent), settings: settings.clone() });
    let other = Arc::clone(&server);
    thread::Builder::new().name("dns-udp".to_owned()).spawn(move || other.serve_udp(&socket))?;
    thread::Builder::new().name("dns-tcp".to_owned()).spawn(move || server.accept(&listener)).map(drop)
}

impl Server {
    fn answer(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let roster = self.agent.roster();
        Zone { settings: &self.settings, host: &self.agent.config.name, view: &self.agent.view(), roster: roster.as_deref() }
            .answer(query, transport)
    }

    fn serve_udp(&self, socket: &UdpSocket) {
        let mut query = [0; QUERY_BYTES_MAX as usize];
        loop {
            match socket.recv_from(&mut query) {
                Ok((length, peer)) => _ = self.answer(&query[..length], Transport::Udp).map(|answer| socket.send_to(&answer, peer)),
                Err(_) => thread::sleep(ERROR_PAUSE),
            }
        }
    }

    fn accept(self: Arc<Self>, listener: &TcpListener) {
        let mut open = VecDeque::<(Weak<TcpStream>, JoinHandle<()>)>::new();
        for connection in listener.incoming() {
            let Ok(connection) = connection.map(Arc::new).inspect_err(|_| thread::sleep(ERROR_PAUSE)) else { continue };
            open.retain(|(_, thread)| !thread.is_finished());
            if open.len() >= CONNECTIONS_MAX
                && let Some((oldest, thread)) = open.pop_front()
            {
                let _ = oldest.upgrade().map(|oldest| oldest.shutdown(Shutdown::Both));
                let _ = thread.join();
            }
            let server = Arc::clone(&self);
            let handle = Arc::downgrade(&connection);
            open.extend(thread::Builder::new().spawn(move || server.serve_tcp(&connection)).map(|thread| (handle, thread)));
        }
    }

    fn serve_tcp(&self, connection: &TcpStream) {
        let _ = connection.set_nodelay(true);
        while let Ok(query) = stream::read(connection, QUERY_BYTES_MAX, IDLE) {
            if self.answer(&query, Transport::Tcp).is_none_or(|answer| stream::write(connection, &answer, IDLE).is_err()) {
                return;
            }
        }
    }
}
