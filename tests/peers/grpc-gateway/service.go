package main

import (
	"context"
	"encoding/hex"
	"strings"

	"catena/tests/peers/grpc-gateway/internal/echo"
	"google.golang.org/genproto/googleapis/api/httpbody"
	_ "google.golang.org/genproto/googleapis/rpc/errdetails" // Types for `Any` that echo.proto does not import.
	rpcstatus "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"
)

// service implements the methods that echo.proto describes.
type service struct {
	echo.UnimplementedEchoServer
}

func (service) Small(_ context.Context, request *echo.SmallMessage) (*echo.SmallMessage, error) {
	return request, nil
}

func (service) Values(_ context.Context, request *echo.AllTypes) (*echo.AllTypes, error) {
	return request, nil
}

func (service) Child(_ context.Context, request *echo.AllTypes) (*echo.AllTypes, error) {
	return request, nil
}

func (service) Update(_ context.Context, request *echo.UpdateRequest) (*echo.UpdateResponse, error) {
	return &echo.UpdateResponse{Resource: request.Resource, Paths: request.UpdateMask.GetPaths()}, nil
}

func (service) Upload(_ context.Context, request *httpbody.HttpBody) (*httpbody.HttpBody, error) {
	return request, nil
}

func (service) UploadFile(_ context.Context, request *echo.FileRequest) (*httpbody.HttpBody, error) {
	return request.File, nil
}

func (service) Download(request *echo.AllTypes, stream grpc.ServerStreamingServer[httpbody.HttpBody]) error {
	sendBackMetadata(stream.Context())
	for _, text := range request.Texts {
		if err := stream.Send(&httpbody.HttpBody{ContentType: "text/csv", Data: []byte(text)}); err != nil {
			return err
		}
	}
	return nil
}

func (service) List(request *echo.AllTypes, stream grpc.ServerStreamingServer[echo.SmallMessage]) error {
	sendBackMetadata(stream.Context())
	for _, text := range request.Texts {
		if err := stream.Send(&echo.SmallMessage{Name: text}); err != nil {
			return err
		}
	}
	return nil
}

func (service) Fail(ctx context.Context, request *echo.FailRequest) (*emptypb.Empty, error) {
	sendBackMetadata(ctx)
	return &emptypb.Empty{}, status.ErrorProto(&rpcstatus.Status{Code: request.Code, Message: request.Message, Details: request.Details})
}

func (service) Metadata(ctx context.Context, _ *emptypb.Empty) (*structpb.Struct, error) {
	sendBackMetadata(ctx)
	received, _ := metadata.FromIncomingContext(ctx)
	fields := map[string]any{}
	for name, values := range received {
		var list []any
		for _, value := range values {
			if strings.HasSuffix(name, "-bin") {
				value = hex.EncodeToString([]byte(value))
			}
			list = append(list, value)
		}
		fields[name] = list
	}
	return structpb.NewStruct(fields)
}

// sendBackMetadata returns the metadata named header-* in the headers of the response, and trailer-* in its trailers.
func sendBackMetadata(ctx context.Context) {
	received, _ := metadata.FromIncomingContext(ctx)
	for name, values := range received {
		// Both functions fail only if the client has gone.
		if strings.HasPrefix(name, "header-") {
			_ = grpc.SetHeader(ctx, metadata.MD{name: values})
		} else if strings.HasPrefix(name, "trailer-") {
			_ = grpc.SetTrailer(ctx, metadata.MD{name: values})
		}
	}
}
