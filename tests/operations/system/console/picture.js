// Saves the overview as a picture: `picture.js ADDRESS FILE`.

const { run } = require('./chromium.js');

run(
  process.argv[2],
  async page => {
    await page.goto('./');
    await page.locator('[data-edge="catena-order catena-notification"]').waitFor();
    await page.screenshot({ path: process.argv[3] });
  },
  { viewport: { width: 1366, height: 900 } },
);
