"""Chats with the code that grpcio-tools generates: `chat.py ADDRESS ROOM NAME`. chat/mod.rs describes the input and output."""

import sys

import chat_pb2 as pb
import chat_pb2_grpc
import grpc


def outgoing_messages(room, name):
    yield pb.Message(**{"room": room, "from": name, "join": pb.Join()})
    for line in sys.stdin:
        yield pb.Message(text=line.rstrip("\n"))


address, room, name = sys.argv[1:]
with grpc.insecure_channel(address) as channel:
    for message in chat_pb2_grpc.ChatServiceStub(channel).BidirectionalChat(outgoing_messages(room, name)):
        if message.HasField("join"):
            print("joined", flush=True)
        if message.text:
            print(f"{getattr(message, 'from')}: {message.text}", flush=True)
