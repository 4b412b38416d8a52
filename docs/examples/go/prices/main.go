// The gRPC service prices. Its menu is a configuration document, which can change while it runs.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"example.com/greeter/pb"
	"example.com/greeter/serve"
	"github.com/fsnotify/fsnotify"
	"github.com/spf13/viper"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type settings struct {
	Currency string
	Menu     map[string]int32
}

type prices struct {
	pb.UnimplementedPricesServer
	settings atomic.Pointer[settings]
}

func (p *prices) Get(_ context.Context, request *pb.PriceRequest) (*pb.Price, error) {
	current := p.settings.Load()
	cents, found := current.Menu[request.Item]
	if !found {
		return nil, status.Errorf(codes.NotFound, "%s is not on the menu", request.Item)
	}
	return &pb.Price{Cents: cents, Currency: current.Currency}, nil
}

// load copies the settings out of viper, which is not safe for concurrent use.
func (p *prices) load() error {
	var next settings
	if err := viper.Unmarshal(&next); err != nil {
		return err
	}
	p.settings.Store(&next)
	return nil
}

func (p *prices) followSettings(file string) error {
	viper.SetConfigFile(file)
	if err := viper.ReadInConfig(); err != nil {
		return err
	}
	if err := p.load(); err != nil {
		return err
	}
	viper.OnConfigChange(func(fsnotify.Event) {
		if err := p.load(); err != nil {
			log.Printf("keeping the earlier settings: %v", err)
		}
	})
	viper.WatchConfig()
	return nil
}

func main() {
	service := &prices{}
	if err := service.followSettings(os.Getenv("SETTINGS_FILE")); err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterPricesServer(server, service)

	// At SIGTERM, finish the running calls.
	stopping, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(stopping, server.GracefulStop)

	listener, err := serve.Listen("h2")
	if err != nil {
		log.Fatal(err)
	}
	if err := server.Serve(listener); err != nil {
		log.Fatal(err)
	}
}
