package main

// The services' side of streams. One stream runs at a time, and its client is in this process too.

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"

	"catena/tests/peers/frameworks/internal/echo"
	"github.com/gin-gonic/gin"
	"github.com/gorilla/websocket"
	"google.golang.org/grpc/peer"
)

// end is one side of an open stream.
type end struct {
	// wait reads until the stream ends. It returns nil if the other side has ended it normally.
	wait func() error
	// ways has the ways in which this side can end the stream.
	ways map[string]func()
}

var (
	// opened passes the service's side of a stream to the test.
	opened = make(chan end)
	// subscribed gets one value for each subscription.
	subscribed = make(chan struct{}, 100_000)
	// connections has the accepted connections, by the address of their client.
	connections sync.Map
)

type trackingListener struct{ net.Listener }

func (l trackingListener) Accept() (net.Conn, error) {
	connection, err := l.Listener.Accept()
	if err == nil {
		connections.Store(connection.RemoteAddr().String(), connection)
	}
	return connection, err
}

// offer hands the service's side to the test, and returns the result that the test chooses.
func offer(client string, wait func() error) error {
	result := make(chan error, 2)
	connection, _ := connections.Load(client)
	opened <- end{wait, map[string]func(){
		"finish":     func() { result <- nil },
		"fail":       func() { result <- errors.New("failed") },
		"disconnect": func() { connection.(net.Conn).Close() },
	}}
	return <-result
}

func clientOf(ctx context.Context) string {
	client, _ := peer.FromContext(ctx)
	return client.Addr.String()
}

// readAll calls read until it fails. The normal end of a stream or of a WebSocket is no error.
func readAll(read func() error) error {
	for {
		err := read()
		if err == io.EOF || websocket.IsCloseError(err, websocket.CloseNormalClosure) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func readSocket(socket *websocket.Conn) error {
	return readAll(func() error { return socket.ReadJSON(new(any)) })
}

func closeSocket(socket *websocket.Conn, code int) {
	socket.WriteMessage(websocket.CloseMessage, websocket.FormatCloseMessage(code, ""))
}

func untilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func (tasks) Exchange(stream echo.Tasks_ExchangeServer) error {
	// With this flag, the response has begun before the stream ends.
	if first := must(stream.Recv()); first.IsDone {
		stream.Send(first)
	}
	return offer(clientOf(stream.Context()), func() error {
		return readAll(func() error { return stream.RecvMsg(&echo.Task{}) })
	})
}

func (tasks) Download(task *echo.Task, stream echo.Tasks_DownloadServer) error {
	stream.Send(task)
	return offer(clientOf(stream.Context()), func() error { return untilCancelled(stream.Context()) })
}

func (tasks) Subscribe(_ *echo.Task, stream echo.Tasks_SubscribeServer) error {
	subscribed <- struct{}{}
	return untilCancelled(stream.Context())
}

// serveBody receives a body without a length for POST, and sends one for GET.
func serveBody(c *gin.Context) {
	wait := func() error {
		_, err := io.ReadAll(c.Request.Body)
		return err
	}
	if c.Request.Method == http.MethodGet {
		c.String(http.StatusOK, "part\n")
		c.Writer.Flush()
		wait = func() error { return untilCancelled(c.Request.Context()) }
	}
	if offer(c.Request.RemoteAddr, wait) != nil {
		panic(http.ErrAbortHandler)
	}
}

func serveSocket(c *gin.Context) {
	socket := must(new(websocket.Upgrader).Upgrade(c.Writer, c.Request, nil))
	if offer(c.Request.RemoteAddr, func() error { return readSocket(socket) }) != nil {
		closeSocket(socket, websocket.CloseInternalServerErr)
	} else {
		closeSocket(socket, websocket.CloseNormalClosure)
	}
}
