// Package pb has the generated gRPC code of the examples.
package pb

//go:generate protoc -I . -I ../../../../proto/example --go_out=. --go_opt=paths=source_relative,Muser.proto=example.com/greeter/pb --go-grpc_out=. --go-grpc_opt=paths=source_relative,Muser.proto=example.com/greeter/pb greeter.proto prices.proto user.proto
