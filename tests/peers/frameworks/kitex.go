package main

import (
	"context"
	"log"
	"net"

	"catena/tests/peers/frameworks/internal/echo"
	"github.com/cloudwego/kitex/pkg/kerrors"
	"github.com/cloudwego/kitex/pkg/klog"
	"github.com/cloudwego/kitex/pkg/serviceinfo"
	"github.com/cloudwego/kitex/pkg/streaming"
	"github.com/cloudwego/kitex/pkg/transmeta"
	"github.com/cloudwego/kitex/server"
)

// serveKitex serves the method Echo. The description of the service takes the place of generated code.
func serveKitex(listener net.Listener) {
	klog.SetLevel(klog.LevelFatal)
	nothing := func() any { return nil }
	service := &serviceinfo.ServiceInfo{
		ServiceName:  "Tasks",
		HandlerType:  (*any)(nil),
		PayloadCodec: serviceinfo.Protobuf,
		Extra:        map[string]any{"PackageName": "echo"},
		Methods: map[string]serviceinfo.MethodInfo{
			"Echo": serviceinfo.NewMethodInfo(kitexEcho, nothing, nothing, false, serviceinfo.WithStreamingMode(serviceinfo.StreamingUnary)),
		},
	}

	kitex := server.NewServer(server.WithListener(listener), server.WithMetaHandler(transmeta.ServerHTTP2Handler))
	if err := kitex.RegisterService(service, &tasks{}); err != nil {
		log.Fatal(err)
	}
	log.Fatal(kitex.Run())
}

func kitexEcho(_ context.Context, _, arguments, _ any) error {
	stream := arguments.(*streaming.Args).Stream
	var task echo.Task
	if err := stream.RecvMsg(&task); err != nil {
		return err
	}
	if err := failure(&task, func(code int32) error { return kerrors.NewBizStatusError(code, "own text") }); err != nil {
		return err
	}
	return stream.SendMsg(&task)
}
