// Uses the application of docs/gateway/site.md, before and after the gateway of the browser is killed.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { run } = require('./chromium');

async function visit(page) {
  const response = await page.goto('http://shop.example.com/cart/7?from=mail');
  assert.equal(page.url(), 'https://shop.example.com/cart/7?from=mail');
  assert.match((await response.securityDetails()).issuer, /Pebble/);
  await page.getByText('alice (customer): tea,coffee').waitFor();
  return (await response.serverAddr()).ipAddress;
}

async function work(page) {
  const first = await visit(page);
  execFileSync('ssh', [`root@${first}`, 'systemctl kill catena-member']);
  assert.notEqual(await visit(page), first);
}

// Pebble has a new root at each start. curl has verified the chains.
run('shop.example.com', work, { ignoreHTTPSErrors: true });
