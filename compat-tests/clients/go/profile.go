// Turns the runner's variables into the settings of a new client.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"strings"
	"time"
)

// The sorted SCHEME:ID of each identity that the profile's credentials give.
var identities = strings.Fields(os.Getenv("IDENTITIES"))

func longSession() time.Duration {
	timeout, err := time.ParseDuration(os.Getenv("SESSION_SECONDS") + "s")
	must("SESSION_SECONDS", err)
	return timeout
}

// dialer returns the function that connects with the profile's transport. The client has no other support for TLS.
func dialer() func(network, address string, timeout time.Duration) (net.Conn, error) {
	if os.Getenv("PROFILE_CA") == "" {
		return net.DialTimeout
	}
	authority, err := os.ReadFile(os.Getenv("PROFILE_CA"))
	must("read the CA", err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	check("the CA is valid", config.RootCAs.AppendCertsFromPEM(authority), true)
	if file := os.Getenv("PROFILE_CERTIFICATE"); file != "" {
		certificate, err := tls.LoadX509KeyPair(file, os.Getenv("PROFILE_KEY"))
		must("read the certificate", err)
		config.Certificates = []tls.Certificate{certificate}
	}
	// The client's own limit is one second, which is meant for a TCP handshake alone.
	return func(network, address string, _ time.Duration) (net.Conn, error) {
		return tls.DialWithDialer(&net.Dialer{Timeout: patience}, network, address, config)
	}
}
