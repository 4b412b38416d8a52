// Chats with what @grpc/proto-loader reads from the proto file: `chat.js ADDRESS ROOM NAME`. chat/mod.rs describes the input and output.

const readline = require('node:readline');
const grpc = require('@grpc/grpc-js');
const { loadSync } = require('@grpc/proto-loader');

const [address, room, name] = process.argv.slice(2);
const { example } = grpc.loadPackageDefinition(loadSync(process.env.CHAT_PROTO));
const client = new example.ChatService(address, grpc.credentials.createInsecure());
const stream = client.BidirectionalChat();

stream.on('data', message => {
  if (message.join) console.log('joined');
  if (message.text) console.log(`${message.from}: ${message.text}`);
});
stream.on('end', () => client.close());
stream.on('error', error => {
  console.error(error.message);
  process.exitCode = 1;
});

stream.write({ room, from: name, join: {} });
const input = readline.createInterface({ input: process.stdin });
input.on('line', text => stream.write({ text }));
input.on('close', () => stream.end());
