// The fleet's TLS connections, and an outage in which the servers see neither data nor a closed socket.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

// The largest request or response. With the library's default, each client would keep 3 MiB of buffers.
const clientBufferBytes = 128 << 10

type clientNetwork struct {
	config *tls.Config
	// Locked for writing during an outage, which delays all operations that a server would notice.
	available sync.RWMutex
	outages   atomic.Int64
}

func newClientNetwork(authorityFile, identityFile string) *clientNetwork {
	authority, err := os.ReadFile(authorityFile)
	must("read the CA certificate", err)
	identity, err := tls.LoadX509KeyPair(identityFile, identityFile)
	must("read the client certificate", err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{identity}, CurvePreferences: []tls.CurveID{tls.X25519}}
	config.RootCAs.AppendCertsFromPEM(authority)
	return &clientNetwork{config: config}
}

func (n *clientNetwork) fail() {
	n.available.Lock()
	n.outages.Add(1)
}

func (n *clientNetwork) restore() {
	n.available.Unlock()
}

// awaitAvailable returns the number of past outages.
func (n *clientNetwork) awaitAvailable() int64 {
	n.available.RLock()
	defer n.available.RUnlock()
	return n.outages.Load()
}

func (n *clientNetwork) connect(servers []string, timeout time.Duration, callback zk.EventCallback) *zk.Conn {
	var previous net.Conn
	dial := func(network, address string, _ time.Duration) (net.Conn, error) {
		outages := n.awaitAvailable()
		// The library does not close the connection on which it learns that its session has expired.
		if previous != nil {
			previous.Close()
		}
		socket, err := net.DialTimeout(network, address, timeout)
		if err != nil {
			return nil, err
		}
		previous = socket
		config := n.config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
		return tls.Client(&clientSocket{Conn: socket, network: n, outages: outages}, config), nil
	}
	conn, _, err := zk.Connect(servers, timeout, zk.WithDialer(dial), zk.WithHostProvider(&hostNames{}), zk.WithEventCallback(callback),
		zk.WithLogger(quiet{}), zk.WithMaxBufferSize(clientBufferBytes), zk.WithMaxConnBufferSize(clientBufferBytes))
	must("connect", err)
	return conn
}

// clientSocket is silent during the next outage, and fails after it.
type clientSocket struct {
	net.Conn
	network *clientNetwork
	outages int64
}

func (s *clientSocket) Read(buffer []byte) (int, error) {
	count, err := s.Conn.Read(buffer)
	if s.network.awaitAvailable() != s.outages {
		return 0, net.ErrClosed
	}
	return count, err
}

func (s *clientSocket) Write(buffer []byte) (int, error) {
	if s.network.awaitAvailable() != s.outages {
		return 0, net.ErrClosed
	}
	return s.Conn.Write(buffer)
}

// hostNames is a zk.HostProvider that leaves names unresolved, so that the dialer can verify the server's certificate.
type hostNames struct {
	servers  []string
	next     int
	attempts int
}

func (h *hostNames) Init(servers []string) error {
	h.servers = servers
	return nil
}

func (h *hostNames) Len() int { return len(h.servers) }

// Next makes the client pause after every failed attempt, as the Java client does.
func (h *hostNames) Next() (server string, shouldPause bool) {
	h.next = (h.next + 1) % len(h.servers)
	h.attempts++
	return h.servers[h.next], h.attempts > 1
}

func (h *hostNames) Connected() { h.attempts = 0 }
