// Many instances of services, each with its own client, a registration and ten quiet watches.
//
// The arguments are the endpoints and the number of instances. Standard input has commands:
//
//	put N   writes N keys that nobody watches
//	check   wakes all watches, and waits for their events and for a renewal of each lease
//
// The program fails as soon as a lease or a watch ends.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	watches    = 10
	ttlSeconds = 10
	writers    = 100
)

var ctx = context.Background()

type instance struct {
	client  *clientv3.Client
	lease   clientv3.LeaseID
	watches []clientv3.WatchChan
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func watchedPrefix(number int) string {
	return fmt.Sprintf("/quiet/%d/", number)
}

func register(config clientv3.Config, number int) instance {
	client := must(clientv3.New(config))
	lease := must(client.Grant(ctx, ttlSeconds)).ID
	must(client.Put(ctx, fmt.Sprintf("/instances/%d", number), "up", clientv3.WithLease(lease)))

	renewals := must(client.KeepAlive(ctx, lease))
	go func() {
		for range renewals {
		}
		log.Fatalf("instance %d has lost its lease", number)
	}()

	registered := instance{client: client, lease: lease}
	for watch := range watches {
		events := client.Watch(ctx, watchedPrefix(watch), clientv3.WithPrefix())
		registered.watches = append(registered.watches, events)
	}
	return registered
}

func put(client *clientv3.Client, count int) {
	value := strings.Repeat("v", 256)
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			for number := writer; number < count; number += writers {
				must(client.Put(ctx, fmt.Sprintf("/busy/%d", number%1000), value))
			}
		})
	}
	running.Wait()
}

func check(client *clientv3.Client, instances []instance) {
	for watch := range watches {
		must(client.Put(ctx, watchedPrefix(watch)+"key", "changed"))
	}
	for number, instance := range instances {
		for _, events := range instance.watches {
			if response := <-events; len(response.Events) != 1 {
				log.Fatalf("a watch of instance %d has received %v", number, response)
			}
		}
		must(instance.client.KeepAliveOnce(ctx, instance.lease))
	}
}

func main() {
	config := clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")}
	var instances []instance
	for number := range must(strconv.Atoi(os.Args[2])) {
		instances = append(instances, register(config, number))
	}
	fmt.Println("registered")

	writer := must(clientv3.New(config))
	written := 0
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		switch command, argument, _ := strings.Cut(lines.Text(), " "); command {
		case "put":
			count := must(strconv.Atoi(argument))
			put(writer, count)
			written += count
			fmt.Println("written", written)
		case "check":
			check(writer, instances)
			fmt.Println("all watches and leases work")
		default:
			log.Fatalf("unknown command %q", command)
		}
	}
}
