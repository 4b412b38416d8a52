// Follows the faults of a team's own service, and makes changes that can go wrong: `own_service.js ADDRESS GATEWAY`.

const assert = require('node:assert/strict');
const { button, checkAccessibility, confirm, link, run } = require('./chromium.js');

const [address, gateway] = process.argv.slice(2);
const KEY = `tls: |\n  -----BEGIN PRIVATE KEY-----\n${'  AAAA\n'.repeat(5)}  -----END PRIVATE KEY-----\n`;

const call = async path => (await fetch(`http://${gateway}${path}`)).status;

/** Makes a change as another operator. */
async function change(page, fields) {
  const preview = await (await page.request.post('preview', { data: fields })).text();
  const seen = /data-seen="(\w+)"/.exec(preview)?.[1];
  assert.ok((await page.request.post('apply', { data: { ...fields, seen } })).ok(), preview);
}

const close = page => button(page.getByRole('dialog'), 'Close').click();

/** The service records no spans, and the gateway samples no request. */
async function followRedFigure(page) {
  await page.goto('service?name=shop');
  const load = setInterval(() => call('/shop/broken/7'), 200);
  await page.locator('[id^="instance "] .failed a').first().click().finally(() => clearInterval(load));
  await page.getByRole('row', { name: /\/shop\/broken\/7 500/ }).first().waitFor();
  await page.goto('traces?name=GET /shop/broken/7');
  await page.getByRole('row', { name: /\/shop\/broken\/7 500/ }).first().waitFor();

  await call('/shop/slow');
  await page.goto('traces?service=shop&name=&min=1s');
  await page.getByRole('row', { name: /\/shop\/slow/ }).getByRole('link').click();
  await page.locator('#unsampled').waitFor();
  await page.locator('#slowest li:first-child', { hasText: /gateway: call shop 1\.\d+ s/ }).waitFor();
}

async function readOnPhone(page) {
  await page.setViewportSize({ width: 390, height: 800 });
  assert.ok(await page.locator('.span .name').evaluateAll(names => names.every(name => name.scrollWidth <= name.clientWidth)));
  await page.goto('charts?service=shop');
  const labels = await page.locator('.plot').first().locator('svg > text[text-anchor=middle]:has(tspan):visible').all();
  const boxes = await Promise.all(labels.map(label => label.boundingBox()));
  assert.ok(boxes.length > 1 && boxes.every((box, at) => at === 0 || boxes[at - 1].x + boxes[at - 1].width < box.x));
  await page.setViewportSize({ width: 1366, height: 768 });
}

async function startCanaries(page) {
  await change(page, { action: 'publish', app: 'shop', name: 'a.yaml', base: '0', content: `${KEY}pool: 1\n` });
  await page.goto('document?app=shop&name=a.yaml');
  const editor = page.getByLabel('Content', { exact: true });
  const shown = await editor.inputValue();
  await editor.fill(`${shown}a: b: c\n`);
  await button(page, 'Publish').click();
  await page.locator('#line-error', { hasText: 'line 4' }).waitFor();

  await page.getByText('Give it to some instances first').click();
  for (const name of ['canary', 'canary-2']) {
    await editor.fill(shown.replace('pool: 1', `pool: ${name}`));
    await page.getByLabel('Percent').fill('10');
    await page.getByLabel('Percent').press('Enter');
    await confirm(page, `${name} → 10 %`);
    await page.locator('#toast', { hasText: `${name} →` }).waitFor();
  }
  assert.equal(await page.locator('[id^="canary "]').count(), 2);
}

async function keepText(page) {
  await page.goto('key?key=/shop/motd');
  const editor = page.getByLabel('Value', { exact: true });
  await editor.fill('mine');
  const question = page.waitForEvent('dialog').then(asked => asked.dismiss().then(() => asked.type()));
  await link(page, 'Overview').click({ noWaitAfter: true });
  assert.equal(await question, 'beforeunload');

  // The console answers with a page that has no editor, as it does without a session or without the store.
  await page.route(/\/key\?/, async route => route.fulfill({ response: await page.request.get('missing') }));
  await page.getByText('Your text is kept').waitFor();
  await page.unrouteAll({ behavior: 'wait' });
  await change(page, { action: 'put-key', key: '/shop/motd', base: '0', value: 'theirs' });
  await page.getByText('Who has changed this key?').waitFor();
  await page.getByText('Created at revision').waitFor();
  assert.equal(await editor.inputValue(), 'mine');

  await button(page, 'Save key').click();
  await page.getByRole('dialog').getByText('+ theirs').waitFor();
  await checkAccessibility(page);
  await page.route(/\/apply$/, route => route.fetch().then(() => route.abort()));
  await button(page, 'Confirm').click();
  await page.getByRole('dialog').getByText('The change may have been made').waitFor();
  await page.unrouteAll({ behavior: 'wait' });
  await close(page);
  await page.getByText('Version 2').waitFor();
  page.once('dialog', asked => asked.accept());
}

async function findInAuditLog(page) {
  await page.goto('audit?target=/shop/motd');
  const shown = await page.locator('td time').first().innerText();
  await page.getByLabel('From').fill(shown);
  await page.getByLabel('Until').fill(shown);
  await button(page, 'Search').click();
  await page.waitForURL(/since=2/);
  await page.locator('td time', { hasText: shown }).first().waitFor();
}

async function changeShares(page) {
  await change(page, { action: 'share', service: 'shop', version: '2', percent: '0' });
  await page.goto('service?name=shop');
  const share = page.locator('tr[data-version="2"]').getByLabel('Share in percent');
  await share.fill('40');
  await share.press('Enter');
  await close(page);
  await page.waitForFunction(field => field.value === '0', await share.elementHandle());

  await button(page.locator('[id="instance one"]'), 'Drain').click();
  await page.getByRole('dialog').getByText('the instances with 0 % get them').waitFor();
  await close(page);
}

async function limitAndExplain(page) {
  for (let round = 0; round < 2; round++) await change(page, { action: 'add-limit', path: '/shop/few/{*rest}', rate: '4/h' });
  await page.goto('document?app=gateway&name=limits.yaml');
  await page.getByRole('row', { name: /v2 applied/ }).waitFor();
  const statuses = [];
  for (let round = 0; round < 5; round++) statuses.push(await call('/shop/few'));
  assert.deepEqual(statuses, [200, 200, 200, 200, 429]);

  await page.goto('routes?url=example.com/shop/a');
  await page.locator('#outcome', { hasText: 'shop' }).waitFor();
}

async function searchAndSilence(page) {
  await change(page, { action: 'put-key', key: '/zoo/shop', base: '0', value: '1' });
  await page.goto('search?q=shop');
  const keys = await page.locator('td:first-child').allInnerTexts();
  assert.ok(keys.indexOf('/zoo/shop') < keys.findIndex(key => key.startsWith('/registry/')), keys.join(' '));

  await change(page, { action: 'silence', service: 'shop', duration: '1h', comment: 'at lunch' });
  await page.goto('./');
  await page.locator('#silences', { hasText: 'at lunch' }).waitFor();
  await checkAccessibility(page);
}

run(address, async page => {
  const errors = [];
  page.on('pageerror', error => errors.push(error.message));
  for (const step of [followRedFigure, readOnPhone, startCanaries, keepText, findInAuditLog, changeShares, limitAndExplain, searchAndSilence]) {
    await step(page);
  }
  assert.deepEqual(errors, []);
});
