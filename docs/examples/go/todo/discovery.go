package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// server is the value of the key /NAME/ADDRESS.
type server struct {
	Name    string `json:"name"`
	Addr    string `json:"addr"`
	Version string `json:"version"`
	Weight  int    `json:"weight"`
}

func keepRegistered(ctx context.Context, store *clientv3.Client, self server) {
	for ctx.Err() == nil {
		if err := register(ctx, store, self); err != nil {
			log.Printf("not registered: %v", err)
			time.Sleep(time.Second)
		}
	}
}

// register holds the key until its lease is lost or ctx ends.
func register(ctx context.Context, store *clientv3.Client, self server) error {
	lease, err := store.Grant(ctx, 10)
	if err != nil {
		return err
	}
	session, err := concurrency.NewSession(store, concurrency.WithLease(lease.ID), concurrency.WithTTL(int(lease.TTL)))
	if err != nil {
		return err
	}
	defer session.Close()

	key := "/" + self.Name + "/" + self.Addr
	if _, err := store.Put(ctx, key, string(must(json.Marshal(self))), clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	log.Printf("registered as %s", key)

	select {
	case <-ctx.Done():
		return nil
	case <-session.Done():
		return errors.New("the lease has ended")
	}
}

// dial connects to all instances of a service, and reads their keys again after each change.
func dial(store *clientv3.Client, name string) *grpc.ClientConn {
	addresses := manual.NewBuilderWithScheme("todo")
	conn := must(grpc.NewClient("todo:///"+name, grpc.WithResolvers(addresses),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithTransportCredentials(insecure.NewCredentials())))
	conn.Connect()

	prefix := "/" + name + "/"
	go func() {
		for range store.Watch(store.Ctx(), prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
			var state resolver.State
			for _, kv := range must(store.Get(store.Ctx(), prefix, clientv3.WithPrefix())).Kvs {
				var found server
				if json.Unmarshal(kv.Value, &found) == nil {
					state.Addresses = append(state.Addresses, resolver.Address{Addr: found.Addr})
				}
			}
			addresses.UpdateState(state)
		}
	}()
	return conn
}
