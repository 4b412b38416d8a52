// A typical "Gin + etcd + gRPC" project, which knows nothing of Catena; see docs/services/gin.md.
//
//	todo task ADDRESS    the gRPC service
//	todo web ADDRESS     the Gin layer in front of it
//
// The environment variable ETCD has the endpoints of the store.
package main

//go:generate protoc -I pb --go_out=pb --go_opt=paths=source_relative --go-grpc_out=pb --go-grpc_opt=paths=source_relative task.proto

import (
	"cmp"
	"context"
	"log"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	services := map[string]func(*clientv3.Client, net.Listener) error{"task": serveTasks, "web": serveWeb}
	if len(os.Args) != 3 || services[os.Args[1]] == nil {
		log.Fatal("usage: todo task|web ADDRESS")
	}
	name := os.Args[1]
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	endpoints := strings.Split(cmp.Or(os.Getenv("ETCD"), "127.0.0.1:2379"), ",")
	store := must(clientv3.New(clientv3.Config{Endpoints: endpoints}))
	listener := must(net.Listen("tcp", os.Args[2]))
	go func() { log.Fatal(services[name](store, listener)) }()

	// Like many such projects, this one exits without waiting for its requests.
	keepRegistered(ctx, store, server{Name: name, Addr: listener.Addr().String()})
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
