//! Drives the client or server side of a TLS handshake. Callers must apply a timeout.

use std::io;

use paddock_tls::rustls::Connection;
use tokio::net::TcpStream;

use super::session::{NonBlocking, process_records, send_records};

/// Most bytes that the other end may send in a handshake. rustls limits each message, to 64 KiB.
const HANDSHAKE_BYTES_MAX: usize = 128 << 10;

/// Exchanges records until the handshake is complete.
pub(super) async fn complete(mut connection: Connection, stream: &TcpStream) -> io::Result<Connection> {
    let mut received_bytes = 0;
    while received_bytes <= HANDSHAKE_BYTES_MAX {
        match send_records(&mut connection, &mut NonBlocking(stream)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.writable().await?,
            Err(error) => return Err(error),
            Ok(()) if connection.is_handshaking() => received_bytes += receive(&mut connection, stream).await?,
            Ok(()) => return Ok(connection),
        }
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, format!("the handshake has more than {HANDSHAKE_BYTES_MAX} bytes")))
}

/// Reads once. Returns the number of bytes.
async fn receive(connection: &mut Connection, stream: &TcpStream) -> io::Result<usize> {
    stream.readable().await?;
    let bytes = match connection.read_tls(&mut NonBlocking(stream)) {
        Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(0),
        read => read?,
    };
    if let Err(error) = process_records(connection) {
        // Send the TLS alert, so that the peer learns why the handshake failed.
        let _ = send_records(connection, &mut NonBlocking(stream));
        return Err(error);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use paddock_tls::rustls::crypto::aws_lc_rs::{default_provider, kx_group};
    use paddock_tls::rustls::pki_types::pem::PemObject;
    use paddock_tls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use paddock_tls::rustls::{ClientConfig, ClientConnection, RootCertStore};
    use paddock_tls::{Options, Store, Tls, server_name};
    use tokio::net::TcpListener;

    use super::*;

    const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/tls/fixtures/openssl/good.pem");

    /// A client that sends three messages of about `message_bytes`: its certificate chain, and two hellos, because the server does not
    /// support the key exchange of the first.
    fn large_client(message_bytes: usize) -> Connection {
        let mut chain: Vec<_> = CertificateDer::pem_file_iter(STORE).expect("is read").flatten().collect();
        let ca = chain[1].clone();
        chain.resize(message_bytes / ca.len(), ca.clone());
        let mut roots = RootCertStore::empty();
        roots.add(ca).expect("a CA");
        let mut provider = default_provider();
        provider.kx_groups = vec![kx_group::MLKEM768, kx_group::X25519MLKEM768];
        let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions().expect("versions");
        let key = PrivateKeyDer::from_pem_file(STORE).expect("a key");
        let mut config = builder.with_root_certificates(roots).with_client_auth_cert(chain, key).expect("a key pair");
        config.alpn_protocols = vec![vec![b'a'; 199]; message_bytes / 200];
        ClientConnection::new(Arc::new(config), server_name("localhost").expect("a name")).expect("a client").into()
    }

    #[tokio::test]
    async fn the_total_size_of_a_handshake_is_limited() {
        let store = Some(Store { path: STORE.into(), ..Store::default() });
        let tls = Tls::load(Options { key_store: store.clone(), trust_store: store, ..Options::new("ssl.") }).expect("loads");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        for (message_bytes, expected) in [(35_000, None), (50_000, Some("the handshake has more than 131072 bytes"))] {
            let outgoing = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("connects");
            let (incoming, _) = listener.accept().await.expect("accepts");
            // The task returns its socket, which therefore stays open until the server has finished.
            let _client = tokio::spawn(async move { complete(large_client(message_bytes), &outgoing).await.map(|_| outgoing) });
            let outcome = complete(tls.accept().expect("a server"), &incoming).await;
            assert_eq!(outcome.err().map(|error| error.to_string()).as_deref(), expected);
        }
    }
}
