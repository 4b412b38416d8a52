// Follows an alert to its chart, a spike to a trace and its log line, and takes the canary back: `incident.js ADDRESS`.

const assert = require('node:assert/strict');
const { button, checkAccessibility, confirm, link, run } = require('./chromium.js');

const ROUTE = 'GET /products/{sku}';

const traceIds = page => page.locator('tr[id^="trace "]').evaluateAll(rows => rows.map(row => row.id));

/** Clicks, and waits for the page that opens. */
const follow = (page, target) => Promise.all([page.waitForEvent('load'), target.click()]);

async function openChart(page) {
  await page.goto('alerts');
  await follow(page, link(page.locator('p', { hasText: 'gateway: errors' }), 'Chart'));
  await page.locator('#errors', { hasText: 'Peak: 100 %' }).waitFor();
  await page.getByRole('link', { name: /^Published gateway\/notes.yaml v1/ }).waitFor();
  await link(page, 'New version 2').waitFor();
  assert.equal(await page.locator('#errors .mark').count(), 2);
  await checkAccessibility(page);
}

async function openSpike(page) {
  await page.getByLabel('Route or topic').selectOption(ROUTE);
  await page.locator('select[name="version"]').selectOption('2');
  await page.getByLabel('From').fill('1m');
  await follow(page, button(page, 'Show'));
  // The first column can be too narrow for a click.
  const spike = page.locator('#errors .plot a[href*="status=error"] rect').nth(1);
  await follow(page, spike);
  assert.equal(await page.getByLabel('Route or span').inputValue(), `"${ROUTE}"`);
  assert.equal(await page.getByLabel('Version').inputValue(), '2');

  // The form shows the time range in the browser's zone, and sends the same range again.
  const until = () => new URL(page.url()).searchParams.get('until');
  const linked = until();
  assert.equal(Date.parse(`${await page.getByLabel('Until').inputValue()}+08:00`), Date.parse(linked));
  await follow(page, button(page, 'Search'));
  assert.equal(until(), linked);
  await link(page, ROUTE).waitFor();
  await checkAccessibility(page);
}

async function openTrace(page) {
  await follow(page, link(page, ROUTE));
  await page.locator('.span.failing', { hasText: ROUTE }).first().waitFor();
  await page.locator('.span.failing[open]', { hasText: 'Failed:' }).first().waitFor();
  await page.locator('.log', { hasText: 'request failed' }).first().click();
  await page.locator('.log[open]', { hasText: '503' }).waitFor();
}

async function takeCanaryBack(page) {
  await page.goto('service?name=catena-inventory');
  await page.locator('#canary tr[data-version="2"] button[value="take-back"]').click();
  await confirm(page, 'weight: 0');
  await page.locator('#toast', { hasText: 'version 2: 0 %' }).waitFor();
  await checkAccessibility(page);
}

async function turnPages(page) {
  await page.goto('traces?service=gateway&sort=oldest');
  await follow(page, link(page, 'Next'));
  await link(page, 'Next').waitFor();
  const second = await traceIds(page);
  await follow(page, link(page, 'Next'));
  assert.deepEqual((await traceIds(page)).filter(id => second.includes(id)), []);
  await follow(page, link(page, 'Previous'));
  assert.ok((await traceIds(page)).includes(second[50]));
}

run(process.argv[2], async page => {
  const errors = [];
  page.on('pageerror', error => errors.push(error.message));
  await openChart(page);
  await openSpike(page);
  await openTrace(page);
  await takeCanaryBack(page);
  await turnPages(page);
  assert.deepEqual(errors, []);
});
