package main

import (
	"context"
	"crypto/tls"
	"net"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// loadTLS reads a folder that `catena cluster client` has written. Without a folder, it returns nil.
func loadTLS(folder string) (*tls.Config, error) {
	if folder == "" {
		return nil, nil
	}
	files := transport.TLSInfo{
		TrustedCAFile: filepath.Join(folder, "ca.pem"),
		CertFile:      filepath.Join(folder, "client.pem"),
		KeyFile:       filepath.Join(folder, "client.key"),
	}
	return files.ClientConfig()
}

// dialer connects to an instance, and verifies its certificate for the instance's own host.
// gRPC's credentials would expect the name of the service in it.
func dialer(config *tls.Config) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if config == nil {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		secure := tls.Dialer{Config: config.Clone()}
		secure.Config.NextProtos = []string{"h2"}
		return secure.DialContext(ctx, "tcp", address)
	}
}
