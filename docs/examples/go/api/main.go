// The HTTP API, with Gin. It calls the service prices at the address in PRICES_ADDR.
package main

import (
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"example.com/greeter/pb"
	"example.com/greeter/serve"
	"github.com/gin-gonic/gin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// A stream has this many events, one each second.
const eventCount = 5

type api struct {
	prices pb.PricesClient
}

// lookUp returns the HTTP status and the body for the price of the request's item.
func (a api) lookUp(c *gin.Context) (int, any) {
	price, err := a.prices.Get(c.Request.Context(), &pb.PriceRequest{Item: c.Param("item")})
	switch status.Code(err) {
	case codes.OK:
		return http.StatusOK, price
	case codes.NotFound:
		return http.StatusNotFound, gin.H{"error": "no such item"}
	default:
		log.Printf("cannot get a price: %v", err)
		return http.StatusBadGateway, gin.H{"error": "no prices at the moment"}
	}
}

func (a api) price(c *gin.Context) {
	c.JSON(a.lookUp(c))
}

func (a api) events(c *gin.Context) {
	for range eventCount {
		_, body := a.lookUp(c)
		c.SSEvent("price", body)
		c.Writer.Flush()
		select {
		case <-time.After(time.Second):
		case <-c.Request.Context().Done():
			return
		}
	}
}

func main() {
	// The address is on this machine. Catena adds TLS if the service needs it.
	conn, err := grpc.NewClient(os.Getenv("PRICES_ADDR"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	handlers := api{prices: pb.NewPricesClient(conn)}

	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.Use(gin.Recovery())
	router.GET("/healthz", func(c *gin.Context) { c.Status(http.StatusOK) })
	router.GET("/prices/:item", handlers.price)
	router.GET("/prices/:item/events", handlers.events)

	listener, err := serve.Listen("http/1.1")
	if err != nil {
		log.Fatal(err)
	}
	server := &http.Server{Handler: router, ReadHeaderTimeout: 10 * time.Second}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()

	// At SIGTERM, finish the running requests and streams.
	stopping, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	<-stopping.Done()
	if err := server.Shutdown(context.Background()); err != nil {
		log.Fatal(err)
	}
}
