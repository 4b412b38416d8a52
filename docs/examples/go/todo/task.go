package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"

	"example.com/greeter/todo/pb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/reflection"
)

// tasks keeps its records in the store, so that the example needs no database.
type tasks struct {
	pb.UnimplementedTasksServer
	store *clientv3.Client
}

func (t tasks) Create(ctx context.Context, task *pb.Task) (*pb.Task, error) {
	_, err := t.store.Put(ctx, fmt.Sprintf("tasks/%d/%s", task.UserId, rand.Text()), task.Title)
	return task, err
}

func serveTasks(store *clientv3.Client, listener net.Listener) error {
	rpc := grpc.NewServer()
	pb.RegisterTasksServer(rpc, tasks{store: store})
	reflection.Register(rpc)
	return rpc.Serve(listener)
}
