// A service with Nacos' client for Node. tests/services/nacos/program.rs describes its arguments and its commands for instances.
// A command can have several services, whose requests are then sent at the same time.

const http = require('node:http');
const readline = require('node:readline');
const { NacosNamingClient } = require('nacos-naming');

const [serverList, namespace, username, password] = process.argv.slice(2);
const logger = { debug() {}, info() {}, warn: console.error, error: console.error };
const client = new NacosNamingClient({ serverList, namespace, username, password, logger });
client.on('error', console.error);
const server = http.createServer((_request, response) => response.end('node')).listen(0, '127.0.0.1');

async function execute(command, group, service) {
  const own = { ip: '127.0.0.1', port: server.address().port };
  switch (command) {
    case 'register':
      await client.registerInstance(service, own, group);
      return true;
    case 'deregister':
      await client.deregisterInstance(service, own, group);
      return true;
    case 'count':
      return (await client.selectInstances(service, group)).length;
    case 'call': {
      const [{ ip, port }] = await client.selectInstances(service, group);
      return (await fetch(`http://${ip}:${port}/`)).text();
    }
  }
}

server.on('listening', async () => {
  await client.ready();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, group, ...services] = line.split(' ');
    const results = services.map(service => execute(command, group, service).catch(error => `error: ${error.message}`));
    console.log(`\n> ${[...new Set(await Promise.all(results))]}`);
  }
  process.exit();
});
