// Package peer is the common part of the test programs: their command line and their output.
//
//	PROGRAM ENDPOINT call SERVICE
//	PROGRAM ENDPOINT discover SERVICE
//	PROGRAM ENDPOINT register SERVICE ADDRESS
//
// discover prints one line of JSON for each list of instances that it receives from the library. register registers an instance and
// prints its address. For each address that it reads from its input, it replaces the registration and prints the new address. When
// its input ends, it deregisters.
package peer

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// Registry registers and discovers instances with one library.
type Registry interface {
	// Discover calls show with the current list of the service's instances, and again after each change.
	Discover(ctx context.Context, service string, show func(list any)) error
	// Dial connects to the service with the resolver and the balancer of the library.
	Dial(ctx context.Context, service string) (*grpc.ClientConn, error)
	// Offer registers the address, or replaces the registered one.
	Offer(ctx context.Context, service, address string) error
	// Leave deregisters the address.
	Leave(ctx context.Context, service string) error
}

// Main runs a program with the arguments of the process.
func Main(open func(*clientv3.Client) Registry) {
	log.SetFlags(0)
	if len(os.Args) < 4 {
		log.Fatal("usage: ENDPOINT call|discover SERVICE | ENDPOINT register SERVICE ADDRESS")
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}, DialTimeout: 5 * time.Second})
	check(err)
	defer client.Close()
	ctx := context.Background()
	registry, service := open(client), os.Args[3]
	if os.Args[2] == "call" {
		conn, err := registry.Dial(ctx, service)
		check(err)
		countCalls(ctx, conn)
		return
	}
	if os.Args[2] == "discover" {
		check(registry.Discover(ctx, service, show))
		return
	}
	check(registry.Offer(ctx, service, os.Args[4]))
	show(os.Args[4])
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		check(registry.Offer(ctx, service, lines.Text()))
		show(lines.Text())
	}
	check(registry.Leave(ctx, service))
}

// leaseTTLSeconds is short, so that the registration of a killed program expires soon.
const leaseTTLSeconds = 3

// Lease grants a lease and renews it as long as the program runs.
func Lease(ctx context.Context, client *clientv3.Client) (clientv3.LeaseID, error) {
	granted, err := client.Grant(ctx, leaseTTLSeconds)
	if err != nil {
		return clientv3.NoLease, err
	}
	renewals, err := client.KeepAlive(ctx, granted.ID)
	if err != nil {
		return clientv3.NoLease, err
	}
	go func() {
		for range renewals {
		}
	}()
	return granted.ID, nil
}

// show prints a value as one line.
func show(value any) {
	line, err := json.Marshal(value)
	check(err)
	fmt.Println(string(line))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
