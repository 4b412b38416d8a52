package peer

import (
	"context"
	"time"

	"google.golang.org/grpc"
	health "google.golang.org/grpc/health/grpc_health_v1"
	grpcpeer "google.golang.org/grpc/peer"
)

// countCalls makes rounds of 100 calls, and prints for each round how many each server has answered.
func countCalls(ctx context.Context, conn *grpc.ClientConn) {
	for range time.Tick(200 * time.Millisecond) {
		counts := map[string]int{}
		for range 100 {
			var server grpcpeer.Peer
			if _, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{}, grpc.Peer(&server)); err != nil {
				counts[err.Error()]++
			} else {
				counts[server.Addr.String()]++
			}
		}
		show(counts)
	}
}
