package main

// The clients' side of streams.

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"catena/tests/peers/frameworks/internal/echo"
	"github.com/gin-gonic/gin"
	"github.com/gorilla/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const patience = 2 * time.Minute

// tryStream opens a stream through the gateway, ends it on one side, and reports what the other side sees.
func tryStream(c *gin.Context) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	connection := must(net.Dial("tcp", c.Query("gateway")))
	defer connection.Close()

	client := open(ctx, connection, c.Query("kind"))
	client.ways["cancel"] = cancel
	client.ways["disconnect"] = func() { connection.Close() }
	service := <-opened
	defer service.ways["finish"]()

	ending, other := client, service
	if c.Query("side") == "service" {
		ending, other = service, client
	}
	ending.ways[c.Query("way")]()

	result := make(chan error, 1)
	go func() { result <- other.wait() }()
	select {
	case err := <-result:
		c.String(http.StatusOK, map[bool]string{true: "complete", false: "broken"}[err == nil])
	case <-time.After(patience):
		c.String(http.StatusOK, "still open")
	}
}

func open(ctx context.Context, connection net.Conn, kind string) end {
	protocol, use, _ := strings.Cut(kind, "-")
	switch protocol {
	case "grpc":
		return openGRPC(ctx, connection, use == "exchange")
	case "websocket":
		return openSocket(connection, use)
	}

	transport := &http.Transport{
		Protocols:   new(http.Protocols),
		DialContext: func(context.Context, string, string) (net.Conn, error) { return connection, nil },
	}
	transport.Protocols.SetHTTP1(protocol == "http1")
	transport.Protocols.SetUnencryptedHTTP2(protocol == "http2")
	if use == "upload" {
		return openUpload(ctx, transport)
	}
	return openDownload(ctx, transport, use)
}

func openGRPC(ctx context.Context, connection net.Conn, isAnswered bool) end {
	dialer := grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return connection, nil })
	channel := must(grpc.NewClient("passthrough:localhost", dialer, grpc.WithTransportCredentials(insecure.NewCredentials())))
	stream := must(echo.NewTasksClient(channel).Exchange(ctx))
	stream.Send(&echo.Task{IsDone: isAnswered})
	if isAnswered {
		must(stream.Recv())
	}

	wait := func() error { return readAll(func() error { return stream.RecvMsg(&echo.Task{}) }) }
	return end{wait, map[string]func(){"finish": func() { stream.CloseSend() }}}
}

func openSocket(connection net.Conn, use string) end {
	url := "ws://localhost/exchange"
	if use == "forwarded" {
		url = "ws://localhost/web/socket"
	}
	dialer := websocket.Dialer{NetDial: func(string, string) (net.Conn, error) { return connection, nil }}
	socket, _, err := dialer.Dial(url, nil)
	must(socket, err).WriteJSON(gin.H{"is_done": use == "exchange"})
	if use == "exchange" {
		socket.ReadMessage()
	}

	return end{func() error { return readSocket(socket) }, map[string]func(){
		"finish":  func() { closeSocket(socket, websocket.CloseNormalClosure) },
		"empty":   func() { socket.WriteMessage(websocket.TextMessage, nil) },
		"leave":   func() { closeSocket(socket, websocket.CloseGoingAway) },
		"invalid": func() { socket.WriteJSON(gin.H{"user_id": "x"}) },
		"binary":  func() { socket.WriteMessage(websocket.BinaryMessage, nil) },
	}}
}

func openUpload(ctx context.Context, transport *http.Transport) end {
	reader, writer := io.Pipe()
	go transport.RoundTrip(must(http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/web/body", reader)))
	must(writer.Write([]byte("part")))
	return end{nil, map[string]func(){"finish": func() { writer.Close() }}}
}

func openDownload(ctx context.Context, transport *http.Transport, use string) end {
	url := "http://localhost/download"
	if use == "download" {
		url = "http://localhost/web/body"
	}
	request := must(http.NewRequestWithContext(ctx, http.MethodGet, url, nil))
	if use == "events" {
		request.Header.Set("accept", "text/event-stream")
	}
	response := must(transport.RoundTrip(request))
	must(response.Body.Read(make([]byte, 1)))

	wait := func() error {
		body, err := io.ReadAll(response.Body)
		if strings.Contains(string(body), `"reason"`) {
			return errors.New("the last message is an error")
		}
		return err
	}
	return end{wait, map[string]func(){}}
}

// trySubscriptions opens quiet streams at once, half of them with a deadline, and then makes ordinary calls.
func trySubscriptions(c *gin.Context) {
	endless, cancel := context.WithCancel(context.Background())
	defer cancel()
	long, cancel := context.WithTimeout(endless, time.Hour)
	defer cancel()

	count := must(strconv.Atoi(c.Query("count")))
	failed := make(chan error, count)
	var client echo.TasksClient
	for i := range count {
		if i%100 == 0 {
			client = echo.NewTasksClient(dial(c.Query("gateway")))
		}
		stream := must(client.Subscribe([]context.Context{endless, long}[i%2], &echo.Task{}))
		go func() { failed <- stream.RecvMsg(&echo.Task{}) }()
	}
	for range count {
		select {
		case <-subscribed:
		case err := <-failed:
			c.String(http.StatusOK, err.Error())
			return
		}
	}

	short, cancel := context.WithTimeout(endless, 30*time.Second)
	defer cancel()
	must(client.Echo(short, &echo.Task{}))
	must(client.Echo(endless, &echo.Task{}))
	c.String(http.StatusOK, "served")
}
