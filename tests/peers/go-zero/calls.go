package main

import (
	"context"
	"time"

	"github.com/zeromicro/go-zero/core/discov"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// countCalls makes rounds of 100 calls to the subscriber's addresses, and prints for each round how many each server has answered.
// It leaves out go-zero's package zrpc, which would compile the client of Kubernetes.
func countCalls(endpoints []string, service string) {
	subscriber, err := discov.NewSubscriber(endpoints, service)
	check(err)
	addresses := manual.NewBuilderWithScheme("discov")
	conn, err := grpc.NewClient("discov:///"+service, grpc.WithResolvers(addresses), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`))
	check(err)
	conn.Connect()

	for range time.Tick(200 * time.Millisecond) {
		var state resolver.State
		for _, address := range subscriber.Values() {
			state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
		}
		addresses.UpdateState(state)

		counts := map[string]int{}
		for range 100 {
			var server peer.Peer
			if _, err := health.NewHealthClient(conn).Check(context.Background(), &health.HealthCheckRequest{}, grpc.Peer(&server)); err == nil {
				counts[server.Addr.String()]++
			}
		}
		show(counts)
	}
}
