package main

import (
	"context"
	"errors"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// If the process is killed, its key disappears after this time.
const ttlSeconds = 10

// keepRegistered keeps the address in the store until ctx ends, also across outages of the store.
func keepRegistered(ctx context.Context, store *clientv3.Client, key, address string) {
	for {
		err := register(ctx, store, key, address)
		if ctx.Err() != nil {
			return
		}
		log.Printf("not registered, trying again: %v", err)
		time.Sleep(time.Second)
	}
}

// register writes the key with a lease, and renews the lease until it is lost or ctx ends.
func register(ctx context.Context, store *clientv3.Client, key, address string) error {
	lease, err := store.Grant(ctx, ttlSeconds)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		// If this fails, the lease expires.
		_, _ = store.Revoke(ctx, lease.ID)
	}()
	if _, err := store.Put(ctx, key, address, clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	renewals, err := store.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	log.Printf("registered as %s", key)
	for range renewals {
	}
	return errors.New("the lease has ended")
}
