// Reads and writes configuration with Nacos' client for Node: `nacos_config.js ADDRESS NAMESPACE DIRECTORY`.
//
// tests/services/registry/config/nacos_clients.rs describes the commands that it reads. The client has no functions for conditional and beta
// publications, so its HTTP agent sends them.

const readline = require('node:readline');
const { DataClient } = require('nacos-config');

const [address, namespace, directory] = process.argv.slice(2);
const client = new DataClient({ serverAddr: address, namespace, cacheDir: directory });
client.on('error', error => console.error(error.message));

function say(result, before = '') {
  console.log(`\n> ${before}${JSON.stringify(result)}`);
}

async function publishWith(header, group, dataId, text) {
  const at = text.indexOf(' ');
  const data = { dataId, group, content: text.slice(at + 1), tenant: namespace };
  const headers = { [header]: text.slice(0, at) };
  // The agent repeats a refused request until the time is over.
  const options = { method: 'POST', encode: true, data, headers, timeout: 5000 };
  return (await client.httpAgent.request('/v1/cs/configs', options)) === 'true';
}

async function execute(verb, group, dataId, text) {
  switch (verb) {
    case 'get':
      return client.getConfig(dataId, group);
    case 'publish':
      return client.publishSingle(dataId, group, text);
    case 'casMd5':
    case 'betaIps':
      return publishWith(verb, group, dataId, text).catch(() => false);
    case 'remove':
      return client.remove(dataId, group);
    case 'watch':
      client.subscribe({ dataId, group }, content => say(content, 'changed '));
      return 'watching';
  }
}

(async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [verb, group, dataId, ...text] = line.split(' ');
    say(await execute(verb, group, dataId, text.join(' ')));
  }
  process.exit();
})();
