// The real Gin, grpc-go and Kitex, for tests of the gateway. It prints the addresses of its three servers.
package main

//go:generate go run -C ../grpc-gateway ./generate ../frameworks

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"catena/tests/peers/frameworks/internal/echo"
	"github.com/gin-gonic/gin"
	"github.com/golang-jwt/jwt/v5"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func main() {
	forGin, forGRPC, forKitex := listen(), listen(), listen()
	go serveKitex(forKitex)

	server := grpc.NewServer()
	echo.RegisterTasksServer(server, tasks{})
	reflection.Register(server)
	go server.Serve(trackingListener{forGRPC})

	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.Any("/tasks", echoHandler(echo.NewTasksClient(dial(forGRPC.Addr().String()))))
	router.GET("/token", signToken)
	router.Any("/web/body", serveBody)
	router.GET("/web/socket", serveSocket)
	router.GET("/try/stream", tryStream)
	router.GET("/try/subscriptions", trySubscriptions)

	fmt.Println(forGin.Addr(), forGRPC.Addr(), forKitex.Addr(), "are listening")
	log.Fatal(router.RunListener(trackingListener{forGin}))
}

// echoHandler is the handler that a route with `conventions: gin` replaces.
func echoHandler(service echo.TasksClient) gin.HandlerFunc {
	return func(c *gin.Context) {
		var task echo.Task
		if err := c.ShouldBind(&task); err != nil {
			c.String(http.StatusBadRequest, err.Error())
			return
		}
		var headers metadata.MD
		result := must(service.Echo(c, &task, grpc.Header(&headers)))
		c.Header("grpc-metadata-received", headers.Get("received")[0])
		c.JSON(http.StatusOK, result)
	}
}

func signToken(c *gin.Context) {
	claims := jwt.RegisteredClaims{Subject: "7", ExpiresAt: jwt.NewNumericDate(time.Now().Add(time.Hour))}
	token := jwt.NewWithClaims(jwt.GetSigningMethod(c.Query("algorithm")), claims)
	c.String(http.StatusOK, must(token.SignedString([]byte(c.Query("secret")))))
}

type tasks struct {
	echo.UnimplementedTasksServer
}

func (tasks) Echo(ctx context.Context, task *echo.Task) (*echo.Task, error) {
	if err := failure(task, func(code int32) error { return status.Error(codes.Code(code), "own text") }); err != nil {
		return nil, err
	}
	received := must(proto.MarshalOptions{Deterministic: true}.Marshal(task))
	if task.IsDone {
		task.ClosedBy = &echo.Task_Closer_1StId{Closer_1StId: task.UserId}
	}
	return task, grpc.SetHeader(ctx, metadata.Pairs("received", "x"+hex.EncodeToString(received)))
}

// failure returns the error that the title asks for.
func failure(task *echo.Task, withCode func(int32) error) error {
	var code int32
	if _, err := fmt.Sscanf(task.Title, "fail %d", &code); err == nil {
		return withCode(code)
	}
	if task.Title == "fail plainly" {
		return errors.New("own text")
	}
	return nil
}

func listen() net.Listener {
	return must(net.Listen("tcp", "127.0.0.1:0"))
}

func dial(address string) *grpc.ClientConn {
	return must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}
