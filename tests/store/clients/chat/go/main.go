// Chats with the code that protoc-gen-go generates: `chat ADDRESS ROOM NAME`. chat/mod.rs describes the input and output.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"catena/tests/chat/example"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func main() {
	address, room, name := os.Args[1], os.Args[2], os.Args[3]
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	stream, err := example.NewChatServiceClient(connection).BidirectionalChat(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	go send(stream, room, name)
	for {
		message, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			log.Fatal(err)
		}
		if message.GetJoin() != nil {
			fmt.Println("joined")
		}
		if message.Text != "" {
			fmt.Printf("%s: %s\n", message.From, message.Text)
		}
	}
}

// Errors of Send are ignored, because Recv returns their cause.
func send(stream grpc.BidiStreamingClient[example.Message, example.Message], room, name string) {
	join := &example.Message_Join{Join: &example.Join{}}
	_ = stream.Send(&example.Message{Room: room, From: name, Frame: join})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		_ = stream.Send(&example.Message{Text: lines.Text()})
	}
	_ = stream.CloseSend()
}
