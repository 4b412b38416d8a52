// A gRPC service with reflection, and grpc-gateway in front of it. Run `go generate` before `go build`.
//
//	grpc-gateway service ADDRESS
//	grpc-gateway gateway ADDRESS SERVICE_ADDRESS
//
// Both print "listening on ADDRESS" when they accept connections, so the port may be 0.
package main

//go:generate go run ./generate

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	"catena/tests/peers/grpc-gateway/internal/echo"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "service":
		log.Fatal(serveService(args[1]))
	case len(args) == 3 && args[0] == "gateway":
		log.Fatal(serveGateway(args[1], args[2]))
	default:
		log.Fatal("usage: grpc-gateway service ADDRESS | gateway ADDRESS SERVICE_ADDRESS")
	}
}

func serveService(address string) error {
	server := grpc.NewServer()
	echo.RegisterEchoServer(server, service{})
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	reflection.Register(server)
	return server.Serve(listen(address))
}

// serveGateway runs grpc-gateway with its default options.
func serveGateway(address, serviceAddress string) error {
	mux := runtime.NewServeMux()
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}
	if err := echo.RegisterEchoHandlerFromEndpoint(context.Background(), mux, serviceAddress, options); err != nil {
		return err
	}
	return http.Serve(listen(address), mux)
}

func listen(address string) net.Listener {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", listener.Addr())
	return listener
}
