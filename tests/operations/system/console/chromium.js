// Starts Chromium for a script. The last line of the output says whether the script has passed.

const assert = require('node:assert/strict');

// Without these flags, Chromium contacts servers on the internet.
const QUIET = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'];

// Far above what a step takes, so that no test fails on a busy machine.
const STEP_TIMEOUT_MS = 120_000;

const button = (parent, name) => parent.getByRole('button', { name, exact: true });
const link = (parent, name) => parent.getByRole('link', { name, exact: true }).first();

async function confirm(page, expected) {
  const dialog = page.getByRole('dialog');
  await dialog.getByText(expected).first().waitFor();
  await button(dialog, 'Confirm').click();
  await dialog.waitFor({ state: 'hidden' });
}

async function checkAccessibility(page) {
  await page.waitForLoadState();
  await page.evaluate(require('axe-core').source);
  for (const colorScheme of ['dark', 'light']) {
    await page.emulateMedia({ colorScheme });
    // Only colours differ between the themes.
    const runOnly = colorScheme === 'dark' ? ['color-contrast', 'link-in-text-block'] : undefined;
    const { violations } = await page.evaluate(runOnly => window.axe.run({ runOnly, resultTypes: ['violations'] }), runOnly);
    const serious = violations.filter(({ impact }) => ['serious', 'critical'].includes(impact));
    assert.deepEqual(serious.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`), [], colorScheme);
  }
}

async function withPage(address, work, options) {
  const { chromium } = require('playwright-core');
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--no-sandbox', ...QUIET] });
  try {
    const settings = { viewport: { width: 1366, height: 768 }, locale: 'en', timezoneId: 'Asia/Shanghai' };
    const page = await browser.newPage({ baseURL: `http://${address}/console/`, ...settings, ...options });
    page.setDefaultTimeout(STEP_TIMEOUT_MS);
    await work(page).catch(async error => {
      console.log(page.url(), await page.locator('body').innerText());
      throw error;
    });
  } finally {
    await browser.close();
  }
}

Object.assign(exports, { button, checkAccessibility, confirm, link });

exports.run = (address, work, options) =>
  withPage(address, work, options).then(
    () => console.log('script: passed'),
    error => console.log(`${error.stack}\nscript: failed`),
  );
