// The service greeter registers itself, and watches its configuration, with etcd's own client. See docs/services/gin.md.
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"net/http"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"example.com/greeter/pb"
	"github.com/gin-gonic/gin"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"
)

type greeter struct {
	pb.UnimplementedGreeterServer
	users  pb.UserServiceClient
	config *liveConfig
}

func (g *greeter) Greet(ctx context.Context, request *pb.GreetRequest) (*pb.Greeting, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	// With --auth, the user service needs the caller's token.
	for _, token := range metadata.ValueFromIncomingContext(ctx, "authorization") {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", token)
	}
	user, err := g.users.GetUser(ctx, &pb.UserRequest{UserId: request.UserId})
	if err != nil {
		return nil, err
	}
	return &pb.Greeting{Text: g.config.Load().Greeting + ", " + user.Name}, nil
}

func (g *greeter) greetOverHTTP(c *gin.Context) {
	headers := metadata.MD{"authorization": c.Request.Header.Values("Authorization")}
	ctx := metadata.NewIncomingContext(c.Request.Context(), headers)
	greeting, err := g.Greet(ctx, &pb.GreetRequest{UserId: c.Param("id")})
	switch status.Code(err) {
	case codes.OK:
		c.JSON(http.StatusOK, gin.H{"text": greeting.Text})
	case codes.NotFound, codes.InvalidArgument:
		c.JSON(http.StatusNotFound, gin.H{"error": "no such user"})
	default:
		log.Printf("cannot call the user service: %v", err)
		c.JSON(http.StatusBadGateway, gin.H{"error": "cannot call the user service"})
	}
}

// newServer serves Gin and gRPC on one port, because a key below /services/ has one address.
func newServer(g *greeter) *http.Server {
	router := gin.Default()
	router.GET("/hello/:id", g.greetOverHTTP)
	rpc := grpc.NewServer()
	pb.RegisterGreeterServer(rpc, g)
	// The gateway reads the schema by reflection, to translate REST to gRPC.
	reflection.Register(rpc)

	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			rpc.ServeHTTP(w, r)
		} else {
			router.ServeHTTP(w, r)
		}
	})
	return &http.Server{Handler: handler, Protocols: &protocols, ReadHeaderTimeout: 10 * time.Second}
}

func main() {
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "the members of Catena or etcd, separated by commas")
	listen := flag.String("listen", "127.0.0.1:8090", "the address at which callers reach this instance")
	certificates := flag.String("certificates", "", "a folder with ca.pem, client.pem and client.key, for a cluster with TLS")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	secure := must(loadTLS(*certificates))
	store := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(*endpoints, ","), TLS: secure}))
	defer store.Close()
	users := must(grpc.NewClient("etcd:///user",
		grpc.WithResolvers(must(resolver.NewBuilder(store))),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithContextDialer(dialer(secure)),
		// The dialer adds TLS.
		grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer users.Close()
	log.Printf("connecting to %s", *endpoints)
	config := must(watchConfig(ctx, store, "/config/v1/default/greeter/config.json"))

	listener := must(net.Listen("tcp", *listen))
	server := newServer(&greeter{users: pb.NewUserServiceClient(users), config: config})
	go func() {
		if err := server.Serve(listener); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	address := listener.Addr().String()
	keepRegistered(ctx, store, "/services/greeter/"+strings.ReplaceAll(address, ":", "-"), address)

	// Callers need a moment to notice that the key is gone.
	time.Sleep(time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := server.Shutdown(ctx); err != nil {
		log.Printf("some requests have not finished: %v", err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
