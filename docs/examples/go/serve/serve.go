// Package serve opens the port of a program, as its environment asks.
package serve

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
)

// Listen opens the port in HOST and PORT. On a secure cluster, the port has TLS with the given protocol, and
// only callers with a certificate of the cluster get in.
func Listen(protocol string) (net.Listener, error) {
	address := net.JoinHostPort(os.Getenv("HOST"), os.Getenv("PORT"))
	if os.Getenv("CATENA_TLS_CERT") == "" {
		return net.Listen("tcp", address)
	}

	certificate, err := tls.LoadX509KeyPair(os.Getenv("CATENA_TLS_CERT"), os.Getenv("CATENA_TLS_KEY"))
	if err != nil {
		return nil, err
	}
	authority, err := os.ReadFile(os.Getenv("CATENA_SERVICES_CA"))
	if err != nil {
		return nil, err
	}
	callers := x509.NewCertPool()
	callers.AppendCertsFromPEM(authority)
	return tls.Listen("tcp", address, &tls.Config{
		Certificates: []tls.Certificate{certificate},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    callers,
		NextProtos:   []string{protocol},
	})
}
