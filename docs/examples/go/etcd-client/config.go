package main

import (
	"context"
	"encoding/json"
	"log"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type config struct {
	Greeting string `json:"greeting"`
}

var defaults = config{Greeting: "Hello"}

// liveConfig is the last valid content of a document.
type liveConfig struct {
	atomic.Pointer[config]
}

// watchConfig reads the document at key, and follows its changes until ctx ends.
func watchConfig(ctx context.Context, store *clientv3.Client, key string) (*liveConfig, error) {
	live := &liveConfig{}
	live.Store(&defaults)
	revision, err := live.read(ctx, store, key)
	if err != nil {
		return nil, err
	}
	go func() {
		for ctx.Err() == nil {
			for response := range store.Watch(clientv3.WithRequireLeader(ctx), key, clientv3.WithRev(revision+1)) {
				for _, event := range response.Events {
					live.apply(event.Kv.Value)
					revision = event.Kv.ModRevision
				}
			}
			// The watch has ended, for example because its revision was compacted.
			time.Sleep(time.Second)
			if current, err := live.read(ctx, store, key); err == nil {
				revision = current
			}
		}
	}()
	return live, nil
}

// read applies the current document, and returns the revision of the store.
func (live *liveConfig) read(ctx context.Context, store *clientv3.Client, key string) (int64, error) {
	response, err := store.Get(ctx, key)
	if err != nil {
		return 0, err
	}
	var document []byte
	if len(response.Kvs) > 0 {
		document = response.Kvs[0].Value
	}
	live.apply(document)
	return response.Header.Revision, nil
}

// apply uses the defaults for a missing document, and ignores an invalid one.
func (live *liveConfig) apply(document []byte) {
	next := defaults
	if len(document) > 0 {
		if err := json.Unmarshal(document, &next); err != nil {
			log.Printf("keeping the previous configuration: %v", err)
			return
		}
	}
	live.Store(&next)
}
