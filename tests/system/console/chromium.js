// Starts Chromium for a script. The last line of the output says whether the script has passed.

// Without these flags, Chromium contacts servers on the internet.
const QUIET = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'];

// Far above what a step takes, so that no test fails on a busy machine.
const STEP_TIMEOUT_MS = 120_000;

async function withPage(address, work) {
  const { chromium } = require('playwright-core');
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--no-sandbox', ...QUIET] });
  try {
    const page = await browser.newPage({ baseURL: `http://${address}/console/`, viewport: { width: 1366, height: 768 }, locale: 'en' });
    page.setDefaultTimeout(STEP_TIMEOUT_MS);
    await work(page).catch(async error => {
      console.log(page.url(), await page.locator('body').innerText());
      throw error;
    });
  } finally {
    await browser.close();
  }
}

exports.run = (address, work) =>
  withPage(address, work).then(
    () => console.log('script: passed'),
    error => console.log(`${error.stack}\nscript: failed`),
  );
