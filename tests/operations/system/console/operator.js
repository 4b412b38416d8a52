// Uses the console as an operator does, and checks each page with axe-core: `operator.js ADDRESS`.

const assert = require('node:assert/strict');
const { button, checkAccessibility, confirm, link, run } = require('./chromium.js');

const EDGES = [
  'gateway catena-order',
  'catena-order catena-inventory',
  'catena-order catena-payment',
  'catena-order queue',
  'catena-inventory sqlite:inventory.db',
  'catena-payment cache:catena-payment',
];

async function placeOrder(page) {
  await page.goto('api');
  await link(page, 'POST /orders').click();
  await page.waitForURL(/route=/);
  await button(page, 'Send').click();
  await confirm(page, '"sku": "tea"');
  await page.getByText('202 Accepted').waitFor();
  await checkAccessibility(page);
  return JSON.parse(await page.textContent('#response pre')).data.id;
}

async function findSlowHop(page) {
  await link(page, 'Open the trace').click();
  // The page grows with the trace.
  await page.locator('.span', { hasText: 'catena-notification' }).first().waitFor();
  // On a busy machine, other hops can be slower than the payment provider.
  const provider = page.locator('.span', { hasText: /catena-payment.*POST.* \d[\d.]* s/ });
  await provider.waitFor();
  await page.locator('#slowest li', { hasText: / \d[\d.]* s/ }).first().waitFor();
  const slowest = page.locator('.span.slowest');
  await slowest.locator('summary').press('Enter');
  await slowest.getByText('service.name').waitFor();
  await page.waitForResponse(/trace\?id=/);
  await page.waitForResponse(/trace\?id=/);
  assert.ok(await slowest.evaluate(row => row.open && row.contains(document.activeElement) && row.innerText.includes('service.name')));
  await checkAccessibility(page);
}

async function drain(page) {
  await link(page, 'Services').click();
  await link(page, 'catena-notification').click();
  await page.waitForURL(/name=/);
  await button(page, 'Drain').click();
  await page.getByText('No other instance').waitFor();
  await checkAccessibility(page);
  await confirm(page, 'draining');
  await button(page, 'Enable').waitFor();
  await checkAccessibility(page);
}

async function publishAndRollBack(page) {
  await page.goto('document?app=shop&name=main.yaml');
  const editor = page.getByLabel('Content', { exact: true });
  await editor.fill('a: 1\nb: 2\nc: d: e\nf: 4');
  await button(page, 'Publish').click();
  await page.locator('#line-error', { hasText: 'line 3' }).waitFor();
  assert.equal(await page.textContent('.gutter mark'), '3\n');
  assert.equal(await page.textContent('.gutter'), '1\n2\n3\n4\n');
  for (const text of ['greeting: hello', 'greeting: bye']) {
    await editor.fill(text);
    await page.waitForResponse(/document\?/);
    await button(page, 'Publish').click();
    await confirm(page, `+ ${text}`);
    await page.locator('#toast', { hasText: text.endsWith('bye') ? 'v2' : 'v1' }).waitFor();
  }
  await button(page, 'Roll back').click();
  await confirm(page, '- greeting: bye');
  await page.locator('#toast', { hasText: 'v3' }).waitFor();
  assert.equal(await editor.inputValue(), 'greeting: hello');
  await checkAccessibility(page);
}

async function keepFocusAndText(page) {
  await page.getByLabel('Content', { exact: true }).fill('greeting: later');
  const publish = button(page, 'Publish');
  await publish.click();
  const dialog = page.getByRole('dialog');
  await dialog.getByText('+ greeting: later').waitFor();
  for (const key of ['Tab', 'Tab', 'Tab', 'Tab', 'Shift+Tab', 'Shift+Tab', 'Shift+Tab', '/']) {
    await page.keyboard.press(key);
    assert.ok(await dialog.evaluate(open => open.contains(document.activeElement)), key);
  }
  await page.keyboard.press('Escape');
  await publish.and(page.locator(':focus')).waitFor();

  const question = page.waitForEvent('dialog').then(asked => asked.dismiss().then(() => asked.type()));
  await link(page, 'Overview').click({ noWaitAfter: true });
  assert.equal(await question, 'beforeunload');
  assert.equal(await page.getByLabel('Content', { exact: true }).inputValue(), 'greeting: later');
}

async function explain(page) {
  await page.goto('routes');
  await page.getByLabel('URL or path to explain').fill('/orders/7');
  await button(page, 'Explain').click();
  await page.locator('#outcome', { hasText: 'served by catena-order' }).waitFor();
  await checkAccessibility(page);

  await page.goto('traces?name=POST%20/orders');
  await page.getByRole('row', { name: /127\.0\.0\.1 \/orders 202/ }).first().waitFor();
}

run(process.argv[2], async page => {
  const errors = [];
  page.on('pageerror', error => errors.push(error.message));
  const order = await placeOrder(page);
  await findSlowHop(page);
  await link(page, 'Overview').click();
  for (const edge of EDGES) await page.locator(`[data-edge="${edge}"]`).first().waitFor();
  await checkAccessibility(page);
  await drain(page);
  await publishAndRollBack(page);
  await keepFocusAndText(page);
  await explain(page);
  await page.goto('leases');
  await page.getByRole('row', { name: /\/registry\/v1\/.* \d+ s \d+ s/ }).first().waitFor();
  await checkAccessibility(page);

  await link(page, 'Clients').click();
  await page.getByRole('row', { name: /in-process|127\.0\.0\.1/ }).first().waitFor();
  await checkAccessibility(page);

  const key = 'key?key=/config/v1/default/shop/main.yaml';
  for (const other of ['services', 'keys', key, 'documents', 'charts', 'traces', 'orders', `order?id=${order}`, 'alerts', 'changes']) {
    await page.goto(other);
    await checkAccessibility(page);
  }
  await page.keyboard.press('/');
  await page.keyboard.type('greeting\n');
  await link(page, 'shop/main.yaml').waitFor();
  await checkAccessibility(page);
  await button(page, '中文').click();
  await link(page, '概览').waitFor();
  assert.deepEqual(errors, []);
});
