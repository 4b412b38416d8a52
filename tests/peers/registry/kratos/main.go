// Registers and discovers instances as kratos' package contrib/registry/etcd does. That package is not available from the module
// proxy, so its use of keys and leases is repeated here. The values are encoded with kratos' own type registry.ServiceInstance.
package main

import (
	"context"
	"encoding/json"
	"log"
	"slices"
	"strings"

	"catena/tests/peers/registry/peer"

	"github.com/go-kratos/kratos/v2/registry"
	kratosgrpc "github.com/go-kratos/kratos/v2/transport/grpc"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	namespace = "/microservices"
	id        = "Host-7"
)

type kratos struct {
	client *clientv3.Client
	lease  clientv3.LeaseID
}

func main() {
	peer.Main(func(client *clientv3.Client) peer.Registry { return &kratos{client: client} })
}

func (k *kratos) Offer(ctx context.Context, service, address string) error {
	if k.lease == clientv3.NoLease {
		lease, err := peer.Lease(ctx, k.client)
		if err != nil {
			return err
		}
		k.lease = lease
	}
	value, err := json.Marshal(&registry.ServiceInstance{
		ID: id, Name: service, Version: "v2",
		Metadata:  map[string]string{"weight": "30", "k": "<v>"},
		Endpoints: []string{"grpc://" + address},
	})
	if err != nil {
		return err
	}
	_, err = k.client.Put(ctx, key(service), string(value), clientv3.WithLease(k.lease))
	return err
}

func (k *kratos) Leave(ctx context.Context, service string) error {
	_, err := k.client.Delete(ctx, key(service))
	return err
}

// Discover reads the whole prefix after each event, as kratos' watcher does, and fails if a value does not have kratos' format.
func (k *kratos) Discover(ctx context.Context, service string, show func(any)) error {
	prefix := namespace + "/" + service
	watch := k.client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(0), clientv3.WithCreatedNotify())
	for response := range watch {
		if err := response.Err(); err != nil {
			return err
		}
		answer, err := k.client.Get(ctx, prefix, clientv3.WithPrefix())
		if err != nil {
			return err
		}
		list := []*registry.ServiceInstance{}
		for _, kv := range answer.Kvs {
			instance := new(registry.ServiceInstance)
			if err := json.Unmarshal(kv.Value, instance); err != nil {
				return err
			}
			if instance.Name == service {
				list = append(list, instance)
			}
		}
		slices.SortFunc(list, func(a, b *registry.ServiceInstance) int { return strings.Compare(a.ID, b.ID) })
		show(list)
	}
	return ctx.Err()
}

func (k *kratos) Dial(ctx context.Context, service string) (*grpc.ClientConn, error) {
	found := make(lists)
	go func() {
		log.Fatal(k.Discover(ctx, service, func(list any) { found <- list.([]*registry.ServiceInstance) }))
	}()
	return kratosgrpc.DialInsecure(ctx, kratosgrpc.WithEndpoint("discovery:///"+service), kratosgrpc.WithDiscovery(found),
		kratosgrpc.WithPrintDiscoveryDebugLog(false), kratosgrpc.WithHealthCheck(false))
}

// lists passes the results of Discover to kratos' resolver.
type lists chan []*registry.ServiceInstance

func (l lists) GetService(context.Context, string) ([]*registry.ServiceInstance, error) {
	return l.Next()
}
func (l lists) Watch(context.Context, string) (registry.Watcher, error) { return l, nil }
func (l lists) Next() ([]*registry.ServiceInstance, error)              { return <-l, nil }
func (l lists) Stop() error                                             { return nil }

func key(service string) string { return namespace + "/" + service + "/" + id }
